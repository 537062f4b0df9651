//! The shell's calls for the links to the servers that the cluster follows.

use gateway::{SentStep, StepOutcome};

use super::Replica;

impl Replica {
    /// Returns one of the [`LOGIN_SETTINGS`](kv::following::LOGIN_SETTINGS), if it is set. A node may not know the password.
    pub fn source_login(&self, name: &str) -> Option<Vec<u8>> {
        let value = self.group.store().source_login(name)?;
        match name {
            "masterauth" => self.gateway.duties.passwords.password_for(value),
            _ => Some(value),
        }
    }

    /// Returns true if a full copy may go on without the data of modules.
    pub fn source_allows_skipped(&self) -> bool {
        self.group
            .store()
            .setting(&kv::following::FOLLOW_ALLOW_SKIPPED)
            != 0
    }

    /// Returns true if this node should run the links: it leads, and knows their latest positions.
    pub fn runs_links(&self) -> bool {
        let raft = self.group.raft();
        raft.is_leader()
            && raft.has_applied_current_term()
            && self.group.has_reached_floor()
            && !self.gateway.drain.is_stopping()
    }

    /// Returns the outcome of a step, once it is known. Ask after each [`drain`](Self::drain).
    pub fn step_outcome(&mut self, sent: &SentStep) -> Option<StepOutcome> {
        let is_within_entry = self.is_within_entry();
        self.node().step_outcome(sent, is_within_entry)
    }
}
