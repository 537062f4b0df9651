//! The releases of Redis and Valkey for which a file can be written.

/// The oldest release that loads a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    /// Version 10 of the format.
    Redis70,
    /// Version 11, which adds the time of each consumer's last delivery.
    Redis72,
    /// Version 12, which adds the expiries of hash fields.
    Redis74,
    /// Valkey's version 80, which has both.
    Valkey9,
}

impl Target {
    pub const ALL: [Target; 4] = [
        Target::Redis70,
        Target::Redis72,
        Target::Redis74,
        Target::Valkey9,
    ];

    /// Finds a target by its [`Target::name`].
    #[must_use]
    pub fn named(name: &str) -> Option<Target> {
        let mut targets = Target::ALL.into_iter();
        targets.find(|target| target.name().eq_ignore_ascii_case(name))
    }

    /// Returns the name by which users choose the target.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Target::Redis70 => "redis-7.0",
            Target::Redis72 => "redis-7.2",
            Target::Redis74 => "redis-7.4",
            Target::Valkey9 => "valkey-9",
        }
    }

    /// Names the releases that load the file.
    #[must_use]
    pub fn readers(self) -> &'static str {
        match self {
            Target::Redis70 => "Redis 7.0 and later, and Valkey",
            Target::Redis72 => "Redis 7.2 and later, and Valkey",
            Target::Redis74 => "Redis 7.4 and later",
            Target::Valkey9 => "Valkey 9 and later",
        }
    }

    /// Returns true if the file holds the expiries of hash fields.
    #[must_use]
    pub fn has_field_expiries(self) -> bool {
        matches!(self, Target::Redis74 | Target::Valkey9)
    }

    /// Returns true if the file holds the time of each consumer's last delivery.
    #[must_use]
    pub fn has_active_times(self) -> bool {
        self != Target::Redis70
    }

    /// Returns the first bytes of the file.
    pub(crate) fn magic(self) -> &'static [u8] {
        match self {
            Target::Redis70 => b"REDIS0010",
            Target::Redis72 => b"REDIS0011",
            Target::Redis74 => b"REDIS0012",
            Target::Valkey9 => b"VALKEY080",
        }
    }
}
