//! Scripts whose source the relay has supplied.
//!
//! The relay turns EVALSHA into EVAL for a shard that may lack the script. That request needs the rights of the
//! client's own command, so the relay marks it by the spelling of its name. Names ignore case, so earlier releases
//! run it as any EVAL. A gateway removes the mark from all requests that no relay has made.
//!
//! SCRIPT FLUSH reaches no relay's memory, and a request may be on its way during one. So the common state counts the
//! flushes, and a supplied source ends with the count at which it was valid. A shard takes no source with a lower count
//! than its own. It drops its scripts in the entry that raises its count, so no script outlives a flush.

use std::borrow::Cow;

use crate::runtime::{CommandSpec, CommandTable, State};
use crate::system::tables;

/// The marked name of SCRIPT. Its SHOW returns the source [with the shard's count](with_flush_count).
pub const MARKED_SCRIPT: &[u8] = b"sCRIPT";

/// The count is a comment of Lua: this text, and then a fixed number of digits.
const COUNT_LABEL: &[u8] = b"\n--flushes:";
const COUNT_DIGITS: usize = 20;

/// Returns the marked name of EVAL, or that of EVAL_RO.
pub fn marked_name(is_write: bool) -> &'static [u8] {
    if is_write { b"eVAL" } else { b"eVAL_RO" }
}

/// Returns the usual spelling of a marked name, or `None` for any other name.
#[inline]
pub fn unmarked_name(name: &[u8]) -> Option<&'static [u8]> {
    match name {
        b"eVAL" => Some(b"EVAL"),
        b"eVAL_RO" => Some(b"EVAL_RO"),
        MARKED_SCRIPT => Some(b"SCRIPT"),
        _ => None,
    }
}

/// Returns the client's command, if a name is marked.
pub(super) fn sent_command(table: &CommandTable, name: &[u8]) -> Option<&'static CommandSpec> {
    match unmarked_name(name)? {
        b"EVAL" => table.lookup(b"evalsha"),
        b"EVAL_RO" => table.lookup(b"evalsha_ro"),
        _ => None,
    }
}

/// Appends a count of flushes to a source. It omits 0 where it can, as earlier releases expect.
pub fn with_flush_count(mut source: Vec<u8>, count: u64) -> Vec<u8> {
    if count > 0 || split_flush_count(&source).0.len() < source.len() {
        source.extend_from_slice(COUNT_LABEL);
        source.extend_from_slice(format!("{count:0COUNT_DIGITS$}").as_bytes());
    }
    source
}

/// Reverses [`with_flush_count`].
pub fn split_flush_count(text: &[u8]) -> (&[u8], u64) {
    let split = || {
        let (rest, digits) = text.split_last_chunk::<COUNT_DIGITS>()?;
        let source = rest.strip_suffix(COUNT_LABEL)?;
        Some((source, str::from_utf8(digits).ok()?.parse().ok()?))
    };
    split().unwrap_or((text, 0))
}

impl State {
    /// Returns the number of flushes of all shards' scripts that this shard has applied.
    pub fn script_flush_count(&self) -> u64 {
        tables::SCRIPT_FLUSHES.get(self.system(), &()).unwrap_or(0)
    }

    /// Returns the source of a marked request, and its count of flushes.
    #[inline]
    pub(crate) fn supplied_source<'a>(&self, args: &[&'a [u8]]) -> Option<(&'a [u8], u64)> {
        let [name, text, ..] = args else { return None };
        (unmarked_name(name).is_some() && self.feature_level() >= levels::SCRIPT_FLUSHES)
            .then(|| split_flush_count(text))
    }

    /// Returns a request without the count behind its source, because a right can name the source's digest.
    #[inline]
    pub(super) fn without_flush_count<'a>(&self, args: &'a [&'a [u8]]) -> Cow<'a, [&'a [u8]]> {
        match self.supplied_source(args) {
            Some((source, _)) => Cow::Owned([&[args[0], source][..], &args[2..]].concat()),
            None => Cow::Borrowed(args),
        }
    }
}
