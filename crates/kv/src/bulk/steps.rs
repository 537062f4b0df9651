//! A bulk write as a list of steps, with an index from keys to steps.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use smallvec::SmallVec;

use super::bounds::Bounds;
use crate::command::CommandSpec;
use crate::footprint::hash;
use crate::store::{DATABASE_COUNT, Store, VERSION_OPERATION_BITS};
use crate::users::{User, UserId};
use crate::waits::Fields;

/// The most steps of a write. This bounds the turn in which a script forces them all, and keeps
/// their versions within one entry.
const STEPS_MAX: usize = 1 << (VERSION_OPERATION_BITS - 1);

/// The most arguments of the steps in one bucket. This bounds the time to force a key.
const BUCKET_ARGUMENTS_MAX: u32 = 8_192;

/// A slice of steps ends early if they have more bytes than this on average.
const BYTES_PER_KEY: usize = 128;

/// The steps of a write of many keys. The caller adds them a few at a time, before the write's entry.
#[derive(Debug)]
pub struct BulkWrite {
    pub(super) steps: Vec<Step>,
    /// Bounds the effects of the steps that have not run.
    pub(super) bounds: Bounds,
    /// The caller's bytes, which hold the length-prefixed arguments of all steps.
    source: Bytes,
    /// By hash of the key: the number of the last step plus one, and the count of arguments.
    /// Invariant: the steps of a bucket run in order.
    buckets: Vec<(u32, u32)>,
    command_count: u32,
    caller: Vec<u8>,
    /// The user by whose rights the steps were checked. `None` is the unchanged default user.
    user: Option<Arc<User>>,
    feature_level: u32,
}

/// A command on one key.
#[derive(Debug)]
pub(super) struct Step {
    pub(super) spec: &'static CommandSpec,
    pub(super) database: u8,
    /// The number of its command in the transaction.
    pub(super) command: u32,
    pub(super) growth_bytes: u32,
    pub(super) is_done: bool,
    /// Its place among the replies, once it is done.
    pub(super) reply: Range<u32>,
    /// The place of its arguments in the source, without the command's name.
    pub(super) place: Range<u32>,
    /// The number of the bucket's previous step plus one.
    previous: u32,
}

impl BulkWrite {
    /// The largest encoded size of a bulk write.
    pub const BYTES_MAX: usize = 64 << 20;

    /// Begins a write of about `bytes` bytes. Returns `None` if it is too large or `caller` has no
    /// valid login.
    pub fn new(store: &Store, caller: &[u8], bytes: usize) -> Option<Self> {
        let user = user_of(store, caller).filter(|_| bytes <= Self::BYTES_MAX)?;
        // Growing these would copy megabytes in one turn.
        let steps = (bytes / 12).clamp(256, STEPS_MAX);
        Some(BulkWrite {
            steps: Vec::with_capacity(steps),
            bounds: Bounds::NONE,
            source: Bytes::new(),
            buckets: vec![(0, 0); (steps / 4).next_power_of_two()],
            command_count: 0,
            caller: caller.to_vec(),
            user: user.cloned(),
            feature_level: store.feature_level(),
        })
    }

    /// Returns the number of arguments per key, if the command treats each of its keys separately.
    pub fn arguments_per_key(spec: &CommandSpec) -> Option<usize> {
        match spec.name {
            "mset" => Some(2),
            "del" | "unlink" => Some(1),
            _ => None,
        }
    }

