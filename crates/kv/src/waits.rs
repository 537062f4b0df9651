//! Replicated state of clients that wait in BLPOP and other blocking commands.
//!
//! A waiting command takes effect at most once, at one position of the log. The clients of a key
//! are served in the order in which they began to wait, on whichever node.
//!
//! # The life of a wait
//! 1. A handler finds nothing to take and calls [`WriteContext::wait`](crate::WriteContext). The store keeps the command as a *wait*,
//!    named by its place in the log ([`WaitId`]).
//! 2. A command changes a key that has a queue. After that command, transaction or script, the waits of the
//!    changed keys are tried, the oldest first: [`Store::write`](crate::Store::write) executes the command of each again,
//!    with a budget of its own. A wait that finds nothing ends the attempts in its [`Lane`].
//! 3. The elements that the command takes form a *parcel*. It stays in the state until the client's node
//!    claims it ([`WaitNote::Take`]). If the client or the node is gone before that, the elements go back.
//!    XREADGROUP leaves its entries pending, and is answered at once.
//! 4. A wait also ends by its timeout, by CLIENT UNBLOCK, or when its client or node is gone.
//!
//! # Storage
//! Each wait is an entry of the [system database](crate::store::SYSTEM_DATABASE), so that it is in snapshots and in the state's hash
//! like a key. [`Waits`] indexes them by key, time and node, and is rebuilt when a snapshot is loaded.

mod dropped;
mod note;
mod parcel;
mod pop;
mod read;
mod record;
mod serve;
mod timeout;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;

use resp::Protocol;
use smallvec::SmallVec;

use crate::command::Group;
use crate::database::Database;
use crate::keyspace::Key;
use crate::types::{StringValue, Variant as _, stream};
use crate::{meter, table};

pub use note::{UnblockReply, WAIT_NOTE, WaitNote};
pub(crate) use parcel::Parcel;
pub use pop::{Pop, PopId};
pub use read::ReadWait;
pub(crate) use record::{Fields, push_bytes};
pub(crate) use timeout::parse_timeout;

use record::Record;

/// The log position at which a wait began. Lower ids are served first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct WaitId(pub u64);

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
    /// There are elements for the client. [`WaitNote::Take`] hands them out, [`WaitNote::Forget`] gives them back.
    SetAside,
    /// The client was gone when its elements were handed out. [`WaitNote::Return`] gives them back.
    Unclaimed(Option<PopId>, Vec<u8>),
    /// The wait was ended because the node seemed to be dead. [`WaitNote::Renew`] puts it in its old place again.
    Dropped(Vec<u8>),
}

/// The bytes that an element of a parcel takes, apart from its text.
pub(crate) const ELEMENT_BYTES: usize = 48;

/// The prefix of waits in the system database. The big-endian id follows.
const PREFIX: &[u8] = b"wait:";

/// A handler's request to wait.
#[derive(Debug)]
pub(crate) struct Request {
    /// The arguments that are the keys to wait for.
    pub(crate) keys: Range<usize>,
    /// The log time at which the wait ends; 0 for never.
    pub(crate) until_ms: u64,
    /// True if the command also runs again when one of its keys is deleted or changes its type.
    pub(crate) hears_of_loss: bool,
}

/// An index of the waits in the system database, and the state of the current command.
#[derive(Debug, Default)]
pub(crate) struct Waits {
    /// The waits for each key, by database.
    queues: Vec<BTreeMap<Key, Queue>>,
    /// The log times at which waits end.
    deadlines: BTreeSet<(u64, WaitId)>,
    /// The waits and parcels of each node's clients.
    gateways: BTreeMap<u64, BTreeSet<WaitId>>,
    /// The dropped waits of each node.
    dropped: BTreeMap<u64, BTreeSet<WaitId>>,
    /// Keys that have changed and have a queue, in the order of their first change. Empty between commands.
    changed: VecDeque<(u8, Key)>,
    /// The node that the batch being applied comes from.
    pub(crate) gateway: u64,
    /// A transaction is being applied: nothing waits, and nobody is served before its end.
    pub(crate) is_in_transaction: bool,
    /// True while a waiting command runs again.
    pub(crate) is_serving: bool,
    /// The command being executed wants to wait.
    pub(crate) request: Option<Request>,
    /// The elements that the waiting command has just taken.
    pub(crate) parcel: Option<Parcel>,
    /// The next wait to try in each lane of the changed keys. Empty between commands.
    cursors: BTreeSet<Cursor>,
    /// The wait whose command has paused.
    attempt: Option<Box<serve::Attempt>>,
    /// The read that was executed last wants to wait. Not part of the state.
    read: RefCell<Option<ReadWait>>,
}

/// The waits for one key.
#[derive(Debug, Default)]
struct Queue {
    /// In the order of lanes. Most keys have one.
    lanes: Vec<(Lane, BTreeSet<WaitId>)>,
    /// True if the key is in [`Waits::changed`].
    is_changed: bool,
}

/// Waits that want the same from a key. If the key has nothing for one of them, it has nothing for
/// the others.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Lane {
    /// The type that they take elements from.
    family: Option<Group>,
    /// The consumer group of a stream, or empty.
    group: Key,
    hears_of_loss: bool,
}

