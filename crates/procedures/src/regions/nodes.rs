//! The nodes of one region, as a tool reaches them.

use std::{collections::BTreeMap, time::Duration};

use gateway::RegionReport;
use management::{config::Address, status::NodeInfo};
use replica::Region;

use super::{STEP_TIMEOUT, step};
use crate::console::{Console, Waiting};
use crate::sharding::{ask_view, await_view};

pub(super) struct Nodes<'a> {
    /// The client addresses, as far as they are known.
    addresses: BTreeMap<u64, Option<Address>>,
    /// The last node that has reported a leader and a commit in its own era.
    led: Option<Address>,
    console: &'a dyn Console,
    waiting: Waiting<'a>,
}

impl<'a> Nodes<'a> {
    pub(super) fn new(console: &'a dyn Console, patience: Duration) -> Nodes<'a> {
        Nodes {
            addresses: BTreeMap::new(),
            led: None,
            console,
            waiting: Waiting::new(console, patience),
        }
    }

    /// Like [`Nodes::add_members`], for a node that has answered at `address`.
    pub(super) fn add_region(&mut self, region: &str, node: &NodeInfo, address: &Address) {
        self.add_members(region, node);
        if node.region_of(node.id) == Some(region) {
            self.addresses.insert(node.id, Some(address.clone()));
        }
    }

    /// Adds the members that a node lists in a region.
    pub(super) fn add_members(&mut self, region: &str, node: &NodeInfo) {
        let members = node.members.iter();
        for (id, member) in members.filter(|(id, _)| node.region_of(**id) == Some(region)) {
            let known = self.addresses.entry(*id).or_default();
            *known = known.take().or(member.address.clone());
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.addresses.is_empty()
    }

    /// Returns true if the first node that answers belongs to no shard.
    pub(super) fn are_unsharded(&self) -> bool {
        let mut addresses = self.addresses.values().flatten();
        let view = addresses.find_map(|it| await_view(it, self.console, STEP_TIMEOUT).ok());
        view.is_some_and(|it| !it.is_sharded())
    }

    /// Waits until a node has applied the fork after this index. Returns true if it then belongs to a shard.
    ///
    /// A standby may store the first `add-shard` without knowing that it is committed. Only the failover applies it.
    pub(super) fn are_sharded_after(&mut self, index: u64) -> bool {
        let Some(address) = &self.led else {
            return false;
        };
        while step(address, self.console, "STATE").is_ok_and(|it| it.applied <= index)
            && self.waiting.pause("the region still applies its log")
        {}
        ask_view(address, self.console).is_ok_and(|it| it.is_sharded())
    }
}

impl Region for Nodes<'_> {
    fn ids(&self) -> Vec<u64> {
        self.addresses.keys().copied().collect()
    }

    fn ask(&mut self, id: u64, words: &str) -> Result<RegionReport, String> {
        let address = self.addresses.get(&id).and_then(Option::as_ref);
        let address =
            address.ok_or("its address is unknown, so start it, or add it to --cluster")?;
        let report = step(address, self.console, words)?;
        if report.leader.is_some() && report.committed_era() == report.era {
            self.led = Some(address.clone());
        }
        Ok(report)
    }

    fn pause(&mut self) -> bool {
        (self.waiting).pause("waiting for links, the silence of the old leader, and an election")
    }

    fn warn(&mut self, finding: &str) {
        self.console.say(&format!("quorate: warning: {finding}"));
    }
}
