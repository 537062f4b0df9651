//! Keeps the data within the memory of the tightest member, and within the [disks](capacity) if it spills.
//!
//! Each member finds its place on the [`ladder`], and reports a [room](kv::MemoryRoom) and a demand for
//! [`relief`] to the leader. The leader writes the tightest of each to the log when it differs much from the
//! one in force. Every replica then evicts the same keys and refuses the same writes.

mod capacity;
mod data_disk;
mod gauge;
mod ladder;
mod overflow;
mod peers;
mod relief;
mod spilling;
mod standby;
mod window;

use std::collections::BTreeMap;

use kv::{MAXMEMORY, MEMORY_ROOM_LEVEL, MemoryRoom, Relief};
use raft::{LogIndex, NodeId, Term};

use crate::message::PeerMessage;
use crate::notice::{Demand, Notice};

use self::data_disk::{DataDisk, Outlook};
use self::ladder::{Holdings, Ladder};
use self::peers::Peers;
use self::relief::Demands;
use self::standby::Standbys;
use super::{Group, Member};

pub use self::data_disk::DiskSample;
pub use self::gauge::MemorySample;
pub use self::ladder::Pressure;

/// The longest time between two samples.
const SAMPLE_INTERVAL_US: u64 = 1_000_000;

/// The fastest rate at which commands fill fresh memory, in bytes per microsecond.
const FILL_RATE_MAX: u64 = 4_000;

/// The time after which the leader forgets a report.
const REPORT_KEPT_US: u64 = 10 * SAMPLE_INTERVAL_US;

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

/// In a full cache, producers wait this long for eviction, or half of `request-timeout`. Then they are refused.
const FULL_HOLD_US_MAX: u64 = 2_500_000;

/// This node's knowledge of the members' memory.
#[derive(Debug, Default)]
pub(crate) struct Memories {
    ladder: Ladder,
    last: Option<LastSample>,
    is_sample_due: bool,
    /// On the leader, each member's room, with the time of its report.
    reports: BTreeMap<NodeId, (MemoryRoom, u64)>,
    demands: Demands,
    peers: Peers,
    standbys: Standbys,
    disk_sample: Option<DiskSample>,
    data_disk: DataDisk,
    /// Exists while the store spills.
    outlook: Option<Outlook>,
    is_aside: bool,
    is_short: bool,
    /// True if this node asks all gateways to stop their producers.
    stops_producers: bool,
    /// The term that this node leads, and the time at which it began to collect reports.
    leading: Option<(Term, u64)>,
    /// A limit for the bytes of this node's unapplied writes. The count misses their memory.
    window_bytes: Option<usize>,
    holds_producers: bool,
    pauses_apply: bool,
    /// True if the node spills or is short of memory. Entries that wait for apply then stay on the disk.
    spares_cache: bool,
    /// The last tick in which producers could write.
    admitted_us: u64,
    /// The last tick in which the log had room.
    had_room_us: u64,
}

/// The circumstances of this node's last sample.
#[derive(Clone, Copy, Debug)]
struct LastSample {
    at_us: u64,
    applied: LogIndex,
    leader: (Term, Option<NodeId>),
    room: MemoryRoom,
    sample: MemorySample,
    promised_bytes: u64,
}

impl Group {
    /// Returns true if this node's own memory is nearly full.
    pub fn is_memory_full(&self) -> bool {
        self.pressure() >= Pressure::Refuse && !self.is_aside()
    }

    pub fn pressure(&self) -> Pressure {
        self.memories.ladder.pressure()
    }

    /// Returns the last sample of this node's memory.
    pub fn memory_sample(&self) -> Option<MemorySample> {
        self.memories.last.map(|it| it.sample)
    }

    /// Returns the memory that zeros and copies will take when they are written. It counts as used.
    pub fn promised_bytes(&self) -> u64 {
        self.memories.last.map_or(0, |it| it.promised_bytes)
    }

    /// Returns true if writes that can add data must wait for a later tick.
    #[inline]
    pub fn holds_producers(&self) -> bool {
        self.memories.holds_producers || self.awaits_room()
    }

    /// Returns true if no further entry may begin before the next sample, because this node is freeing memory.
    #[doc(hidden)]
    #[inline]
    pub fn pauses_apply(&self) -> bool {
        self.memories.pauses_apply
    }

    /// Keeps the entries behind a paused apply from filling a scarce memory.
    #[doc(hidden)]
    pub fn release_unapplied(&mut self) {
        if self.memories.spares_cache {
            self.raft.release_unapplied();
        }
    }

