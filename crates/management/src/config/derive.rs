//! Values that follow from the machine or from other settings.

use std::time::Duration;

use group::{DrainTimes, Held};

use super::value::{Value, quoted, words};
use super::{ByteSize, Config, Origin};

/// The value of `node-id` that takes the id from the host name.
pub(super) const FROM_HOST_NAME: &str = "hostname";

/// The default `max-entry-size` of the releases before feature level 10.
pub(super) const OLD_ENTRY_SIZE: ByteSize = ByteSize(16 << 20);

/// The largest configured `max-entry-size` that leaves the default timeouts and segments alone.
const USUAL_ENTRY_BYTES_MAX: u64 = 32 << 20;

/// The end of the range of `max-entry-size`. It keeps an entry and its envelope well below the peer frame limit.
const ENTRY_BYTES_MAX: u64 = 512 << 20;

/// The most threads by default. The reactor cannot keep more of them busy.
const DEFAULT_IO_THREADS_MAX: usize = 8;

words! {
    /// The requests that a draining node holds back until their client pauses.
    DrainHold {
        None = "none",
        Pipelines = "pipelines",
        All = "all",
    }
}

impl Config {
    /// Returns the size of the writes for which a node always has room. Its buffers and
    /// timeouts follow from this size.
    pub fn usual_entry_size(&self) -> ByteSize {
        match self.origin("max-entry-size") {
            // A program may have set the field itself.
            Origin::Default if self.max_entry_size == Config::default().max_entry_size => {
                OLD_ENTRY_SIZE
            }
            _ => self.max_entry_size,
        }
    }

    /// Returns `io-threads`, or its default for the cores that affinity and the cgroup allow.
    pub fn io_thread_count(&self) -> u32 {
        let cores = || std::thread::available_parallelism().map_or(1, usize::from);
        self.io_threads.unwrap_or_else(|| io_threads_for(cores()))
    }

    /// Divides `shutdown-timeout`. Closing gets half of the time after the notice, and the last requests get the rest.
    pub fn drain_times(&self) -> DrainTimes {
        let notice = self.drain_time.unwrap_or(self.shutdown_timeout / 2);
        let closing = notice.min(self.shutdown_timeout.saturating_sub(notice) / 2);
        DrainTimes {
            notice_us: notice.as_micros() as u64,
            closing_us: closing.as_micros() as u64,
            held: match self.drain_hold {
                DrainHold::None => Held::Nothing,
                DrainHold::Pipelines => Held::Pipelines,
                DrainHold::All => Held::All,
            },
        }
    }
}

/// Leaves a quarter of the cores to the log, the snapshots and the kernel. A single further thread would
/// only take over the reactor's load, so small machines get none.
pub(super) fn io_threads_for(cores: usize) -> u32 {
    match cores {
        ..4 => 1,
        _ => (cores * 3 / 4).min(DEFAULT_IO_THREADS_MAX) as u32,
    }
}

/// Returns this machine's node id by its host name.
pub(super) fn node_id_of_host() -> Result<u64, String> {
    node_id_of(&rustix::system::uname().nodename().to_string_lossy())
}

/// Returns the number that ends the first label, plus one: a StatefulSet counts from 0, and ids from 1.
pub(super) fn node_id_of(host: &str) -> Result<u64, String> {
    let label = host.split('.').next().unwrap_or(host);
    let ordinal = label
        .rsplit_once('-')
        .and_then(|(_, number)| number.parse::<u32>().ok());
    ordinal.map(|ordinal| u64::from(ordinal) + 1).ok_or_else(|| {
        format!("the host name {host:?} does not end in a number as quorate-0 does: write the id itself")
    })
}

/// Raises the defaults for a very large configured `max-entry-size`. An older release needs a segment that holds an
/// entry, and heartbeats wait behind one.
pub(super) fn fit_large_entries(config: &mut Config) {
    let entry_bytes = config.usual_entry_size().0.min(ENTRY_BYTES_MAX);
    let factor = entry_bytes.div_ceil(USUAL_ENTRY_BYTES_MAX) as u32;
    if factor <= 1 {
        return;
    }
    let scaled = |key, value: Duration| match config.origin(key) {
        Origin::Default => value * factor,
        _ => value,
    };
    (config.election_timeout, config.request_timeout) = (
        scaled("election-timeout", config.election_timeout),
        scaled("request-timeout", config.request_timeout),
    );
    if *config.origin("wal-segment-size") == Origin::Default {
        config.wal_segment_size = ByteSize(u64::from(factor + 1) * USUAL_ENTRY_BYTES_MAX);
    }
}
