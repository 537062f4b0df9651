//! Decides whether this node's disks limit the cluster, and tells the other members what they can take.
//!
//! Equal disks fill together, and then each limits the cluster. A minority with much worse disks limits nobody.
//! If such a node's memory fills, it *steps aside*: it applies nothing until its spill disk takes writes again.
//! It still stores the log and votes, so it costs the cluster neither keys nor durability.

use kv::{MemoryRoom, SpillState};
use raft::NodeId;

use super::MemorySample;
use super::data_disk::{Contents, DiskSample, Outlook};
use crate::group::{Group, Member};
use crate::notice::{Capacity, Demand, Notice};

/// Another member's disk is much better if it can take this part of the data more. Spill files of equal disks differ less.
const AMPLE_PARTS: u64 = 8;

/// A cache without any room on its data disk evicts only if this part of its keys would be enough.
const CURE_PARTS: u64 = 16;

/// The least bytes that a script may rewrite, and the most that are worth an entry. Its budget ends it long before.
const SPILL_ROOM_BYTES_MIN: u64 = 16 << 20;
const SPILL_ROOM_BYTES_MAX: u64 = 2 << 30;

#[doc(hidden)]
impl Group {
    /// Takes a sample of the data disk. Without samples, that disk sets no limit.
    pub fn set_disk_sample(&mut self, sample: DiskSample) {
        self.memories.disk_sample = Some(sample);
    }

    /// Returns true if this node serves nobody, because its memory is full and only its own spill disk is bad.
    #[inline]
    pub fn is_aside(&self) -> bool {
        self.memories.is_aside
    }

    /// Returns true if the cluster refuses new data because of this node's data disk.
    pub fn lacks_snapshot_space(&self) -> bool {
        self.is_limiting(self.config.node) && self.disk_limit().is_some_and(|it| it.room_bytes == 0)
    }

    /// Returns true if the running snapshot must end soon, because the log is using up its space.
    pub fn is_log_crowding_snapshot(&self) -> bool {
        self.memories.outlook.is_some_and(|it| it.wants_snapshot)
    }

    /// As the leader, returns the arguments for a spill room that must replace the one in the log. It is half of the
    /// space that a majority has free.
    pub fn changed_spill_room(&self) -> Option<[Vec<u8>; 4]> {
        let store = self.store();
        if !self.spills() || !self.raft.is_leader() || store.feature_level() < levels::CAPACITY {
            return None;
        }
        self.memory_sample()
            .filter(|it| it.is_in_force() && self.raft.has_applied_current_term())?;
        let peers = &self.memories.peers;
        let free = self
            .raft
            .conf()
            .voters
            .iter()
            .map(|id| match *id == self.config.node {
                true => Some(peers.announced().spill_free_bytes),
                false => peers.capacity(*id).map(|it| it.spill_free_bytes),
            });
        let mut free = Vec::from_iter(free.map(|it| it.unwrap_or(u64::MAX)));
        free.sort_unstable();
        let new = free.get(free.len().saturating_sub(1) / 2)? / 2;
        let new = new.clamp(SPILL_ROOM_BYTES_MIN, SPILL_ROOM_BYTES_MAX);
        let old = store.spill_room().unwrap_or(SPILL_ROOM_BYTES_MAX);
        let is_ample = new == SPILL_ROOM_BYTES_MAX;
        let differs = new.min(old) < new.max(old) / 4 * 3 || (is_ample && new != old);
        differs.then(|| kv::spill_room_args(Some(new).filter(|_| !is_ample)))
    }

    pub(in crate::group) fn on_capacity(&mut self, from: NodeId, capacity: Capacity) {
        if self.members.contains_key(&from) {
            (self.memories.peers).note_capacity(from, capacity, self.now.mono_us);
        }
    }

    /// Judges the data disk of a store that spills, and begins a snapshot if the log needs one.
    pub(super) fn judge_data_disk(&mut self) {
        let contents = Contents {
            data_bytes: self.store().data_bytes(),
            new_log_bytes: self.compaction.log_bytes(),
            writes_snapshot: self.compaction.is_running(),
            sends_snapshot: !self.sending.is_empty(),
        };
        let sample = self.memories.disk_sample.filter(|_| self.spills());
        self.memories.outlook = sample.map(|it| {
            self.memories
                .data_disk
                .judge(it, contents, self.now.mono_us)
        });
        if self.is_log_crowding_snapshot() {
            self.compaction.request_after_delay(self.now);
        }
    }

