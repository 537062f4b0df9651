//! Writes the leader's decisions about the members' memory into the log.

use kv::{MemoryRoom, Relief};

use crate::node::Node;
use crate::settings::QUORATE_SET;

impl Node<'_> {
    /// As the leader, writes a changed room and relief into the log, unless the last ones are still on their way.
    pub(super) fn write_memory_orders(&mut self, room: Option<MemoryRoom>) {
        // A lower limit would evict during CLIENT PAUSE.
        let relief = (self.group.changed_relief()).filter(|_| !self.gateway.is_paused());
        let gateway = &mut *self.gateway;
        let outbox = &mut gateway.outbox;
        let is_pending =
            outbox.last_applied() < gateway.room_sequence && outbox.unapplied_bytes() > 0;
        if is_pending || self.group.consensus().disk_full {
            return;
        }
        let room = room.map(|it| self.group.store().room_args(it));
        for args in [
            relief.map(Relief::to_args),
            room,
            self.group.changed_spill_room(),
        ]
        .iter()
        .flatten()
        {
            gateway.room_sequence = outbox.next_sequence();
            outbox.push_own(QUORATE_SET, args.iter().map(Vec::as_slice));
        }
    }
}
