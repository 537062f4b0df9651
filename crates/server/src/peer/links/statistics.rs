//! The figures of a node's links, for its metrics.

/// The sums over all links. The counters include the links that have ended.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LinkStatistics {
    /// The dialled links that are connected.
    pub(crate) up: u64,
    /// The dialled links whose last attempt has failed.
    pub(crate) failing: u64,
    pub(crate) accepted: u64,
    pub(crate) queued_bytes: u64,
    pub(crate) failures: u64,
    pub(crate) messages_sent: u64,
    pub(crate) sent_bytes: u64,
    pub(crate) messages_received: u64,
    pub(crate) received_bytes: u64,
    pub(crate) messages_dropped: u64,
}

impl LinkStatistics {
    pub(super) fn add(&mut self, other: LinkStatistics) {
        self.up += other.up;
        self.failing += other.failing;
        self.accepted += other.accepted;
        self.queued_bytes += other.queued_bytes;
        self.failures += other.failures;
        self.messages_sent += other.messages_sent;
        self.sent_bytes += other.sent_bytes;
        self.messages_received += other.messages_received;
        self.received_bytes += other.received_bytes;
        self.messages_dropped += other.messages_dropped;
    }
}
