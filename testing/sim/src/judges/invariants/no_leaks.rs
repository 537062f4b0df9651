//! When a run is over and all is quiet, nothing is left waiting: no read, no batch, no message for
//! a disk that has nothing to write, no entry that is not committed although there is none behind
//! the commit index. Anything left then would stay for ever (raft pull request 31, hashicorp raft
//! issue 612).

use gateway::Metrics;
use raft::{NodeId, Status};
use replica::Replica;

use crate::judges::{Fact, Judge, Shadow, Violation, violation};

#[derive(Debug, Default)]
pub struct NoLeaks {}

impl NoLeaks {
    /// Checks the running nodes at the end of the run, after all clients are answered.
    ///
    /// # Errors
    /// If something is left on one of them.
    pub fn finish(&mut self, replicas: &[&Replica], shadow: &Shadow) -> Result<(), Violation> {
        let left = replicas
            .iter()
            .find_map(|replica| left_over(replica, shadow));
        left.map_or(Ok(()), |left| violation(self, || left))
    }
}

/// Describes any work still pending on a node. It must drain once the cluster is whole and idle: a
/// gateway resends a batch after its timeout, even if the client is long gone.
pub fn left_over(replica: &Replica, shadow: &Shadow) -> Option<String> {
    let mut status = replica.raft().status();
    // Probes go on for ever. One that got stuck would make its node unready.
    status.reads_waiting = status
        .reads_waiting
        .saturating_sub(replica.group().is_probing().into());
    // The dropped waits of a member that is down stay until it returns or is removed. Those of a relay
    // that has restarted or stopped stay for a quarter of an hour.
    let may_stay = |node: NodeId| {
        let is_member = replica.raft().conf_committed().1.contains(node);
        let is_away = group::entry::relayed::is_relay(node) || (is_member && !shadow.node(node).up);
        is_away && replica.store().waits_of(node.0).next().is_none()
    };
    if let Some(gateway) = replica
        .group()
        .waiting_gateways()
        .find(|&node| !may_stay(node))
    {
        return Some(format!(
            "waits of clients of {gateway} are left on {}",
            status.id
        ));
    }
    // The log's own time may move on at any moment, with an entry of the leader's.
    let disk_is_idle = shadow.node(status.id).is_idle();
    let held = if disk_is_idle {
        replica.group().held_messages()
    } else {
        0
    };
    waiting(&status, &replica.metrics(), held)
}

fn waiting(status: &Status, metrics: &Metrics, held: usize) -> Option<String> {
    let end = status.last.index;
    let is_settled = status.commit == end && status.durable == end;
    let uncommitted = if is_settled {
        status.uncommitted_bytes
    } else {
        0
    };
    // A follower may have repeated a request whose answer was in flight. The repeat is answered
    // shortly.
    let reads = status.reads_waiting.saturating_sub(2 * status.peers.len());
    let waiting = [
        ("reads in Raft", reads as u64),
        ("reads at the gateway", metrics.reads_waiting),
        ("batches at the gateway", metrics.batches_unapplied),
        ("bytes of batches", metrics.unapplied_bytes),
        ("clients at the relay", metrics.relay_busy_clients),
        ("messages for the disk", held as u64),
        ("bytes of uncommitted entries", uncommitted as u64),
    ];
    let (what, count) = waiting.iter().find(|(_, count)| *count > 0)?;
    Some(format!("{count} {what} are left on {}", status.id))
}

impl Judge for NoLeaks {
    fn property(&self) -> &'static str {
        "no_leaks"
    }

    fn see(&mut self, _: &Fact<'_>, _: &Shadow) -> Result<(), Violation> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::judges::made_up::{MadeUp, replica_that_has_applied};
    use raft::LogIndex;

    #[test]
    fn a_replica_that_has_done_all_passes() {
        let mut made_up = MadeUp::new(1, NoLeaks::default());
        let replica = replica_that_has_applied();
        assert_eq!(made_up.judge.finish(&[&replica], &made_up.shadow), Ok(()));
    }

    #[test]
    fn whatever_is_left_is_noticed() {
        let well = replica_that_has_applied().raft().status();
        let busy = Status {
            uncommitted_bytes: 64,
            ..well.clone()
        };
        let under_way = Status {
            commit: LogIndex(0),
            ..busy.clone()
        };
        let reading = Status {
            reads_waiting: 1,
            ..well.clone()
        };
        let none = Metrics::default();
        let metrics = [
            Metrics {
                reads_waiting: 1,
                ..none
            },
            Metrics {
                batches_unapplied: 1,
                ..none
            },
            Metrics {
                unapplied_bytes: 1,
                ..none
            },
        ];
        assert_eq!(waiting(&under_way, &none, 0), None);
        assert!(waiting(&busy, &none, 0).is_some());
        assert!(waiting(&reading, &none, 0).is_some());
        assert!(waiting(&well, &none, 1).is_some());
        for left in metrics {
            assert!(waiting(&well, &left, 0).is_some(), "{left:?}");
        }
    }
}
