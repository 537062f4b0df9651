//! The limits that the log sets. Each is one record of the system database, with a copy for the
//! path of every write.
//!
//! The list below is their only declaration. The copies are private to this file, and each setter
//! also writes the record. So a copy cannot differ from its record.

use crate::runtime::State;
use crate::system::{MemoryRoom, Relief, System, tables};

/// Declares the limits: the name of the copy, its setter, its type and its table.
macro_rules! logged {
    ($($(#[$doc:meta])+ $name:ident, $setter:ident: $type:ty = $table:ident;)+) => {
        /// The copies of the limits' records.
        #[derive(Debug, Default)]
        pub(super) struct Logged {
            $($name: Option<$type>,)+
        }

        impl Logged {
            pub(super) fn of(system: System<'_>) -> Logged {
                $(debug_assert!(crate::system::is_bookkeeping(&tables::$table.name(&())));)+
                Logged { $($name: tables::$table.get(system, &()),)+ }
            }

            /// Returns the number of records that exist.
            pub(super) fn record_count(&self) -> usize {
                [$(self.$name.is_some()),+].into_iter().filter(|it| *it).count()
            }

            $($(#[$doc])+
            #[inline]
            pub(super) fn $name(&self) -> Option<$type> {
                self.$name
            })+
        }

        /// Each setter gives the record a new version, even if the value stays. The state's hash
        /// includes that version.
        impl State {
            $(pub(super) fn $setter(&mut self, value: Option<$type>) {
                self.memory.logged.$name = value;
                self.set_record(&tables::$table, &(), value.as_ref());
            })+
        }
    };
}

logged! {
    /// Returns the last measurement of the members' free memory.
    room, store_room: MemoryRoom = MEMORY_ROOM;
    /// Returns the [unspillable](super::unspillable) bytes at the time of that measurement.
    unspillable_start, store_unspillable_start: u64 = MEMORY_UNSPILLABLE;
    /// Returns the bytes that one unit may [rewrite](super::rewrites) on short spill disks.
    spill_room, store_spill_room: u64 = MEMORY_SPILL_ROOM;
    /// Returns the leader's [relief](super::relief), unless it orders nothing.
    relief, store_relief: Relief = MEMORY_RELIEF;
    /// Returns the size that the [ration](super::ration) allows scripts and consumer groups.
    ration_limit, store_ration_limit: u64 = MEMORY_RATION;
    /// Returns the size of the data up to which workers may take [jobs](super::jobs).
    allowance, store_allowance: u64 = MEMORY_ALLOWANCE;
    /// Returns the [interim](super::interim) limit.
    interim_limit, store_interim_limit: u64 = MEMORY_INTERIM_LIMIT;
    /// Returns the hand of the [fallback](super::fallback). It is no limit, but is stored like one.
    hand, store_hand: u64 = HAND;
}
