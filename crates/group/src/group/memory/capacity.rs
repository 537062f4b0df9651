//! Decides whether this node's disks limit the cluster, and tells the other members what they can take.
//!
//! Equal disks fill together, and then each limits the cluster. A minority with much worse disks limits nobody.
//! If such a node's memory fills, it *steps aside*: it applies nothing until its spill disk takes writes again.
//! It still stores the log and votes, so it costs the cluster neither keys nor durability.

use kv::{MemoryRoom, SpillState};
use raft::NodeId;

use crate::notice::{Capacity, Demand, Notice};

use super::control::{Control, SAMPLE_INTERVAL_US};
use super::data_disk::Outlook;
use super::gauge::MemorySample;
use super::inputs::{Readings, Situation};
use super::orders::Orders;

/// Another member's disk is much better if it can take this part of the data more. Spill files of equal disks differ less.
const AMPLE_PARTS: u64 = 8;

/// A cache without any room on its data disk evicts only if this part of its keys would be enough.
const CURE_PARTS: u64 = 16;

/// The least bytes that a script may rewrite, and the most that are worth an entry. Its budget ends it long before.
const SPILL_ROOM_BYTES_MIN: u64 = 16 << 20;
const SPILL_ROOM_BYTES_MAX: u64 = 2 << 30;

impl Control {
    /// Judges the data disk of a store that spills. Returns true if the log needs a snapshot.
    pub(super) fn judge_data_disk(&mut self, situation: &Situation, readings: &Readings) -> bool {
        let sample = readings.data_disk.filter(|_| situation.spills);
        let judge = |it| (self.data_disk).judge(it, readings.contents, situation.now_us);
        self.outlook = sample.map(judge);
        self.outlook.is_some_and(|it| it.wants_snapshot)
    }

    pub(super) fn set_aside(&mut self, is_aside: bool) {
        match (
            std::mem::replace(&mut self.conduct.is_aside, is_aside),
            is_aside,
        ) {
            (false, true) => tracing::warn!(
                "this node's spill disk takes no writes and its memory is full, so it serves no clients until that disk \
                 works; the other nodes go on, and no data is lost"
            ),
            (true, false) => tracing::info!("this node applies the log again"),
            _ => {}
        }
    }

    /// Tells the other members of this node's memory and disks: regularly in a cache or a store that
    /// spills, and else only to stop producers.
    pub(super) fn announce_capacity(
        &mut self,
        situation: &Situation,
        readings: &Readings,
        orders: &mut Orders,
    ) {
        let own = Capacity {
            spill_free_bytes: (readings.spill_disk.filter(|it| it.state.takes_writes()))
                .map_or(0, |it| it.free_bytes),
            data_room_bytes: self.outlook.map_or(u64::MAX, |it| it.room_bytes),
            stops_producers: self.stops_producers,
        };
        let gist = |it: Capacity| (it.stops_producers, it.spill_free_bytes == 0);
        let repeats =
            situation.spills || situation.evictable_bytes.is_some() || own.stops_producers;
        let is_due = repeats && situation.now_us >= self.next_announcement_us;
        let is_due = is_due || gist(own) != gist(self.announced);
        self.announce_size(situation, readings.sample, is_due, orders);
        if !is_due {
            return;
        }
        (self.announced, self.next_announcement_us) = (own, situation.now_us + SAMPLE_INTERVAL_US);
        for peer in situation.connected_peers() {
            (orders.messages).push((peer.id, Notice::Capacity(own).into()));
        }
    }

