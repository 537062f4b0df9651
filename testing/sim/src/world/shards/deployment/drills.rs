//! A check tells the truth: after a drill has passed, the real step works in the same state.
//!
//! The passing faults end first, so that the state stays the same. The outages go on, and the drill must notice them.

use super::outages::Outage;
use super::tools::Tool;
use super::{Deployment, Region, other};

const PROPERTY: &str = "true checks";

/// The time in which the effects of passing faults end, and nodes notice the links that stay down.
pub(super) const SETTLE_US: u64 = 6_000_000;

/// The time in which a region must serve after a step.
const SERVICE_US: u64 = 20_000_000;

impl Deployment<'_> {
    /// Runs a drill, and then a switchover or a failover if it has passed.
    pub(super) fn exercise(&mut self, tool: Tool) {
        let (Tool::Failover(region) | Tool::Switchover(region)) = tool else {
            unreachable!("{tool:?} has no drill");
        };
        self.end_passing_faults();
        self.pass(SETTLE_US);
        // A switchover need not cure a cluster that is down.
        let is_judged = tool == Tool::Failover(region) || self.probe(other(region)).is_ok();
        if self.run_tool(Tool::Drill(region), None).is_ok() {
            let result = match tool {
                Tool::Failover(_) => {
                    self.begin_outage(Outage::RegionOff(other(region)), self.now_us());
                    self.run_tool(tool, None)
                        .and_then(|_| self.await_service(region))
                }
                // A switchover has checks of its own, and may refuse.
                _ => match self.run_tool(tool, None) {
                    Ok(_) => self.await_service(region),
                    Err(error) => self
                        .await_service(other(region))
                        .map_err(|it| format!("{error}; {it}")),
                },
            };
            if let (Err(error), true) = (result, is_judged) {
                self.fail(
                    PROPERTY,
                    format!("the drill passes, but {tool:?} then fails: {error}"),
                );
            }
        }
        self.resume_faults();
    }

    fn await_service(&mut self, region: Region) -> Result<(), String> {
        let until_us = self.now_us() + SERVICE_US;
        loop {
            match self.probe(region) {
                Err(_) if self.now_us() < until_us && !self.has_failed() => {
                    self.pass(SERVICE_US / 20)
                }
                result => return result,
            }
        }
    }

    /// Succeeds if some machine of a region answers a read that needs all shards.
    fn probe(&mut self, region: Region) -> Result<(), String> {
        let mut error = "no node runs".to_owned();
        for place in self.machines_in(region) {
            if self.replica(place).is_some() {
                match self.command(place, "DBSIZE") {
                    Ok(_) => return Ok(()),
                    Err(reply) => error = reply,
                }
            }
        }
        Err(format!("the {region} does not serve: {error}"))
    }
}
