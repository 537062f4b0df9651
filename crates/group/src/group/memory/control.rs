//! The control of one node's memory: a machine that takes plain values and returns [`Orders`].
//!
//! Each member finds its place on the [ladder](super::ladder), and reports a [room](MemoryRoom) and
//! a demand for [`relief`] to the leader. The leader writes the tightest of each to the log when it
//! differs much from the one in force. Every replica then evicts the same keys and refuses the same
//! writes.
//!
//! The machine asserts one rule: **a forecast may delay a write, but only `maxmemory` or a measured,
//! lasting shortage may evict.**

use kv::{MemoryRoom, Relief};
use raft::{LogIndex, NodeId, Term};

use crate::message::PeerMessage;
use crate::notice::{Capacity, Demand, Notice};

use super::data_disk::{DataDisk, Outlook};
use super::gauge::MemorySample;
use super::inputs::{Input, Readings, Situation, needs_renewal};
use super::ladder::{Crowding, Holdings, Ladder, Pressure};
use super::orders::{Chores, Conduct, Limits, Orders};
use super::pace::Growth;
use super::relief::{self, Claim, Steps};
use super::reports::Reports;
use super::standby::Shortage;
use super::views::Views;

/// A node keeps room for this many copies of its longest element. A blocking pop makes three, but a reply may take only
/// a quarter of the free memory. With less room, a long job would block its queue on a full node.
const LONG_ELEMENT_COPIES: u64 = 5;

/// The longest time between two samples.
pub(super) const SAMPLE_INTERVAL_US: u64 = 1_000_000;

/// The fastest rate at which commands fill fresh memory, in bytes per microsecond.
const FILL_RATE_MAX: u64 = 4_000;

/// The time for which a new leader waits for missing reports before it enlarges the room.
const REPORTS_AWAITED_US: u64 = 2 * SAMPLE_INTERVAL_US;

/// A member lags if entries take this long to reach it.
const LAG_US_MAX: u64 = 1_000_000;

/// The bytes of unapplied writes that a gateway may always have.
const WINDOW_BYTES_MIN: u64 = 1 << 20;

/// Producers that are held back may write during one tick in this time.
const HOLD_US: u64 = 100_000;

/// The same for producers that are stopped, so that no request times out.
const STOP_US: u64 = 1_000_000;

/// They then get this part of their window, so that the room outlasts a snapshot.
const HELD_WINDOW_PARTS: u64 = 16;

/// In a full cache, producers wait this long for eviction, or half of `request-timeout`. Then they
/// are refused.
const FULL_HOLD_US_MAX: u64 = 2_500_000;

/// A member is close to a shortage while it allows less growth than this part of a reserve.
const NEAR_PARTS: u64 = 4;

/// This node's knowledge of its own and the members' memory.
#[derive(Debug, Default)]
pub(super) struct Control {
    ladder: Ladder,
    pub(super) conduct: Conduct,
    pub(super) last: Option<LastSample>,
    is_sample_due: bool,
    /// True while views crowd the memory.
    is_crowded: bool,
    /// True if this node asks all gateways to stop their producers.
    pub(super) stops_producers: bool,
    /// The last tick in which producers could write.
    admitted_us: u64,
    /// The last tick in which the log had room.
    had_room_us: u64,
    growth: Growth,
    pub(super) data_disk: DataDisk,
    /// Exists while the store spills.
    pub(super) outlook: Option<Outlook>,
    /// This node's last announcement, and the time of the next.
    pub(super) announced: Capacity,
    pub(super) next_announcement_us: u64,
    /// The time at which this node repeats its size, even without an announcement.
    pub(super) next_size_us: u64,
    /// Exists while this node is an overfull standby.
    pub(super) shortage: Option<Shortage>,
    pub(super) reports: Reports,
    /// The term that this node leads, and the time at which it began to collect reports.
    leading: Option<(Term, u64)>,
    steps: Steps,
    views: Views,
}

/// The circumstances of this node's last sample.
#[derive(Clone, Copy, Debug)]
pub(super) struct LastSample {
    at_us: u64,
    applied: LogIndex,
    leader: (Term, Option<NodeId>),
    pub(super) room: MemoryRoom,
    pub(super) sample: MemorySample,
    pub(super) promised_bytes: u64,
}

