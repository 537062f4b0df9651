//! A JSON path for the search indexes, which use it outside of any command.

use super::rules::Rules;
use super::{Path, Search};
use crate::data::values::json::{Json, Stop};
use crate::work::Quantum;

#[derive(Debug)]
pub(crate) struct Selector(Path);

impl Selector {
    pub(crate) fn parse(text: &[u8]) -> Result<Selector, Stop> {
        Path::parse_by(Rules::Own, text).map(Selector)
    }

    /// Returns the matches. It never pauses, but the meter can stop it.
    pub(crate) fn find(&self, root: &Json) -> Result<Vec<Json>, Stop> {
        let mut search = Search::default();
        search.run(root, &self.0.segments, &Quantum::new(u64::MAX))?;
        Ok(search.found.into_vec())
    }
}
