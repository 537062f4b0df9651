//! Parameters that CONFIG SET may change while the node runs. What CONFIG GET shows beside them is
//! fixed: see [`crate::commands`].

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::config::Config;

/// This node's current settings. CONFIG SET edits a copy, and installs it only if all arguments are
/// valid.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
    /// `requirepass`: the default user's password, if one is required.
    pub(crate) requirepass: Option<Bytes>,
    /// `maxclients`: the most client connections.
    pub(crate) clients_max: usize,
    /// The most clients that the limit of open files allows.
    pub(crate) clients_possible: usize,
    /// `busy-reply-threshold`: a command may run for this many milliseconds before others are refused; 0: for as long as
    /// it takes.
    pub(crate) busy_reply_threshold_ms: u64,
    /// `timeout`: a client that sends nothing for this many seconds is disconnected; 0: none is.
    pub(crate) idle_seconds_max: u64,
    /// `slowlog-log-slower-than`: commands that took at least this many microseconds are put into the
    /// slow log; negative: none is.
    pub(crate) slowlog_slower_than_us: i64,
    /// `slowlog-max-len`: the most entries of the slow log.
    pub(crate) slowlog_entries_max: usize,
    /// `latency-monitor-threshold`: commands that took at least this many milliseconds are samples for
    /// LATENCY; 0: none is.
    pub(crate) latency_threshold_ms: u64,
    /// `acllog-max-len`: the most entries of ACL LOG.
    pub(crate) acl_log_entries_max: usize,
    /// `tracking-table-max-keys`: the most keys remembered for client-side caching; 0 means no limit.
    pub(crate) tracked_keys_max: usize,
    /// Hints that were set, by name. They have no effect.
    pub(crate) hints: BTreeMap<&'static str, String>,
    /// `feature-level-max`: the highest feature level to which this node raises the cluster while it
    /// leads; 0: any.
    pub(crate) feature_level_max: u32,
}

impl Settings {
    pub(crate) fn new(config: &Config) -> Self {
        Settings {
            requirepass: password(config.requirepass.as_deref().unwrap_or_default().as_bytes()),
            clients_max: config.clients_max,
            clients_possible: usize::MAX,
            busy_reply_threshold_ms: 5_000,
            idle_seconds_max: 0,
            slowlog_slower_than_us: 10_000,
            slowlog_entries_max: 128,
            latency_threshold_ms: 0,
            acl_log_entries_max: 128,
            tracked_keys_max: 1_000_000,
            hints: BTreeMap::new(),
            feature_level_max: config.feature_level_max,
        }
    }
}

/// Returns the password, or `None` for an empty text.
pub(crate) fn password(text: &[u8]) -> Option<Bytes> {
    (!text.is_empty()).then(|| Bytes::copy_from_slice(text))
}
