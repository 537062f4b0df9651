//! Makes a client's inner connections track its keys: see [`crate::tracking`].

use crate::channel::{Control, Place};
use crate::tracking::{Changes, TrackedKeys, Tracking};

use super::{Client, Shared};

impl<K: Copy + Ord> Client<K> {
    /// Takes the options of CLIENT TRACKING. They change only while the client is idle.
    pub(crate) fn set_tracking(&mut self, shared: &mut Shared<K>, tracking: Option<Tracking>) {
        if tracking != self.tracking {
            self.close_where(shared, |it| it.is_tracked);
            self.changes.is_everything &= tracking.is_some();
            (self.tracking, self.is_listening) = (tracking, false);
        }
    }

    pub(crate) fn note_changes(&mut self, changes: Changes) {
        self.changes.append(changes);
    }

    pub(crate) fn take_changes(&mut self) -> Option<Changes> {
        (!self.changes.is_empty()).then(|| std::mem::take(&mut self.changes))
    }

    /// Returns true if the client needs a connection to every shard.
    pub(crate) fn is_broadcast(&self) -> bool {
        let keys = self.tracking.as_ref().map(|it| &it.keys);
        matches!(keys, Some(TrackedKeys::Broadcast(_)))
    }

    /// Connects a client with prefixes to the shards that it lacks, after a failure or for a new shard.
    pub(crate) fn keep_listening(&mut self, shared: &mut Shared<K>, place: &Place<'_>) {
        if !self.is_listening {
            return;
        }
        for (shard, _) in place.state.roster().shards() {
            if self
                .connections
                .iter()
                .all(|it| it.shard != shard || !it.has_context)
                && let Some(index) = self.connect(shared, place, shard)
            {
                self.open(shared, place, index);
            }
        }
    }

    /// Returns true if a tracked read must wait until the node of a connection has answered. A tracked connection to a
    /// dead node would empty the client's cache.
    pub(super) fn awaits_node(&self, shared: &mut Shared<K>, index: usize, job: usize) -> bool {
        if self.tracking.is_none() || self.jobs[job].is_write {
            return false;
        }
        let outbound = shared.gateways.get(self.connections[index].channel);
        outbound.is_none_or(|it| it.offer.is_none())
    }

    /// Returns the frame that makes a connection track, unless it does so already or need not.
    pub(super) fn begin_tracking(&mut self, place: &Place<'_>, index: usize) -> Option<Control> {
        let is_broadcast = self.is_broadcast();
        let connection = &mut self.connections[index];
        // The client's own node sees all changes of its shard.
        if connection.is_tracked || (is_broadcast && place.state.number() == Some(connection.shard))
        {
            return None;
        }
        let tracking = self.tracking.clone()?;
        connection.is_tracked = true;
        // Keys may have changed while nobody listened.
        Some(Control::Track(tracking, is_broadcast && self.is_listening))
    }
}
