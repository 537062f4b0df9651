//! The questions of a listener, their answers, and the encoding of published messages.

use borsh::{BorshDeserialize, BorshSerialize};

/// A place in a shard's stream of messages. It means the same at all nodes of that shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, BorshSerialize, BorshDeserialize)]
pub(crate) struct Position {
    /// The index of an entry in the shard's log.
    pub(super) index: u64,
    /// The bytes of that entry's messages that lie before the place.
    pub(super) offset: u64,
}

impl Position {
    pub(super) fn before(index: u64) -> Position {
        Position { index, offset: 0 }
    }
}

/// A message between a listener and a node of another shard.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) enum Packet {
    /// A question for the life of a shard that has this identity.
    Question {
        identity: u64,
        question: Question,
    },
    Answer(Answer),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) enum Question {
    /// Asks for the position before the messages of the last `age_us`. The answer repeats the token.
    Start { token: u64, age_us: u64 },
    /// Asks for the bytes after a position.
    Next(Position),
}

#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) enum Answer {
    Start {
        token: u64,
        position: Position,
        /// The node has applied every message before the position at least this long ago.
        age_us: u64,
    },
    /// All bytes between two positions. They can begin and end within a message.
    Bytes {
        from: Position,
        to: Position,
        bytes: Vec<u8>,
        /// True if the shard leaves, and has no further message.
        is_last: bool,
    },
    /// The node no longer has all bytes after this position.
    Missing(Position),
}

/// The messages of one entry: `(u32 length, channel, u32 length, message)*`, little-endian.
#[derive(Debug, Default)]
pub struct Published(pub(super) Vec<u8>);

impl Published {
    pub fn push(&mut self, channel: &[u8], message: &[u8]) {
        for field in [channel, message] {
            self.0.extend((field.len() as u32).to_le_bytes());
            self.0.extend_from_slice(field);
        }
    }

    /// Removes the complete messages, and passes each to `deliver` with its channel.
    pub(super) fn drain(&mut self, mut deliver: impl FnMut(&[u8], &[u8])) {
        let mut rest = &self.0[..];
        while let Some((channel, after)) = split_field(rest)
            && let Some((message, after)) = split_field(after)
        {
            deliver(channel, message);
            rest = after;
        }
        if rest.len() < self.0.len() {
            self.0 = rest.to_vec();
        }
    }
}

fn split_field(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = bytes.split_first_chunk()?;
    rest.split_at_checked(u32::from_le_bytes(*length) as usize)
}