    pub(super) fn tick_producers(&mut self) {
        let own = self.memories.stops_producers.then_some(self.config.node);
        let peers = self.memories.peers.stopping(self.now.mono_us);
        let is_stopped =
            (peers.filter(|id| self.is_connected(*id)).chain(own)).any(|id| self.is_limiting(id));
        let (memories, store) = (&mut self.memories, &self.machine.store);
        let is_closed = if store.measured_room().is_some_and(|room| room.bytes == 0) {
            let patience_us = FULL_HOLD_US_MAX.min(self.config.request_timeout_ms * 500);
            self.now.since_us(memories.had_room_us) < patience_us
        } else {
            memories.had_room_us = self.now.mono_us;
            let closed_us = match is_stopped {
                true => STOP_US.min(self.config.request_timeout_ms * 250),
                false => HOLD_US,
            };
            self.now.since_us(memories.admitted_us) < closed_us
        };
        memories.holds_producers = is_closed && (is_stopped || store.relief().holds_producers);
        if !memories.holds_producers {
            memories.admitted_us = self.now.mono_us;
        }
    }

    /// Returns the bytes of unapplied writes above which the gateway must wait for a new sample.
    #[inline]
    pub fn write_window_bytes(&self) -> Option<usize> {
        self.memories.window_bytes
    }

    /// Returns true if the last sample is outdated. Samples are rare unless writes could fill the
    /// room between two of them.
    pub fn wants_memory_sample(&self) -> bool {
        if self.machine.feature_level() < MEMORY_ROOM_LEVEL {
            return false;
        }
        let Some(last) = self.memories.last else {
            return true;
        };
        let elapsed_us = self.now.since_us(last.at_us);
        let may_have_filled = || {
            let left = last.room.left(self.machine.store.data_bytes());
            elapsed_us.saturating_mul(FILL_RATE_MAX) >= left || left < last.room.bytes / 8 * 7
        };
        let has_worked =
            || last.applied != self.consensus.applied || self.machine.store.have_indexes_worked();
        elapsed_us >= SAMPLE_INTERVAL_US
            || self.memories.is_sample_due
            || (elapsed_us >= HOLD_US && self.machine.store.relief().holds_producers)
            || last.leader != (self.consensus.term, self.consensus.leader)
            || self.pauses_apply()
            || self.memories.stops_producers
            || self.awaits_room()
            // The others use up the room of a member that lags.
            || (self.spills() && self.consensus.applied < self.consensus.commit)
            || (has_worked() && may_have_filled())
    }

    /// Like [`Group::climb_ladder`], for a caller that knows only the size of the process.
    pub fn on_memory_sample(&mut self, sample: MemorySample) {
        self.climb_ladder(sample, None, false);
    }

