//! Finds the writes that cannot reach their limits.
//!
//! A write that may be stopped needs a journal, and that makes its first change of a value copy
//! kilobytes. Most writes are too small for any limit. If their rows declare a [`Bound`], they run
//! without a journal and always to their end. `tests/budget` checks each declaration.

use crate::runtime::command::possible_keys;
use crate::runtime::facts::Growth;
use crate::runtime::{Bound, CommandFlags, CommandSpec, State, command_keys};
use crate::system::DATABASE_COUNT;
use crate::work::meter;

/// The steps of a command that does next to nothing.
const COMMAND_STEPS: usize = 8;

/// More than a command does for one argument or element, apart from its bytes.
const ELEMENT_STEPS: u64 = 64;

/// More than a command stores for one argument, apart from its bytes.
const ARGUMENT_BYTES: u64 = 128;

/// A command stores at most this multiple of a value that it reads. Pending entries need the most.
const VALUE_BYTES_FACTOR: u64 = 8;

/// More than a dense HyperLogLog has, and more steps than its making takes.
const SKETCH_BYTES: u64 = 16 << 10;

/// A deletion with this many arguments is estimated to store nothing.
const MANY_ARGUMENTS_MIN: usize = 1 << 10;

/// An upper bound on the work of a command or transaction.
#[derive(Clone, Copy, Debug, Default)]
pub struct Estimate {
    pub(super) steps: u64,
    pub(super) bytes: u64,
    pub(super) has_script: bool,
    /// True if a transaction has a write. Only a relayed one has its reads in the log too.
    pub(crate) has_write: bool,
    pub(super) write_count: u64,
    pub(super) argument_count: u64,
}

impl Estimate {
    /// The estimate of a write that may do anything.
    pub const UNKNOWN: Estimate = Estimate {
        steps: u64::MAX,
        bytes: u64::MAX,
        has_script: false,
        has_write: true,
        write_count: 1,
        argument_count: 0,
    };

    /// Estimates a single write.
    #[inline(always)]
    pub(crate) fn of(state: &State, spec: &CommandSpec, database: u8, args: &[&[u8]]) -> Estimate {
        match spec.bound {
            // A journal would take more memory than the deletion frees.
            Bound::Arguments if args.len() >= MANY_ARGUMENTS_MIN && stores_nothing(state, spec) => {
                Estimate {
                    bytes: 0,
                    ..Estimate::of_arguments(args)
                }
            }
            Bound::Arguments if !compares_digest(spec, args) => Estimate::of_arguments(args),
            Bound::Unknown if spec.name == "pfadd" => Estimate::of_sketch(state, database, args),
            _ => Estimate::by_bound(spec, args, || {
                Estimate::of_values(state, spec, database, args)
            }),
        }
    }

    /// Adds a write of a transaction. The earlier writes may change its values, so they bound nothing.
    pub fn add(&mut self, spec: &CommandSpec, args: &[&[u8]]) {
        let other = Estimate::by_bound(spec, args, || Estimate::UNKNOWN);
        self.steps = self.steps.saturating_add(other.steps);
        self.bytes = self.bytes.saturating_add(other.bytes);
        self.has_script |= other.has_script;
        self.has_write |= spec.is_write();
        self.write_count += other.write_count;
        self.argument_count += other.argument_count;
    }

    /// Returns the most bytes that the writes store.
    pub(crate) fn bytes_max(&self) -> u64 {
        self.bytes
    }

    /// Adds steps and bytes for each argument, and for each byte of the arguments.
    pub(in crate::runtime) fn enlarged(
        &self,
        per_argument: (u64, u64),
        per_byte: (u64, u64),
    ) -> Estimate {
        // Every estimate holds the bytes of its arguments twice.
        let sum = |own: u64, per_argument: u64, per_byte: u64| {
            own.saturating_add(per_argument.saturating_mul(self.argument_count))
                .saturating_add(per_byte.saturating_mul(self.bytes / 2))
        };
        Estimate {
            steps: sum(self.steps, per_argument.0, per_byte.0),
            bytes: sum(self.bytes, per_argument.1, per_byte.1),
            ..*self
        }
    }