    /// Adds a step to the current command: all of it, or its name with the
    /// [arguments of one key](Self::arguments_per_key). Returns false if the write cannot run lazily.
    ///
    /// The [source](Self::set_source) must hold the arguments after the name at `place`, each
    /// behind its length as a little-endian `u32`.
    #[must_use]
    pub fn push(
        &mut self,
        spec: &'static CommandSpec,
        database: u8,
        args: &[&[u8]],
        place: Range<usize>,
    ) -> bool {
        let is_valid = database < DATABASE_COUNT
            && self.steps.len() < STEPS_MAX
            && spec.accepts_argument_count(args.len())
            && spec.level_of(args) <= self.feature_level
            && self.user.iter().all(|user| user.root_allows(spec, args));
        let Some(bounds) = is_valid.then(|| Bounds::of(spec, args)).flatten() else {
            return false;
        };
        self.bounds.add(&bounds);
        let bucket = self.bucket(args[1]);
        let (last, argument_count) = &mut self.buckets[bucket];
        self.steps.push(Step {
            spec,
            database,
            command: self.command_count,
            growth_bytes: bounds.growth_bytes as u32,
            is_done: false,
            reply: 0..0,
            place: place.start as u32..place.end as u32,
            previous: *last,
        });
        *last = self.steps.len() as u32;
        *argument_count += args.len() as u32;
        *argument_count <= BUCKET_ARGUMENTS_MAX
    }

    /// Ends the current command, which must have a step.
    pub fn end_command(&mut self) {
        self.command_count += 1;
    }

    /// Supplies the arguments, after the last step is added.
    pub fn set_source(&mut self, source: Bytes) {
        self.source = source;
    }

    /// Returns the number of steps.
    pub fn key_count(&self) -> usize {
        self.steps.len()
    }

    /// Returns true if a step that has not run changes a key of this name.
    pub fn changes(&self, key: &[u8]) -> bool {
        self.pending_in_bucket(key)
            .any(|step| self.args(step)[1] == key)
    }

    pub(super) fn mark_done(&mut self, number: usize, reply: Range<u32>) {
        let step = &mut self.steps[number];
        (step.is_done, step.reply) = (true, reply);
        self.bounds.growth_bytes -= u64::from(step.growth_bytes);
    }

    /// Returns true if the caller still has the rights by which the steps were checked.
    pub(super) fn is_authorized(&self, store: &Store) -> bool {
        user_of(store, &self.caller)
            .is_some_and(|user| user.map(Arc::as_ptr) == self.user.as_ref().map(Arc::as_ptr))
    }

    /// Returns the steps that must run before a key is used, in order. Some may be of other keys.
    pub(super) fn steps_to_force(&self, key: &[u8]) -> SmallVec<[usize; 8]> {
        let mut steps: SmallVec<_> = self.pending_in_bucket(key).collect();
        steps.reverse();
        steps
    }

    /// Returns the end of a slice that begins at step `first` and costs as much as `keys_max` small keys.
    pub(super) fn end_of_slice(&self, first: usize, keys_max: usize) -> usize {
        let steps = &self.steps[first..];
        let steps = &steps[..steps.len().min(keys_max)];
        let bytes_max = keys_max.saturating_mul(BYTES_PER_KEY);
        let bytes_before = |step: &Step| (step.place.start - steps[0].place.start) as usize;
        first + steps.partition_point(|step| bytes_before(step) < bytes_max)
    }

    pub(super) fn args(&self, step: usize) -> SmallVec<[&[u8]; 8]> {
        let Step { spec, place, .. } = &self.steps[step];
        let mut fields = Fields(&self.source[place.start as usize..place.end as usize]);
        let name = std::iter::once(spec.name.as_bytes());
        name.chain(std::iter::from_fn(|| fields.bytes())).collect()
    }

    /// Iterates over the steps in a key's bucket that have not run, the last first.
    fn pending_in_bucket(&self, key: &[u8]) -> impl Iterator<Item = usize> {
        let number = |link: u32| (link as usize).checked_sub(1);
        let (last, _) = self.buckets[self.bucket(key)];
        std::iter::successors(number(last), move |&step| number(self.steps[step].previous))
            .take_while(|&step| !self.steps[step].is_done)
    }

    fn bucket(&self, key: &[u8]) -> usize {
        let hash = hash(key);
        (hash ^ (hash >> 32)) as usize & (self.buckets.len() - 1)
    }
}

/// Returns the user of a valid login. The inner `None` is the unchanged default user.
fn user_of<'a>(store: &'a Store, caller: &[u8]) -> Option<Option<&'a Arc<User>>> {
    let id = store.user_of(caller)?;
    let user = store.users().by_id(id);
    (user.is_some() || id == UserId::DEFAULT).then_some(user)
}