    /// Takes a sample, and the steps that it calls for from [`Pressure::Drop`] on. `held_bytes` is the most
    /// memory that the data can be holding now.
    pub fn climb_ladder(
        &mut self,
        sample: MemorySample,
        held_bytes: Option<u64>,
        is_compacting: bool,
    ) {
        self.memories.is_sample_due = false;
        self.judge_data_disk();
        let (holdings, is_disk_bad) = self.holdings(sample, held_bytes, is_compacting);
        let rung = (self.memories.ladder).climb(sample, holdings, self.now.mono_us);
        self.set_aside(is_disk_bad && holdings.spills && (rung.pauses_apply || self.is_aside()));
        let disk_stops = self.disk_limit().is_some_and(|it| it.stops_producers);
        self.memories.stops_producers = (rung.stops_producers || disk_stops) && !self.is_aside();
        self.memories.is_short = rung.is_short;
        let (bytes, demand) = self.fit_disks(rung.room_bytes, rung.demand);
        let (store, consensus) = (&self.machine.store, &self.consensus);
        let data_bytes = holdings.data_bytes;
        if rung.pressure >= Pressure::Drop {
            store.drop_disposable(self.due_ms());
        }
        self.memories.pauses_apply = rung.pauses_apply;
        self.memories.spares_cache =
            rung.pressure >= Pressure::Drop || (holdings.spills && sample.calls_for_spilling());
        if self.memories.spares_cache {
            self.raft.release_cache();
        }
        store.fit_indexes(match rung.pressure {
            Pressure::Unload => 0,
            _ => rung.room_bytes.max(1),
        });
        self.memories.last = Some(LastSample {
            at_us: self.now.mono_us,
            applied: consensus.applied,
            leader: (consensus.term, consensus.leader),
            room: MemoryRoom { bytes, data_bytes },
            sample,
            promised_bytes: holdings.promised_bytes,
        });
        // The log and the keyspace each hold a copy of a write.
        let mut parts = 2 * self.listed_members().count().max(1) as u64;
        if store.relief().holds_producers {
            parts *= HELD_WINDOW_PARTS;
        }
        let window = |room: u64| (room.min(bytes) / parts).max(WINDOW_BYTES_MIN) as usize;
        self.memories.window_bytes = store.memory_room().map(window);
        // A member that lags has not paid for the leader's data yet. Its last report stays in force,
        // unless that data can spill.
        let is_current = consensus.applied >= consensus.commit && !self.is_emptied();
        let is_current = is_current || self.raft.is_leader();
        if store.uses_bales() {
            store.spill().size_cache(rung.pressure >= Pressure::Drop);
            self.machine.store.set_spare_memory(rung.spare_bytes);
        }
        if is_current || holdings.spills || rung.pressure >= Pressure::Hold {
            self.report_room(bytes);
            if self.machine.feature_level() >= levels::RELIEF {
                // A node that replays its log holds the data of the past, which says nothing of a lasting shortage.
                let is_unsure = self.store().is_catching_up() || self.awaits_capacities();
                self.report_demand(match is_unsure {
                    true => Demand::new(i128::MAX, demand.holds_producers),
                    false => demand.unless_lagging(is_current),
                });
            }
        }
        if self.machine.feature_level() >= levels::RELIEF {
            self.announce_capacity(sample);
        }
        self.report_overfull(sample);
    }

    /// Also returns true if the spill disk takes no writes.
    fn holdings(
        &self,
        sample: MemorySample,
        held_bytes: Option<u64>,
        is_compacting: bool,
    ) -> (Holdings, bool) {
        let (store, indexes) = (self.store(), self.store().index_totals());
        let resident_bytes = Some(sample.resident_bytes).filter(|bytes| *bytes > 0);
        let held_bytes = held_bytes.or(resident_bytes).unwrap_or(u64::MAX);
        // After `spill no`, the bales count as promised, because they will return.
        let spilled_bytes = store.spilled_bytes() * u64::from(self.spills());
        let fault =
            (self.spills().then(|| store.spill().health().state)).filter(|it| !it.takes_writes());
        let spills = self.spills() && fault.is_none_or(|it| self.may_step_aside(it, sample));
        let has_views = self.compaction().is_running() || store.has_views();
        // Even a deletion can warm a value. Waiting for a failed disk is then better than dying at each replay.
        let is_last_resort = self.spills() && sample.free_bytes <= sample.reserve_bytes() / 2;
        let has_clients = self.raft.is_leader() && self.raft.has_applied_current_term();
        // The bales in memory are a cache, or on their way to a disk that works.
        let (loose_bytes, movable_bytes) = match spills {
            true => (
                store.loose_bytes(),
                store.loose_bytes() + store.baled_bytes(),
            ),
            false => (0, spilled_bytes),
        };
        let holdings = Holdings {
            data_bytes: store.data_bytes(),
            evictable_bytes: store.evictable_bytes().unwrap_or(0),
            promised_bytes: store
                .filled_bytes_min()
                .saturating_sub(held_bytes.saturating_add(spilled_bytes)),
            wanted_bytes: indexes.wanted_bytes,
            queued_bytes: indexes.queued_bytes,
            is_compacting,
            has_views,
            spilled_bytes,
            spills,
            can_spill_more: (spills || is_last_resort) && store.can_spill_more(),
            loose_bytes,
            fixed_bytes: store.data_bytes().saturating_sub(movable_bytes)
                + (indexes.bytes - indexes.queued_bytes),
            smallest_bytes: (self.memories.peers)
                .smallest(|id| self.is_limiting(*id))
                .filter(|_| self.raft.is_leader() && !self.spills()),
            catches_up: !has_clients,
        };
        (holdings, fault.is_some())
    }

    fn report_room(&mut self, bytes: u64) {
        match self.consensus.leader {
            Some(leader) if leader == self.config.node => self.on_room(leader, bytes),
            // At this feature level every member knows the message.
            Some(leader) => self.send(leader, PeerMessage::MemoryRoom(bytes)),
            None => {}
        }
    }

