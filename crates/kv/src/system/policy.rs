//! The values of `maxmemory-policy`.

/// The lowest feature level that has the LRU and LFU policies.
pub(crate) const USE_POLICY_LEVEL: u32 = 5;

/// The names of the policies. The state holds the index of the name.
pub(super) const POLICY_NAMES: &[&str] = &[
    "noeviction",
    "volatile-ttl",
    "volatile-random",
    "allkeys-random",
    "volatile-lru",
    "allkeys-lru",
    "volatile-lfu",
    "allkeys-lfu",
];

/// A policy that evicts keys.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Policy {
    /// True if only keys with a time to live are evicted.
    pub(crate) is_volatile: bool,
    pub(crate) order: Order,
}

/// The order in which a policy evicts keys.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Order {
    Expiry,
    Random,
    /// The least recently used key comes first.
    Recency,
    /// The least frequently used key comes first.
    Frequency,
}

impl Policy {
    /// Returns the policy of a stored value, or `None` for `noeviction`.
    pub(crate) fn of(value: u64) -> Option<Policy> {
        let (is_volatile, order) = match value {
            1 => (true, Order::Expiry),
            2 => (true, Order::Random),
            3 => (false, Order::Random),
            4 => (true, Order::Recency),
            5 => (false, Order::Recency),
            6 => (true, Order::Frequency),
            7 => (false, Order::Frequency),
            _ => return None,
        };
        Some(Policy { is_volatile, order })
    }

    /// Returns true for an LRU or LFU policy.
    pub(crate) fn follows_use(self) -> bool {
        matches!(self.order, Order::Recency | Order::Frequency)
    }
}
