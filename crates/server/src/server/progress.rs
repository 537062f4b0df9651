//! Reports the progress of a slow start, once a second.

use std::time::{Duration, Instant};

use tracing::info;

use crate::metrics::Published;
use crate::supervisor;

pub(super) const INTERVAL: Duration = Duration::from_secs(1);

/// Reports the reading of the data directory to the log, the admin port and systemd.
pub(super) struct LoadProgress<'a> {
    published: &'a Published,
    started: Instant,
    reported: Instant,
}

impl<'a> LoadProgress<'a> {
    pub(super) fn new(published: &'a Published) -> Self {
        let started = Instant::now();
        LoadProgress {
            published,
            started,
            reported: started,
        }
    }

    /// Records that `done` of the snapshot's `total` bytes are read.
    pub(super) fn loading_snapshot(&mut self, done: u64, total: u64) {
        if self.reported.elapsed() >= INTERVAL {
            let percent = done.saturating_mul(100) / total.max(1);
            info!(percent, bytes = done, of = total, "loading the snapshot");
            self.publish(format!("loading the snapshot, {percent}%"));
        }
    }

    /// Reports that the node has waited another interval for the log.
    pub(super) fn reading_log(&mut self) {
        info!(
            seconds = self.started.elapsed().as_secs(),
            "still reading the log"
        );
        self.publish("reading the log".to_owned());
    }

    fn publish(&mut self, phase: String) {
        self.reported = Instant::now();
        supervisor::progress(&phase);
        *self.published.start_phase() = phase;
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
    pub(crate) fn note(&mut self, metrics: &replica::Metrics) {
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
