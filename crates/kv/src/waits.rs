//! Replicated state of clients that wait in BLPOP and other blocking commands.
//!
//! A waiting command takes effect at most once, at one position of the log. The clients of a key
//! are served in the order in which they began to wait, on whichever node.
//!
//! # The life of a wait
//! 1. A handler finds nothing to take and calls [`WriteContext::wait`](crate::WriteContext). The store keeps the command as a *wait*,
//!    named by its place in the log ([`WaitId`]).
//! 2. A command changes a key that has a queue. After that command, transaction or script, the waits of the
//!    changed keys are tried, the oldest first: [`Store::write`](crate::Store::write) executes the command of each again.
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

use crate::database::Database;
use crate::keyspace::Key;
use crate::types::{StringValue, Variant as _};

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
    /// The read that was executed last wants to wait. Not part of the state.
    read: RefCell<Option<ReadWait>>,
}

/// The waits for one key.
#[derive(Debug, Default)]
struct Queue {
    waits: BTreeSet<WaitId>,
    /// The waits that also wake when the key is lost.
    hear_of_loss: BTreeSet<WaitId>,
    /// True if the key is in [`Waits::changed`].
    is_changed: bool,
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
        for key in record.keys() {
            let queue = self.queues[database].entry(Key::new(key)).or_default();
            queue.waits.insert(id);
            if record.hears_of_loss {
                queue.hear_of_loss.insert(id);
            }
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
        for &key in record.keys() {
            if let Some(queue) = queues.get_mut(key) {
                queue.waits.remove(&id);
                queue.hear_of_loss.remove(&id);
                if queue.waits.is_empty() {
                    queues.remove(key);
                }
            }
        }
    }

    /// Takes the key that has changed first.
    fn next_changed(&mut self) -> Option<(u8, Key)> {
        let (database, key) = self.changed.pop_front()?;
        let queues = self.queues.get_mut(usize::from(database));
        if let Some(queue) = queues.and_then(|queues| queues.get_mut(&key)) {
            queue.is_changed = false;
        }
        Some((database, key))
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

    /// Returns the waits that wake when a key is lost.
    fn hearing_of_loss(&self, database: u8, key: &[u8]) -> Vec<WaitId> {
        let queues = self.queues.get(usize::from(database));
        let queue = queues.and_then(|queues| queues.get(key));
        queue.map_or(Vec::new(), |queue| {
            queue.hear_of_loss.iter().copied().collect()
        })
    }

    /// Returns a key's first wait with an id of at least `from`.
    fn next_for(&self, database: u8, key: &[u8], from: WaitId) -> Option<WaitId> {
        let queue = self.queues.get(usize::from(database))?.get(key)?;
        queue.waits.range(from..).next().copied()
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
