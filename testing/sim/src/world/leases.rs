//! Read leases: the setting in a run, and the judge of their promise.
//!
//! Each process starts with its own value of `read-lease`, and the leader's takes effect. So elections switch leases
//! on and off, and change their length, under load.

use group::ClusterSetting;
use raft::{EntryId, LogIndex};

use crate::judges::Violation;
use crate::tape::{Site, SiteKind, Tape};
use crate::world::World;
use crate::world::swarm::Swarm;

/// Draws a new process's value of `read-lease`.
pub(super) fn draw(id: u64, swarm: &Swarm, tape: &mut Tape) -> Option<ClusterSetting> {
    if swarm.lease_ms == 0 {
        return None;
    }
    let usual = swarm.lease_ms;
    let choices = [usual, usual, usual, usual, 50, 2 * usual, 0];
    let count = if swarm.switches_leases {
        choices.len()
    } else {
        1
    };
    let choice = tape.below(
        Site::new(SiteKind::Seed, 128 + id as usize % 128),
        count as u64,
    );
    let setting = ClusterSetting::parse("read-lease", &choices[choice as usize].to_string());
    Some(setting.expect("a length"))
}

impl World {
    /// Lets a pause begin after a turn has read its clock, and before it reads its sockets.
    pub(super) fn pause_inside_turn(&mut self, node: usize) {
        let place = &mut self.nodes[node];
        if let Some(process) = place.process.as_mut().filter(|it| !it.turn_scheduled) {
            process.early_now.get_or_insert(place.clock.at(self.now_us));
        }
    }

    /// Checks that each holder of a lease, by its own clock, has every entry that is committed anywhere.
    pub(super) fn check_leases(&mut self) {
        if !self.is_judged() {
            return;
        }
        let (ledger, now_us) = (self.shadow.ledger(), self.now_us);
        let Some(committed) = ledger.entry(ledger.last()) else {
            return;
        };
        let committed = EntryId {
            term: committed.held.term,
            index: ledger.last(),
        };
        let mut nodes = self.nodes.iter().filter(|it| it.wrong_directory.is_none());
        let stale = nodes.find_map(|node| {
            let raft = node.process.as_ref()?.replica.raft();
            let index = raft.leased_index(node.clock.at(now_us).mono_us)?;
            (index < committed.index || !raft.contains(committed)).then_some((node.id, index))
        });
        if let Some((node, index)) = stale {
            self.fail(Violation {
                property: "lease",
                detail: format!("{node} holds a lease up to {index}, but {committed} is committed"),
            });
        }
    }

    /// Returns the position at which the judges check a reply. A read that has passed uncommitted entries names the
    /// last of them, and must equal a read of the newest committed state that its node's log agrees with.
    pub(super) fn judged_index(&self, node: usize, claimed: LogIndex) -> LogIndex {
        let Some(raft) = self.nodes[node]
            .process
            .as_ref()
            .map(|it| it.replica.raft())
        else {
            return claimed;
        };
        let ledger = self.shadow.ledger();
        let agrees = |index| {
            let term = ledger.entry(index).map(|it| it.held.term);
            term.is_some_and(|term| raft.contains(EntryId { term, index }))
        };
        let mut uncommitted = (raft.commit().0 + 1..=claimed.0).map(LogIndex);
        (uncommitted.rfind(|it| agrees(*it))).unwrap_or(claimed.min(raft.commit()))
    }
}