impl Control {
    pub(super) fn step(&mut self, situation: &Situation, input: Input<'_>) -> Orders {
        let mut orders = Orders::default();
        match input {
            Input::Sample(readings) => self.on_sample(situation, readings, &mut orders),
            Input::Room(from, bytes) => self.on_room(situation, from, bytes),
            Input::Notice(from, notice) => self.on_notice(situation, from, notice, &mut orders),
            Input::Connection => {
                (
                    self.next_announcement_us,
                    self.next_size_us,
                    self.is_sample_due,
                ) = (0, 0, true);
            }
            Input::Tick => self.pace_producers(situation),
            Input::Review => orders.limits = Some(self.review(situation)),
        }
        // A new room or limit in the log changes the pace of a cache before the next sample.
        let paced_bytes = self.growth.window_bytes(situation).map(|it| it as usize);
        orders.conduct = Conduct {
            window_bytes: self
                .conduct
                .window_bytes
                .into_iter()
                .chain(paced_bytes)
                .min(),
            can_outgrow_room: paced_bytes.is_some(),
            ..self.conduct
        };
        orders
    }

    /// Returns true if the last sample is outdated.
    pub(super) fn wants_sample(&self, situation: &Situation, have_indexes_worked: bool) -> bool {
        let Some(last) = self.last else {
            return true;
        };
        let elapsed_us = situation.since_us(last.at_us);
        let left = last.room.left(situation.data_bytes);
        let may_have_filled =
            elapsed_us.saturating_mul(FILL_RATE_MAX) >= left || left < last.room.bytes / 8 * 7;
        let has_worked = last.applied != situation.applied || have_indexes_worked;
        elapsed_us >= SAMPLE_INTERVAL_US
            || self.is_sample_due
            || (elapsed_us >= HOLD_US && situation.relief.holds_producers)
            || last.leader != (situation.term, situation.leader)
            || self.conduct.pauses_apply
            || self.is_crowded
            || self.stops_producers
            || situation.awaits_room()
            // The others use up the room of a member that lags.
            || (situation.spills && situation.applied < situation.commit)
            || (has_worked && may_have_filled)
    }

    fn on_sample(&mut self, situation: &Situation, readings: &Readings, orders: &mut Orders) {
        let sample = readings.sample;
        self.is_sample_due = false;
        self.growth.note(situation, readings);
        orders.wants_snapshot = self.judge_data_disk(situation, readings);
        let holdings = self.holdings(situation, readings);
        let rung = self.ladder.climb(sample, holdings, situation.now_us);
        let crowding = (rung.crowding, holdings.may_slow_for_views);
        let (view_wait, revocation) = self.views.judge(situation, readings.views, crowding);
        self.views.announce(situation, orders);
        self.is_crowded = rung.crowding > Crowding::None;
        let waits = holdings.spills && (rung.pauses_apply || self.conduct.is_aside);
        self.set_aside(waits && readings.spill_fault().is_some());
        let disk_stops = (self.disk_limit(situation)).is_some_and(|it| it.stops_producers);
        self.stops_producers = (rung.stops_producers || disk_stops) && !self.conduct.is_aside;
        let (bytes, demand) = self.fit_disks(situation, rung.room_bytes, rung.demand);
        let drops_disposable = rung.pressure >= Pressure::Drop;
        self.conduct = Conduct {
            pressure: rung.pressure,
            window_bytes: window_bytes(situation, bytes),
            pauses_apply: rung.pauses_apply,
            view_wait,
            is_short: rung.is_short,
            spares_cache: drops_disposable || (holdings.spills && sample.calls_for_spilling()),
            ..self.conduct
        };
        orders.chores = Some(Chores {
            drops_disposable,
            index_room_bytes: match rung.pressure {
                Pressure::Unload => 0,
                _ => rung.room_bytes.max(1),
            },
            spare_bytes: rung.spare_bytes,
            allowance_bytes: rung.allowance_bytes,
            frees_passed_values: self.is_crowded,
            revocation,
            unloads_changed_indexes: readings.views.has_used_allowance
                && view_wait.is_none()
                && sample.is_in_force()
                && sample.free_bytes <= sample.reserve_bytes() / 4 * 3,
        });
        let data_bytes = situation.data_bytes;
        self.last = Some(LastSample {
            at_us: situation.now_us,
            applied: situation.applied,
            leader: (situation.term, situation.leader),
            room: MemoryRoom { bytes, data_bytes },
            sample,
            promised_bytes: holdings.promised_bytes,
        });
        // A member that lags has not paid for the leader's data yet. Its last report stays in force,
        // unless that data can spill.
        let is_current = situation.applied >= situation.commit && !readings.is_emptied;
        let is_current = is_current || situation.leads();
        if is_current || holdings.spills || rung.pressure >= Pressure::Hold {
            // A node that replays its log holds the data of the past, which says nothing of a
            // lasting shortage.
            let demand = match readings.is_replaying || self.awaits_capacities(situation) {
                true => Demand::new(i128::MAX, demand.holds_producers),
                false => demand.unless_lagging(is_current),
            };
            self.report(situation, bytes, demand, orders);
        }
        self.announce_capacity(situation, readings, orders);
        self.report_overfull(situation, readings, orders);
    }

