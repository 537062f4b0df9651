//! HyperLogLogs: strings that estimate how many different elements were added to them.
//!
//! The bytes are those of Redis, so that GET and SET move a HyperLogLog between both. Module `sketch` has the
//! format, `sparse` the short encoding of one with few elements, and `estimate` the count.
//!
//! # PFCOUNT only reads
//! The string has room for the last estimate, where Redis's PFCOUNT writes it. Here a write is an entry of the
//! log, which takes a round trip between nodes, and an estimate takes a few microseconds. So PFCOUNT replies an
//! estimate that it finds and computes one otherwise, but never stores it. Only GET and GETRANGE show the
//! difference: the bit that says "the estimate is out of date" stays set.
//!
//! It follows that no result of floating-point arithmetic is stored.

mod commands;
mod debug;
mod element;
mod estimate;
mod rows;
mod sketch;
mod sparse;

pub(crate) use self::element::murmur;
pub(crate) use self::rows::ROWS;
