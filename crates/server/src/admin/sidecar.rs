//! The state that a sidecar publishes for its admin port.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use ::sidecar::{NodeStatus, Status};

/// The age at which a status shows that the event loop is stuck. It publishes eight times a second.
const STALE: Duration = Duration::from_secs(3);

#[derive(Debug, Default)]
pub(crate) struct SidecarStatus {
    latest: Mutex<Option<(Status, Instant)>>,
    is_stopping: AtomicBool,
}

impl SidecarStatus {
    pub(crate) fn publish(&self, status: Status) {
        let mut latest = self.latest.lock().unwrap_or_else(PoisonError::into_inner);
        *latest = Some((status, Instant::now()));
    }

    pub(crate) fn set_stopping(&self) {
        self.is_stopping.store(true, Ordering::Relaxed);
    }

    pub(super) fn latest(&self) -> Option<(Status, Instant)> {
        (self.latest.lock().unwrap_or_else(PoisonError::into_inner)).clone()
    }

    pub(super) fn unready_reason(&self) -> Option<String> {
        let describe = |it: &NodeStatus| Some(format!("{}: {}", it.address, it.problem.as_ref()?));
        Some(match self.latest() {
            _ if self.is_stopping.load(Ordering::Relaxed) => "the sidecar is stopping".to_owned(),
            None => "the sidecar is starting".to_owned(),
            Some((_, at)) if at.elapsed() >= STALE => "the sidecar is stuck".to_owned(),
            Some((status, _)) if status.is_ready => return None,
            Some((status, _)) => {
                let problems = Vec::from_iter(status.nodes.iter().filter_map(describe));
                match problems.is_empty() {
                    true => "no node is chosen yet".to_owned(),
                    false => format!("no node serves ({})", problems.join("; ")),
                }
            }
        })
    }
}
