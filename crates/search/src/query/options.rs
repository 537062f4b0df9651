//! The options that change the meaning of a query's text.

use super::Query;
use crate::arguments::Arguments;
use crate::{Budget, Definition, Error};

/// PARAMS, DIALECT, VERBATIM, NOSTOPWORDS, LANGUAGE, SCORER, SLOP, INORDER, INKEYS, INFIELDS and TIMEOUT.
#[derive(Debug, Default)]
pub struct QueryOptions<'a> {
    _parameters: Vec<(&'a [u8], &'a [u8])>,
}

impl<'a> QueryOptions<'a> {
    /// Takes the next option with its values. Returns false, and takes nothing, if it is not one of these.
    ///
    /// # Errors
    /// Fails if the option is malformed, or is left out of Quorate.
    pub fn accept(&mut self, _args: &mut Arguments<'a>) -> Result<bool, Error> {
        Ok(false)
    }

    /// Parses a query's text.
    ///
    /// # Errors
    /// Fails if the text is malformed or does not fit the schema, or the budget is used up.
    pub fn parse(
        &self,
        _definition: &Definition,
        _text: &[u8],
        _budget: &mut Budget,
    ) -> Result<Query, Error> {
        Err(Error::Unsupported("this yet".into()))
    }
}
