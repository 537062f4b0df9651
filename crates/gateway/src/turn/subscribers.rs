//! Decides when this node [reports](crate::watch::reported) its subscribers to the log and to other shards.

use kv::WaitNote;

use crate::node::Node;

impl Node<'_> {
    /// Writes the changed counts of subscribers, and releases the confirmations that are due. Returns
    /// true if it has added to the open batch.
    #[inline]
    pub fn report_subscribers(&mut self) -> bool {
        let own = self.gateway.config.node.0;
        let stored_count = self.group.store().state().subscribers.name_count(own);
        let (gateway, store) = (&mut *self.gateway, self.group.store());
        !gateway.watchers.pubsub.reported.is_settled(stored_count)
            && !(gateway.sharded).may_miss_messages(store, &gateway.watchers, gateway.now.mono_us)
            && self.write_subscriber_notes(stored_count)
    }

    fn write_subscriber_notes(&mut self, stored_count: usize) -> bool {
        let (gateway, group) = (&mut *self.gateway, self.group);
        let may_write = group.has_reached_floor()
            && group.consensus().leader.is_some()
            // The last room on a full disk is for deletions.
            && !group.has_full_disk()
            && !gateway.outbox.target_disk_full()
            && !gateway.drain.is_stopping();
        let (reported, now_us) = (&mut gateway.watchers.pubsub.reported, gateway.now.mono_us);
        if !may_write || reported.is_overdue(now_us) {
            reported.release(&mut gateway.connections);
        }
        // A paused entry may hold a note that has left the outbox.
        let is_within_entry = group.store().applied() > group.consensus().applied.0;
        let is_report = |note: &WaitNote| matches!(note, WaitNote::Subscribers { .. });
        let announcer = &mut gateway.sharded.all_shards.announcer;
        let is_under_way = gateway.outbox.notes().any(is_report) || announcer.is_under_way(now_us);
        if !may_write || is_within_entry || is_under_way {
            return false;
        }
        let notes = reported.next_notes(&mut gateway.connections, stored_count);
        let has_notes = !notes.is_empty();
        if has_notes && group.store().shards().is_sharded() {
            announcer.note(Some(&notes), &mut gateway.random, now_us);
        }
        for note in notes {
            gateway.outbox.push_note(note, &gateway.config, now_us);
        }
        has_notes
    }
}
