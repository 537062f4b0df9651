//! The shell's calls about regions, and the steps of QUORATE REGION.

use gateway::internal::{RegionStep, Rejoin};

use super::Replica;

impl Replica {
    /// Returns the member that this node must become, without its data. It must stop after this turn.
    #[doc(hidden)]
    #[inline]
    pub fn rejoin(&self) -> Option<&Rejoin> {
        self.rejoin.as_ref()
    }

    #[inline]
    pub(super) fn take_region_steps(&mut self) {
        while let Some((step, deferred)) = self.gateway.take_region_step() {
            let outcome = self.take_region_step(step);
            self.node().answer_region_step(deferred, outcome);
        }
    }

    #[cold]
    fn take_region_step(&mut self, step: RegionStep) -> Result<(), String> {
        match step {
            RegionStep::State => Ok(()),
            RegionStep::Switchover(region) => self.group.switch_over(&region),
            RegionStep::Seal(era) => self.group.seal(era),
            RegionStep::Fork(era, committed) => self.group.fork(era, committed),
            RegionStep::Rejoin(_) if !self.group.region_role().is_stopped() => Err(
                "ERR this node is neither superseded nor sealed, nothing was changed".to_owned(),
            ),
            RegionStep::Rejoin(rejoin) if rejoin.node <= self.group.config().node.0 => {
                Err("ERR a node rejoins under a new id, nothing was changed".to_owned())
            }
            RegionStep::Rejoin(rejoin) => {
                self.rejoin = Some(rejoin);
                Ok(())
            }
        }
    }
}
