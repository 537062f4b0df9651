//! The parameters that CONFIG SET changes while the node runs.

use std::collections::BTreeMap;

use bytes::Bytes;
use group::Config;
use kv::export::Target;

use crate::connection::output_limits::{ClassLimits, OutputLimits};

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
    /// `tcp-keepalive`: the idle seconds before the system probes a new connection; 0: it never does.
    pub(crate) keepalive_seconds: u64,
    /// `slowlog-log-slower-than` and `slowlog-max-len`.
    pub(crate) slow_log: LogLimits,
    /// `commandlog-request-larger-than` and `commandlog-large-request-max-len`.
    pub(crate) request_log: LogLimits,
    /// `commandlog-reply-larger-than` and `commandlog-large-reply-max-len`.
    pub(crate) reply_log: LogLimits,
    /// `latency-monitor-threshold`: commands that took at least this many milliseconds are samples for
    /// LATENCY; 0: none is.
    pub(crate) latency_threshold_ms: u64,
    /// `acllog-max-len`: the most entries of ACL LOG.
    pub(crate) acl_log_entries_max: usize,
    /// `tracking-table-max-keys`: the most keys remembered for client-side caching; 0 means no limit.
    pub(crate) tracked_keys_max: usize,
    /// `client-output-buffer-limit`: the unread output at which clients are disconnected.
    pub(crate) class_limits: ClassLimits,
    /// `maxmemory-clients`: the limit of the account.
    pub(crate) account_limit: AccountLimit,
    /// `rdb-target`: the format of the copies for Redis replicas. With `None`, each client's word decides.
    pub(crate) rdb_target: Option<Target>,
    /// `activedefrag`: the node compacts its memory by itself.
    pub(crate) is_defrag_enabled: bool,
    /// Hints that were set, by name. They have no effect.
    pub(crate) hints: BTreeMap<&'static str, String>,
    /// `feature-level-max`: the highest feature level to which this node raises the cluster while it
    /// leads; 0: any.
    pub(crate) feature_level_max: u32,
    /// `feature-level-hold`: this node does not raise the level at all.
    pub(crate) holds_feature_level: bool,
}

impl Settings {
    pub(crate) fn new(config: &Config) -> Self {
        let limits = OutputLimits::new(config.output_bytes_max)
            .with_soft_limit(config.output_soft_bytes_max, config.output_soft_us);
        Settings {
            requirepass: password(config.requirepass.as_deref().unwrap_or_default().as_bytes()),
            clients_max: config.clients_max,
            class_limits: ClassLimits::new(limits),
            feature_level_max: config.feature_level_max,
            holds_feature_level: config.holds_feature_level,
            ..Settings::default()
        }
    }
}

impl Default for Settings {
    fn default() -> Self {
        Settings {
            requirepass: None,
            clients_max: usize::MAX,
            clients_possible: usize::MAX,
            busy_reply_threshold_ms: 5_000,
            idle_seconds_max: 0,
            keepalive_seconds: 300,
            slow_log: LogLimits::new(10_000),
            request_log: LogLimits::new(1 << 20),
            reply_log: LogLimits::new(1 << 20),
            latency_threshold_ms: 0,
            acl_log_entries_max: 128,
            tracked_keys_max: 1_000_000,
            class_limits: ClassLimits::new(OutputLimits::new(usize::MAX)),
            account_limit: AccountLimit::Bytes(0),
            rdb_target: None,
            is_defrag_enabled: true,
            hints: BTreeMap::new(),
            feature_level_max: 0,
            holds_feature_level: false,
        }
    }
}

/// Returns the password, or `None` for an empty text.
pub(crate) fn password(text: &[u8]) -> Option<Bytes> {
    (!text.is_empty()).then(|| Bytes::copy_from_slice(text))
}

/// The value of `maxmemory-clients`.
#[derive(Clone, Copy, Debug)]
pub(crate) enum AccountLimit {
    Bytes(u64),
    /// A part of `maxmemory`.
    Percent(u64),
}

impl AccountLimit {
    /// Returns the limit, or `None` if the free memory decides it.
    pub(crate) fn bytes(self, maxmemory: u64) -> Option<usize> {
        let bytes = match self {
            AccountLimit::Bytes(bytes) => bytes,
            AccountLimit::Percent(percent) => maxmemory / 100 * percent,
        };
        usize::try_from(bytes).ok().filter(|bytes| *bytes > 0)
    }
}

/// The settings of one log of commands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LogLimits {
    /// The microseconds or bytes from which a command is logged; negative: none is.
    pub(crate) threshold: i64,
    pub(crate) entries_max: usize,
}

impl LogLimits {
    pub(crate) const fn new(threshold: i64) -> LogLimits {
        LogLimits {
            threshold,
            entries_max: 128,
        }
    }

    #[inline]
    pub(crate) fn is_reached_by(self, amount: u64) -> bool {
        // A negative threshold becomes larger than any amount.
        amount >= self.threshold.cast_unsigned()
    }
}
