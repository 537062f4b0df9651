//! A relayed client sees pauses only. The death of a far node gives it no error.
//!
//! As without shards, an outcome may be unknown after a timeout, or if snapshots have covered its reply.

use crate::history::{Operation, Outcome};
use crate::judges::Violation;
use crate::world::shards::Cluster;
use crate::world::shards::group::{Group, Stage};

const PROPERTY: &str = "pauses";

impl Cluster {
    /// Checks an operation that a node of the group `near` has relayed and answered.
    pub(super) fn check_pause(&self, near: usize, operation: &Operation) -> Result<(), Violation> {
        let (Outcome::Unknown(text) | Outcome::Failed(text)) = &operation.outcome else {
            return Ok(());
        };
        // The search for a reply takes up to half of the timeout.
        let patience_us = self.groups[near].world.swarm.request_timeout_ms * 500;
        let is_excused = self.now_us >= operation.invoked_us + patience_us
            || self.has_lost_shard()
            || match text.strip_prefix("UNCERTAIN no running node of shard ") {
                Some(rest) => !self.groups.iter().any(|it| has_all_replies(it, rest)),
                None => {
                    !text.starts_with("UNCERTAIN the node") && !text.starts_with("TRYAGAIN the key")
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

/// Returns true if a group is the shard whose number begins `text`, and has a node that has applied every entry.
fn has_all_replies(group: &Group, text: &str) -> bool {
    let is_named = matches!(group.stage, Stage::Listed(it) if text.starts_with(&format!("{it} ")));
    let mut processes = group.world.nodes.iter().flat_map(|it| &it.process);
    is_named
        && group.world.report.installs == 0
        && processes.any(|it| it.replica.config().incarnation == 1)
}
