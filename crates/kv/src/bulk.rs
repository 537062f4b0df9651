//! Lazy execution of a *bulk write*: an MSET, DEL or transaction of thousands of keys.
//!
//! The write takes effect at its entry, like any other. But the store only records it there, as
//! *steps* that each change one key. Later entries are applied while the steps run in the background.
//! Code that needs a key first *forces* that key's pending steps, so nobody sees half of the write.
//!
//! Each replica decides alone whether to be lazy, and when each step runs. The result must therefore
//! equal that of running the write at once. These rules ensure it:
//!
//! - A step runs with the time and version of its own entry, after the earlier steps of its key.
//! - A command forces the keys that it names. If it can reach others, it forces all.
//! - A key is forced before it expires. All are forced before a step's own expiry can fall due.
//! - All are forced if their growth could decide whether the data exceeds `maxmemory`.
//! - No client waits for a key with pending steps, and steps raise no events.

mod bounds;
mod parts;
mod steps;
#[cfg(test)]
mod tests;

use resp::{Encoder, Protocol};

use crate::command::{CommandSpec, Handler};
use crate::context::{Effects, WriteContext};
use crate::events::KeyEvent;
use crate::footprint::{Reach, possible_keys, reach};
use crate::settings::MAXMEMORY;
use crate::store::{DATABASE_COUNT, Store};

pub use parts::PARTS_KEPT_MS;
pub use steps::BulkWrite;

/// A command with more arguments waits for all steps, instead of forcing its keys in one turn.
const FORCED_ARGUMENTS_MAX: usize = 2_048;

/// A bulk write that has taken effect, until its steps have run and its replies are taken.
#[derive(Debug)]
pub(crate) struct Pending {
    write: BulkWrite,
    /// The log time of the write's entry.
    time_ms: u64,
    /// The version that the write's first command gives to its keys.
    version: u64,
    /// The client's protocol, if this node makes the replies.
    protocol: Option<Protocol>,
    /// The replies of the steps, in the order in which they ran.
    replies: Vec<u8>,
    /// All steps before this one have run.
    next_step: usize,
    /// The replies of all steps before this one are taken.
    next_reply: usize,
    /// The sum of the integer replies of the command that `next_reply` is in.
    sum: i64,
}

/// Drops the effects of changes that nobody watches.
struct Unobserved;

impl Effects for Unobserved {
    fn publish(&mut self, _: bool, _: &[u8], _: &[u8]) -> i64 {
        0
    }
}

impl Store {
    /// Makes a bulk write take effect, as the only record of the current entry. Returns false if it
    /// cannot run lazily. The caller must then execute its commands.
    ///
    /// The write raises no events, so nobody on this node may watch its keys.
    pub fn begin_bulk(&mut self, write: BulkWrite, protocol: Option<Protocol>) -> bool {
        let may_be_lazy = self.bulk.is_none()
            && write.is_authorized(self)
            && write.bounds.first_expiry(self.time_ms()) > self.time_ms()
            && self.has_room_for(&write)
            && !self.waits.keys().any(|key| write.changes(key));
        if may_be_lazy {
            self.bulk = Some(Box::new(Pending {
                write,
                time_ms: self.time_ms(),
                version: self.next_version(),
                protocol,
                replies: Vec::new(),
                next_step: 0,
                next_reply: 0,
                sum: 0,
            }));
        }
        may_be_lazy
    }

    /// Continues the bulk write for about `keys_max` keys, and passes on the commands that this
    /// completes: the offset of each one's end in the source, and its reply.
    pub fn advance_bulk(&mut self, keys_max: usize, mut take_reply: impl FnMut(usize, &[u8])) {
        let Some(mut bulk) = self.bulk.take() else {
            return;
        };
        let end = bulk.write.end_of_slice(bulk.next_reply, keys_max);
        bulk.run_until(self, end);
        if bulk.protocol.is_some() {
            (bulk.next_reply..end).for_each(|step| bulk.take_reply(step, &mut take_reply));
        }
        bulk.next_reply = end;
        self.bulk = (end < bulk.write.key_count()).then_some(bulk);
    }

    /// Forces the keys that a command needs. Returns false if that takes another turn.
    ///
    /// [`Store::write`] does this itself. Call it before [`Store::read`].
    #[inline]
    #[must_use]
    pub fn force_for(&mut self, spec: &CommandSpec, args: &[&[u8]]) -> bool {
        self.bulk.is_none() || self.is_paused() || self.force_in_turn(spec, args)
    }

    /// Runs the pending steps of a key, in all databases. Call it before [`Store::version`].
    #[inline]
    pub fn force_key(&mut self, key: &[u8]) {
        if let Some(mut bulk) = self.bulk.take() {
            bulk.force(self, key);
            self.bulk = Some(bulk);
        }
    }

    /// Returns true until [`Store::advance_bulk`] has finished the bulk write. Meanwhile, hashes and
    /// snapshots of the state are not valid.
    #[inline]
    pub fn has_bulk(&self) -> bool {
        self.bulk.is_some()
    }

    /// Returns true if this command would have to wait for all pending steps.
    pub fn awaits_bulk(&self, spec: &CommandSpec, args: &[&[u8]]) -> bool {
        self.pending().is_some()
            && match reach(spec) {
                Reach::Nothing => false,
                Reach::Named => args.len() > FORCED_ARGUMENTS_MAX,
                Reach::Everything => true,
            }
    }

