//! The costs of a script's commands below feature level 5, where no meter limits them.
//!
//! Old entries must stop at the same command as before, so nothing here may change. The counts come
//! from a command's arguments and values.

use std::sync::LazyLock;

use crate::command::CommandSpec;
use crate::number::parse_integer;
use crate::request_keys::command_keys;
use crate::store::Store;
use crate::table;

/// Bytes that the commands of a script may write, about.
pub(super) const WRITTEN_BYTES_MAX: u64 = 1 << 30;

/// The steps of a command that does next to nothing.
const CALL_STEPS: u64 = 30;

/// The bytes of arguments that are copied in a step.
const ARGUMENT_BYTES_PER_STEP: u64 = 64;

/// The bytes of a large element that a command stores.
const ELEMENT_BYTES: u64 = 64;

/// The work of a command beside its arguments and its reply.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Work {
    #[default]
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

/// The same by the numbers of commands.
static WORK_BY_ID: LazyLock<Vec<Work>> = LazyLock::new(|| {
    let mut by_id = Vec::new();
    for (name, work) in WORK {
        if let Some(spec) = table::lookup(name.as_bytes()) {
            let id = usize::from(spec.id.0);
            by_id.resize(by_id.len().max(id + 1), Work::Little);
            by_id[id] = work;
        }
    }
    by_id
});

/// The cost of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Cost {
    /// Its steps, without those of its reply.
    pub(super) steps: u64,
    /// The bytes that it adds to the data set if it writes, about.
    pub(super) written_bytes: u64,
    /// The steps of the value that it may make longer.
    steps_before: Option<u64>,
}

impl Cost {
    /// The cost of a command that is about to be executed.
    pub(super) fn of(store: &Store, database: u8, spec: &CommandSpec, args: &[&[u8]]) -> Cost {
        let argument_bytes: usize = args.iter().map(|argument| argument.len()).sum();
        let mut cost = Cost {
            steps: CALL_STEPS + argument_bytes as u64 / ARGUMENT_BYTES_PER_STEP,
            written_bytes: argument_bytes as u64,
            steps_before: None,
        };
        let work = WORK_BY_ID.get(usize::from(spec.id.0));
        match work.copied().unwrap_or_default() {
            Work::Little => {}
            Work::Walks => cost.steps += values(store, database, spec, args).sum::<u64>(),
            Work::Compares => cost.steps += values(store, database, spec, args).product::<u64>(),
            Work::Stores => {
                let elements: u64 = values(store, database, spec, args).sum();
                cost.steps += elements;
                cost.written_bytes += elements * ELEMENT_BYTES;
            }
            Work::Grows => {
                cost.steps_before = Some(values(store, database, spec, args).sum());
            }
            Work::WalksKeys => {
                let count = match spec.name {
                    "scan" => scan_count(args),
                    _ => usize::MAX,
                };
                cost.steps += count.min(store.key_count(database)) as u64;
            }
        }
        cost
    }

    /// Adds the costs that are known only after execution.
    pub(super) fn finish(
        &mut self,
        store: &Store,
        database: u8,
        spec: &CommandSpec,
        args: &[&[u8]],
    ) {
        if let Some(before) = self.steps_before {
            let after: u64 = values(store, database, spec, args).sum();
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
    store: &'a Store,
    database: u8,
    spec: &CommandSpec,
    args: &'a [&'a [u8]],
) -> impl Iterator<Item = u64> + 'a {
    let places = command_keys(spec, args).unwrap_or_default();
    let database = store.database(database);
    let entries = places
        .into_iter()
        .filter_map(|place| database.raw(args[place]));
    entries.map(|entry| entry.value.steps() as u64)
}
