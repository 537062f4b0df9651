//! The limits on a client's unread output. The replica and the shell both ask here.

use std::fmt;
use std::ops::Range;

use group::MemorySample;
use kv::number::{parse_integer, parse_size};

use crate::client::HostStats;

use super::account::Account;

/// Unread bytes that a client may have before it authenticates.
const UNAUTHENTICATED_BYTES_MAX: usize = 1 << 10;

/// Bytes of replies that a run of reads produces at a time. The run continues when they are written,
/// so a slow reader holds no more memory than this and one reply.
const READ_BYTES_AT_ONCE: usize = 1 << 20;

/// Replies may exceed the configured limit by this factor, because clients often write a whole
/// pipeline before they read.
const REPLY_FACTOR: usize = 8;

/// The size that one reply may always reach, and may reach without regard to the size of the data.
const ONE_REPLY_BYTES: Range<u64> = 16 << 20..1 << 30;

/// The limit of the account on a node without free memory.
const ACCOUNT_BYTES_MIN: u64 = 32 << 20;

/// The memory that the output of clients could fill: the free bytes, and those of the account.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct OutputRoom {
    /// By the size of the machine or cgroup, and that of this process.
    by_host: Option<u64>,
    /// By the last sample, which also knows other processes and the limits of `ulimit`.
    by_sample: Option<u64>,
}

impl OutputRoom {
    pub(crate) fn set_host(&mut self, host: &HostStats, account: &Account) {
        let free_bytes = host.usable_memory_bytes.saturating_sub(host.rss_bytes);
        self.by_host = (host.usable_memory_bytes > 0).then(|| free_bytes + account.bytes() as u64);
    }

    pub(crate) fn set_sample(&mut self, sample: MemorySample, account: &Account) {
        let is_trusted = sample.total_bytes > 0 && sample.reserve_bytes != Some(0);
        self.by_sample = is_trusted.then(|| sample.free_bytes + account.bytes() as u64);
    }

    /// Returns the size above which one reply is given up.
    ///
    /// Only a request that repeats itself gets many times the data. A buffer that doubles needs up to
    /// three times its bytes, so a reply may fill a quarter of the room.
    pub(crate) fn one_reply_bytes_max(self, data_bytes: u64) -> usize {
        let useful_bytes = ONE_REPLY_BYTES.end + 8 * data_bytes;
        (self.bytes() / 4).clamp(ONE_REPLY_BYTES.start, useful_bytes) as usize
    }

    /// Returns the limit of the account without `maxmemory-clients`. A reply of the largest size fits
    /// into an account that is not short.
    pub(crate) fn account_bytes_max(self) -> usize {
        (self.bytes() / 8 * 3).max(ACCOUNT_BYTES_MIN) as usize
    }

    /// Returns the limit of the clients' holdings without `maxmemory-clients`. They have lowered this room already.
    pub(crate) fn holding_bytes_max(self) -> usize {
        (self.bytes() / 4 * 3) as usize
    }

    fn bytes(self) -> u64 {
        let known = self.by_host.into_iter().chain(self.by_sample);
        known.min().unwrap_or(u64::MAX)
    }
}

/// Decides when unread output stops a client's requests or ends its connection.
#[derive(Clone, Copy, Debug)]
pub struct OutputLimits {
    bytes_max: usize,
    /// True if `bytes_max` disconnects any client, and not only a subscriber.
    is_hard_for_replies: bool,
    soft_bytes_max: usize,
    soft_us: u64,
}

/// The limits of each class of clients: Redis's `client-output-buffer-limit`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ClassLimits {
    pub(crate) normal: OutputLimits,
    pub(crate) replica: OutputLimits,
    pub(crate) subscriber: OutputLimits,
}

/// The state of a client's unread output after a write to its socket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Backlog {
    /// Within the soft limit.
    Small,
    /// Above the soft limit, but the client is reading its replies. Its time starts again.
    Shrinking,
    /// Above the soft limit. The client's time runs: see [`OutputLimits::is_too_slow`].
    Large,
    /// Above the hard limit. The client must be disconnected.
    TooLarge,
}

impl OutputLimits {
    /// Returns the limits that follow from `client-output-limit`, without a soft limit.
    pub fn new(bytes_max: usize) -> Self {
        OutputLimits {
            bytes_max,
            is_hard_for_replies: false,
            soft_bytes_max: usize::MAX,
            soft_us: u64::MAX,
        }
    }

    /// Adds a limit that a client may exceed for `soft_us` microseconds.
    pub fn with_soft_limit(self, soft_bytes_max: usize, soft_us: u64) -> Self {
        OutputLimits {
            soft_bytes_max,
            soft_us,
            ..self
        }
    }

