//! QUORATE BACKUP, which returns the newest snapshot file in pieces.
//!
//! `BEGIN` selects the file, and each `READ` uses it even if newer ones appear. The shell does the reading.

use resp::Encoder;

use crate::client::{BACKUP_PIECE_BYTES_MAX, BackupAnswer, BackupRequest, BackupStep, ClientId};
use crate::node::{Gateway, Node};
use crate::session::blocked::{Awaited, Deferred};

/// Begins QUORATE BACKUP, which the shell carries out.
pub(super) fn begin(node: &mut Node, deferred: Deferred) {
    match parse(&deferred.args()) {
        Ok(step) => {
            let client = deferred.client;
            node.gateway.ask_backup(BackupRequest { client, step });
            node.gateway.wait_for(deferred, Awaited::Backup, None);
        }
        Err(text) => node.gateway.answer(deferred, |out| out.error(text)),
    }
}

impl Gateway {
    /// Completes a [`BackupRequest`].
    pub fn answer_backup(&mut self, client: ClientId, answer: &Result<BackupAnswer, String>) {
        if matches!(self.awaited(client), Some(Awaited::Backup)) {
            self.answer_blocked(client, |out| write(answer, out));
        }
    }
}

/// `QUORATE BACKUP BEGIN | READ offset count`
fn parse(args: &[&[u8]]) -> Result<BackupStep, String> {
    let number = |arg: &[u8]| std::str::from_utf8(arg).ok()?.parse::<u64>().ok();
    match &args[2..] {
        [name] if name.eq_ignore_ascii_case(b"begin") => Ok(BackupStep::Begin),
        [name, offset, count] if name.eq_ignore_ascii_case(b"read") => {
            let (Some(offset), Some(count)) = (number(offset), number(count)) else {
                return Err("ERR value is not an integer or out of range".to_owned());
            };
            let count = usize::try_from(count).unwrap_or(usize::MAX);
            Ok(BackupStep::Read {
                offset,
                count: count.min(BACKUP_PIECE_BYTES_MAX),
            })
        }
        _ => Err("ERR syntax error".to_owned()),
    }
}

fn write(answer: &Result<BackupAnswer, String>, out: &mut Encoder<'_>) {
    match answer {
        Ok(BackupAnswer::File {
            index,
            term,
            bytes,
            checksum,
        }) => {
            let numbers = [*index, *term, *bytes, u64::from(*checksum)];
            out.array(numbers.len());
            for number in numbers {
                out.integer(i64::try_from(number).unwrap_or(i64::MAX));
            }
        }
        Ok(BackupAnswer::Piece(bytes)) => out.bulk(bytes),
        Err(reason) => out.error(format!("ERR {reason}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_are_read_and_what_makes_no_sense_is_refused() {
        let parse = |line: &str| parse(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>());
        assert_eq!(parse("QUORATE BACKUP BEGIN"), Ok(BackupStep::Begin));
        let read = |offset, count| Ok(BackupStep::Read { offset, count });
        assert_eq!(parse("QUORATE BACKUP read 5 10"), read(5, 10));
        let much = format!("QUORATE BACKUP READ {0} {0}", u64::MAX);
        assert_eq!(parse(&much), read(u64::MAX, BACKUP_PIECE_BYTES_MAX));
        for bad in ["BEGIN 1", "READ", "READ 1", "READ -1 5", "READ 1 x", "END"] {
            assert!(parse(&format!("QUORATE BACKUP {bad}")).is_err(), "{bad}");
        }
    }
}