    fn holdings(&self, situation: &Situation, readings: &Readings) -> Holdings {
        let sample = readings.sample;
        let resident_bytes = Some(sample.resident_bytes).filter(|bytes| *bytes > 0);
        let held_bytes = readings.held_bytes.or(resident_bytes).unwrap_or(u64::MAX);
        // After `spill no`, the bales count as promised, because they will return.
        let spilled_bytes = readings.spilled_bytes * u64::from(situation.spills);
        let spills = situation.spills
            && (readings.spill_fault()).is_none_or(|it| self.may_step_aside(situation, it, sample));
        // Even a deletion can warm a value. Waiting for a failed disk is then better than dying at
        // each replay.
        let is_last_resort = situation.spills && sample.free_bytes <= sample.reserve_bytes() / 2;
        // The bales in memory are a cache, or on their way to a disk that works.
        let (loose_bytes, movable_bytes) = match spills {
            true => (
                readings.loose_bytes,
                readings.loose_bytes + readings.baled_bytes,
            ),
            false => (0, spilled_bytes),
        };
        // The reserve holds the copies of an element that has a quarter of its size.
        let copy_bytes = LONG_ELEMENT_COPIES
            * (readings.longest_element_bytes).saturating_sub(sample.reserve_bytes() / 4);
        Holdings {
            data_bytes: situation.data_bytes,
            evictable_bytes: situation.evictable_bytes.unwrap_or(0),
            promised_bytes: (readings.filled_bytes_min)
                .saturating_sub(held_bytes.saturating_add(spilled_bytes))
                .saturating_add(copy_bytes),
            wanted_bytes: readings.wanted_bytes,
            queued_bytes: readings.queued_bytes,
            is_compacting: readings.is_compacting,
            has_views: readings.views.exist,
            may_slow_for_views: (self.views).may_slow_producers(
                situation,
                &self.reports,
                readings.views,
            ),
            spilled_bytes,
            spills,
            can_spill_more: (spills || is_last_resort) && readings.can_spill_more,
            loose_bytes,
            fixed_bytes: situation.data_bytes.saturating_sub(movable_bytes)
                + (readings.index_bytes - readings.queued_bytes),
            smallest_bytes: (self.reports.smallest_bytes(situation))
                .filter(|_| situation.leads() && !situation.spills),
            catches_up: !situation.leads_with_current_data(),
        }
    }

    /// Sends this node's room and demand to the leader, which may be this node.
    fn report(&mut self, situation: &Situation, bytes: u64, demand: Demand, orders: &mut Orders) {
        let Some(leader) = situation.leader else {
            return;
        };
        if leader != situation.node {
            (orders.messages).push((leader, PeerMessage::MemoryRoom(bytes)));
            (orders.messages).push((leader, Notice::Demand(demand).into()));
            return;
        }
        self.on_room(situation, leader, bytes);
        self.on_demand(situation, leader, demand);
    }

    fn on_notice(
        &mut self,
        situation: &Situation,
        from: NodeId,
        notice: Notice,
        orders: &mut Orders,
    ) {
        let is_member = situation.role(from).is_some();
        match notice {
            Notice::Demand(demand) => self.on_demand(situation, from, demand),
            Notice::MemorySize(bytes) if is_member => {
                self.reports.row(from).size_bytes = Some(bytes);
            }
            Notice::Capacity(capacity) if is_member => {
                let report = self.reports.row(from);
                report.capacity = Some(capacity);
                report.stop_us = capacity.stops_producers.then_some(situation.now_us);
            }
            Notice::Overfull(bytes) if is_member => {
                self.on_overfull(situation, from, bytes, orders);
            }
            Notice::ViewPace(pace) if is_member => {
                self.reports.row(from).view_pace = Some((pace, situation.now_us));
            }
            Notice::Fits(index) => self.on_fits(situation, from, index),
            _ => {}
        }
    }

    fn on_room(&mut self, situation: &Situation, from: NodeId, bytes: u64) {
        if situation.is_limiting(from) && situation.leads() {
            let data_bytes = situation.data_bytes;
            let room = MemoryRoom { bytes, data_bytes };
            self.reports.row(from).room = Some((room, situation.now_us));
        }
    }

