//! QUORATE BACKUP, which returns the newest snapshot file in pieces.
//!
//! `BEGIN` selects the file, and each `READ` uses it even if newer ones appear. The shell does the reading.
//!
//! A backup of all shards first finds their leaders with `SHARD`. It then sends each the [steps](MarkStep)
//! of a mark. `MARK` answers with its name, `RELEASE` with the last entry of its snapshot, and `WRITE` as SAVE does.

use group::{MarkProgress, MarkStep};
use kv::facts::AuditKind;
use raft::LogIndex;
use resp::Encoder;

use crate::client::{BACKUP_PIECE_BYTES_MAX, BackupAnswer, BackupRequest, BackupStep, ClientId};
use crate::commands::node::persistence;
use crate::commands::reply::{NOT_AN_INTEGER, SYNTAX};
use crate::connection::blocked::{Awaited, Deferred};
use crate::node::{Gateway, GroupRequest, Node};

const VOID: &str = "TRYAGAIN the mark is void: its time is over, this node does not lead, or another \
    backup is under way";

/// A form of QUORATE BACKUP.
#[derive(Debug, PartialEq, Eq)]
enum Request {
    File(BackupStep),
    Mark(MarkStep),
    Shard,
}

/// Begins QUORATE BACKUP, which the shell or the group carries out.
pub(super) fn begin(node: &mut Node, deferred: Deferred) {
    match parse(&deferred.args()) {
        Ok(Request::Shard) => describe_shard(node, deferred),
        Ok(Request::Mark(step)) => node
            .gateway
            .errands
            .requests
            .push(GroupRequest::Mark(step, deferred)),
        Ok(Request::File(step)) => {
            let client = deferred.client;
            node.gateway
                .errands
                .backups
                .push(BackupRequest { client, step });
            node.gateway.wait_for(deferred, Awaited::Backup, None);
        }
        Err(text) => node.gateway.answer(deferred, |out| out.error(text)),
    }
}

/// A backup gets one line in the audit log, when it selects its file.
pub(super) fn audit_kind(args: &[&[u8]]) -> Option<AuditKind> {
    let begins = args.get(2)?.eq_ignore_ascii_case(b"begin");
    begins.then_some(AuditKind::Copy)
}

/// Answers null in an unsharded cluster. Otherwise the reply has 1 if this node can set a mark now, the
/// group's cluster id and history, and the encoded state of the shard.
fn describe_shard(node: &mut Node, deferred: Deferred) {
    let (group, raft) = (node.group, node.group.raft());
    let state = group.store().shards();
    let leads = raft.is_leader() && raft.has_applied_current_term();
    let can_mark = leads && !node.gateway.holds_requests();
    node.gateway.answer(deferred, |out| {
        if !state.is_sharded() {
            return out.null();
        }
        out.array(4);
        out.integer(can_mark.into());
        out.integer(group.config().cluster.0.cast_signed());
        out.integer(group.machine().history().cast_signed());
        out.bulk(&state.to_bytes());
    });
}

/// Writes the reply to a step of a mark, if that has ended.
pub(crate) fn poll_mark(node: &Node, name: LogIndex, out: &mut Encoder<'_>) {
    match node.group.mark_progress(name) {
        MarkProgress::Waiting => {}
        MarkProgress::Set => out.integer(name.0.cast_signed()),
        MarkProgress::Confirmed(last) => out.integer(last.0.cast_signed()),
        MarkProgress::Snapshot(snapshot) => persistence::poll_save(node, snapshot, out),
        MarkProgress::Void => out.error(VOID),
    }
}

impl Gateway {
    /// Continues a step with the name of its mark, or with `None` if the group has refused it.
    pub fn await_mark(&mut self, deferred: Deferred, name: Option<LogIndex>) {
        match name {
            Some(name) => self.wait_for(deferred, Awaited::Mark(name), None),
            None => self.answer(deferred, |out| out.error(VOID)),
        }
    }

    /// Completes a [`BackupRequest`] with its result, or with an error text for the client.
    pub fn answer_backup(&mut self, client: ClientId, answer: Result<BackupAnswer, String>) {
        if matches!(self.awaited(client), Some(Awaited::Backup)) {
            self.answer_blocked(client, |out| write(&answer, out));
        }
    }
}

fn parse(args: &[&[u8]]) -> Result<Request, String> {
    let number = |arg: &[u8]| -> Result<u64, &str> {
        let number = std::str::from_utf8(arg).ok().and_then(|it| it.parse().ok());
        number.ok_or(NOT_AN_INTEGER)
    };
    Ok(match (&args[2].to_ascii_lowercase()[..], &args[3..]) {
        (b"begin", []) => Request::File(BackupStep::Begin),
        (b"read", [offset, count]) => Request::File(BackupStep::Read {
            offset: number(offset)?,
            count: number(count)?.min(BACKUP_PIECE_BYTES_MAX as u64) as usize,
        }),
        (b"shard", []) => Request::Shard,
        (b"mark", [hold_ms]) => Request::Mark(MarkStep::Set {
            hold_ms: number(hold_ms)?,
        }),
        (b"release", [name]) => Request::Mark(MarkStep::Release(LogIndex(number(name)?))),
        (b"write", [name]) => Request::Mark(MarkStep::Write(LogIndex(number(name)?))),
        _ => return Err(SYNTAX.to_owned()),
    })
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
        let begin = Request::File(BackupStep::Begin);
        assert_eq!(parse("QUORATE BACKUP BEGIN"), Ok(begin));
        let read = |offset, count| Ok(Request::File(BackupStep::Read { offset, count }));
        assert_eq!(parse("QUORATE BACKUP read 5 10"), read(5, 10));
        let much = format!("QUORATE BACKUP READ {0} {0}", u64::MAX);
        assert_eq!(parse(&much), read(u64::MAX, BACKUP_PIECE_BYTES_MAX));
        for bad in ["BEGIN 1", "READ", "READ 1", "READ -1 5", "READ 1 x", "END"] {
            assert!(parse(&format!("QUORATE BACKUP {bad}")).is_err(), "{bad}");
        }
    }
}
