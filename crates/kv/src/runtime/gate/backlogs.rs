//! Requests the bales that a command opens in a list or a stream. Its row names the function that finds them.

use crate::data::Value;
use crate::data::tree::Backlog;
use crate::runtime::facts::Reach;
use crate::runtime::{CommandSpec, Group};
use crate::spill::Fetch;

/// Requests the bales that a command opens beyond the two ends. It gets the same arguments as the handler, and reads
/// them with the handler's parser. It returns `None` if they are invalid, or if it can tell no more until the fetch is ready.
pub(crate) type Prefetch = fn(&mut Needs<'_>, &[&[u8]]) -> Option<()>;

/// One key of a command, and the bales that the command needs of it.
pub(crate) struct Needs<'a> {
    /// Invariant: it has the type of the command's family.
    pub(crate) value: &'a Value,
    pub(crate) backlog: &'a (dyn Backlog + 'static),
    /// The place of the key among the arguments.
    pub(crate) key_at: usize,
    pub(crate) fetch: &'a mut Fetch,
}

pub(super) fn request(
    value: &Value,
    (spec, key_at, args): (&CommandSpec, usize, &[&[u8]]),
    fetch: &mut Fetch,
) {
    let Some(backlog) = value.backlog().filter(|_| spec.reach() != Reach::Nothing) else {
        return;
    };
    // The ends are loose, unless consumers have outrun the disk.
    backlog.fetch_at(0, fetch);
    backlog.fetch_at(backlog.len() - 1, fetch);
    if let Some(prefetch) = spec.facts.prefetch
        && matches!(
            (spec.group, value),
            (Group::List, Value::List(_)) | (Group::Stream, Value::Stream(_))
        )
    {
        let mut needs = Needs {
            value,
            backlog,
            key_at,
            fetch,
        };
        prefetch(&mut needs, args);
    }
}
