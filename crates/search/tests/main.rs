//! The integration tests of this crate. They form one program, because each program must be compiled and linked.

#![allow(dead_code)]

mod aggregate;
mod common;
mod fuzz;
