//! The query language, which FT.SEARCH and FT.AGGREGATE share.
//!
//! [`QueryOptions::parse`] turns a text into a [`Query`]. All dialects have the same clauses.
//! Dialect 1 gives the operators another reach, and has no single quotes.

mod attributes;
mod fields;
mod lexer;
mod options;
mod parser;
mod ranges;
mod terms;
#[cfg(test)]
mod tests;
mod tree;
mod vectors;

pub use self::options::QueryOptions;
pub use self::tree::{
    Circle, Clause, DEPTH_MAX, Nearest, Node, NumberRange, Pattern, Proximity, Query, Scorer,
    TextFields, VectorRange,
};
