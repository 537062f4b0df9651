//! Flags that scripts and functions declare.

/// The flags of a script or a function, by the names of Redis 7.0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Flags(u8);

/// All flags, in the order in which Redis lists them.
const NAMES: [(&str, Flags); 5] = [
    ("no-writes", Flags::NO_WRITES),
    ("allow-oom", Flags::ALLOW_OOM),
    ("allow-stale", Flags(1 << 2)),
    ("no-cluster", Flags::NO_CLUSTER),
    ("allow-cross-slot-keys", Flags(1 << 4)),
];

impl Flags {
    /// The script changes nothing.
    pub const NO_WRITES: Flags = Flags(1);
    /// The script may write while the data exceeds `maxmemory`.
    pub const ALLOW_OOM: Flags = Flags(1 << 1);
    /// The script does not run in a cluster.
    pub const NO_CLUSTER: Flags = Flags(1 << 3);

    /// Looks a flag up by its case-sensitive name.
    #[must_use]
    pub fn named(name: &[u8]) -> Option<Flags> {
        let mut all = NAMES.iter();
        all.find_map(|(known, flag)| (known.as_bytes() == name).then_some(*flag))
    }

    #[must_use]
    pub const fn with(self, other: Flags) -> Flags {
        Flags(self.0 | other.0)
    }

    #[must_use]
    pub const fn contains(self, other: Flags) -> bool {
        self.0 & other.0 == other.0
    }

    pub fn names(self) -> impl Iterator<Item = &'static str> {
        let set = NAMES.iter().filter(move |(_, flag)| self.contains(*flag));
        set.map(|(name, _)| *name)
    }

    /// The flags as a number. [`Flags::from_bits`] reads it.
    #[must_use]
    pub const fn bits(self) -> u8 {
        self.0
    }

    /// The inverse of [`Flags::bits`].
    #[must_use]
    pub const fn from_bits(bits: u8) -> Flags {
        Flags(bits)
    }
}
