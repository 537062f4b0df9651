//! Reads that wait: XREAD with BLOCK.

use std::ops::Range;

use resp::Encoder;

use crate::budget::Budget;
use crate::context::{ReadContext, ReadEnv};
use crate::meter::{self, Meter};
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

    /// Runs a waiting read again. Returns false if it keeps waiting, and writes nothing then.
    pub fn read_again(&self, wait: &ReadWait, out: &mut Encoder<'_>) -> bool {
        let args: Vec<&[u8]> = wait.args.iter().map(Vec::as_slice).collect();
        let env = ReadEnv {
            wall_ms: self.time_ms(),
            seed: 0,
        };
        let budget = Budget::of_read(self, false);
        let start = budget.as_ref().map(|budget| budget.begin_command());
        let context = ReadContext::new(self, wait.database, env, budget.as_ref(), false);
        let (mut reply, mut has_found) = (Vec::new(), false);
        let ended = meter::run(start.unwrap_or(Meter::UNLIMITED), || {
            let out = &mut Encoder::new(&mut reply, out.protocol());
            has_found = crate::types::stream::read_again(&context, &args, out);
        });
        match (ended, &budget) {
            (Err(resource), Some(budget)) => out.error(budget.limit(resource).error("the command")),
            _ if has_found => out.raw(&reply),
            _ => return false,
        }
        true
    }
}

impl ReadContext<'_> {
    /// Notes whether the read wants to wait.
    pub(crate) fn set_wait(&self, wait: Option<ReadWait>) {
        self.store().waits.read.replace(wait);
    }
}
