//! Records the inner steps of one command, for MONITOR, client-side caching and `keymiss` events.
//!
//! A trace is not state. Only the client's node records one, and only while somebody watches.

use super::state::State;

/// The size at which a trace stops growing. A script can call millions of commands.
const TRACE_BYTES_MAX: usize = 4 << 20;

/// The inner steps of one command.
#[derive(Debug, Default)]
pub struct Trace {
    /// The commands that a script called, each with its database.
    pub calls: Vec<(u8, Vec<Vec<u8>>)>,
    /// The keys that reads did not find, each with its database.
    pub misses: Vec<(u8, Vec<u8>)>,
    bytes: usize,
}

impl Trace {
    /// Returns true if steps are missing because there were too many.
    pub fn is_truncated(&self) -> bool {
        self.bytes > TRACE_BYTES_MAX
    }

    fn reserve(&mut self, words: &[&[u8]]) -> bool {
        let bytes = words.iter().map(|word| size_of::<Vec<u8>>() + word.len());
        self.bytes = self.bytes.saturating_add(bytes.sum());
        !self.is_truncated()
    }
}

impl State {
    pub(crate) fn trace_call(&self, database: u8, args: &[&[u8]]) {
        if let Some(trace) = &mut *self.trace.borrow_mut()
            && trace.reserve(args)
        {
            let args = args.iter().map(|arg| arg.to_vec());
            trace.calls.push((database, args.collect()));
        }
    }

    pub(crate) fn trace_miss(&self, database: u8, key: &[u8]) {
        if let Some(trace) = &mut *self.trace.borrow_mut()
            && trace.reserve(&[key])
        {
            trace.misses.push((database, key.to_vec()));
        }
    }
}
