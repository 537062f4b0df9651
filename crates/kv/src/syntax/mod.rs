//! The arguments of commands, read by Redis's rules: numbers, patterns, timeouts and key positions.
//! Also the error replies that commands share.

mod big_natural;
mod double;
pub(crate) mod errors;
mod extended;
pub mod glob;
mod key_spec;
pub mod number;
mod options;
mod sort_pattern;
mod timeout;
mod xread;

pub(crate) use self::double::{parse_bound, parse_double};
pub(crate) use self::errors::{existing, or_reply, or_return, wrong_number_of_arguments};
pub(crate) use self::extended::Extended;
pub use self::key_spec::{BeginSearch, FindKeys, KeyFlags, KeySpec};
pub(crate) use self::key_spec::{legacy_range, names_of_bits};
pub(crate) use self::number::{index_range, parse_cursor};
pub(crate) use self::number::{integer_text_len, parse_integer, parse_size};
pub(crate) use self::options::{is_flush_mode, parse_mpop, parse_pick_count};
pub(crate) use self::sort_pattern::{KeyPattern, split_pattern};
pub(crate) use self::timeout::parse_timeout;
pub(crate) use self::xread::{
    Member, StreamRequest, member_of, parse_count, read_level, unbalanced, waits_for_entries,
};
