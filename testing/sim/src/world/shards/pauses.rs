//! A relayed client sees pauses only. The death of a far node gives it no error.
//!
//! As without shards, an outcome may be unknown after a timeout, or if snapshots have covered its reply.
//! No client learns that its keys were in several shards.

use crate::history::{Operation, Outcome};
use crate::judges::Violation;
use crate::judges::evidence::{asked, told};
use crate::report::FaultClass;
use crate::world::shards::Cluster;
use crate::world::shards::group::{Group, Stage};

const PROPERTY: &str = "pauses";

/// The faults that delay the messages or the entries of loans.
const DELAYS: [FaultClass; 4] = [
    FaultClass::ShardMessageLost,
    FaultClass::ShardMessageLate,
    FaultClass::ShardSkewed,
    FaultClass::ShardsCut,
];

impl Cluster {
    /// Checks an operation that a node of the group `near` has relayed and answered.
    pub(super) fn check_pause(&self, near: usize, operation: &Operation) -> Result<(), Violation> {
        let (Outcome::Unknown(text) | Outcome::Failed(text)) = &operation.outcome else {
            return Ok(());
        };
        // The search for a reply takes up to half of the timeout.
        let patience_us = self.groups[near].world.swarm.request_timeout_ms * 500;
        let is_calm =
            self.plan.spares_nodes() && DELAYS.iter().all(|it| self.report.faults.of(*it) == 0);
        // A range on its way delays its keys with or without loans.
        let times_us = (operation.invoked_us, self.now_us);
        let served = (0..self.groups.len()).map(|group| {
            let sets = self.owners.served_between(group, times_us);
            sets.iter().map(|it| it.count()).min().unwrap_or(0)
        });
        let has_starved = is_calm
            && served.sum::<u16>() == kv::SLOT_COUNT
            && !self.plan.has_short_loans
            && text.starts_with("TRYAGAIN the command's keys did not meet");
        let is_excused = (self.now_us >= operation.invoked_us + patience_us && !has_starved)
            || self.has_lost_shard()
            || match text.strip_prefix("UNCERTAIN no running node of shard ") {
                Some(rest) => !self.groups.iter().any(|it| has_all_replies(it, rest)),
                None => {
                    !has_starved
                        && !text.starts_with("UNCERTAIN the node")
                        && !text.starts_with("TRYAGAIN the key")
                }
            };
        match is_excused {
            true => Ok(()),
            false => Err(Violation {
                property: PROPERTY,
                detail: format!(
                    "a relayed client of connection {} got {text}",
                    operation.process
                ),
            }),
        }
    }
}

/// Checks that no reply of an operation refuses it for the places of its keys. Cluster clients use one slot.
pub(super) fn check_crossing(operation: &Operation) -> Result<(), Violation> {
    let text = told(&operation.outcome);
    let signs = [
        "CROSSSLOT",
        "ELSEWHERE",
        "sharded cluster cannot",
        "runs in parts",
    ];
    match signs.iter().any(|it| text.contains(it)) && operation.commands[0][0] != b"FLUSHALL" {
        false => Ok(()),
        true => Err(Violation {
            property: "any keys",
            detail: format!("{} got {text}", asked(&operation.commands)),
        }),
    }
}

/// Returns true if a group is the shard whose number begins `text`, and has a node that has applied every entry.
fn has_all_replies(group: &Group, text: &str) -> bool {
    let is_named = matches!(group.stage, Stage::Listed(it) if text.starts_with(&format!("{it} ")));
    let mut processes = group.world.nodes.iter().flat_map(|it| &it.process);
    is_named
        && group.world.report.installs == 0
        && processes.any(|it| it.replica.config().incarnation == 1)
}
