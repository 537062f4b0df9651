//! The queues of waiting clients, by key. Every change of a key checks them.
//!
//! Module `store::waits` describes the life of a wait, and serves the queues.

mod pop;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;

use resp::Protocol;

use super::command::Group;
use crate::data::Key;
use crate::system::{Parcel, Record, RequestId, WaitId};
use crate::work::meter;

pub(crate) use self::pop::pop_record;
pub use self::pop::{Pop, PopId, WAIT_NOTE};

/// The client of a wait, as this node sees it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WaitingClient {
    /// It belongs to another node, which answers it.
    Elsewhere,
    /// It was connected to this node, and is gone.
    Gone,
    /// It is connected to this node, and speaks this protocol.
    Here(Protocol),
}

/// A change of a wait, reported to its client's node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum WaitEvent {
    /// The command that was just executed waits until this log time; 0 means no limit.
    Began(u64),
    /// The wait is over. This is the reply.
    Answered(Vec<u8>),
    /// The wait is over, because this shard no longer serves its command.
    Rejected(crate::Rejection),
    /// Elements wait for the client. A [`WaitNote`](crate::WaitNote) `Take` hands them out, and
    /// `Forget` gives them back.
    SetAside,
    /// The client was gone when its elements were handed out. A note `Return` gives them back.
    Unclaimed(Option<PopId>, Vec<u8>),
    /// The wait has ended because its node seemed dead. A note `Renew` restores its place.
    Dropped(Vec<u8>),
}

/// A read that has found nothing and waits. It takes nothing away, so only its node knows of it.
#[derive(Clone, Debug)]
pub struct ReadWait {
    /// The database of the connection.
    pub database: u8,
    /// The command to run again. Each `$` is replaced by a stream id.
    pub args: Vec<Vec<u8>>,
    /// The arguments that are keys.
    pub key_places: Range<usize>,
    /// The timeout; 0 means no limit.
    pub timeout_ms: u64,
}

impl ReadWait {
    /// Returns the keys whose changes wake the read.
    pub fn keys(&self) -> &[Vec<u8>] {
        &self.args[self.key_places.clone()]
    }
}

/// A handler's request to wait.
#[derive(Debug)]
pub(crate) struct Request {
    /// The arguments that are the keys to wait for.
    pub(crate) keys: Range<usize>,
    /// The log time at which the wait ends; 0 for never.
    pub(crate) until_ms: u64,
    /// The log time at which the command runs again although no key has changed.
    pub(crate) retry_ms: Option<u64>,
    /// True if the command also runs again when one of its keys is deleted or changes its type.
    pub(crate) hears_of_loss: bool,
}

/// The queues of all keys, and the messages between the store and the current command.
#[derive(Debug, Default)]
pub(crate) struct Waits {
    /// The waits for each key, by database.
    queues: Vec<BTreeMap<Key, Queue>>,
    /// Keys that have changed and have a queue, in the order of their first change. Empty between commands.
    changed: VecDeque<(u8, Key)>,
    /// The node that the batch being applied comes from.
    pub(crate) gateway: u64,
    /// The protocol of that batch's clients, if the node is a relay.
    pub(crate) relayed: Option<Protocol>,
    /// The id of the record that is being applied, if its client has a session.
    pub(crate) request_id: Option<RequestId>,
    /// True while a waiting command runs again.
    pub(crate) is_serving: bool,
    /// The command being executed wants to wait.
    pub(crate) request: Option<Request>,
    /// The elements that the waiting command has just taken.
    pub(crate) parcel: Option<Parcel>,
    /// The next wait to try in each lane of the changed keys. Empty between commands.
    cursors: BTreeSet<Cursor>,
}

/// The waits for one key.
#[derive(Debug, Default)]
struct Queue {
    /// In the order of lanes. Most keys have one.
    lanes: Vec<(Lane, BTreeSet<WaitId>)>,
    /// True if the key is in [`Waits::changed`].
    is_changed: bool,
    /// True if the key is a feed with new entries. They stay, whatever becomes of the current command.
    is_fed: bool,
}

/// Waits that want the same from a key. If the key has nothing for one of them, it has nothing for
/// the others.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Lane {
    /// The type that they take elements from.
    pub(crate) family: Option<Group>,
    /// The consumer group of a stream, or empty.
    pub(crate) group: Key,
    /// The CLAIM of XREADGROUP.
    pub(crate) idle_ms_min: Option<u64>,
    pub(crate) hears_of_loss: bool,
}

/// A wait that a changed key may serve.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Cursor {
    pub(crate) wait: WaitId,
    pub(crate) database: u8,
    pub(crate) key: Key,
    pub(crate) lane: Lane,
}

impl Queue {
    fn find(&self, lane: &Lane) -> Result<usize, usize> {
        self.lanes.binary_search_by(|(other, _)| other.cmp(lane))
    }

    fn add(&mut self, lane: &Lane, id: WaitId) {
        match self.find(lane) {
            Ok(at) => _ = self.lanes[at].1.insert(id),
            Err(_) if self.lanes.is_empty() => self.lanes = vec![(lane.clone(), [id].into())],
            Err(at) => self.lanes.insert(at, (lane.clone(), [id].into())),
        }
    }

    fn remove(&mut self, lane: &Lane, id: WaitId) {
        if let Ok(at) = self.find(lane)
            && self.lanes[at].1.remove(&id)
            && self.lanes[at].1.is_empty()
        {
            self.lanes.remove(at);
        }
    }
}

