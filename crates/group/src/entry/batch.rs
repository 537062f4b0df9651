//! The payload of a Batch entry: commands of one gateway that enter the log together.
//!
//! `u8 version | u64 gateway | u64 incarnation | u64 sequence | record*`, little-endian, where a
//! record is a command (see [`crate::entry::command`]) or a transaction: `u16 0xFFFF | u32 count of
//! watched keys | (u8 database, u32 length, key, u64 version)* | u32 count of writes | command*`.
//!
//! A record may be preceded by its [`Caller`], as a command with id 0xFFFD and one argument.
//! Otherwise the caller is the default user. The first release skips that command, like any unknown
//! one. A relay may put the client's address and name before that argument. No write depends on them, and earlier releases skip them.
//!
//! In a relayed batch, `u16 0xFFFA | u64 chain` may come before that: see [`Store::begin_chain`](kv::Store::begin_chain).
//! Behind a chain, `u16 0xFFF9 | u32 length | patterns and keys` may name the patterns whose keys the relay has gathered, and those keys.
//! From feature level 7, the [draws](kv::routing::Draws) of its scripts may follow within that length.
//!
//! From feature level 10, a record of a client session begins with its [`Numbered`]:
//! `u16 0xFFF8 | request id | u32 distance to the acknowledged number | u8 flags | u16 slot`.
//! The flag 1 says that the reply is kept. From level 11, the flag 2 says that the slot is present, and the flag 4 that
//! the sender knows of the shards.
//!
//! A member's batch contains only writes. The reads between them run only at the gateway (see
//! the gateway's plans), so they cost the other replicas nothing. A [relayed](super::relayed) batch has both.
//! So have the records of sessions, because every replica keeps their replies.

use bytes::Bytes;
use kv::users::Caller;
use kv::{CommandFlags, CommandId, RequestId, WAIT_NOTE, WaitId, WaitNote};
use raft::NodeId;

use crate::entry::command::{Command, MalformedCommand, Reader, push_command};

const VERSION: u8 = 1;

/// A reserved command id that marks a transaction.
const TRANSACTION: u16 = 0xFFFF;

/// The id of the command that names the caller of the next record.
const CALLER: u16 = 0xFFFD;

/// The id that marks the chain of the next record.
const CHAIN: u16 = 0xFFFA;

/// The id that marks the listed patterns of the next record.
const LISTED: u16 = 0xFFF9;

/// The id that marks the next record as a request of a session.
const NUMBERED: u16 = 0xFFF8;

/// The flags of a [`Numbered`].
const IS_KEPT: u8 = 1;
const HAS_SLOT: u8 = 2;
const KNOWS_SHARDS: u8 = 4;

pub const HEADER_LENGTH: usize = 25;

/// The identity of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchHeader {
    /// The node that holds the clients.
    pub gateway: NodeId,
    /// The gateway's start count when it made the batch.
    pub incarnation: u64,
    /// Consecutive numbers from 1 within an incarnation.
    pub sequence: u64,
}

impl BatchHeader {
    /// Writes the header over the first [`HEADER_LENGTH`] bytes of `batch`.
    pub fn write(&self, batch: &mut [u8]) {
        batch[0] = VERSION;
        batch[1..9].copy_from_slice(&self.gateway.0.to_le_bytes());
        batch[9..17].copy_from_slice(&self.incarnation.to_le_bytes());
        batch[17..25].copy_from_slice(&self.sequence.to_le_bytes());
    }
}

/// The place of a record in a client session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Numbered {
    pub id: RequestId,
    /// The client has all replies up to this number. Invariant: below the number of `id`.
    pub acknowledged: u64,
    /// False for a request whose reply only its gateway can make.
    pub is_kept: bool,
    /// Present if the request may run before the earlier ones of other slots.
    pub slot: Option<u16>,
    /// True if its node has routed it as a request of a cluster with shards.
    pub knows_shards: bool,
}

impl Numbered {
    /// The length without a slot.
    pub const LENGTH: usize = 2 + RequestId::LENGTH + 5;

