//! Lends the [duties](crate::duties) the outbox, and tells them when clients forbid their writes.

use group::Group;
use kv::MemoryRoom;

use crate::audit::AuditKind;
use crate::node::{Gateway, Node};

impl Gateway {
    /// Returns the highest level to which this node may raise its group, or 0 for any.
    pub fn feature_level_limit(&self, group: &Group) -> u32 {
        let (max, holds) = (
            self.settings.feature_level_max,
            self.settings.holds_feature_level,
        );
        (self.duties.upgrade).level_limit(group, &self.sharded.agent, max, holds)
    }

    /// Begins a pass of compaction if one is due.
    pub fn tick_defrag(&mut self) {
        (self.duties.defrag).tick(self.now.mono_us, self.settings.is_defrag_enabled);
    }

    /// Does a tick's work for an LRU, LFU or LRM policy. CLIENT PAUSE stops the writes, which could evict.
    /// Returns true if the open batch has a write.
    pub fn step_eviction(&mut self, group: &Group, is_busy: bool) -> bool {
        let may_write = !is_busy && !self.drain.is_stopping() && !self.is_paused();
        let (outbox, messages) = (&mut self.outbox, &mut self.errands.messages);
        self.duties.victims.tick(group, outbox, messages, may_write);
        outbox.gathering().bytes() > 0
    }
}

impl Node<'_> {
    pub(super) fn tick_duties(&mut self, room: Option<MemoryRoom>, may_write: bool) {
        let (is_ready, is_paused) = (self.is_ready(), self.gateway.is_paused());
        let (now, gateway, group) = (self.gateway.now, &mut *self.gateway, self.group);
        if is_ready {
            let overview = gateway.sharded.agent.overview(now.mono_us);
            for names in (gateway.duties.configured).tick(group, overview, &mut gateway.outbox, now)
            {
                (gateway.auditor()).record_file(AuditKind::Settings, "config", names);
            }
        }
        let (duties, outbox) = (&mut gateway.duties, &mut gateway.outbox);
        duties.write_memory_orders(group, outbox, room, is_paused);
        if may_write && let Some(password) = duties.passwords.tick(group, outbox, now.mono_us) {
            (duties.passwords).share(group, password, &mut gateway.errands.messages);
        }
    }
}
