//! The shell's calls about regions, and the steps of QUORATE REGION.

use gateway::{RegionStep, Rejoin};
use group::ChangeRefusal;
use raft::NodeId;

use super::Replica;

impl Replica {
    /// Returns the member that this node must become, without its data. It must stop after this turn.
    #[inline]
    pub fn rejoin(&self) -> Option<&Rejoin> {
        self.rejoin.as_ref()
    }

    /// Takes the new peer addresses that an operator has named. The shell tries each besides the recorded one.
    #[inline]
    pub fn take_address_hints(&mut self) -> Vec<(NodeId, String)> {
        std::mem::take(&mut self.address_hints)
    }

    #[cold]
    pub(super) fn take_region_step(&mut self, step: RegionStep) -> Result<(), ChangeRefusal> {
        match step {
            RegionStep::State => Ok(()),
            RegionStep::Switchover(region) => self.group.switch_over(&region),
            RegionStep::Meet(members) => {
                let hints = members.into_iter().map(|(id, at)| (NodeId(id), at));
                self.address_hints = hints.collect();
                Ok(())
            }
            RegionStep::Seal(era) => self.group.seal(era),
            RegionStep::Fork(era, committed) => self.group.fork(era, committed),
            RegionStep::Rejoin(_) if !self.group.region_role().is_stopped() => {
                Err(ChangeRefusal::NotStopped)
            }
            RegionStep::Rejoin(rejoin) if rejoin.node <= self.group.config().node.0 => {
                Err(ChangeRefusal::RejoinsUnderOldId)
            }
            RegionStep::Rejoin(rejoin) => {
                self.rejoin = Some(rejoin);
                Ok(())
            }
        }
    }
}
