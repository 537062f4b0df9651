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
    /// The command to be executed again. Its arguments name places in streams, and not "from now on".
    pub args: Vec<Vec<u8>>,
    /// The arguments that are keys.
    pub key_places: Range<usize>,
    /// How long the client waits; 0 for ever.
    pub timeout_ms: u64,
}

impl ReadWait {
    /// The keys. A change of one of them is a reason to read again.
    pub fn keys(&self) -> &[Vec<u8>] {
        &self.args[self.key_places.clone()]
    }
}

impl Store {
    /// Takes the wish to wait of the read that was executed last. Its reply is that of a client that does not wait.
    pub fn take_read_wait(&self) -> Option<ReadWait> {
        self.waits.read.take()
    }

    /// Executes a read that waits again. Returns false if it goes on waiting: then the reply means nothing.
    pub fn read_again(&self, wait: &ReadWait, out: &mut Encoder<'_>) -> bool {
        let args: Vec<&[u8]> = wait.args.iter().map(Vec::as_slice).collect();
        let env = ReadEnv {
            wall_ms: self.time_ms(),
            seed: 0,
        };
        crate::types::stream::read_again(&ReadContext::new(self, wait.database, env), &args, out)
    }
}

impl ReadContext<'_> {
    /// Notes whether the read wants to wait.
    pub(crate) fn set_wait(&self, wait: Option<ReadWait>) {
        self.store().waits.read.replace(wait);
    }
}