impl Waits {
    /// Notes a change of a key.
    #[inline]
    pub(crate) fn note_change(&mut self, database: u8, key: &[u8]) {
        let queues = self.queues.get_mut(usize::from(database));
        if let Some(queue) = queues.and_then(|queues| queues.get_mut(key))
            && !std::mem::replace(&mut queue.is_changed, true)
        {
            self.changed.push_back((database, Key::new(key)));
        }
    }

    /// Returns true if clients wait for a key of this name, in any database.
    pub(crate) fn has_queue(&self, key: &[u8]) -> bool {
        self.queues.iter().any(|queues| queues.contains_key(key))
    }

    /// Notes new entries of a feed. [`Waits::forget_changes`] keeps this change.
    pub(crate) fn note_feed_change(&mut self, database: u8, key: &[u8]) {
        let queues = self.queues.get_mut(usize::from(database));
        if let Some(queue) = queues.and_then(|queues| queues.get_mut(key)) {
            queue.is_fed = true;
            self.note_change(database, key);
        }
    }

    /// Notes that all keys of a database may have changed.
    pub(crate) fn note_changes(&mut self, database: u8) {
        let queues = self.queues.get_mut(usize::from(database));
        for (key, queue) in queues.into_iter().flatten() {
            meter::charge(1);
            if !std::mem::replace(&mut queue.is_changed, true) {
                self.changed.push_back((database, key.clone()));
            }
        }
    }

    /// Adds a wait to the queues of its keys.
    pub(crate) fn enqueue(&mut self, id: WaitId, record: &Record<'_>, lane: &Lane) {
        let database = usize::from(record.database);
        if self.queues.len() <= database {
            self.queues.resize_with(database + 1, BTreeMap::new);
        }
        for key in record.keys() {
            let queue = self.queues[database].entry(Key::new(key)).or_default();
            queue.add(lane, id);
        }
    }

    /// Removes a wait from the queues of its keys.
    pub(crate) fn dequeue(&mut self, id: WaitId, record: &Record<'_>, lane: &Lane) {
        let Some(queues) = self.queues.get_mut(usize::from(record.database)) else {
            return;
        };
        for &key in record.keys() {
            let Some(queue) = queues.get_mut(key) else {
                continue;
            };
            queue.remove(lane, id);
            if queue.lanes.is_empty() {
                queues.remove(key);
            }
        }
    }

    /// Has a wait tried although no key has changed. The older waits of its lanes come first.
    pub(crate) fn retry(&mut self, id: WaitId, record: &Record<'_>, lane: &Lane) {
        let cursor = |wait, key: &[u8]| Cursor {
            wait,
            database: record.database,
            key: Key::new(key),
            lane: lane.clone(),
        };
        let queues = self.queues.get(usize::from(record.database));
        for &key in record.keys() {
            let queue = queues.and_then(|queues| queues.get(key));
            let oldest = queue.and_then(|it| it.lanes[it.find(lane).ok()?].1.first());
            self.cursors.extend(oldest.map(|wait| cursor(*wait, key)));
        }
        let own = record.keys().first().map(|key| cursor(id, key));
        self.cursors.extend(own);
    }

    /// Returns the oldest wait that a changed key may serve.
    pub(crate) fn next_cursor(&mut self) -> Option<Cursor> {
        while let Some((database, key)) = self.changed.pop_front() {
            let queues = self.queues.get_mut(usize::from(database));
            let Some(queue) = queues.and_then(|queues| queues.get_mut(&key)) else {
                continue;
            };
            (queue.is_changed, queue.is_fed) = (false, false);
            self.cursors
                .extend(queue.lanes.iter().filter_map(|(lane, waits)| {
                    Some(Cursor {
                        wait: *waits.first()?,
                        database,
                        key: key.clone(),
                        lane: lane.clone(),
                    })
                }));
        }
        self.cursors.pop_first()
    }

    /// Moves a cursor on to the next wait of its lane.
    pub(crate) fn advance(&mut self, cursor: Cursor) {
        let queues = self.queues.get(usize::from(cursor.database));
        let queue = queues.and_then(|queues| queues.get(&cursor.key));
        let waits = queue.and_then(|queue| Some(&queue.lanes[queue.find(&cursor.lane).ok()?].1));
        if let Some(&wait) = waits.and_then(|it| it.range(WaitId(cursor.wait.0 + 1)..).next()) {
            self.cursors.insert(Cursor { wait, ..cursor });
        }
    }

    /// Returns true if no wait needs to be tried.
    #[inline]
    pub(crate) fn is_settled(&self) -> bool {
        self.changed.is_empty() && self.cursors.is_empty()
    }

    pub(crate) fn changed_count(&self) -> usize {
        self.changed.len()
    }

    /// Forgets a command that was undone. The first `changed_count` changes came before it.
    pub(crate) fn forget_command(&mut self, changed_count: usize) {
        (self.request, self.parcel) = (None, None);
        self.forget_changes(changed_count);
    }

    /// Forgets all but the first `count` changes.
    pub(crate) fn forget_changes(&mut self, count: usize) {
        for (database, key) in self.changed.split_off(count) {
            let queues = self.queues.get_mut(usize::from(database));
            if let Some(queue) = queues.and_then(|queues| queues.get_mut(&key)) {
                queue.is_changed = queue.is_fed;
                self.changed.extend(queue.is_fed.then_some((database, key)));
            }
        }
    }
}
