//! Raft's duties beyond safety. No node disturbs a leader needlessly, or leads or commits on
//! responses from an earlier term. A leader that cannot work steps down. Breaking these loses no
//! data at once. It makes a cluster that flaps, hangs, grows without bound, or is one crash away
//! from losing data, which other judges notice late or never.

pub mod campaign;
pub mod current_term_only;
pub mod leader_limits;
pub mod stopping_leaders;
pub mod transfer;

use crate::judges::duties::campaign::Campaign;
use crate::judges::duties::current_term_only::CurrentTermOnly;
use crate::judges::duties::leader_limits::LeaderLimits;
use crate::judges::duties::stopping_leaders::StoppingLeaders;
use crate::judges::duties::transfer::Transfer;
use crate::judges::{Fact, Judge, Shadow, Violation};

/// All judges of duties.
#[derive(Debug, Default)]
pub struct Duties {
    campaign: Campaign,
    current_term_only: CurrentTermOnly,
    transfer: Transfer,
    leader_limits: LeaderLimits,
    stopping_leaders: StoppingLeaders,
}

impl Duties {
    /// Sees a fact. `shadow` has taken it in already.
    ///
    /// # Errors
    /// If a duty is neglected.
    pub fn see(&mut self, fact: &Fact<'_>, shadow: &Shadow) -> Result<(), Violation> {
        match fact {
            Fact::Sent { .. } => {
                self.campaign.see(fact, shadow)?;
                self.current_term_only.see(fact, shadow)?;
                self.transfer.see(fact, shadow)
            }
            Fact::Stepped { .. } => {
                self.current_term_only.see(fact, shadow)?;
                self.transfer.see(fact, shadow)?;
                self.leader_limits.see(fact, shadow)?;
                self.stopping_leaders.see(fact, shadow)
            }
            Fact::Ended { .. } => self.transfer.see(fact, shadow),
            Fact::Started { .. } => {
                self.campaign.see(fact, shadow)?;
                self.current_term_only.see(fact, shadow)
            }
            _ => Ok(()),
        }
    }
}
