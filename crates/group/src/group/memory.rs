//! Keeps the data within the memory of the tightest member, and within the [disks](capacity) if it
//! spills.
//!
//! The [`control`] decides on plain values. This file gathers its [`inputs`] from the group, and
//! carries out its [`orders`]. Only [`spilling`] and [`overflow`] see the group too.

mod capacity;
mod control;
mod data_disk;
mod gauge;
mod inputs;
mod ladder;
mod orders;
mod overflow;
mod pace;
mod relief;
mod reports;
mod sizes;
mod spilling;
mod standby;
mod views;
mod window;

use kv::{Allocator, MAXMEMORY, MemoryRoom, Relief, ViewLease};
use raft::{EntryId, Message, NodeId};

use crate::notice::Notice;

use self::control::Control;
use self::data_disk::Contents;
use self::inputs::{Input, Readings, Role, Situation, SpillDisk};
use self::orders::{Chores, Conduct, Limits};
use self::views::{Purpose, Revocation, ViewReadings, ViewWait};
use super::Group;
use super::disks::without_entries;

pub use self::data_disk::DiskSample;
pub use self::gauge::MemorySample;
pub use self::ladder::Pressure;
pub use self::sizes::VoterSizes;

/// The control of this node's memory, and those of its orders that last.
#[derive(Debug, Default)]
pub(crate) struct Memories {
    control: Control,
    conduct: Conduct,
    limits: Limits,
    /// The memory for large writes, as of the last sample or tick.
    spare_bytes: Option<u64>,
    disk_sample: Option<DiskSample>,
    allocator: Option<&'static dyn Allocator>,
    /// The view of the last snapshot that this node has begun.
    pub(super) snapshot_view: Option<ViewLease>,
}

impl Group {
    /// Takes a sample, and the steps that it calls for from [`Pressure::Drop`] on. `held_bytes` is
    /// the most memory that the data can be holding now.
    pub fn climb_ladder(
        &mut self,
        sample: MemorySample,
        held_bytes: Option<u64>,
        is_compacting: bool,
    ) {
        let readings = self.readings(sample, held_bytes, is_compacting);
        self.control_memory(Input::Sample(&readings));
    }

    /// Takes a sample of the data disk. Without samples, that disk sets no limit.
    pub fn set_disk_sample(&mut self, sample: DiskSample) {
        self.memories.disk_sample = Some(sample);
        self.report_free_disk(sample.free_bytes);
    }

    /// Returns the memory that every member can spare for the entries of large writes.
    #[inline]
    pub fn spare_memory_bytes(&self) -> u64 {
        self.memories.spare_bytes.unwrap_or(u64::MAX)
    }

    /// Lends the allocator, which counts the copies that writes make between two samples.
    pub fn set_allocator(&mut self, allocator: &'static dyn Allocator) {
        self.memories.allocator = Some(allocator);
    }

    /// Does a step of freeing old values, if the memory waits for that.
    #[inline]
    pub fn free_passed_values(&mut self) {
        if self.machine.store.state().is_settling_hurried() {
            self.machine.store.tidy();
        }
    }

    /// Revokes the views that would keep the keys alive through the load of a snapshot. The load waits for this node's
    /// own snapshot.
    pub(super) fn revoke_views_for_load(&mut self) {
        (self.machine.store).revoke_views(self.memories.snapshot_view.as_ref());
    }

    /// As the leader, notes the bytes by which a member's data may still grow.
    pub fn on_room(&mut self, from: NodeId, bytes: u64) {
        self.control_memory(Input::Room(from, bytes));
    }

    pub(super) fn on_memory_notice(&mut self, from: NodeId, notice: Notice) {
        self.control_memory(Input::Notice(from, notice));
    }

    pub(super) fn tick_producers(&mut self) {
        self.control_memory(Input::Tick);
    }

    /// Lets a peer that has connected hear of this node's capacity with the next tick.
    pub(super) fn announce_capacity_soon(&mut self) {
        self.control_memory(Input::Connection);
    }

    /// As the leader, returns a room that must replace the one in the log.
    pub fn changed_room(&mut self) -> Option<MemoryRoom> {
        self.control_memory(Input::Review);
        self.memories.limits.room
    }

    /// Keeps the entries behind a paused apply from filling a scarce memory.
    pub fn release_unapplied(&mut self) {
        if self.memories.conduct.spares_cache {
            self.raft.release_unapplied();
        }
    }

    /// As the leader, returns a relief that must replace the one in the log. Call it after
    /// [`Group::changed_room`].
    pub fn changed_relief(&self) -> Option<Relief> {
        (self.memories.limits.relief).filter(|_| self.raft.is_leader())
    }

    /// Like [`Group::changed_relief`], for the arguments that store a spill room.
    pub fn changed_spill_room(&self) -> Option<[Vec<u8>; 4]> {
        let room = (self.memories.limits.spill_room).filter(|_| self.raft.is_leader());
        room.map(kv::spill_room_args)
    }

