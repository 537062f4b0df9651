//! Decodes and encodes whole batches, for checkers and tools. Replicas use the streaming reader in
//! `batch`.

mod decoder;
mod words;

use group::entry::batch::{
    BatchHeader, BatchReader, HEADER_LENGTH, Record, Watch, push_transaction,
};
use group::entry::command::{Command, MalformedCommand, push_command};
use group::entry::relayed;
use kv::CommandId;
use raft::{EntryKind, NodeId};

pub use self::decoder::{DecodedBatch, DecodedWrite, DecoderLoader, LogDecoder, Remark};

/// The writes of one gateway that entered the log together.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Batch<'a> {
    /// The node that holds the clients.
    pub gateway: NodeId,
    /// The gateway's start count when it made the batch.
    pub incarnation: u64,
    /// Consecutive numbers from 1 within an incarnation.
    pub sequence: u64,
    /// The writes and transactions, in execution order.
    pub records: Vec<BatchRecord<'a>>,
}

/// One write, or one transaction with writes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BatchRecord<'a> {
    /// The watched keys, if this is a transaction. Its commands run only if none of them has
    /// changed.
    pub watches: Option<Vec<WatchedKey<'a>>>,
    /// The writes. There is exactly one outside a transaction.
    pub commands: Vec<LoggedCommand<'a>>,
}

/// A key and the version that WATCH saw.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WatchedKey<'a> {
    pub db: u8,
    pub key: &'a [u8],
    /// The version, 0 if there was no such key.
    pub version: u64,
}

/// One write as stored in the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoggedCommand<'a> {
    pub id: CommandId,
    pub db: u8,
    /// The arguments, starting with the name as typed.
    pub args: Vec<&'a [u8]>,
}

/// The bytes are not a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("malformed batch at byte {at}")]
pub struct MalformedBatch {
    pub at: usize,
}

/// The beginning of a batch, for tools that have only its first bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchStart {
    pub gateway: NodeId,
    pub incarnation: u64,
    pub sequence: u64,
    /// The first command, or `None` if the batch begins with a transaction.
    pub first: Option<CommandId>,
}

/// Returns the index of the entry with the script that a record decides, if it is a verdict.
pub fn script_entry(record: &wal::Record) -> Option<u64> {
    let is_verdict = record.tag == EntryKind::ScriptVerdict as u8;
    // A script's id is its entry's index times 2^20, plus its number among the entry's writes.
    let id = record.body.first_chunk().filter(|_| is_verdict)?;
    Some(u64::from_le_bytes(*id) >> 20)
}

impl BatchStart {
    /// Decodes a prefix of a Batch entry's payload.
    pub fn decode(prefix: &[u8]) -> Result<BatchStart, MalformedBatch> {
        let (header, reader) = BatchReader::open(prefix)?;
        Ok(BatchStart {
            gateway: header.gateway,
            incarnation: header.incarnation,
            sequence: header.sequence,
            first: reader.next_id()?,
        })
    }
}

impl<'a> Batch<'a> {
    /// Decodes a Batch entry's payload. Fails if any part is malformed, whereas a replica executes
    /// the records before that part. A relayed batch is returned in place of the member's batch that holds it.
    pub fn decode(payload: &'a [u8]) -> Result<Batch<'a>, MalformedBatch> {
        let (header, mut reader) = BatchReader::open(relayed::unwrapped(payload))?;
        let mut records = Vec::new();
        while let Some((_, record)) = BatchRecord::read(&mut reader)? {
            records.push(record);
        }
        Ok(Batch {
            gateway: header.gateway,
            incarnation: header.incarnation,
            sequence: header.sequence,
            records,
        })
    }

    /// The payload of a Batch entry.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = vec![0; HEADER_LENGTH];
        let header = BatchHeader {
            gateway: self.gateway,
            incarnation: self.incarnation,
            sequence: self.sequence,
        };
        header.write(&mut bytes);
        for record in &self.records {
            if let Some(watches) = &record.watches {
                let watches: Vec<Watch> = watches
                    .iter()
                    .map(|watch| Watch {
                        db: watch.db,
                        key: bytes::Bytes::copy_from_slice(watch.key),
                        version: watch.version,
                    })
                    .collect();
                push_transaction(&mut bytes, &watches, record.commands.len() as u32);
            }
            for command in &record.commands {
                let args = command.args.iter().copied();
                push_command(&mut bytes, command.id, command.db, args);
            }
        }
        bytes
    }
}

impl<'a> BatchRecord<'a> {
    /// Reads the next record and its encoded caller. Returns `None` at the end of the batch.
    fn read(reader: &mut BatchReader<'a>) -> Result<Option<(&'a [u8], Self)>, MalformedCommand> {
        let Some(record) = reader.next_record()? else {
            return Ok(None);
        };
        let caller = reader.caller();
        let record = match record {
            Record::Command(command) => BatchRecord {
                watches: None,
                commands: vec![command.into()],
            },
            Record::Transaction { watches, writes } => {
                let watch = |(db, key, version)| WatchedKey { db, key, version };
                let mut commands = Vec::new();
                for _ in 0..writes {
                    commands.push(reader.next_command()?.into());
                }
                BatchRecord {
                    watches: Some(watches.into_iter().map(watch).collect()),
                    commands,
                }
            }
        };
        Ok(Some((caller, record)))
    }
}

impl<'a> From<Command<'a>> for LoggedCommand<'a> {
    fn from(command: Command<'a>) -> Self {
        LoggedCommand {
            id: command.id,
            db: command.db,
            args: command.args.to_vec(),
        }
    }
}

impl From<MalformedCommand> for MalformedBatch {
    fn from(error: MalformedCommand) -> Self {
        MalformedBatch { at: error.at }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_is_the_same_after_writing_and_reading_it() {
        let command = |args: &[&'static str]| LoggedCommand {
            id: CommandId(3),
            db: 2,
            args: args.iter().map(|arg| arg.as_bytes()).collect(),
        };
        let batch = Batch {
            gateway: NodeId(3),
            incarnation: 4,
            sequence: 5,
            records: vec![
                BatchRecord {
                    watches: None,
                    commands: vec![command(&["SET", "k", "v"])],
                },
                BatchRecord {
                    watches: Some(vec![WatchedKey {
                        db: 1,
                        key: b"w",
                        version: 9,
                    }]),
                    commands: vec![command(&["INCR", "k"]), command(&["DEL", "k"])],
                },
                BatchRecord {
                    watches: Some(Vec::new()),
                    commands: Vec::new(),
                },
            ],
        };
        let bytes = batch.encode();
        assert_eq!(Batch::decode(&bytes), Ok(batch));
        for length in [0, HEADER_LENGTH - 1, HEADER_LENGTH + 3, bytes.len() - 1] {
            assert!(Batch::decode(&bytes[..length]).is_err());
        }
    }
}