    /// Appends the mark of the next record. It comes before the caller.
    #[inline]
    pub fn push(&self, out: &mut Vec<u8>) {
        let distance = u32::try_from(self.id.number - self.acknowledged).unwrap_or(u32::MAX);
        out.extend_from_slice(&NUMBERED.to_le_bytes());
        self.id.encode(out);
        out.extend_from_slice(&distance.to_le_bytes());
        let flags = [
            (self.is_kept, IS_KEPT),
            (self.slot.is_some(), HAS_SLOT),
            (self.knows_shards, KNOWS_SHARDS),
        ];
        out.push(flags.iter().filter(|it| it.0).map(|it| it.1).sum());
        if let Some(slot) = self.slot {
            out.extend_from_slice(&slot.to_le_bytes());
        }
    }

    fn read(reader: &mut Reader<'_>) -> Result<Numbered, MalformedCommand> {
        let at = reader.position();
        let id = RequestId::decode(reader.take(RequestId::LENGTH)?);
        let id = id.ok_or(MalformedCommand { at })?;
        let (distance, flags) = (reader.u32()?, reader.u8()?);
        Ok(Numbered {
            id,
            acknowledged: id.number.saturating_sub(distance.max(1).into()),
            is_kept: flags & IS_KEPT != 0,
            knows_shards: flags & KNOWS_SHARDS != 0,
            slot: (flags & HAS_SLOT != 0).then(|| reader.u16()).transpose()?,
        })
    }
}

/// The database, name and version of each watched key.
pub(crate) type Watches<'a> = Vec<(u8, &'a [u8], u64)>;

/// The next record of a batch.
#[derive(Debug)]
pub enum Record<'a> {
    /// One write.
    Command(Command<'a>),
    /// An EXEC, whose commands run only if no watched key has changed.
    Transaction {
        watches: Watches<'a>,
        /// The number of following commands that belong to the transaction.
        writes: u32,
    },
}

/// Reads a batch, checking every length.
#[derive(Clone, Debug)]
pub struct BatchReader<'a> {
    reader: Reader<'a>,
    caller: &'a [u8],
    /// Belongs to the last record that had a caller.
    origin: &'a [u8],
    chain: u64,
    listed: &'a [u8],
    numbered: Option<Numbered>,
}

impl<'a> BatchReader<'a> {
    /// Reads the header, and returns a reader at the first record.
    pub fn open(bytes: &'a [u8]) -> Result<(BatchHeader, Self), MalformedCommand> {
        let mut reader = Reader::new(bytes);
        if reader.u8()? != VERSION {
            return Err(MalformedCommand { at: 0 });
        }
        let header = BatchHeader {
            gateway: NodeId(reader.u64()?),
            incarnation: reader.u64()?,
            sequence: reader.u64()?,
        };
        Ok((
            header,
            BatchReader {
                reader,
                caller: &[],
                origin: &[],
                chain: 0,
                listed: &[],
                numbered: None,
            },
        ))
    }

    /// Reads records that have no header before them.
    pub fn at_record(bytes: &'a [u8]) -> Self {
        BatchReader {
            reader: Reader::new(bytes),
            caller: &[],
            origin: &[],
            chain: 0,
            listed: &[],
            numbered: None,
        }
    }

    /// Returns the offset of the next record or command.
    #[inline]
    pub fn position(&self) -> usize {
        self.reader.position()
    }

    /// Seeks to an offset that [`BatchReader::position`] has returned.
    pub(crate) fn go_to(&mut self, position: usize) {
        self.reader.go_to(position);
    }