    /// Returns true if the last sample is outdated. Samples are rare unless writes could fill the
    /// room between two of them.
    pub fn wants_memory_sample(&self) -> bool {
        let have_indexes_worked = self.store().workers().has_worked();
        self.store().state().allowance.is_half_used()
            || (self.memories.control).wants_sample(&self.situation(), have_indexes_worked)
    }

    /// Returns true if this node's own memory is nearly full.
    pub fn is_memory_full(&self) -> bool {
        self.pressure() >= Pressure::Refuse && !self.is_aside()
    }

    pub fn pressure(&self) -> Pressure {
        self.memories.conduct.pressure
    }

    /// Returns the last sample of this node's memory.
    pub fn memory_sample(&self) -> Option<MemorySample> {
        self.memories.control.last.map(|it| it.sample)
    }

    /// Returns the sizes of the voters' memory, if this node knows any.
    pub fn voter_sizes(&self) -> Option<VoterSizes> {
        self.memories.control.voter_sizes(&self.situation())
    }

    /// Returns the memory that zeros and copies will take when they are written. It counts as used.
    pub fn promised_bytes(&self) -> u64 {
        (self.memories.control.last).map_or(0, |it| it.promised_bytes)
    }

    /// Returns true if writes that can add data must wait for a later tick.
    #[inline]
    pub fn holds_producers(&self) -> bool {
        self.memories.conduct.holds_producers || self.awaits_room()
    }

    /// Returns the bytes of unapplied writes above which the gateway must wait for a new sample.
    #[inline]
    pub fn write_window_bytes(&self) -> Option<usize> {
        self.memories.conduct.window_bytes
    }

    /// Returns true if no further entry may begin before the next sample, because this node is
    /// freeing memory.
    #[inline]
    pub fn pauses_apply(&self) -> bool {
        self.memories.conduct.pauses_apply || self.waits_for_views()
    }

    /// Returns true if not even the rest of an entry may be applied, because it would copy more for views.
    #[inline]
    pub fn waits_for_views(&self) -> bool {
        self.memories.conduct.view_wait.is_some() || self.store().state().allowance.is_used()
    }

    /// Returns true if that wait lasts for as long as the views advance.
    pub fn waits_for_needed_views(&self) -> bool {
        let wait = self.memories.conduct.view_wait;
        wait.is_some_and(|it| it != ViewWait::Brief)
    }

    /// Returns true if a majority needs no such wait.
    pub(super) fn waits_alone_for_views(&self) -> bool {
        self.memories.conduct.view_wait == Some(ViewWait::Alone)
    }

    /// Returns true if this node serves nobody, because its memory is full and only its own spill
    /// disk is bad.
    #[inline]
    pub fn is_aside(&self) -> bool {
        self.memories.conduct.is_aside
    }

    /// Returns true if the cluster refuses new data because of this node's data disk.
    pub fn lacks_snapshot_space(&self) -> bool {
        let limit = self.memories.control.disk_limit(&self.situation());
        self.is_limiting(self.config.node) && limit.is_some_and(|it| it.room_bytes == 0)
    }

    /// Returns true if the running snapshot must end soon, because the log is using up its space.
    pub fn is_log_crowding_snapshot(&self) -> bool {
        (self.memories.control.outlook).is_some_and(|it| it.wants_snapshot)
    }

    /// Returns true if this standby takes no entries, because they might end its process. Nobody
    /// slows down for it.
    #[inline]
    pub fn is_overfull_standby(&self) -> bool {
        self.is_settled_standby() && self.memory_sample().is_some_and(standby::is_overfull)
    }

    #[inline]
    pub(super) fn admit_to_memory(&self, message: Message) -> Message {
        match &message {
            Message::AppendEntries(append) if self.is_overfull_standby() => without_entries(append),
            _ => message,
        }
    }

    /// Returns false if this standby is overfull, and a snapshot that ends with `last` may be too
    /// large as well.
    pub(super) fn has_memory_for(&self, last: EntryId) -> bool {
        let fits_from = self.memories.control.shortage.and_then(|it| it.fits_from);
        !self.is_overfull_standby() || fits_from.is_some_and(|index| index <= last.index)
    }

    #[inline]
    fn is_settled_standby(&self) -> bool {
        self.is_standby(self.config.node) && !self.raft.is_between_eras()
    }

    /// Gives the control one input, and carries out its orders.
    fn control_memory(&mut self, input: Input<'_>) {
        let situation = self.situation();
        let is_periodic = matches!(input, Input::Sample(_) | Input::Tick);
        let orders = self.memories.control.step(&situation, input);
        if is_periodic {
            self.memories.spare_bytes = Some(self.memories.control.spare_bytes(&situation));
        }
        self.memories.conduct = orders.conduct;
        self.memories.limits = orders.limits.unwrap_or(self.memories.limits);
        self.messages.extend(orders.messages);
        if orders.wants_snapshot {
            self.compaction.request_after_delay(self.now);
        }
        if let Some(chores) = orders.chores {
            self.do_chores(chores);
        }
        if let Some((standby, least)) = orders.fitting_standby
            && self.raft.send_snapshot_to_standby(standby, least)
        {
            tracing::info!(
                peer = standby.0,
                "the data fits this standby again, so it gets a snapshot"
            );
            self.send(standby, Notice::Fits(least).into());
        }
    }