    fn on_demand(&mut self, situation: &Situation, from: NodeId, demand: Demand) {
        let role = (situation.role(from)).filter(|it| !it.is_standby && situation.leads());
        if let Some(role) = role {
            let demand = demand.unless_lagging(role.copy_delay_us < LAG_US_MAX);
            let claim = &mut self.reports.row(from).claim;
            let reserve_bytes = self.last.map_or(0, |it| it.sample.reserve_bytes());
            let sizes = (situation.data_bytes, reserve_bytes / NEAR_PARTS);
            *claim = Some(self.steps.meet(demand, *claim, sizes, situation.now_us));
        }
    }

    fn pace_producers(&mut self, situation: &Situation) {
        let is_stopped = (self.stops_producers && situation.is_limiting(situation.node))
            || self.reports.all(situation).any(|it| it.stop_us.is_some());
        let is_closed = if situation.room.is_some_and(|room| room.bytes == 0) {
            let patience_us = FULL_HOLD_US_MAX.min(situation.request_timeout_ms * 500);
            situation.since_us(self.had_room_us) < patience_us
        } else {
            self.had_room_us = situation.now_us;
            let closed_us = match is_stopped {
                true => STOP_US.min(situation.request_timeout_ms * 250),
                false => HOLD_US,
            };
            situation.since_us(self.admitted_us) < closed_us
        };
        let holds = is_closed && (is_stopped || situation.relief.holds_producers);
        self.conduct.holds_producers = holds;
        if !holds {
            self.admitted_us = situation.now_us;
        }
    }

    /// As the leader, returns the limits that must replace those in the log.
    fn review(&mut self, situation: &Situation) -> Limits {
        self.reports.prune(situation);
        let Some(term) = situation.led_term else {
            self.steps = Steps::default();
            return Limits::default();
        };
        let leading = self.leading.filter(|(led, _)| *led == term);
        let (_, since_us) = *(self.leading).insert(leading.unwrap_or((term, situation.now_us)));
        if !situation.has_applied_term {
            return Limits::default();
        }
        let may_ease = situation.since_us(since_us) >= REPORTS_AWAITED_US
            || self.reports.are_complete(situation);
        Limits {
            room: self.changed_room(situation, may_ease),
            relief: self.changed_relief(situation, may_ease),
            spill_room: self.changed_spill_room(situation),
        }
    }

    fn changed_room(&self, situation: &Situation, may_grow: bool) -> Option<MemoryRoom> {
        let data_bytes = situation.data_bytes;
        let rooms = (self.reports.all(situation)).filter_map(|it| Some(it.room?.0));
        let least = rooms.min_by_key(|room| (room.left(data_bytes), room.bytes))?;
        let renews = situation.awaits_room() && !needs_renewal(least, data_bytes);
        (renews || replaces(least, situation.room, data_bytes, may_grow)).then_some(least)
    }

    fn changed_relief(&self, situation: &Situation, may_ease: bool) -> Option<Relief> {
        let maxmemory = match situation.maxmemory {
            0 => u64::MAX,
            bytes => bytes,
        };
        let claims = || self.reports.all(situation).filter_map(|it| it.claim);
        let (old, useless_bytes) = (
            situation.relief,
            situation.evictable_bytes.map_or(0, |_| maxmemory),
        );
        let new = relief::meeting(claims(), old, useless_bytes)?;
        let shortages = claims().filter_map(Claim::shortage_bytes);
        let least_bytes = shortages.chain(old.limit_bytes).min().unwrap_or(u64::MAX);
        assert!(
            new.limit_bytes.is_none_or(|it| it >= least_bytes),
            "{new:?} would evict below {least_bytes} bytes without a measured shortage, after {old:?}"
        );
        relief::replaces(new, old, (situation.data_bytes, maxmemory), may_ease).then_some(new)
    }
}

/// Returns this gateway's share of the room in the log, or of its own room if that is smaller.
fn window_bytes(situation: &Situation, own_bytes: u64) -> Option<usize> {
    // The log and the keyspace each hold a copy of a write.
    let mut parts = 2 * situation.gateway_count();
    if situation.relief.holds_producers {
        parts *= HELD_WINDOW_PARTS;
    }
    let bytes = situation.room?.left(situation.data_bytes).min(own_bytes);
    Some((bytes / parts).max(WINDOW_BYTES_MIN) as usize)
}

/// Returns true if a room is worth an entry: it says "full", or it differs by a quarter.
fn replaces(new: MemoryRoom, old: Option<MemoryRoom>, data_bytes: u64, may_grow: bool) -> bool {
    let Some(old) = old else {
        return new.bytes != MemoryRoom::UNLIMITED_BYTES;
    };
    if new.bytes == 0 {
        return old.bytes != 0;
    }
    let (new, old) = (new.left(data_bytes), old.left(data_bytes));
    new < old / 4 * 3 || (may_grow && old < new / 4 * 3)
}

#[cfg(test)]
mod tests;