    /// Returns the next record, or `None` at the end.
    #[inline(always)]
    pub fn next_record(&mut self) -> Result<Option<Record<'a>>, MalformedCommand> {
        if self.reader.is_at_end() {
            return Ok(None);
        }
        Ok(Some(match self.next_head()? {
            None => Record::Command(self.reader.command()?),
            Some((watches, writes)) => Record::Transaction { watches, writes },
        }))
    }

    /// Reads the next record up to its first command. For a transaction, returns the watched keys
    /// and the number of writes.
    #[inline]
    pub(crate) fn next_head(&mut self) -> Result<Option<(Watches<'a>, u32)>, MalformedCommand> {
        self.read_caller()?;
        let mut peek = self.reader.clone();
        if peek.u16()? != TRANSACTION {
            return Ok(None);
        }
        self.reader = peek;
        let watch_count = self.reader.u32()?;
        let mut watches = Vec::new();
        for _ in 0..watch_count {
            let db = self.reader.u8()?;
            let key = self.reader.prefixed()?;
            watches.push((db, key, self.reader.u64()?));
        }
        Ok(Some((watches, self.reader.u32()?)))
    }

    /// Reads only the id of the next record's command. Returns `None` for a transaction.
    pub fn next_id(mut self) -> Result<Option<CommandId>, MalformedCommand> {
        self.read_caller()?;
        let id = self.reader.u16()?;
        Ok((id != TRANSACTION).then_some(CommandId(id)))
    }

    /// Reads the next command of a transaction.
    pub fn next_command(&mut self) -> Result<Command<'a>, MalformedCommand> {
        self.read_caller()?;
        self.reader.command()
    }

    /// The encoded caller of the record that was read last; empty if it names none.
    #[inline]
    pub fn caller(&self) -> &'a [u8] {
        self.caller
    }

    /// The client of that record; empty if it names none.
    #[inline]
    pub(crate) fn origin(&self) -> &'a [u8] {
        if self.caller.is_empty() {
            &[]
        } else {
            self.origin
        }
    }

    /// The chain of the record that was read last, or 0.
    #[inline]
    pub fn chain(&self) -> u64 {
        self.chain
    }

    /// The listed patterns of that record and their keys, in Borsh. They are valid only if it has a chain.
    #[inline]
    pub fn listed(&self) -> &'a [u8] {
        self.listed
    }

    /// The place of the record that was read last in its session, if it has one.
    #[inline]
    pub fn numbered(&self) -> Option<&Numbered> {
        self.numbered.as_ref()
    }

    fn read_caller(&mut self) -> Result<(), MalformedCommand> {
        let mut peek = self.reader.clone();
        let mut id = peek.u16()?;
        (self.chain, self.numbered) = (0, None);
        if id == NUMBERED {
            self.numbered = Some(Numbered::read(&mut peek)?);
            self.reader = peek.clone();
            id = peek.u16()?;
        }
        if id == CHAIN {
            (self.chain, self.listed) = (peek.u64()?, &[]);
            self.reader = peek.clone();
            id = peek.u16()?;
            if id == LISTED {
                self.listed = peek.prefixed()?;
                self.reader = peek.clone();
                id = peek.u16()?;
            }
        }
        self.caller = match id {
            CALLER => {
                let mut args = self.reader.command()?.args;
                let caller = args.pop().unwrap_or_default();
                self.origin = args.pop().unwrap_or_default();
                caller
            }
            _ => &[],
        };
        Ok(())
    }
}

/// Appends the chain of the next record.
#[inline]
pub fn push_chain(out: &mut Vec<u8>, chain: u64) {
    out.extend_from_slice(&CHAIN.to_le_bytes());
    out.extend_from_slice(&chain.to_le_bytes());
}

/// Appends the listed patterns of the next record and their keys, behind its chain.
pub fn push_listed(out: &mut Vec<u8>, listed: &[u8]) {
    out.extend_from_slice(&LISTED.to_le_bytes());
    out.extend_from_slice(&(listed.len() as u32).to_le_bytes());
    out.extend_from_slice(listed);
}

/// Appends the caller of the next record, unless it is the default.
pub fn push_caller(out: &mut Vec<u8>, caller: &Caller) {
    if *caller != Caller::DEFAULT {
        push_command(
            out,
            CommandId(CALLER),
            0,
            [&caller.encode()[..]].into_iter(),
        );
    }
}

/// Appends the encoded caller of the next record, with its *origin*: a text that names the client for the audit log.
pub fn push_origin(out: &mut Vec<u8>, origin: &[u8], caller: &[u8]) {
    push_command(out, CommandId(CALLER), 0, [origin, caller].into_iter());
}

/// Appends the head of a transaction; its writes follow as commands.
pub fn push_transaction(out: &mut Vec<u8>, watches: &[Watch], writes: u32) {
    out.extend_from_slice(&TRANSACTION.to_le_bytes());
    out.extend_from_slice(&(watches.len() as u32).to_le_bytes());
    for watch in watches {
        out.push(watch.db);
        out.extend_from_slice(&(watch.key.len() as u32).to_le_bytes());
        out.extend_from_slice(&watch.key);
        out.extend_from_slice(&watch.version.to_le_bytes());
    }
    out.extend_from_slice(&writes.to_le_bytes());
}

