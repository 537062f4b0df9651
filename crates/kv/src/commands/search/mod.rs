//! The `FT.*` commands. [`crate::runtime::indexes`] explains how they are answered.

mod define;
mod foreign;
mod query;
mod rows;

use std::sync::Arc;

use search::Definition;

use crate::runtime::State;
use crate::runtime::indexes::IndexName;
use crate::runtime::users::Context;

pub use self::foreign::{check_definition, index_request};
pub(super) use self::rows::ROWS;

/// Finds an index by its name or an alias.
fn find(state: &State, database: u8, name: &[u8]) -> Option<(IndexName, Arc<Definition>)> {
    let found = (state.indexes.catalogue).find(&IndexName::new(database, name));
    found.map(|(name, definition)| (name.clone(), Arc::clone(definition)))
}

/// Checks that the user's request may read all keys of an index, and with `writes` also change them.
/// The error is the reply.
fn check_rights(
    state: &State,
    args: &[&[u8]],
    definition: &Definition,
    writes: bool,
) -> Result<(), String> {
    let checked = state.check_prefixes(args, &definition.prefixes, writes);
    checked.map_err(|denial| denial.error(Context::Request))
}
