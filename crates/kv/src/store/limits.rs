//! The cluster's settings, its skew and its memory limit, as the store's caller reads them.

use super::Store;
use crate::data::Skew;
use crate::system::{
    Decimal, Lines, MemoryRoom, NOTIFY_KEYSPACE_EVENTS, Notifications, PLAIN_MODE, Relief, Setting,
    tables,
};

impl Store {
    /// Returns the difference between the wall clocks and the log time.
    #[inline]
    pub fn skew(&self) -> Skew {
        self.state.skew()
    }

    /// Applies an entry that replaces the skew.
    pub fn set_skew(&mut self, skew: Skew) {
        self.state.set_skew(skew);
    }

    /// Returns the value of a setting at this position of the log.
    #[inline]
    pub fn setting(&self, setting: &Setting) -> u64 {
        self.state.setting(setting)
    }

    /// Returns the value of a setting as CONFIG GET shows it.
    pub fn setting_text(&self, setting: &Setting) -> String {
        setting.text(self.setting(setting))
    }

    /// Returns the last value that came from a node's configuration. CONFIG SET does not change it.
    pub fn configured_setting(&self, setting: &Setting) -> Option<u64> {
        tables::CONFIGURED.get(self.state.system(), setting.name.as_bytes())
    }

    /// Returns true if a command or a configuration has given the setting its value.
    pub fn is_chosen(&self, setting: &Setting) -> bool {
        (tables::SETTINGS.entry(self.state.system(), setting.name.as_bytes())).is_some()
    }

    /// Returns true if a command has given the setting its value.
    pub fn is_commanded(&self, setting: &Setting) -> bool {
        self.lines().is_commanded(self.state.system(), setting)
    }

    /// Returns the lines that the nodes have reported.
    pub fn lines(&self) -> Lines {
        Lines::of(self.state.system())
    }

    /// Stores the defaults that only a new cluster gets. Call it in the log's first entry, after the feature level is set.
    pub fn set_first_settings(&mut self) {
        if self.feature_level() >= levels::FOUNDED_PLAIN {
            let mode = Decimal(PLAIN_MODE);
            (self.state).set_record(&tables::FIRST_MODE, &(), Some(&mode));
            self.state.reload_settings();
        }
    }

    /// Returns the events that `notify-keyspace-events` selects.
    #[inline]
    pub fn notifications(&self) -> Notifications {
        let bits = self.setting(&NOTIFY_KEYSPACE_EVENTS);
        Notifications { bits }
    }

    /// Returns the size of the data as `maxmemory` counts it. It is equal on all replicas.
    pub fn data_bytes(&self) -> u64 {
        self.state.data_bytes()
    }

    /// Returns the part of [`Store::data_bytes`] that no node can spill. It is equal on all replicas.
    pub fn unspillable_bytes(&self) -> u64 {
        self.state.unspillable_bytes()
    }

    /// Returns the arguments of the QUORATE SET that stores a room which was just measured.
    pub fn room_args(&self, room: MemoryRoom) -> [Vec<u8>; 4] {
        room.to_args_with(self.state.next_unspillable_start())
    }

    /// Returns the bytes that the log lets one script or transaction rewrite, or `None` if the spill disks are ample.
    pub fn spill_room(&self) -> Option<u64> {
        self.state.spill_room()
    }

    /// Returns true if writes that can add data are refused.
    pub fn is_full(&self) -> bool {
        self.state.exceeds_maxmemory() || self.memory_room() == Some(0)
    }

    /// Returns true if the store is full, unless a new room or a paused eviction is likely to end that at
    /// once. This costs nothing without `maxmemory`, so gateways check every write with it.
    #[inline]
    pub fn stays_full(&self) -> bool {
        (self.state.exceeds_maxmemory() && !self.is_making_room())
            || self.state.measured_room_bytes() == Some(0)
    }

    /// Returns the part of the data that `maxmemory` does not limit, because it belongs to loans.
    pub fn exempt_bytes(&self) -> u64 {
        self.data_bytes() - self.state.limited_bytes()
    }

    /// Returns the reply to a write that a full store refuses.
    pub fn memory_error(&self) -> &'static str {
        self.state.memory_error()
    }

    /// Returns true if the next entry will evict keys. An idle leader must then append one.
    pub fn needs_eviction(&self) -> bool {
        self.state.needs_eviction()
    }

    /// Returns the bytes that one write may still use on the member with the least free memory, or
    /// `None` if the log does not say. It is equal on all replicas. At 0, only writes that add no
    /// data may run.
    pub fn memory_room(&self) -> Option<u64> {
        self.state.memory_room()
    }

    /// Returns the measures that the log orders for members that are short of memory.
    #[inline]
    pub fn relief(&self) -> Relief {
        self.state.relief()
    }

    /// Returns the size of the keys that the policy may evict, or `None` if this store never evicts.
    pub fn evictable_bytes(&self) -> Option<u64> {
        self.state.evictable_bytes()
    }

    /// Returns the least memory that the data takes once writes have filled its zeros and changed its copies.
    pub fn filled_bytes_min(&self) -> u64 {
        self.state.filled_bytes_min()
    }

    /// Returns at least the size of the longest element of a collection, or 0 if all have less than a few MiB.
    pub fn longest_element_bytes(&self) -> u64 {
        (self.longest.bytes() as u64).min(self.data_bytes())
    }

    /// Returns the last measurement in the log. With `spill yes`, its `data_bytes` is lower once the bytes
    /// that cannot spill use up the room.
    #[inline]
    pub fn measured_room(&self) -> Option<MemoryRoom> {
        self.state.measured_room()
    }
}
