//! Reports the progress of a slow start, once a second.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tracing::{info, warn};

use crate::os::supervisor;
use crate::status::Published;

pub(crate) const INTERVAL: Duration = Duration::from_secs(1);

const WAITING_FOR_SPACE: &str = "the disk is full, and the start waits: free some space on it";
const READING_LOG: &str = "reading the log";

/// Returns a function that reports the beginning (true) and the end (false) of a wait for disk space.
pub(crate) fn space_reporter(published: &Arc<Published>, dir: &Path) -> impl Fn(bool) + use<> {
    let (published, dir) = (Arc::clone(published), dir.to_owned());
    move |is_waiting| {
        let phase = if is_waiting {
            warn!(dir = %dir.display(), "{WAITING_FOR_SPACE}");
            WAITING_FOR_SPACE
        } else {
            info!("the start continues");
            READING_LOG
        };
        // The wait has no limit, so it must not block `systemctl start` or a package upgrade.
        supervisor::ready(phase);
        *published.start_phase() = phase.to_owned();
    }
}

/// Reports the reading of the data directory to the log, the admin port and systemd.
pub(crate) struct LoadProgress<'a> {
    published: &'a Published,
    started: Instant,
    reported: Instant,
}

impl<'a> LoadProgress<'a> {
    pub(crate) fn new(published: &'a Published) -> Self {
        let started = Instant::now();
        LoadProgress {
            published,
            started,
            reported: started,
        }
    }

    /// Records that `done` of the snapshot's `total` bytes are read.
    pub(crate) fn loading_snapshot(&mut self, done: u64, total: u64) {
        if self.reported.elapsed() >= INTERVAL {
            let percent = done.saturating_mul(100) / total.max(1);
            info!(percent, bytes = done, of = total, "loading the snapshot");
            self.publish(format!("loading the snapshot, {percent}%"));
        }
    }

    /// Records that a peer has sent `done` of a snapshot's `total` bytes.
    pub(crate) fn receiving_snapshot(&mut self, peer: u64, done: u64, total: u64) {
        if self.reported.elapsed() >= INTERVAL {
            let percent = done.saturating_mul(100) / total.max(1);
            info!(
                peer,
                percent,
                bytes = done,
                of = total,
                "receiving a snapshot"
            );
            self.publish(format!(
                "repairing damage: receiving a snapshot from node {peer}, {percent}%"
            ));
        }
    }

    /// Reports that the node has waited another interval for the log.
    pub(crate) fn reading_log(&mut self) {
        if *self.published.start_phase() == WAITING_FOR_SPACE {
            return;
        }
        info!(
            seconds = self.started.elapsed().as_secs(),
            "still reading the log"
        );
        self.publish(READING_LOG.to_owned());
    }

    fn publish(&mut self, phase: String) {
        self.reported = Instant::now();
        let mut shown = self.published.start_phase();
        if *shown != WAITING_FOR_SPACE {
            supervisor::progress(&phase);
            *shown = phase;
        }
    }
}

/// Logs how much of the log is applied, until the node is ready for the first time.
#[derive(Debug, Default)]
pub(crate) struct ReplayProgress {
    /// The time and the applied index of the last line.
    reported: Option<(Instant, u64)>,
    is_done: bool,
}

impl ReplayProgress {
    pub(crate) fn note(&mut self, metrics: &gateway::Metrics) {
        self.is_done |= metrics.ready;
        if self.is_done {
            return;
        }
        let (now, applied) = (Instant::now(), metrics.applied_index);
        let (at, before) = *self.reported.get_or_insert((now, applied));
        if now - at >= INTERVAL && before < applied && applied < metrics.commit_index {
            self.reported = Some((now, applied));
            info!(applied, of = metrics.commit_index, "applying the log");
        }
    }
}