    /// As the leader, returns a spill room that must replace the one in the log. It is half of the
    /// space that a majority has free.
    pub(super) fn changed_spill_room(&self, situation: &Situation) -> Option<Option<u64>> {
        if !situation.spills {
            return None;
        }
        self.last.filter(|it| it.sample.is_in_force())?;
        let capacities = (situation.voters.iter()).map(|id| match *id == situation.node {
            true => Some(self.announced),
            false => self.reports.of(*id, situation).capacity,
        });
        let free = capacities.map(|it| it.map_or(u64::MAX, |it| it.spill_free_bytes));
        let mut free = Vec::from_iter(free);
        free.sort_unstable();
        let new = free.get(free.len().saturating_sub(1) / 2)? / 2;
        let new = new.clamp(SPILL_ROOM_BYTES_MIN, SPILL_ROOM_BYTES_MAX);
        let old = situation.spill_room.unwrap_or(SPILL_ROOM_BYTES_MAX);
        let is_ample = new == SPILL_ROOM_BYTES_MAX;
        let differs = new.min(old) < new.max(old) / 4 * 3 || (is_ample && new != old);
        differs.then_some((!is_ample).then_some(new))
    }

    /// Returns the outlook of the data disk, if that disk limits the cluster.
    pub(super) fn disk_limit(&self, situation: &Situation) -> Option<Outlook> {
        self.outlook.filter(|own| {
            let ample_bytes = own.room_bytes + situation.data_bytes / AMPLE_PARTS;
            !self.conduct.is_aside
                && !situation.lags_on_full_disk
                && !self.is_short_alone(situation, |it| it.data_room_bytes > ample_bytes)
        })
    }

    /// Narrows the room and the demand of this node's memory to those of its data disk.
    pub(super) fn fit_disks(
        &self,
        situation: &Situation,
        room_bytes: u64,
        demand: Demand,
    ) -> (u64, Demand) {
        if self.conduct.is_aside {
            return (MemoryRoom::UNLIMITED_BYTES, Demand::NONE);
        }
        let Some(outlook) = self.disk_limit(situation) else {
            return (room_bytes, demand);
        };
        let is_near = outlook.growth_bytes < situation.data_bytes.cast_signed();
        // A larger lack comes from other files or from a disk that was always too small. The
        // operator must decide that.
        let cure_bytes = situation.evictable_bytes.unwrap_or(0) / CURE_PARTS;
        let has_cure = outlook.room_bytes > 0 || outlook.growth_bytes > -cure_bytes.cast_signed();
        let demand = match is_near && has_cure {
            true => demand.at_most(outlook.growth_bytes.into()),
            false => demand,
        };
        (room_bytes.min(outlook.room_bytes), demand)
    }

    /// Returns true if this node must wait for its bad spill disk, instead of limiting the cluster.
    pub(super) fn may_step_aside(
        &self,
        situation: &Situation,
        state: SpillState,
        sample: MemorySample,
    ) -> bool {
        let ample_bytes = match state {
            SpillState::Full => situation.data_bytes / AMPLE_PARTS + sample.reserve_bytes(),
            _ => 0,
        };
        // A node that has fallen behind cannot apply the evictions that it would ask for.
        self.conduct.is_aside
            || self.is_short_alone(situation, |it| it.spill_free_bytes > ample_bytes)
    }

    /// Returns true if this node cannot tell yet whether its disks are worse than the others'.
    pub(super) fn awaits_capacities(&self, situation: &Situation) -> bool {
        let is_awaited = |id: &NodeId| {
            *id != situation.node
                && situation.role(*id).is_some_and(|it| it.is_connected)
                && self.reports.of(*id, situation).capacity.is_none()
        };
        situation.spills && situation.voters.iter().any(is_awaited)
    }

    /// Returns true if the voters that are short, as this node is, are a minority.
    fn is_short_alone(&self, situation: &Situation, has_ample: impl Fn(Capacity) -> bool) -> bool {
        let voters = &situation.voters;
        let is_ample = |id: NodeId| match id == situation.node {
            true => Some(false),
            false => self.reports.of(id, situation).capacity.map(&has_ample),
        };
        let short = voters.iter().filter(|id| is_ample(**id) == Some(false));
        2 * short.count() < voters.len()
            && (voters.iter()).any(|id| is_ample(*id) == Some(true) && situation.is_connected(*id))
    }
}

impl Readings {
    /// Returns the state of a spill disk that takes no writes.
    pub(super) fn spill_fault(&self) -> Option<SpillState> {
        (self.spill_disk.map(|it| it.state)).filter(|it| !it.takes_writes())
    }
}
