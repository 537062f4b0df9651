//! The few commands that the costly scripts call.

use script::{Host, Stop};

/// Keeps only the sizes of its values, so that the engine's memory can be measured alone.
#[derive(Default)]
pub(crate) struct Commands {
    string_length: usize,
    list_length: usize,
    set_length: usize,
    /// Pauses within every other command, as a replica with a short turn would.
    pub(crate) pauses: bool,
    has_paused: bool,
}

impl Host for Commands {
    fn call(&mut self, arguments: &[&[u8]], _: u8, reply: &mut Vec<u8>) -> Result<u64, Stop> {
        let mut out = resp::Encoder::new(reply, resp::Protocol::Resp3);
        match arguments[0] {
            b"set" => {
                self.string_length = arguments[2].len();
                out.ok();
            }
            b"get" => {
                out.begin_bulk(self.string_length);
                reply.reserve_exact(self.string_length + 2);
                reply.resize(reply.len() + self.string_length, b'x');
                reply.extend(b"\r\n");
            }
            b"rpush" => {
                self.list_length += arguments.len() - 2;
                out.integer(1);
            }
            b"lrange" => {
                out.array(self.list_length);
                (0..self.list_length).for_each(|_| out.bulk(b"element"));
            }
            b"sadd" => {
                self.set_length += 1;
                out.integer(1);
            }
            b"smembers" => {
                out.set(self.set_length);
                (0..self.set_length).for_each(|member| out.bulk_i64(member as i64));
            }
            _ => out.error("ERR Unknown Redis command called from script"),
        }
        Ok(1)
    }

    fn call_pausable(
        &mut self,
        arguments: &[&[u8]],
        protocol: u8,
        reply: &mut Vec<u8>,
    ) -> Result<Option<u64>, Stop> {
        self.has_paused = self.pauses && !self.has_paused;
        match self.has_paused {
            true => Ok(None),
            false => self.call(arguments, protocol, reply).map(Some),
        }
    }

    fn may_call(&mut self, _: &[&[u8]]) -> Option<bool> {
        Some(true)
    }

    fn log(&mut self, _: u8, _: &[u8]) {}
}

impl Commands {
    /// Returns true if the run has paused within a command.
    pub(crate) fn has_paused(&self) -> bool {
        self.has_paused
    }
}
