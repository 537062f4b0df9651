//! The integration tests of this crate. They form one program, because each program must be compiled and linked.

mod aggregate;
mod common;
mod costs;
mod documents;
mod fuzz;
mod model;
mod scores;
mod vectors;
