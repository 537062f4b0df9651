//! Scripts whose source the relay has supplied.
//!
//! The relay turns EVALSHA into EVAL for a shard that may lack the script. That request needs the rights of the
//! client's own command, so the relay marks it by the spelling of its name. Names ignore case, so earlier releases
//! run it as any EVAL. A gateway removes the mark from all requests that no relay has made.

use crate::runtime::{CommandSpec, CommandTable};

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
        _ => None,
    }
}

/// Returns the client's command, if a name is marked.
pub(super) fn sent_command(table: &CommandTable, name: &[u8]) -> Option<&'static CommandSpec> {
    match unmarked_name(name)? {
        b"EVAL" => table.lookup(b"evalsha"),
        _ => table.lookup(b"evalsha_ro"),
    }
}
