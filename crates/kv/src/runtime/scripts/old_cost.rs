//! The costs of a script's commands below feature level 5, where no meter limits them.
//!
//! Old entries must stop at the same command as before, so nothing here may change. The counts come
//! from a command's arguments and values.

use crate::runtime::{CommandSpec, State, command_keys};
use crate::syntax::parse_integer;

/// The approximate bytes that the commands of a script may write.
pub(super) const WRITTEN_BYTES_MAX: u64 = 1 << 30;

/// The steps of a command that does next to nothing.
const CALL_STEPS: u64 = 30;

/// The bytes of arguments that are copied in a step.
const ARGUMENT_BYTES_PER_STEP: u64 = 64;

/// The bytes of a large element that a command stores.
const ELEMENT_BYTES: u64 = 64;

/// The work of a command beside its arguments and its reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Work {
    Little,
    /// It looks at the whole values of its keys.
    Walks,
    /// The same, and it stores them under another key.
    Stores,
    /// It compares each byte of one value with each byte of another.
    Compares,
    /// It makes a string as long as an argument says.
    Grows,
    /// It looks at keys that it does not name.
    WalksKeys,
}

/// The work of the commands that do more than a little, in the order of their names.
const WORK: [(&str, Work); 33] = [
    ("bitcount", Work::Walks),
    ("bitfield", Work::Grows),
    ("bitop", Work::Stores),
    ("bitpos", Work::Walks),
    ("geosearch", Work::Walks),
    ("geosearchstore", Work::Stores),
    ("keys", Work::WalksKeys),
    ("lcs", Work::Compares),
    ("linsert", Work::Walks),
    ("lpos", Work::Walks),
    ("lrem", Work::Walks),
    ("pfcount", Work::Walks),
    ("pfmerge", Work::Stores),
    ("scan", Work::WalksKeys),
    ("sdiff", Work::Walks),
    ("sdiffstore", Work::Stores),
    ("setbit", Work::Grows),
    ("setrange", Work::Grows),
    ("sinter", Work::Walks),
    ("sintercard", Work::Walks),
    ("sinterstore", Work::Stores),
    ("sort", Work::Stores),
    ("sort_ro", Work::Walks),
    ("sunion", Work::Walks),
    ("sunionstore", Work::Stores),
    ("zdiff", Work::Walks),
    ("zdiffstore", Work::Stores),
    ("zinter", Work::Walks),
    ("zintercard", Work::Walks),
    ("zinterstore", Work::Stores),
    ("zrangestore", Work::Stores),
    ("zunion", Work::Walks),
    ("zunionstore", Work::Stores),
];

/// The cost of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Cost {
    /// Its steps, without those of its reply.
    pub(super) steps: u64,
    /// The approximate bytes that it adds to the data set if it writes.
    pub(super) written_bytes: u64,
    /// The steps of the value that it may make longer.
    steps_before: Option<u64>,
}

impl Cost {
    /// The cost of a command that is about to be executed.
    pub(super) fn of(state: &State, database: u8, spec: &CommandSpec, args: &[&[u8]]) -> Cost {
        let argument_bytes: usize = args.iter().map(|argument| argument.len()).sum();
        let mut cost = Cost {
            steps: CALL_STEPS + argument_bytes as u64 / ARGUMENT_BYTES_PER_STEP,
            written_bytes: argument_bytes as u64,
            steps_before: None,
        };
        let work = WORK.binary_search_by_key(&spec.name, |(name, _)| name).ok();
        let work = work.filter(|_| spec.container.is_empty());
        match work.map_or(Work::Little, |at| WORK[at].1) {
            Work::Little => {}
            Work::Walks => cost.steps += values(state, database, spec, args).sum::<u64>(),
            Work::Compares => cost.steps += values(state, database, spec, args).product::<u64>(),
            Work::Stores => {
                let elements: u64 = values(state, database, spec, args).sum();
                cost.steps += elements;
                cost.written_bytes += elements * ELEMENT_BYTES;
            }
            Work::Grows => {
                cost.steps_before = Some(values(state, database, spec, args).sum());
            }
            Work::WalksKeys => {
                let count = match spec.name {
                    "scan" => scan_count(args),
                    _ => usize::MAX,
                };
                cost.steps += count.min(state.database(database).keys().key_count()) as u64;
            }
        }
        cost
    }

    /// Adds the costs that are known only after execution.
    pub(super) fn finish(
        &mut self,
        state: &State,
        database: u8,
        spec: &CommandSpec,
        args: &[&[u8]],
    ) {
        if let Some(before) = self.steps_before {
            let after: u64 = values(state, database, spec, args).sum();
            let steps = after.saturating_sub(before);
            self.steps += steps;
            self.written_bytes += steps * ARGUMENT_BYTES_PER_STEP;
        }
    }
}

/// The keys that SCAN looks at.
fn scan_count(args: &[&[u8]]) -> usize {
    let mut options = args.windows(2);
    let count = options.find(|option| option[0].eq_ignore_ascii_case(b"count"));
    let count = count.and_then(|option| parse_integer(option[1]));
    count.map_or(0, |count| usize::try_from(count).unwrap_or(0))
}

/// The steps of the values of a command's keys.
fn values<'a>(
    state: &'a State,
    database: u8,
    spec: &CommandSpec,
    args: &'a [&'a [u8]],
) -> impl Iterator<Item = u64> + 'a {
    let places = command_keys(spec, args).unwrap_or_default();
    let database = state.database(database);
    let entries = places
        .into_iter()
        .filter_map(|place| database.raw(args[place]));
    entries.map(|entry| entry.value.unpack().steps() as u64)
}