/// Returns a copy of a batch without the blocking writes that nobody awaits, or `None` if it has none.
/// `is_abandoned` has one flag for each record. Unless it `has_reads`, it omits the reads of sessions.
///
/// A note without effect takes each one's place. So the other records keep their replies, whichever copy the log
/// applies. No request follows a blocking one before its reply, so no pipeline gets a gap.
pub fn without_abandoned_pops(
    batch: &[u8],
    is_abandoned: &[bool],
    has_reads: bool,
) -> Option<Vec<u8>> {
    let last = is_abandoned.iter().rposition(|it| *it)?;
    let (mut note, args) = (Vec::new(), WaitNote::Forget(WaitId(0)).to_args());
    push_command(&mut note, WAIT_NOTE, 0, args.iter().map(Vec::as_slice));
    let mut reader = BatchReader::at_record(batch);
    reader.go_to(HEADER_LENGTH);
    let (mut copy, mut copied) = (Vec::new(), 0);
    let mut flags = is_abandoned[..=last].iter().peekable();
    while flags.peek().is_some() {
        let start = reader.position();
        let spec = match reader.next_record().ok()?? {
            Record::Command(command) => kv::DATA_COMMANDS.by_id(command.id),
            Record::Transaction { writes, .. } => {
                (0..writes)
                    .try_for_each(|_| reader.next_command().map(drop))
                    .ok()?;
                None
            }
        };
        if !has_reads && spec.is_some_and(|it| matches!(it.handler, kv::Handler::Read(_))) {
            continue;
        }
        let is_abandoned = flags.next()?;
        let is_pop =
            spec.is_some_and(|it| it.is_write() && it.flags.contains(CommandFlags::BLOCKING));
        // The batch must not outgrow its limit. Only BLPOP and BRPOP can be shorter, and their elements go back.
        if *is_abandoned && is_pop && note.len() <= reader.position() - start {
            copy.extend_from_slice(&batch[copied..start]);
            copy.extend_from_slice(&note);
            copied = reader.position();
        }
    }
    (copied > 0).then(|| [&copy, &batch[copied..]].concat())
}