    fn do_chores(&mut self, chores: Chores) {
        if chores.drops_disposable {
            self.store().workers_mut().drop_idle_cursors(self.due_ms());
        }
        if self.memories.conduct.spares_cache {
            self.raft.release_cache();
        }
        let store = &mut self.machine.store;
        store
            .state_mut()
            .allowance
            .renew(self.memories.allocator, chores.allowance_bytes);
        let has_revoked = match chores.revocation {
            Some(Revocation::Stalled) => store.revoke_stalled_views(),
            Some(Revocation::All) => store.revoke_views(None),
            None => false,
        };
        if has_revoked {
            tracing::warn!(
                "this node gives up a snapshot, a copy or the build of an index, because the old values that it kept \
                 have filled the memory; no data is lost"
            );
        }
        if chores.frees_passed_values {
            store.state_mut().hurry_settling();
        }
        if chores.unloads_changed_indexes {
            store.unload_changed_indexes();
        }
        store.fit_indexes(chores.index_room_bytes);
        if store.uses_bales() {
            store.spill().size_cache(chores.drops_disposable);
            store.set_spare_memory(chores.spare_bytes);
        }
    }

    fn situation(&self) -> Situation {
        let (store, node) = (self.store(), self.config.node);
        let members = self.members.iter().map(|(&id, it)| Role {
            id,
            is_standby: self.is_standby(id),
            is_listed: self.is_listed(id),
            is_connected: it.connected,
            is_alive: it.is_alive,
            matched: it.matched,
            copy_delay_us: self.copy_delay_us(id),
        });
        Situation {
            now_us: self.now.mono_us,
            request_timeout_ms: self.config.request_timeout_ms,
            node,
            members: members.collect(),
            voters: self.raft.conf().voters.iter().copied().collect(),
            term: self.consensus.term,
            leader: self.consensus.leader,
            led_term: self.raft.is_leader().then(|| self.raft.term()),
            has_applied_term: self.raft.has_applied_current_term(),
            applied: self.consensus.applied,
            commit: self.consensus.commit,
            snapshot_index: self.compaction.last().map(|it| it.last.index),
            lags_on_full_disk: self.lags_on_full_disk(),
            data_bytes: store.data_bytes(),
            evictable_bytes: store.state().evictable_bytes(),
            maxmemory: store.setting(&MAXMEMORY),
            spills: store.spills(),
            room: store.state().measured_room(),
            relief: store.state().relief(),
            spill_room: store.state().spill_room(),
        }
    }

    fn view_readings(&self, builds_index: bool) -> ViewReadings {
        let (store, view) = (self.store(), self.memories.snapshot_view.as_ref());
        // A build cannot advance within an entry, so that entry must not wait for it.
        let builds_index = builds_index && store.applied() <= self.consensus.applied.0;
        let writes_snapshot = view.is_some_and(|it| it.is_held() && !it.is_revoked());
        ViewReadings {
            exist: store.keeps_old_values(),
            passed_bytes: store.state().views.passed_bytes(),
            purpose: if builds_index || (writes_snapshot && self.compaction.is_needed()) {
                Purpose::Needed
            } else if writes_snapshot {
                Purpose::Snapshot
            } else {
                Purpose::Reader
            },
            has_used_allowance: store.state().allowance.is_used(),
        }
    }

    fn readings(
        &self,
        sample: MemorySample,
        held_bytes: Option<u64>,
        is_compacting: bool,
    ) -> Readings {
        let (store, indexes) = (self.store(), self.store().index_totals());
        let spill_disk = store.spills().then(|| {
            let health = store.spill().health();
            SpillDisk {
                state: health.state,
                free_bytes: health.free_bytes,
            }
        });
        Readings {
            sample,
            held_bytes,
            is_compacting,
            views: self.view_readings(indexes.building_count > 0),
            filled_bytes_min: store.state().filled_bytes_min(),
            longest_element_bytes: store.longest_element_bytes(),
            index_bytes: indexes.bytes,
            wanted_bytes: indexes.wanted_bytes,
            queued_bytes: indexes.queued_bytes,
            loose_bytes: store.loose_bytes(),
            baled_bytes: store.baled_bytes(),
            spilled_bytes: store.spilled_bytes(),
            can_spill_more: store.spills() && store.can_spill_more(),
            spill_disk,
            data_disk: self.memories.disk_sample,
            contents: Contents {
                data_bytes: store.data_bytes(),
                new_log_bytes: self.compaction.log_bytes(),
                writes_snapshot: self.compaction.is_running(),
                sends_snapshot: !self.sending.is_empty(),
            },
            is_emptied: self.is_emptied(),
            is_replaying: store.is_catching_up(),
            is_settled_standby: self.is_settled_standby(),
        }
    }
}
