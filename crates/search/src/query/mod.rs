//! The query language, which FT.SEARCH and FT.AGGREGATE share.

mod options;
mod tree;

pub use self::options::QueryOptions;
pub use self::tree::{
    Circle, Clause, DEPTH_MAX, Nearest, Node, NumberRange, Pattern, Proximity, Query, Scorer,
    TextFields, VectorRange,
};
