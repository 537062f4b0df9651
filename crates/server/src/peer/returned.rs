//! Admits a node that a failover has left behind, and that was removed before it returned.
//!
//! Only a connection can tell it which of its writes were lost. So it counts as a member while it dials this node.
//! The node gets no say, because Raft takes no message of an earlier era.

use group::Fork;

use super::Peers;
use super::handshake::{Hello, Purpose};
use super::inbound::Inbound;

/// It exceeds the pause between two dials, so that a node whose dials fail keeps its slot.
const ABSENCE_US_MAX: u64 = 10_000_000;

impl Peers {
    pub(crate) fn set_forks(&mut self, forks: &[Fork]) {
        self.forks = forks.to_vec();
    }

    /// Call it before a greeting is judged.
    pub(super) fn note_returned(&mut self, hello: &Hello, now_us: u64) {
        if hello.purpose == Purpose::Messages
            && hello.cluster == self.context.hello.cluster
            && self.forks.iter().any(|it| it.leaves_behind(hello.node))
            && self.context.members.members.insert(hello.node)
        {
            self.returned.insert(hello.node, now_us);
        }
    }

    /// Stops dialling the returned nodes that have left again.
    pub(super) fn forget_returned(&mut self, now_us: u64) {
        for (node, mut seen_us) in std::mem::take(&mut self.returned) {
            let is_its = |it: &Inbound| it.node().or(it.claim().map(|it| it.node)) == Some(node);
            if self.find_inbound(is_its).is_some() {
                seen_us = now_us;
            }
            if now_us < seen_us + ABSENCE_US_MAX {
                self.returned.insert(node, seen_us);
                continue;
            }
            self.context.members.members.remove(&node);
            if let Some(place) = self.place(node) {
                self.end_peer(place);
            }
        }
    }
}