    /// Judges the bytes that the socket did not take. Messages arrive even if a subscriber does not read, so
    /// they have a hard limit. By default a reply may have any size, as long as the client keeps reading.
    pub fn judge(self, unread_bytes: usize, has_read: bool, is_subscriber: bool) -> Backlog {
        if (is_subscriber || self.is_hard_for_replies) && unread_bytes > self.bytes_max {
            Backlog::TooLarge
        } else if unread_bytes <= self.soft_bytes_max {
            Backlog::Small
        } else if has_read && !is_subscriber {
            Backlog::Shrinking
        } else {
            Backlog::Large
        }
    }

    /// Returns true if a subscriber may have a large message beside these other bytes.
    pub(crate) fn excuses(self, other_bytes: usize) -> bool {
        !self.is_hard_for_replies && other_bytes <= self.bytes_max
    }

    /// Returns the hard limit.
    pub(crate) fn bytes_max(self) -> usize {
        self.bytes_max
    }

    /// Returns true if a client has been above the soft limit for too long.
    pub fn is_too_slow(self, above_us: u64) -> bool {
        above_us >= self.soft_us
    }

    /// Returns true if the client must read before another of its requests starts.
    pub(crate) fn stops_requests(self, unread_bytes: usize, is_authenticated: bool) -> bool {
        match is_authenticated {
            true => unread_bytes > self.reply_bytes_max(),
            false => unread_bytes > UNAUTHENTICATED_BYTES_MAX,
        }
    }

    /// Returns true if a run of reads must wait until the client has read these bytes.
    pub(crate) fn stops_reads(self, produced_bytes: usize) -> bool {
        produced_bytes >= READ_BYTES_AT_ONCE.min(self.reply_bytes_max())
    }

    /// Returns true if a run in the log has produced too much. It cannot wait, so its client is disconnected.
    pub(crate) fn ends_pipeline(self, produced_bytes: usize) -> bool {
        produced_bytes > self.reply_bytes_max()
    }

    fn reply_bytes_max(self) -> usize {
        self.bytes_max.saturating_mul(REPLY_FACTOR)
    }
}

impl ClassLimits {
    /// Gives clients the limits of the configuration, and replicas those of Redis.
    pub(crate) fn new(limits: OutputLimits) -> Self {
        ClassLimits {
            normal: limits,
            replica: OutputLimits::new(256 << 20).with_soft_limit(64 << 20, 60_000_000),
            subscriber: limits,
        }
    }

    /// Applies groups of class, hard limit, soft limit and seconds. A limit of 0 is none. The error
    /// has Redis's words.
    pub(crate) fn set(&mut self, text: &[u8]) -> Result<(), &'static str> {
        let words = text.split(|byte| *byte == b' ');
        let words: Vec<&[u8]> = words.filter(|word| !word.is_empty()).collect();
        let (groups, []) = words.as_chunks() else {
            return Err("Wrong number of arguments in buffer limit configuration.");
        };
        for [class, hard, soft, seconds] in groups {
            let limits = match &class.to_ascii_lowercase()[..] {
                b"normal" => &mut self.normal,
                b"replica" | b"slave" => &mut self.replica,
                b"pubsub" => &mut self.subscriber,
                _ => return Err("Invalid client class specified in buffer limit configuration."),
            };
            let bytes = |text| match parse_size(text).ok()? {
                0 => Some(usize::MAX),
                bytes => usize::try_from(bytes).ok(),
            };
            let seconds = parse_integer(seconds).and_then(|it| u64::try_from(it).ok());
            let (Some(hard), Some(soft), Some(seconds)) = (bytes(hard), bytes(soft), seconds)
            else {
                return Err(
                    "Error in hard, soft or soft_seconds setting in buffer limit configuration.",
                );
            };
            *limits = OutputLimits {
                bytes_max: hard,
                is_hard_for_replies: true,
                soft_bytes_max: soft,
                soft_us: seconds.saturating_mul(1_000_000),
            };
        }
        Ok(())
    }
}

/// The value of CONFIG GET.
impl fmt::Display for ClassLimits {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shown = |bytes: usize| if bytes == usize::MAX { 0 } else { bytes };
        for (name, limits, is_hard) in [
            ("normal", self.normal, self.normal.is_hard_for_replies),
            (" slave", self.replica, true),
            (" pubsub", self.subscriber, true),
        ] {
            let hard = if is_hard { shown(limits.bytes_max) } else { 0 };
            let seconds = match limits.soft_us {
                u64::MAX => 0,
                soft_us => soft_us / 1_000_000,
            };
            let soft = shown(limits.soft_bytes_max);
            write!(formatter, "{name} {hard} {soft} {seconds}")?;
        }
        Ok(())
    }
}
