//! The parts of values.

use std::fmt;

/// A part of a value.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Element<'a> {
    /// All of a string.
    String(&'a [u8]),
    /// The next element of a list.
    Item(&'a [u8]),
    /// A member of a set.
    Member(&'a [u8]),
    /// A member of a sorted set. The score is never NaN.
    Scored(&'a [u8], f64),
    /// A field of a hash.
    Field {
        name: &'a [u8],
        value: &'a [u8],
        /// The time at which it expires, in milliseconds since 1970, if it does.
        expires_at_ms: Option<u64>,
    },
    /// The next entry of a stream.
    Entry {
        /// Its id, greater than those before.
        id: StreamId,
        /// Alternating fields and values.
        fields: &'a [&'a [u8]],
    },
    /// A stream's metadata, which follows all its entries.
    Stream(StreamState),
    /// A group of a stream.
    Group {
        name: &'a [u8],
        /// The last id that was delivered to it.
        last_id: StreamId,
        /// The number of entries that the group has read, if known.
        entries_read: Option<u64>,
    },
    /// A consumer of an earlier group.
    Consumer {
        /// The name of its group.
        group: &'a [u8],
        name: &'a [u8],
        /// The time of its last request, in Unix milliseconds.
        seen_ms: u64,
        /// The time of its last delivery, if there was one and the server recorded it.
        active_ms: Option<u64>,
    },
    /// The next part of a JSON document's text. It may end within a character.
    Json { text: &'a [u8], is_last: bool },
    /// The next bits of a Bloom filter.
    BloomBits(&'a [u8]),
    /// The encoded [header](crate::bloom::Header) of a Bloom filter, which follows all its bits.
    BloomHeader(&'a [u8]),
    /// A value that only a module can read. It has no other elements.
    Module(&'a str),
    /// An unacknowledged entry of an earlier consumer.
    Pending {
        /// The name of the consumer's group.
        group: &'a [u8],
        /// The name of the consumer.
        consumer: &'a [u8],
        /// Its id. The entry itself may be deleted.
        id: StreamId,
        /// When it was last delivered, in milliseconds since 1970.
        delivered_ms: u64,
        /// How often it was delivered.
        deliveries: u64,
    },
    /// A pending entry of an earlier group that XNACK has released. The oldest release comes first.
    Released {
        group: &'a [u8],
        id: StreamId,
        deliveries: u64,
    },
    /// An id that `XADD IDMP` remembers. Those of one producer follow each other, after all groups.
    Receipt {
        producer: &'a [u8],
        /// The id that the producer has chosen.
        own_id: &'a [u8],
        /// The id of the entry.
        id: StreamId,
    },
    /// The last element of a stream that uses `XADD IDMP`.
    Producers(ProducerState),
}

/// The id of an entry of a stream.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StreamId {
    /// Milliseconds since 1970, as a rule.
    pub ms: u64,
    /// A number that tells entries of one millisecond apart.
    pub sequence: u64,
}

impl StreamId {
    /// The id of 16 bytes, big-endian.
    pub(crate) fn from_bytes(bytes: [u8; 16]) -> Self {
        let both = u128::from_be_bytes(bytes);
        StreamId {
            ms: (both >> 64) as u64,
            sequence: both as u64,
        }
    }

    pub(crate) fn to_bytes(self) -> [u8; 16] {
        (u128::from(self.ms) << 64 | u128::from(self.sequence)).to_be_bytes()
    }
}

impl fmt::Display for StreamId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}-{}", self.ms, self.sequence)
    }
}

/// A stream's metadata.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StreamState {
    /// The greatest id that was ever given.
    pub last_id: StreamId,
    /// The greatest id that was deleted.
    pub max_deleted_id: StreamId,
    /// The number of entries ever added.
    pub entries_added: u64,
}

/// A stream's limits and counters for `XADD IDMP`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerState {
    pub duration_seconds: u64,
    /// The most remembered ids of one producer.
    pub count_max: u64,
    /// The number of ids ever remembered.
    pub added: u64,
    /// The number of requests that were recognized as repeated.
    pub duplicates: u64,
}

impl ProducerState {
    /// The state of a new stream in Redis.
    pub const DEFAULT: ProducerState = ProducerState {
        duration_seconds: 100,
        count_max: 100,
        added: 0,
        duplicates: 0,
    };
}