    #[inline(never)]
    fn by_bound(
        spec: &CommandSpec,
        args: &[&[u8]],
        of_values: impl FnOnce() -> Estimate,
    ) -> Estimate {
        let mut estimate = match spec.bound {
            Bound::Unknown => Estimate::UNKNOWN,
            Bound::Script => Estimate {
                has_script: true,
                ..Estimate::UNKNOWN
            },
            Bound::Exempt => Estimate::default(),
            Bound::Arguments if compares_digest(spec, args) => of_values(),
            Bound::Arguments => Estimate::of_arguments(args),
            Bound::ArgumentsIf(is_bounded) if is_bounded(args) => Estimate::of_arguments(args),
            Bound::ArgumentsIf(_) => Estimate::UNKNOWN,
            Bound::Count if args.len() <= 2 => Estimate::of_arguments(args),
            Bound::Count | Bound::Values => of_values(),
            Bound::Length(length_of) => {
                let (mut estimate, length) = (Estimate::of_arguments(args), length_of(args));
                estimate.steps += length / meter::READ_BYTES_PER_STEP as u64;
                estimate.bytes += length;
                estimate
            }
        };
        if estimate.steps == u64::MAX {
            estimate.argument_count = args.len() as u64;
        }
        estimate
    }

    #[inline]
    fn of_arguments(args: &[&[u8]]) -> Estimate {
        let (count, bytes) = (args.len() as u64, length(args) as u64);
        Estimate {
            // A search compares a long name with many others.
            steps: count * ELEMENT_STEPS + 2 * bytes,
            // Sorted sets and the index of expiries hold a name twice.
            bytes: count * ARGUMENT_BYTES + 2 * bytes,
            has_script: false,
            has_write: true,
            write_count: 1,
            argument_count: count,
        }
    }

    /// Estimates a PFADD. Its row cannot declare the bound, because older levels replay without one.
    #[inline(never)]
    fn of_sketch(state: &State, database: u8, args: &[&[u8]]) -> Estimate {
        let entry = args
            .get(1)
            .and_then(|key| state.database(database).raw(key));
        let is_long = entry.is_some_and(|it| it.value.data_bytes() as u64 > SKETCH_BYTES);
        if is_long || state.feature_level() < levels::SKETCH_BOUND {
            return Estimate::UNKNOWN;
        }
        let mut estimate = Estimate::of_arguments(args);
        // Each element may search a sparse sketch twice, at 16 bytes a step.
        estimate.steps += SKETCH_BYTES + estimate.argument_count * SKETCH_BYTES / 4;
        estimate.bytes += 2 * SKETCH_BYTES;
        estimate
    }

    fn of_values(state: &State, spec: &CommandSpec, database: u8, args: &[&[u8]]) -> Estimate {
        debug_assert!(database < DATABASE_COUNT);
        let mut estimate = Estimate::of_arguments(args);
        let mut add = |key: &[u8]| {
            if let Some(entry) = state.database(database).raw(key) {
                let bytes = entry.value.data_bytes() as u64;
                estimate.steps += entry.value.element_count() as u64 * ELEMENT_STEPS + bytes;
                estimate.bytes += bytes * VALUE_BYTES_FACTOR;
            }
        };
        match spec.key_specs {
            [_] if spec.first_key > 0 => possible_keys(spec, args).for_each(add),
            _ => {
                let places = command_keys(spec, args).unwrap_or_default();
                places.into_iter().for_each(|place| add(args[place]));
            }
        }
        estimate
    }
}

/// Returns true if a command stores nothing, not even a wait or an entry of a feed.
#[cold]
fn stores_nothing(state: &State, spec: &CommandSpec) -> bool {
    state.feature_level() >= levels::JOURNAL_COPIES
        && state.feeds.is_empty()
        && only_removes(spec)
        && !spec.flags.contains(CommandFlags::BLOCKING)
}

/// Returns true if a write adds no data, apart from its wait.
pub(crate) fn only_removes(spec: &CommandSpec) -> bool {
    spec.growth() == Growth::ByFlag && !spec.flags.contains(CommandFlags::DENYOOM)
}

/// Returns true if a SET may read the whole old value, which its bound does not cover.
#[inline]
fn compares_digest(spec: &CommandSpec, args: &[&[u8]]) -> bool {
    let is_option =
        |it: &&[u8]| it.eq_ignore_ascii_case(b"ifdeq") || it.eq_ignore_ascii_case(b"ifdne");
    args.len() > 4 && spec.name == "set" && args[3..].iter().any(is_option)
}

/// Returns the steps of decoding a command and of one pass over its arguments.
#[inline]
pub(crate) fn argument_steps(args: &[&[u8]]) -> usize {
    COMMAND_STEPS + args.len() + length(args) / meter::STORED_BYTES_PER_STEP
}

#[inline]
fn length(args: &[&[u8]]) -> usize {
    args.iter().map(|arg| arg.len()).sum()
}