/// A wait that a changed key may serve.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Cursor {
    wait: WaitId,
    database: u8,
    key: Key,
    lane: Lane,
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

impl Lane {
    fn of(record: &Record<'_>) -> Lane {
        let family = table::by_id(record.command).map(|spec| spec.group);
        let group = (family == Some(Group::Stream)).then(|| stream::group_of(&record.args));
        Lane {
            family,
            group: Key::new(group.flatten().unwrap_or_default()),
            hears_of_loss: record.hears_of_loss,
        }
    }
}

impl Waits {
    /// Finds the waits that are in a system database.
    pub(crate) fn of(system: &Database) -> Waits {
        let mut waits = Waits::default();
        for entry in system.keys().entries() {
            let dropped = id_of(dropped::PREFIX, &entry.key);
            let Some(id) = id_of(PREFIX, &entry.key).or(dropped) else {
                continue;
            };
            let Some(text) = StringValue::of(&entry.value) else {
                continue;
            };
            text.with_bytes(|bytes| {
                if let Some(record) = Record::decode(bytes) {
                    if dropped.is_some() {
                        waits.dropped.entry(record.gateway).or_default().insert(id);
                    } else {
                        waits.add(id, &record);
                    }
                }
            });
        }
        waits
    }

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

    fn add(&mut self, id: WaitId, record: &Record<'_>) {
        self.gateways.entry(record.gateway).or_default().insert(id);
        if record.parcel.is_some() {
            return;
        }
        if record.until_ms > 0 {
            self.deadlines.insert((record.until_ms, id));
        }
        let database = usize::from(record.database);
        if self.queues.len() <= database {
            self.queues.resize_with(database + 1, BTreeMap::new);
        }
        let lane = Lane::of(record);
        for key in record.keys() {
            let queue = self.queues[database].entry(Key::new(key)).or_default();
            queue.add(&lane, id);
        }
    }

    fn remove(&mut self, id: WaitId, record: &Record<'_>) {
        if let Some(waits) = self.gateways.get_mut(&record.gateway) {
            waits.remove(&id);
            if waits.is_empty() {
                self.gateways.remove(&record.gateway);
            }
        }
        self.dequeue(id, record);
    }

    /// Removes a wait from its queues and cancels its timeout.
    fn dequeue(&mut self, id: WaitId, record: &Record<'_>) {
        self.deadlines.remove(&(record.until_ms, id));
        let Some(queues) = self.queues.get_mut(usize::from(record.database)) else {
            return;
        };
        let lane = Lane::of(record);
        for &key in record.keys() {
            let Some(queue) = queues.get_mut(key) else {
                continue;
            };
            queue.remove(&lane, id);
            if queue.lanes.is_empty() {
                queues.remove(key);
            }
        }
    }

    /// Returns the oldest wait that a changed key may serve.
    fn next_cursor(&mut self) -> Option<Cursor> {
        while let Some((database, key)) = self.changed.pop_front() {
            let queues = self.queues.get_mut(usize::from(database));
            let Some(queue) = queues.and_then(|queues| queues.get_mut(&key)) else {
                continue;
            };
            queue.is_changed = false;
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
    fn advance(&mut self, cursor: Cursor) {
        let queues = self.queues.get(usize::from(cursor.database));
        let queue = queues.and_then(|queues| queues.get(&cursor.key));
        let waits = queue.and_then(|queue| Some(&queue.lanes[queue.find(&cursor.lane).ok()?].1));
        if let Some(&wait) = waits.and_then(|it| it.range(WaitId(cursor.wait.0 + 1)..).next()) {
            self.cursors.insert(Cursor { wait, ..cursor });
        }
    }

    /// Returns true if no wait needs to be tried.
    #[inline]
    fn is_settled(&self) -> bool {
        self.changed.is_empty() && self.cursors.is_empty() && self.attempt.is_none()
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
    fn forget_changes(&mut self, count: usize) {
        for (database, key) in self.changed.drain(count..) {
            let queues = self.queues.get_mut(usize::from(database));
            if let Some(queue) = queues.and_then(|queues| queues.get_mut(&key)) {
                queue.is_changed = false;
            }
        }
    }
}

/// Calls `visit` with the keys that a stored wait names.
pub(crate) fn with_keys<T>(record: &[u8], visit: impl FnOnce(&[&[u8]]) -> T) -> T {
    visit(Record::decode(record).as_ref().map_or(&[], Record::keys))
}

/// Returns the key of a wait in the system database.
fn name_of(prefix: &[u8], id: WaitId) -> SmallVec<[u8; 16]> {
    let mut name = SmallVec::from_slice(prefix);
    name.extend_from_slice(&id.0.to_be_bytes());
    name
}

/// Reverses [`name_of`].
fn id_of(prefix: &[u8], name: &[u8]) -> Option<WaitId> {
    let number = name.strip_prefix(prefix)?;
    Some(WaitId(u64::from_be_bytes(number.try_into().ok()?)))
}
