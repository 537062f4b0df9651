//! Reads that wait: XREAD with BLOCK.

use std::ops::Range;

use resp::Encoder;

use crate::context::{ReadContext, ReadEnv};
use crate::store::Store;

/// A read that has found nothing and waits. It takes nothing away, so only its node knows of it.
#[derive(Clone, Debug)]
pub struct ReadWait {
    /// The database of the connection.
    pub database: u8,
    /// The command to run again. Each `$` is replaced by a stream id.
    pub args: Vec<Vec<u8>>,
    /// The arguments that are keys.
    pub key_places: Range<usize>,
    /// The timeout; 0 means no limit.
    pub timeout_ms: u64,
}

impl ReadWait {
    /// Returns the keys whose changes wake the read.
    pub fn keys(&self) -> &[Vec<u8>] {
        &self.args[self.key_places.clone()]
    }
}

impl Store {
    /// Takes the last read's request to wait. That read has replied as if it had timed out.
    pub fn take_read_wait(&self) -> Option<ReadWait> {
        self.waits.read.take()
    }

    /// Runs a waiting read again. Returns false if it keeps waiting; the caller then discards the reply.
    pub fn read_again(&self, wait: &ReadWait, out: &mut Encoder<'_>) -> bool {
        let args: Vec<&[u8]> = wait.args.iter().map(Vec::as_slice).collect();
        let env = ReadEnv {
            wall_ms: self.time_ms(),
            seed: 0,
        };
        crate::types::stream::read_again(
            &ReadContext::new(self, wait.database, env, false),
            &args,
            out,
        )
    }
}

impl ReadContext<'_> {
    /// Notes whether the read wants to wait.
    pub(crate) fn set_wait(&self, wait: Option<ReadWait>) {
        self.store().waits.read.replace(wait);
    }
}
