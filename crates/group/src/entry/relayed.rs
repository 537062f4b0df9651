//! A *relayed batch*: the requests of a relay's clients for one shard, numbered by that relay.
//!
//! A member of the shard logs it as the only record of one of its own batches. That record is a command with id
//! [`RELAYED`] and two arguments. The first is `u64 epoch | u64 received | u64 settled | u8 flags`, little-endian,
//! and with the flag `IS_QUIET` also `u64 quiet_id`.
//! The second is an ordinary [batch](super::batch), which may also contain reads. Its numbers are admitted like a
//! member's, so the relay can send it again through any member.

use kv::{CommandId, PopId};
use raft::NodeId;
use resp::Protocol;

use crate::entry::batch::{BatchHeader, BatchReader, HEADER_LENGTH};
use crate::entry::command::{Reader, push_command};

/// The id of the command that carries a relayed batch.
pub const RELAYED: CommandId = CommandId(0xFFFB);

/// The feature level from which a shard takes relayed batches.
pub const LEVEL: u32 = levels::RELAYED_BATCHES;

/// The bit that is set in the gateway id of every relay.
pub const RELAY_BIT: u64 = 1 << 63;

/// The stored epoch of a batch that runs in any.
const ANY_EPOCH: u64 = u64::MAX;

const IS_RESP3: u8 = 1;
const NO_TOUCH: u8 = 2;
const IS_QUIET: u8 = 4;

/// The options that all clients of a relayed batch share.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Style {
    pub protocol: Protocol,
    /// CLIENT NO-TOUCH.
    pub no_touch: bool,
    /// The id of the batch's one client, if it tracks keys with NOLOOP. Its writes do not invalidate its cache.
    pub quiet_id: Option<u64>,
}

/// The facts about a relayed batch that an ordinary one lacks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Head {
    /// The records are skipped unless the shard has this epoch. Each arrival of slots raises it. So no request
    /// runs after an earlier one for its slot was redirected.
    pub epoch: Option<u64>,
    /// The relay has the replies of all entries up to this index.
    pub received: u64,
    /// It has delivered or returned all pops before this one.
    pub settled: PopId,
    pub style: Style,
}

/// The record of a relayed batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Relayed<'a> {
    pub head: Head,
    pub header: BatchHeader,
    /// The batch, with that header.
    pub batch: &'a [u8],
}

impl Head {
    /// Returns the record that carries a batch.
    pub fn record(&self, batch: &[u8]) -> Vec<u8> {
        let numbers = [
            self.epoch.unwrap_or(ANY_EPOCH),
            self.received,
            self.settled.0,
        ];
        let mut head = numbers.map(u64::to_le_bytes).concat();
        let flags = [
            (self.style.protocol == Protocol::Resp3, IS_RESP3),
            (self.style.no_touch, NO_TOUCH),
            (self.style.quiet_id.is_some(), IS_QUIET),
        ];
        head.push(flags.iter().filter(|it| it.0).map(|it| it.1).sum());
        head.extend(self.style.quiet_id.into_iter().flat_map(u64::to_le_bytes));
        let mut record = Vec::with_capacity(64 + batch.len() + batch.len() / 1024);
        push_command(&mut record, RELAYED, 0, [&head[..], batch].into_iter());
        record
    }

    fn decode(bytes: &[u8]) -> Option<Head> {
        let mut reader = Reader::new(bytes);
        let (epoch, received) = (reader.u64().ok()?, reader.u64().ok()?);
        let (settled, flags) = (PopId(reader.u64().ok()?), reader.u8().ok()?);
        let protocol = match flags & IS_RESP3 {
            0 => Protocol::Resp2,
            _ => Protocol::Resp3,
        };
        let no_touch = flags & NO_TOUCH != 0;
        let quiet_id = match flags & IS_QUIET {
            0 => None,
            _ => Some(reader.u64().ok()?),
        };
        Some(Head {
            epoch: (epoch != ANY_EPOCH).then_some(epoch),
            received,
            settled,
            style: Style {
                protocol,
                no_touch,
                quiet_id,
            },
        })
    }
}

impl<'a> Relayed<'a> {
    /// Returns the relayed batch in a Batch entry's payload, if it holds one.
    #[inline]
    pub fn of(payload: &'a [u8]) -> Option<Self> {
        let record = payload.get(HEADER_LENGTH..)?;
        match record.starts_with(&RELAYED.0.to_le_bytes()) {
            true => Relayed::decode(record),
            false => None,
        }
    }

    /// Returns `None` if the bytes are not exactly one such record.
    pub fn decode(record: &'a [u8]) -> Option<Self> {
        let mut reader = Reader::new(record);
        let command = reader.command().ok()?;
        let [head, batch] = command.args[..] else {
            return None;
        };
        let (head, (header, _)) = (Head::decode(head)?, BatchReader::open(batch).ok()?);
        let is_valid = command.id == RELAYED && reader.is_at_end() && is_relay(header.gateway);
        is_valid.then_some(Relayed {
            head,
            header,
            batch,
        })
    }
}

/// Returns true if a gateway id has the form of a relay's.
#[inline]
pub fn is_relay(gateway: NodeId) -> bool {
    gateway.0 & RELAY_BIT != 0
}

/// Returns the batch whose records a Batch entry's payload stands for.
pub fn unwrapped(payload: &[u8]) -> &[u8] {
    Relayed::of(payload).map_or(payload, |relayed| relayed.batch)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_record_has_the_bytes_of_feature_level_6() {
        let head = Head {
            epoch: Some(2),
            received: 3,
            settled: PopId(4),
            style: Style {
                protocol: Protocol::Resp3,
                no_touch: true,
                quiet_id: None,
            },
        };
        let header = BatchHeader {
            gateway: NodeId(RELAY_BIT | 5),
            incarnation: 6,
            sequence: 7,
        };
        let mut batch = [0; HEADER_LENGTH];
        header.write(&mut batch);
        let numbers = [2_u64, 3, 4].map(u64::to_le_bytes).concat();
        let start = b"\xFB\xFF\0\x02\0\0\0\x19\0\0\0";
        let record = [&start[..], &numbers, b"\x03\x19\0\0\0", &batch].concat();
        assert_eq!(head.record(&batch), record);
        let payload = [&[0; HEADER_LENGTH][..], &record].concat();
        let relayed = Relayed::of(&payload).expect("whole");
        assert_eq!((relayed.head, relayed.header), (head, header));
        assert!((0..payload.len()).all(|length| Relayed::of(&payload[..length]).is_none()));
    }
}
