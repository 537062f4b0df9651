//! The node's figures, as the reactor publishes them to the admin thread a few times per second.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use gateway::{HostStats, Traffic};
use management::status::time_text;
use shards::Standing;

use super::{NodeInfo, Row, Status};
use crate::peer::{LinkStatistics, PeerStatistics};
use crate::snapshots::SnapshotStatistics;

/// An older snapshot means that the reactor is stuck and the node cannot serve.
const STALE_AFTER: Duration = Duration::from_secs(2);

/// One publication of the reactor.
#[derive(Debug, Clone, Default)]
pub(crate) struct Snapshot {
    pub(crate) replica: gateway::Metrics,
    pub(crate) peers: Vec<PeerStatistics>,
    pub(crate) links: LinkStatistics,
    pub(crate) snapshots: SnapshotStatistics,
    pub(crate) host: HostStats,
    pub(crate) turns: u64,
    /// True while the node stops, so that load balancers avoid it.
    pub(crate) is_stopping: bool,
    /// True if the node is ready, or if only a long command delays it.
    pub(crate) is_available: bool,
    /// The cause of a condition that makes the node unready.
    pub(crate) unready_cause: Option<&'static str>,
    /// True while the start waits for the search indexes.
    pub(crate) awaits_indexes: bool,
    /// True while `acl-file` or `requirepass-file` cannot be used.
    pub(crate) has_bad_users: bool,
    /// True if the last reload of the settings found a mistake.
    pub(crate) has_bad_settings: bool,
    /// True while the audit log takes no lines.
    pub(crate) has_audit_failed: bool,
    pub(crate) traffic: Traffic,
    /// This node's description of itself.
    pub(crate) own: Option<Arc<NodeInfo>>,
    /// All members as this node sees them.
    pub(crate) rows: Vec<Row>,
}

impl Snapshot {
    /// Returns true if the node's shard has left its cluster, and has nothing more to pass on.
    fn has_retired(&self) -> bool {
        let membership = self.own.as_ref().and_then(|it| it.shell.membership);
        membership.is_some_and(|it| it.standing == Standing::Retired && it.late_notice_count == 0)
    }
}

/// State shared by the reactor and the admin thread.
#[derive(Debug)]
pub(crate) struct Published {
    /// Describes the startup phase before the reactor's first turn.
    before: Mutex<String>,
    snapshot: Mutex<Option<(Instant, Snapshot)>>,
}

impl Published {
    /// `before` describes the first phase of the start.
    pub(crate) fn new(before: &'static str) -> Arc<Published> {
        Arc::new(Published {
            before: Mutex::new(before.to_owned()),
            snapshot: Mutex::new(None),
        })
    }

    /// Returns the description of the startup phase, to read or replace it.
    pub(crate) fn start_phase(&self) -> MutexGuard<'_, String> {
        self.before.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn publish(&self, snapshot: Snapshot) {
        *self.lock() = Some((Instant::now(), snapshot));
    }

    /// Returns the reason why the node is not ready, if any. With `accepts_busy`, a long command is
    /// no such reason.
    pub(crate) fn unready_reason(&self, accepts_busy: bool) -> Option<String> {
        let guard = self.lock();
        let Some((published, snapshot)) = guard.as_ref() else {
            return Some(format!("starting: {}", self.start_phase()));
        };
        let metrics = &snapshot.replica;
        if published.elapsed() > STALE_AFTER {
            Some(format!("stuck: no progress for {:?}", published.elapsed()))
        } else if snapshot.is_stopping {
            Some("stopping".into())
        } else if snapshot.has_retired() {
            Some("this shard was removed or replaced: stop its nodes".into())
        } else if metrics.ready || (accepts_busy && snapshot.is_available) {
            // A closed shard is ready too: `add-shard` and joining nodes must reach it.
            None
        } else if metrics.region_stopped != 0 {
            Some("a failover has sealed or superseded this node: see `quorate status`".into())
        } else if metrics.disk_full {
            Some("the disk is full".into())
        } else if let Some(cause) = snapshot.unready_cause {
            Some(cause.into())
        } else if metrics.leader == 0 {
            Some(format!(
                "no leader: {} of {} members are connected",
                metrics.members_connected, metrics.members
            ))
        } else if let Some(script) = snapshot.own.as_ref().and_then(|own| own.script.as_ref()) {
            Some(script.to_string())
        } else if let Some(own) = snapshot
            .own
            .as_ref()
            .filter(|it| it.state() == Some("stalled"))
        {
            Some(format!(
                "stalled: an entry has waited {} for the links and disks of a majority",
                time_text(own.status.request_delay_ms)
            ))
        } else if snapshot.awaits_indexes && metrics.applied_index >= metrics.commit_index {
            Some("catching up: building the search indexes".into())
        } else if metrics.applied_index >= metrics.commit_index {
            Some(format!(
                "catching up: applied {} entries, and waiting for the leader",
                metrics.applied_index
            ))
        } else {
            Some(format!(
                "catching up: applied {} of {} entries",
                metrics.applied_index, metrics.commit_index
            ))
        }
    }

    /// Returns the cluster's status and this node's id. Stale rows are withheld, and so are texts that can
    /// name a key.
    pub(crate) fn status(&self) -> (Status, Option<u64>) {
        let guard = self.lock();
        let Some((published, snapshot)) = guard.as_ref() else {
            return (
                Status::unknown(format!("starting: {}", self.start_phase())),
                None,
            );
        };
        let status = match published.elapsed() {
            age if age > STALE_AFTER => Status::unknown(format!("stuck for {} s", age.as_secs())),
            _ => Status::new(snapshot.rows.iter().map(without_keys).collect()),
        };
        (status, snapshot.own.as_ref().map(|own| own.id))
    }

    pub(crate) fn snapshot(&self) -> Option<Snapshot> {
        let (published, mut snapshot) = self.lock().clone()?;
        snapshot.replica.ready &= published.elapsed() <= STALE_AFTER;
        Some(snapshot)
    }

    fn lock(&self) -> MutexGuard<'_, Option<(Instant, Snapshot)>> {
        self.snapshot.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Removes the reason why a link to a source has failed. It can quote a command or an error of that source.
fn without_keys(row: &Row) -> Row {
    let mut row = row.clone();
    if let Ok(node) = &mut row.node
        && let Some(text) = &mut node.status.failed_source
    {
        text.truncate(text.find(": ").unwrap_or(text.len()));
    }
    row
}

#[cfg(test)]
mod tests {
    use super::super::page;
    use super::*;

    #[test]
    fn the_pages_name_no_key_of_a_failed_source() {
        let failure = "failed_source:[::1]:6379 is stopped: BF.ADD private:key: unknown command";
        let info = format!(
            "raft_node_id:1\nraft_role:leader\nraft_leader_id:1\nraft_term:2\nraft_voters:1\n\
             node_state:ready\n{failure}\n"
        );
        let row = Row {
            id: Some(1),
            address: None,
            node: Ok(NodeInfo::parse(&info).unwrap()),
        };
        let published = Published::new("");
        published.publish(Snapshot {
            rows: vec![row],
            ..Snapshot::default()
        });
        let (status, own) = published.status();
        for text in [
            page::render(&status, own, page::View::default()),
            status.to_json().to_string(),
        ] {
            assert!(text.contains(":6379 is stopped"), "{text}");
            assert!(!text.contains("private"), "{text}");
        }
    }
}
