//! Faults that last until somebody mends them, and the switch for the nemeses' passing faults.

use shards::{ShardId, Standing};
use vfs::Crash;

use super::{Deployment, Place, Region, Stage};
use crate::clients::dice::Dice;
use crate::features::Feature;
use crate::report::FaultClass;
use crate::world::node::Down;
use crate::world::queue::Event;
use crate::world::shards::Event as ClusterEvent;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outage {
    MachineOff(Place),
    SpillDiskFull(Place),
    /// The machines of one group in this region cannot reach each other.
    Firewall(usize, Region),
    /// The two regions of one group cannot reach each other.
    RegionsApart(usize),
    RegionOff(Region),
}

#[derive(Default)]
pub(super) struct Outages {
    /// Each outage, with the time at which somebody will mend it.
    lasting: Vec<(Outage, u64)>,
    /// The last time at which an outage or the passing faults have ended.
    pub(super) mended_us: u64,
}

impl Outage {
    fn class(self) -> FaultClass {
        match self {
            Outage::MachineOff(_) => FaultClass::MachineOff,
            Outage::SpillDiskFull(_) => FaultClass::SpillStaysFull,
            Outage::Firewall(..) => FaultClass::Firewall,
            Outage::RegionsApart(_) => FaultClass::RegionsApart,
            Outage::RegionOff(_) => FaultClass::RegionOff,
        }
    }
}

impl Deployment<'_> {
    /// Mends the outages whose time is up, and perhaps begins others.
    pub(super) fn draw_outages(&mut self, dice: &mut Dice) {
        let now_us = self.now_us();
        self.mend(|_, until_us| until_us <= now_us);
        let [off, full, walled, apart] = [(); 4].map(|()| self.pick_machine(dice));
        for (outage, is_possible) in [
            (Outage::MachineOff(off), true),
            (Outage::SpillDiskFull(full), self.has(Feature::Spilling)),
            (
                Outage::Firewall(walled.group, self.region(walled)),
                self.has(Feature::Regions),
            ),
            (
                Outage::RegionsApart(apart.group),
                self.has(Feature::Regions),
            ),
        ] {
            let is_new = self
                .outages
                .lasting
                .iter()
                .all(|it| it.0.class() != outage.class());
            if is_possible && is_new && dice.percent(self.setup.percent(outage.class())) {
                self.begin_outage(outage, now_us + dice.between(3_000_000, 20_000_000));
            }
        }
    }

    pub(super) fn begin_outage(&mut self, outage: Outage, until_us: u64) {
        self.phase(&format!("suffers {outage:?}"));
        self.cluster.report.faults.add(outage.class());
        self.outages.lasting.push((outage, until_us));
        self.apply_outages();
    }

    /// Ends the outages that pass a test, which also gets their planned ends.
    pub(super) fn mend(&mut self, is_mended: impl Fn(Outage, u64) -> bool) {
        let mended = Vec::from_iter(
            self.outages
                .lasting
                .extract_if(.., |it| is_mended(it.0, it.1)),
        );
        for (outage, _) in mended {
            self.phase(&format!("mends {outage:?}"));
            self.outages.mended_us = self.now_us();
        }
        self.apply_outages();
    }

    /// Gives each machine and each link the state that the outages call for.
    pub(super) fn apply_outages(&mut self) {
        for place in Vec::from_iter(self.groups().into_iter().flat_map(|it| self.machines(it))) {
            let (is_on, is_full) = (
                !self.is_off(place),
                self.suffers(Outage::SpillDiskFull(place)),
            );
            let are_apart = self.suffers(Outage::RegionsApart(place.group));
            let is_walled = self.suffers(Outage::Firewall(place.group, self.region(place)));
            self.cluster.groups[place.group].are_regions_apart = are_apart;
            self.cluster.with_world(place.group, |world| {
                for peer in 0..place.node {
                    let is_near = world.swarm.region(peer) == world.swarm.region(place.node);
                    world.set_blocked(
                        place.node,
                        peer,
                        if is_near { is_walled } else { are_apart },
                    );
                }
                world.set_power(place.node, is_on);
                world.keep_spill_disk_full(place.node, is_full);
            });
        }
    }

    /// Ends the faults of all nemeses, and lets them begin no others. The outages stay.
    pub(super) fn end_passing_faults(&mut self) {
        (self.cluster.is_healing, self.outages.mended_us) = (true, self.now_us());
        (self.silence)(buggify::Point::ALL);
        self.cluster.links.heal();
        for group in self.groups() {
            self.cluster.with_world(group, |world| {
                world.heal();
                world.start_all();
                (0..world.nodes.len()).for_each(|node| world.restart_later(node));
            });
        }
    }

    pub(super) fn resume_faults(&mut self) {
        self.cluster.is_healing = false;
        (self.silence)(&[]);
        self.cluster
            .queue
            .push(self.cluster.now_us, ClusterEvent::Nemesis);
        for group in self.groups() {
            self.cluster.with_world(group, |world| {
                world.is_healing = false;
                world.queue.push(world.now_us, Event::Nemesis);
            });
        }
    }

    /// Takes a machine's data away, if its group can bear that.
    pub(super) fn lose_disk(&mut self, place: Place) {
        if self.world(place.group).may_lose(place.node) && self.replica(place).is_some() {
            self.phase(&format!("loses the disk of {place:?}"));
            self.cluster.report.faults.add(FaultClass::DiskLost);
            self.drop_data(place);
        }
    }

    pub(super) fn drop_data(&mut self, place: Place) {
        self.cluster.with_world(place.group, |world| {
            world.damaged(place.node);
            world.crash(place.node, Crash::Process, "lost with its disk");
            world.nodes[place.node].down = Down::Refused;
        });
    }

    /// Stops a shard for good, and returns its number. A run loses at most one, and only while all are open.
    pub(super) fn lose_shard(&mut self, group: usize) -> Option<ShardId> {
        let Stage::Listed(number) = self.cluster.groups[group].stage else {
            return None;
        };
        let roster = self.leader(self.cluster.first)?.1.store().shards().roster();
        let is_open = |group| {
            self.leader(group).is_some_and(|(_, it)| {
                it.store().shards().standing() == Standing::Open
                    && it.store().state().common_version() > 0
            })
        };
        let are_active = roster
            .shards()
            .all(|it| it.1.status == shards::Status::Active);
        // A new shard may not have heard of its addition yet.
        if self.cluster.listed().len() < roster.shards().count().max(2)
            || !are_active
            || !self.cluster.listed().into_iter().all(is_open)
            || self.cluster.has_lost_shard()
        {
            return None;
        }
        self.phase(&format!("loses shard {number}"));
        self.cluster.report.faults.add(FaultClass::ShardLost);
        self.cluster.stop_lost(group);
        Some(number)
    }

    /// Returns true if a machine cannot ask its group for anything.
    pub(super) fn is_isolated(&self, place: Place) -> bool {
        let is_far = self.region(place) != self.region(self.contact(place.group));
        self.is_off(place) || (is_far && self.suffers(Outage::RegionsApart(place.group)))
    }

    fn is_off(&self, place: Place) -> bool {
        self.suffers(Outage::MachineOff(place))
            || self.suffers(Outage::RegionOff(self.region(place)))
    }

    fn suffers(&self, outage: Outage) -> bool {
        self.outages.lasting.iter().any(|it| it.0 == outage)
    }
}
