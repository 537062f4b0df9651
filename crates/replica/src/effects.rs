//! The effects of commands on the clients of this node: messages, key events, and waits that begin
//! or end.

use kv::{
    Effects, KeyEvent, Notifications, Pop, Store, WaitEvent, WaitId, WaitNote, WaitingClient,
    WriteOutcome,
};
use raft::{LogIndex, NodeId};
use resp::Encoder;

use crate::batch::BatchHeader;
use crate::config::ClientId;
use crate::encoding::Command;
use crate::gateway::Gateway;
use crate::group::Group;
use crate::pubsub::PubSub;
use crate::read_waits::ReadWaits;
use crate::session::Sessions;
use crate::tracking::Tracking;
use crate::waits::LocalWaits;
use crate::witness::{Applied, report};

/// The parts of a node that receive the effects of commands.
pub(crate) struct Delivery<'a> {
    /// [`Compaction::changes`](crate::compaction::Compaction::changes).
    changes: &'a mut u64,
    notifications: Notifications,
    tracking: &'a mut Tracking,
    pubsub: &'a PubSub,
    sessions: &'a mut Sessions,
    flush: &'a mut Vec<ClientId>,
    waits: &'a mut LocalWaits,
    read_waits: &'a mut ReadWaits,
    applied: &'a mut Vec<Applied>,
}

/// Borrows the data set together with the receivers of its effects.
pub(crate) fn delivery<'a>(
    gateway: &'a mut Gateway,
    group: &'a mut Group,
) -> (&'a mut Store, Delivery<'a>) {
    let delivery = Delivery {
        changes: &mut group.compaction.changes,
        notifications: group.machine.store.notifications(),
        tracking: &mut gateway.watchers.tracking,
        pubsub: &gateway.pubsub,
        sessions: &mut gateway.sessions,
        flush: &mut gateway.flush,
        waits: &mut gateway.waits,
        read_waits: &mut gateway.read_waits,
        applied: &mut gateway.applied,
    };
    (&mut group.machine.store, delivery)
}

impl Effects for Delivery<'_> {
    fn publish(&mut self, sharded: bool, channel: &[u8], message: &[u8]) -> i64 {
        self.pubsub
            .publish(self.sessions, self.flush, sharded, channel, message)
    }

    fn receivers(&self, sharded: bool, channel: &[u8]) -> i64 {
        self.pubsub.receivers(sharded, channel)
    }

    fn key_event(&mut self, event: KeyEvent, database: u8, key: &[u8]) {
        // Keys of the system database are invisible to clients.
        if database >= kv::DATABASE_COUNT {
            return;
        }
        report(self.applied, || Applied::Event(event, database, key.into()));
        self.read_waits.note_change(database, key);
        *self.changes += u64::from(!matches!(event, KeyEvent::New | KeyEvent::Expired));
        if self.tracking.is_in_use() {
            self.tracking.note_event(event, key);
        }
        if self.notifications.selects(event) {
            for (channel, message) in self.notifications.messages(event, database, key) {
                self.publish(false, &channel, &message);
            }
        }
    }

    fn command_done(&mut self) {
        self.tracking.quiet_writer = None;
    }

    fn waiting_client(&self, gateway: u64, wait: WaitId) -> WaitingClient {
        self.waits.client(gateway, wait)
    }

    fn wait_event(&mut self, gateway: u64, wait: WaitId, event: WaitEvent) {
        self.waits.event(gateway, wait, event);
    }

    fn popped(&mut self, pop: &Pop<'_>) {
        self.waits.popped(pop);
    }
}

/// Notifies subscribers of the keys removed at the start of an entry.
pub(crate) fn notify_expired(gateway: &mut Gateway, group: &mut Group) {
    let (store, mut delivery) = delivery(gateway, group);
    report(delivery.applied, || {
        Applied::Entry(LogIndex(store.applied()))
    });
    for (event, database, key) in store.take_expired() {
        delivery.key_event(event, database, &key);
    }
}

/// Begins a batch, whose waits belong to its gateway. The first batch of an incarnation ends the
/// waits of the previous one.
pub(crate) fn begin_batch(gateway: &mut Gateway, group: &mut Group, header: &BatchHeader) {
    let (store, mut delivery) = delivery(gateway, group);
    store.set_gateway(header.gateway.0);
    if header.sequence == 1 {
        store.forget_gateway(header.gateway.0, &mut delivery);
    }
    if header.gateway == gateway.config.node {
        let is_current = header.incarnation == gateway.config.incarnation;
        gateway.waits.set_current(is_current);
        gateway.waits.pops.begin_batch(header);
    }
}

/// Answers clients whose waits have timed out.
pub(crate) fn end_due_waits(gateway: &mut Gateway, group: &mut Group) {
    let (store, mut delivery) = delivery(gateway, group);
    store.end_due_waits(&mut delivery);
}

/// Ends a transaction, and serves the clients that wait for the keys it changed.
pub(crate) fn end_transaction(gateway: &mut Gateway, group: &mut Group) -> WriteOutcome {
    let (store, mut delivery) = delivery(gateway, group);
    store.end_transaction(&mut delivery)
}

/// Applies a node's note about its waiting clients.
pub(crate) fn apply_wait_note(
    gateway: &mut Gateway,
    group: &mut Group,
    command: &Command<'_>,
    out: &mut Encoder<'_>,
) {
    let Some(note) = WaitNote::of_args(&command.args) else {
        return out.error("ERR the log holds a note that this version does not know");
    };
    if let WaitNote::Return(Some(pop), _) = note {
        gateway.waits.pops.returned(pop);
    }
    if let WaitNote::Gone(gateway, incarnation) = note {
        let last = group.machine.last_batch(NodeId(gateway));
        if last.map_or(0, |last| last.incarnation) != incarnation {
            return;
        }
    }
    let (store, mut delivery) = delivery(gateway, group);
    store.apply_note(note, &mut delivery, out);
}
