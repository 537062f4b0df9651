//! A store without a log, and requests that are generated from the command table.
//!
//! The tests of `kv`, `replica` and `quorate` share this crate with the program `quorate-work`.
//!
//! | module | job |
//! |---|---|
//! | [`steps`] | compares the instructions of requests with their charged steps |
//! | [`plan`], [`fixture`], [`values`] | the matrix's requests, its store and its odd values |
//! | [`requests`], [`world`], [`execution`] | large requests, their data and their charges |
//! | [`generator`], [`picture`] | small writes that interact, and the comparison of two servers' data |
//! | [`syntax`] | parses the syntax of a row |
//! | [`support`] | applies each command to a store as one entry |

pub mod execution;
pub mod fixture;
pub mod generator;
pub mod picture;
pub mod plan;
pub mod requests;
pub mod steps;
pub mod support;
pub mod syntax;
pub mod values;
pub mod world;
