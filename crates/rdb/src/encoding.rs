//! Type bytes, which identify a value's encoding.

/// The numbering of types. Redis and Valkey assign numbers from 22 up differently.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dialect {
    /// Redis, and Valkey before version 9.
    Redis,
    /// Valkey from version 9 on, whose files begin with `VALKEY`.
    Valkey,
}

impl Dialect {
    /// The newest version of Redis's format that is known: that of Redis 8.10.
    pub const REDIS_VERSION_MAX: u32 = 15;
    /// The versions of Valkey's own format that are known: those of Valkey 9 and 10.
    pub const VALKEY_VERSIONS: std::ops::RangeInclusive<u32> = 80..=82;

    /// The dialect of a version, as a DUMP payload names it; `None` if it is unknown.
    #[must_use]
    pub fn of_version(version: u32) -> Option<Dialect> {
        match version {
            0..=Self::REDIS_VERSION_MAX => Some(Dialect::Redis),
            _ if Self::VALKEY_VERSIONS.contains(&version) => Some(Dialect::Valkey),
            _ => None,
        }
    }
}

/// The type of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    String,
    List,
    Set,
    SortedSet,
    Hash,
    Stream,
    /// A document of the module RedisJSON.
    Json,
    /// A Bloom filter of the module RedisBloom.
    Bloom,
    /// A value of another module, which only the module can read.
    Module,
    /// A sparse array, of Redis 8.8.
    Array,
    /// Hashes by path, of Valkey 9.2.
    PathHash,
}

impl Kind {
    /// The name that the command TYPE replies.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Kind::String => "string",
            Kind::List => "list",
            Kind::Set => "set",
            Kind::SortedSet => "zset",
            Kind::Hash => "hash",
            Kind::Stream => "stream",
            Kind::Json => "ReJSON-RL",
            Kind::Bloom => "MBbloom--",
            Kind::Module => "module",
            Kind::Array => "array",
            Kind::PathHash => "pathhash",
        }
    }
}

/// The encoding of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Encoding {
    /// One string.
    String,
    /// The number of elements, then each as a string.
    List,
    /// One string that holds all elements.
    PackedList(Packing),
    /// The number of nodes, then each as a string that holds elements.
    QuickList(Packing),
    /// A count of nodes, each tagged as a single element or a packed group.
    QuickList2,
    Set,
    PackedSet(Packing),
    /// A set whose members may expire.
    ExpiringSet,
    SortedSet {
        /// Scores are binary doubles.
        is_binary: bool,
    },
    PackedSortedSet(Packing),
    Hash(FieldTimes),
    PackedHash(Packing),
    /// A listpack of fields, values and times.
    PackedHashWithTimes {
        /// The earliest time comes first.
        has_first: bool,
    },
    /// A hash whose field names are stored apart from its values.
    TemplateHash {
        /// The values are in one listpack.
        is_packed: bool,
        /// The names come from a template earlier in the file.
        is_reference: bool,
    },
    /// A stream, in the version of its layout.
    Stream(u8),
    Module,
    Array,
    PathHash,
}

/// The format of a packed string.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Packing {
    Ziplist,
    Listpack,
    Intset,
    Zipmap,
}

/// The position of field expiries in an encoded hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FieldTimes {
    /// They do not expire.
    None,
    /// A number in front of each, 0 for never.
    Absolute,
    /// A number before each field, relative to the earliest time, which comes first. 0 means never,
    /// and 1 the earliest time.
    Relative,
    /// Eight bytes after each field and value, or -1 for no expiry.
    Behind,
}

impl Encoding {
    /// Returns the encoding for a type byte, if it is known.
    pub(crate) fn new(number: u8, dialect: Dialect) -> Option<Encoding> {
        use Packing::{Intset, Listpack, Ziplist, Zipmap};
        Some(match (number, dialect) {
            (0, _) => Encoding::String,
            (1, _) => Encoding::List,
            (2, _) => Encoding::Set,
            (3, _) => Encoding::SortedSet { is_binary: false },
            (4, _) => Encoding::Hash(FieldTimes::None),
            (5, _) => Encoding::SortedSet { is_binary: true },
            (7, _) => Encoding::Module,
            (9, _) => Encoding::PackedHash(Zipmap),
            (10, _) => Encoding::PackedList(Ziplist),
            (11, _) => Encoding::PackedSet(Intset),
            (12, _) => Encoding::PackedSortedSet(Ziplist),
            (13, _) => Encoding::PackedHash(Ziplist),
            (14, _) => Encoding::QuickList(Ziplist),
            (15, _) => Encoding::Stream(1),
            (16, _) => Encoding::PackedHash(Listpack),
            (17, _) => Encoding::PackedSortedSet(Listpack),
            (18, _) => Encoding::QuickList2,
            (19, _) => Encoding::Stream(2),
            (20, _) => Encoding::PackedSet(Listpack),
            (21, _) => Encoding::Stream(3),
            (22, Dialect::Redis) => Encoding::Hash(FieldTimes::Absolute),
            (23, Dialect::Redis) => Encoding::PackedHashWithTimes { has_first: false },
            (24, Dialect::Redis) => Encoding::Hash(FieldTimes::Relative),
            (25, Dialect::Redis) => Encoding::PackedHashWithTimes { has_first: true },
            (26, Dialect::Redis) => Encoding::Stream(4),
            (27, Dialect::Redis) => Encoding::Stream(5),
            (28, Dialect::Redis) => Encoding::Array,
            (29..=32, Dialect::Redis) => Encoding::TemplateHash {
                is_packed: number < 31,
                is_reference: number.is_multiple_of(2),
            },
            (22, Dialect::Valkey) => Encoding::Hash(FieldTimes::Behind),
            (23, Dialect::Valkey) => Encoding::PathHash,
            (24, Dialect::Valkey) => Encoding::ExpiringSet,
            _ => return None,
        })
    }

    /// The type of such values.
    pub(crate) fn kind(self) -> Kind {
        match self {
            Encoding::String => Kind::String,
            Encoding::List
            | Encoding::PackedList(_)
            | Encoding::QuickList(_)
            | Encoding::QuickList2 => Kind::List,
            Encoding::Set | Encoding::PackedSet(_) | Encoding::ExpiringSet => Kind::Set,
            Encoding::SortedSet { .. } | Encoding::PackedSortedSet(_) => Kind::SortedSet,
            Encoding::Hash(_)
            | Encoding::PackedHash(_)
            | Encoding::PackedHashWithTimes { .. }
            | Encoding::TemplateHash { .. } => Kind::Hash,
            Encoding::Stream(_) => Kind::Stream,
            Encoding::Module => Kind::Module,
            Encoding::Array => Kind::Array,
            Encoding::PathHash => Kind::PathHash,
        }
    }
}