    /// Returns true if an entry of this time would force all pending steps.
    pub fn bulk_expires_by(&self, time_ms: u64) -> bool {
        self.pending()
            .is_some_and(|bulk| bulk.write.bounds.first_expiry(bulk.time_ms) <= time_ms)
    }

    /// Returns true if a bulk write could publish keyspace events now. It reports an expiry if it
    /// meets a key that is due.
    pub fn notifies_of_writes(&self) -> bool {
        let has_due = self.next_expiry().is_some_and(|at| at <= self.time_ms());
        let notifications = self.notifications();
        notifications.selects_changes() || (has_due && notifications.selects(KeyEvent::Expired))
    }

    /// Like [`Store::force_for`], where a pause is not possible.
    #[inline]
    pub(crate) fn force_at_once(&mut self, spec: &CommandSpec, args: &[&[u8]]) {
        if self.bulk.is_some() {
            match reach(spec) {
                Reach::Nothing => {}
                Reach::Named => possible_keys(spec, args).for_each(|key| self.force_key(key)),
                Reach::Everything => self.force_all(),
            }
        }
    }

    pub(crate) fn force_all(&mut self) {
        self.force_next(usize::MAX);
    }

    /// Forces all steps, unless the data stays within `maxmemory` with them.
    #[inline]
    pub(crate) fn force_near_limit(&mut self) {
        if let Some(bulk) = self.pending()
            && !self.has_room_for(&bulk.write)
        {
            self.force_all();
        }
    }

    /// Returns true if the key must be forced before it is used.
    pub(crate) fn is_pending(&self, database: u8, key: &[u8]) -> bool {
        database < DATABASE_COUNT && self.pending().is_some_and(|bulk| bulk.write.changes(key))
    }

    /// Returns the bulk write, unless all its steps have run.
    #[inline]
    pub(crate) fn pending(&self) -> Option<&Pending> {
        let bulk = self.bulk.as_deref();
        bulk.filter(|bulk| bulk.next_step < bulk.write.key_count())
    }

    #[cold]
    fn force_in_turn(&mut self, spec: &CommandSpec, args: &[&[u8]]) -> bool {
        if !self.awaits_bulk(spec, args) {
            self.force_at_once(spec, args);
            return true;
        }
        let budget = self.work().task_steps();
        self.force_next(budget.div_ceil(crate::task::steps::CHANGE) as usize);
        self.pending().is_none()
    }

    fn force_next(&mut self, keys_max: usize) {
        if let Some(mut bulk) = self.bulk.take() {
            let end = bulk.write.end_of_slice(bulk.next_step, keys_max);
            bulk.run_until(self, end);
            self.bulk = Some(bulk);
        }
    }

    fn has_room_for(&self, write: &BulkWrite) -> bool {
        let limit = self.setting(&MAXMEMORY);
        limit == 0 || self.data_bytes() + write.bounds.growth_bytes <= limit
    }
}

impl Pending {
    #[cold]
    fn force(&mut self, store: &mut Store, key: &[u8]) {
        for step in self.write.steps_to_force(key) {
            self.run(store, step);
        }
    }

    fn run_until(&mut self, store: &mut Store, end: usize) {
        while self.next_step < end {
            if !self.write.steps[self.next_step].is_done {
                self.run(store, self.next_step);
            }
            self.next_step += 1;
        }
    }

    fn run(&mut self, store: &mut Store, number: usize) {
        let (step, args) = (&self.write.steps[number], self.write.args(number));
        let Handler::Write(handler) = step.spec.handler else {
            unreachable!("a step is a write");
        };
        let reply_start = self.replies.len() as u32;
        let mut out = match self.protocol {
            Some(protocol) => Encoder::new(&mut self.replies, protocol),
            None => Encoder::discard(Protocol::Resp2),
        };
        let version = self.version + u64::from(step.command);
        let bytes_max =
            cfg!(debug_assertions).then(|| store.data_bytes() + u64::from(step.growth_bytes));
        store.at_earlier_entry(self.time_ms, |store| {
            let effects = &mut Unobserved;
            let mut context = WriteContext::new(store, step.database, version, effects);
            handler(&mut context, &args, &mut out);
        });
        assert!(
            bytes_max.is_none_or(|bytes_max| store.data_bytes() <= bytes_max),
            "{} grew by more than its bound",
            step.spec.name
        );
        drop(args);
        self.write
            .mark_done(number, reply_start..self.replies.len() as u32);
    }

    /// Passes on a command's reply at its last step. The steps of DEL each count their key.
    fn take_reply(&mut self, number: usize, take: &mut impl FnMut(usize, &[u8])) {
        let step = &self.write.steps[number];
        let reply = &self.replies[step.reply.start as usize..step.reply.end as usize];
        self.sum += i64::from(reply == b":1\r\n");
        let next = self.write.steps.get(number + 1);
        if next.is_some_and(|next| next.command == step.command) {
            return;
        }
        let end = step.place.end as usize;
        match std::mem::take(&mut self.sum) {
            0 => take(end, reply),
            sum => take(end, format!(":{sum}\r\n").as_bytes()),
        }
    }
}