    /// Returns the outlook of the data disk, if that disk limits the cluster.
    pub(super) fn disk_limit(&self) -> Option<Outlook> {
        self.memories.outlook.filter(|own| {
            let ample_bytes = own.room_bytes + self.store().data_bytes() / AMPLE_PARTS;
            self.store().feature_level() >= levels::CAPACITY
                && !self.is_behind_on_full_disk()
                && !self.is_short_alone(|it| it.data_room_bytes > ample_bytes)
        })
    }

    /// Narrows the room and the demand of this node's memory to those of its data disk.
    pub(super) fn fit_disks(&self, room_bytes: u64, demand: Demand) -> (u64, Demand) {
        if self.is_aside() {
            return (MemoryRoom::UNLIMITED_BYTES, Demand::NONE);
        }
        let Some(outlook) = self.disk_limit() else {
            return (room_bytes, demand);
        };
        let store = self.store();
        let is_near = outlook.growth_bytes < store.data_bytes().cast_signed();
        // A larger lack comes from other files or from a disk that was always too small. The operator must decide that.
        let cure_bytes = store.evictable_bytes().unwrap_or(0) / CURE_PARTS;
        let has_cure = outlook.room_bytes > 0 || outlook.growth_bytes > -cure_bytes.cast_signed();
        let demand = match is_near && has_cure {
            true => demand.at_most(outlook.growth_bytes.into()),
            false => demand,
        };
        (room_bytes.min(outlook.room_bytes), demand)
    }

    /// Returns true if this node must wait for its bad spill disk, instead of limiting the cluster.
    pub(super) fn may_step_aside(&self, state: SpillState, sample: MemorySample) -> bool {
        let ample_bytes = match state {
            SpillState::Full => self.store().data_bytes() / AMPLE_PARTS + sample.reserve_bytes(),
            _ => 0,
        };
        // A node that has fallen behind cannot apply the evictions that it would ask for.
        self.is_aside() || self.is_short_alone(|it| it.spill_free_bytes > ample_bytes)
    }

    pub(super) fn set_aside(&mut self, is_aside: bool) {
        match (
            std::mem::replace(&mut self.memories.is_aside, is_aside),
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

    /// Tells the other members of this node's memory and disks: regularly in a cache or a store that spills, and else
    /// only to stop producers.
    pub(super) fn announce_capacity(&mut self, sample: MemorySample) {
        let health = self.spills().then(|| self.store().spill().health());
        let memories = &self.memories;
        let own = Capacity {
            spill_free_bytes: (health.filter(|it| it.state.takes_writes()))
                .map_or(0, |it| it.free_bytes),
            data_room_bytes: memories.outlook.map_or(u64::MAX, |it| it.room_bytes),
            stops_producers: memories.stops_producers,
        };
        let repeats = self.spills() || self.store().evictable_bytes().is_some();
        if !(self.memories.peers).begin_announcement(own, repeats, self.now.mono_us) {
            return;
        }
        let size_bytes = sample.is_in_force().then_some(sample.total_bytes);
        for (&id, member) in &self.members {
            if id == self.config.node || !member.connected {
                continue;
            }
            self.messages.push((
                id,
                Notice::MemorySize(size_bytes.unwrap_or(u64::MAX)).into(),
            ));
            if member.feature_level >= levels::CAPACITY {
                self.messages.push((id, Notice::Capacity(own).into()));
            }
        }
    }

    /// Returns true if this node cannot tell yet whether its disks are worse than the others'.
    pub(super) fn awaits_capacities(&self) -> bool {
        let is_awaited = |id: &NodeId| {
            let announces = |it: &Member| it.connected && it.feature_level >= levels::CAPACITY;
            *id != self.config.node
                && self.members.get(id).is_some_and(announces)
                && self.memories.peers.capacity(*id).is_none()
        };
        self.spills() && self.raft.conf().voters.iter().any(is_awaited)
    }

    /// Lets a peer that has connected hear of this node's capacity with the next tick.
    pub(in crate::group) fn announce_capacity_soon(&mut self) {
        self.memories.peers.repeat_announcement();
        self.memories.is_sample_due = self.spills();
    }

    /// Returns true if the voters that are short, as this node is, are a minority. One that is down counts as it last
    /// was, so its restart evicts nothing.
    fn is_short_alone(&self, has_ample: impl Fn(Capacity) -> bool) -> bool {
        let voters = &self.raft.conf().voters;
        let is_ample = |id: NodeId| match id == self.config.node {
            true => Some(false),
            false => self.memories.peers.capacity(id).map(&has_ample),
        };
        let short_count = voters
            .iter()
            .filter(|id| is_ample(**id) == Some(false))
            .count();
        2 * short_count < voters.len()
            && (voters.iter()).any(|id| is_ample(*id) == Some(true) && self.is_connected(*id))
    }
}
