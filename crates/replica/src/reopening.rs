//! The order in which an operator enrols the shards that a failover has closed. `quorate failover` and the simulator
//! both follow it.

use std::collections::BTreeSet;

use shards::ShardId;

/// The state of a shard, as its leader reports it.
#[derive(Clone, Debug)]
pub struct ShardReport {
    pub number: ShardId,
    pub is_open: bool,
    pub is_closed: bool,
    pub is_enrolled: bool,
    /// True if it knows of slots whose data no shard has.
    pub lacks_slots: bool,
    /// The shards that have left the cluster.
    pub removed: Vec<ShardId>,
}

impl ShardReport {
    /// Leaves out the removed shards. Their own standbys may have missed the removal, but their keys are elsewhere.
    pub fn of_members(all: impl IntoIterator<Item = ShardReport>) -> Vec<ShardReport> {
        let mut all = Vec::from_iter(all);
        let removed = BTreeSet::from_iter(all.iter().flat_map(|it| it.removed.clone()));
        all.retain(|it| !removed.contains(&it.number));
        all
    }
}

/// A request that gives a closed shard its place again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Enrolment {
    pub number: ShardId,
    pub accepts_loss: bool,
}

impl Enrolment {
    /// Returns `None` if the operator must wait. The shards in `accepted` have accepted their loss already.
    pub fn next(shards: &[ShardReport], accepted: &BTreeSet<ShardId>) -> Option<Enrolment> {
        // Without an open shard, the first one begins anew when it enrols another. Otherwise it must be enrolled first.
        let begins_anew = shards.len() > 1 && !shards.iter().any(|it| it.is_open);
        let unenrolled = shards
            .iter()
            .find(|it| !(it.is_enrolled || (begins_anew && it.number == ShardId::FIRST)));
        let has_loss = shards.iter().any(|it| it.lacks_slots);
        let lossy = shards
            .iter()
            .rfind(|it| has_loss && it.is_closed && !accepted.contains(&it.number));
        Some(Enrolment {
            number: unenrolled.or(lossy)?.number,
            accepts_loss: unenrolled.is_none(),
        })
    }

    /// Returns the words after `QUORATE SHARD`, for the peer address of the shard's leader.
    pub fn words(self, peer_address: &str) -> String {
        let option = if self.accepts_loss {
            " ACCEPT-LOSS"
        } else {
            ""
        };
        format!("ADD {peer_address} REPLACE {}{option}", self.number)
    }
}