/// Returns a copy of a relayed batch in which some records only reply with an error, or `None` if it has no such record.
/// `withholds` gets the commands of each record in turn, and returns the note that takes their place.
pub fn with_withheld(
    batch: &[u8],
    mut withholds: impl FnMut(&[Command<'_>]) -> Option<WaitNote>,
) -> Option<Vec<u8>> {
    let (_, mut reader) = BatchReader::open(batch).ok()?;
    let (mut copy, mut copied, mut commands) = (Vec::new(), 0, Vec::new());
    while !reader.reader.is_at_end() {
        // Later records may rely on this one's caller.
        reader.read_caller().ok()?;
        let start = reader.position();
        commands.clear();
        match reader.next_head().ok()? {
            None => commands.push(reader.reader.command().ok()?),
            Some((_, writes)) => {
                for _ in 0..writes {
                    commands.push(reader.next_command().ok()?);
                }
            }
        }
        if let Some(note) = withholds(&commands) {
            let args = note.to_args();
            copy.extend_from_slice(&batch[copied..start]);
            push_command(&mut copy, WAIT_NOTE, 0, args.iter().map(Vec::as_slice));
            copied = reader.position();
        }
    }
    (copied > 0).then(|| [&copy, &batch[copied..]].concat())
}

/// Returns a copy of a batch with only its notes, or `None` if it has no other record.
///
/// The copy takes the place of a batch that is too late. It uses up the number, so later batches can follow at once.
pub fn without_commands(batch: &[u8]) -> Option<Vec<u8>> {
    let (_, mut reader) = BatchReader::open(batch).ok()?;
    let (mut copy, mut start) = (batch[..HEADER_LENGTH].to_vec(), HEADER_LENGTH);
    // The writes of a transaction are read like records, and no note is among them.
    while let Ok(Some(record)) = reader.next_record() {
        if matches!(record, Record::Command(command) if command.id == WAIT_NOTE) {
            copy.extend_from_slice(&batch[start..reader.position()]);
        }
        start = reader.position();
    }
    (copy.len() < batch.len()).then_some(copy)
}

/// Returns true if a batch has no record other than notes.
#[inline]
pub fn has_only_notes(batch: &[u8]) -> bool {
    let mut reader = BatchReader::at_record(batch.get(HEADER_LENGTH..).unwrap_or_default());
    while reader
        .clone()
        .next_id()
        .is_ok_and(|it| it == Some(WAIT_NOTE))
    {
        if reader.next_record().is_err() {
            return false;
        }
    }
    reader.reader.is_at_end()
}

/// A watched key, and the version that WATCH saw. The version of a missing key is 0.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Watch {
    pub db: u8,
    pub key: Bytes,
    pub version: u64,
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use raft::Random;

    const HEADER: BatchHeader = BatchHeader {
        gateway: NodeId(3),
        incarnation: 0x0102_0304_0506_0708,
        sequence: u64::MAX,
    };

    fn command(out: &mut Vec<u8>, args: &[&[u8]]) {
        push_command(out, CommandId(2), 4, args.iter().copied());
    }

    fn batch() -> Vec<u8> {
        let mut bytes = vec![0; HEADER_LENGTH];
        HEADER.write(&mut bytes);
        command(&mut bytes, &[b"SET", b"a", b"1"]);
        let watch = |key: &'static [u8], version| Watch {
            db: 1,
            key: Bytes::from_static(key),
            version,
        };
        push_transaction(&mut bytes, &[watch(b"w", 7), watch(b"", 0)], 2);
        command(&mut bytes, &[b"INCR", b"a"]);
        command(&mut bytes, &[b"DEL", b"b"]);
        command(&mut bytes, &[b"INCR", b"c"]);
        bytes
    }

    /// Reads a batch until it ends or is malformed, and counts the records.
    fn read(bytes: &[u8]) -> (usize, Result<(), MalformedCommand>) {
        let mut seen = 0;
        let outcome = BatchReader::open(bytes).and_then(|(_, mut reader)| {
            while let Some(record) = reader.next_record()? {
                seen += 1;
                if let Record::Transaction { writes, .. } = record {
                    for _ in 0..writes {
                        reader.next_command()?;
                        seen += 1;
                    }
                }
            }
            Ok(())
        });
        (seen, outcome)
    }

    #[test]
    fn a_batch_reads_back_as_it_was_written() {
        let bytes = batch();
        let (header, mut reader) = BatchReader::open(&bytes).expect("whole");
        assert_eq!(header, HEADER);
        let Ok(Some(Record::Command(first))) = reader.next_record() else {
            panic!("a command");
        };
        assert_eq!(first.args[..], [&b"SET"[..], b"a", b"1"]);
        let Ok(Some(Record::Transaction { watches, writes })) = reader.next_record() else {
            panic!("a transaction");
        };
        assert_eq!(watches, [(1, &b"w"[..], 7), (1, b"", 0)]);
        assert_eq!(writes, 2);
        for name in [&b"INCR"[..], b"DEL"] {
            assert_eq!(reader.next_command().expect("whole").args[0], name);
        }
        assert!(matches!(reader.next_record(), Ok(Some(Record::Command(_)))));
        assert!(matches!(reader.next_record(), Ok(None)));
    }

    #[test]
    fn a_header_alone_is_an_empty_batch_and_less_is_none() {
        let bytes = batch();
        assert_eq!(read(&bytes[..HEADER_LENGTH]), (0, Ok(())));
        for length in 0..HEADER_LENGTH {
            assert!(BatchReader::open(&bytes[..length]).is_err());
        }
        let newer = [&[VERSION + 1], &bytes[1..]].concat();
        assert!(BatchReader::open(&newer).is_err());
    }

    #[test]
    fn a_batch_that_is_cut_is_read_up_to_the_cut() {
        let bytes = batch();
        let (all, outcome) = read(&bytes);
        assert_eq!((all, outcome), (5, Ok(())));
        let mut before = 0;
        let mut whole = Vec::new();
        for length in HEADER_LENGTH..bytes.len() {
            let (seen, outcome) = read(&bytes[..length]);
            assert!(seen >= before && seen < all, "cut at {length}");
            before = seen;
            if outcome.is_ok() {
                whole.push(seen);
            }
        }
        // A cut between records goes unnoticed. That is safe, because log entries are atomic.
        assert_eq!(whole, [0, 1, 4]);
    }

    #[test]
    fn bytes_that_are_changed_at_random_are_read_without_harm() {
        let bytes = batch();
        let mut random = Random::new(1);
        for _ in 0..20_000 {
            let mut changed = bytes.clone();
            for _ in 0..=random.next_u64() % 4 {
                let place = random.next_u64() as usize % changed.len();
                changed[place] = random.next_u64() as u8;
            }
            let length = random.next_u64() as usize % (changed.len() + 1);
            // Every record consumes bytes, so the input's length bounds their number.
            assert!(read(&changed[..length]).0 <= length);
        }
    }
}