    fn report_demand(&mut self, demand: Demand) {
        match self.consensus.leader {
            Some(leader) if leader == self.config.node => self.on_demand(leader, demand),
            Some(leader) => self.send(leader, Notice::Demand(demand).into()),
            None => {}
        }
    }

    /// Takes the number of a [`PeerMessage::MemoryRoom`], which may be a notice.
    pub fn on_memory_report(&mut self, from: NodeId, bytes: u64) {
        match Notice::decode_number(bytes) {
            Some(notice) => self.on_notice(from, notice),
            None => self.on_room(from, bytes),
        }
    }

    /// As the leader, notes the bytes by which a member's data may still grow.
    #[doc(hidden)]
    pub fn on_room(&mut self, from: NodeId, bytes: u64) {
        if self.is_limiting(from) && self.raft.is_leader() {
            let data_bytes = self.machine.store.data_bytes();
            let report = (MemoryRoom { bytes, data_bytes }, self.now.mono_us);
            self.memories.reports.insert(from, report);
        }
    }

    pub(super) fn on_demand(&mut self, from: NodeId, demand: Demand) {
        if self.is_limiting(from) && self.raft.is_leader() {
            let demand = demand.unless_lagging(self.copy_delay_us(from) < LAG_US_MAX);
            let (data_bytes, now_us) = (self.machine.store.data_bytes(), self.now.mono_us);
            self.memories.demands.note(from, demand, data_bytes, now_us);
        }
    }

    pub(super) fn on_memory_size(&mut self, from: NodeId, bytes: u64) {
        if self.members.contains_key(&from) {
            self.memories.peers.note_size(from, bytes);
        }
    }

    /// As the leader, returns a relief that must replace the one in the log. Call it after [`Group::changed_room`].
    pub fn changed_relief(&self) -> Option<Relief> {
        if !self.raft.is_leader() || !self.raft.has_applied_current_term() {
            return None;
        }
        let store = &self.machine.store;
        let maxmemory = Some(store.setting(&MAXMEMORY))
            .filter(|bytes| *bytes != 0)
            .unwrap_or(u64::MAX);
        let new = self
            .memories
            .demands
            .relief(store.evictable_bytes().map_or(0, |_| maxmemory))?;
        let sizes = (store.data_bytes(), maxmemory);
        relief::replaces(new, store.relief(), sizes, self.has_all_reports()).then_some(new)
    }

    /// Returns true if this leader has the report of each member that is there, or has waited long enough.
    fn has_all_reports(&self) -> bool {
        let Memories {
            leading, reports, ..
        } = &self.memories;
        leading.is_some_and(|(_, since_us)| self.now.since_us(since_us) >= REPORTS_AWAITED_US)
            || self
                .members
                .keys()
                .all(|id| reports.contains_key(id) || !self.may_report(*id))
    }

    /// A member that is dead, removed or a standby must not keep the others from growing.
    fn may_report(&self, id: NodeId) -> bool {
        let is_there = |it: &Member| it.connected && it.is_alive;
        self.is_limiting(id)
            && (id == self.config.node || self.members.get(&id).is_some_and(is_there))
    }

    /// As the leader, returns a room that must replace the one in the log.
    pub fn changed_room(&mut self) -> Option<MemoryRoom> {
        let (now_us, term) = (self.now.mono_us, self.raft.term());
        let mut reports = std::mem::take(&mut self.memories.reports);
        reports.retain(|id, (_, at_us)| self.may_report(*id) && now_us < *at_us + REPORT_KEPT_US);
        self.memories.reports = reports;
        let memories = &mut self.memories;
        if !self.raft.is_leader() {
            memories.reports.clear();
            memories.demands = Demands::default();
            return None;
        }
        let leading = memories.leading.filter(|(led, _)| *led == term);
        memories.leading = leading.or(Some((term, now_us)));
        let reports = &memories.reports;
        memories.demands.retain(|id| reports.contains_key(id));
        if self.machine.feature_level() < MEMORY_ROOM_LEVEL || !self.raft.has_applied_current_term()
        {
            return None;
        }
        let store = &self.machine.store;
        let data_bytes = store.data_bytes();
        let rooms = reports.values().map(|(room, _)| *room);
        let least = rooms.min_by_key(|room| (room.left(data_bytes), room.bytes))?;
        let renews = self.awaits_room() && !spilling::needs_renewal(least, data_bytes);
        (renews
            || replaces(
                least,
                store.measured_room(),
                data_bytes,
                self.has_all_reports(),
            ))
        .then_some(least)
    }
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
