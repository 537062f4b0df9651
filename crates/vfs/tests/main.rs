//! The crate's integration tests. They form one program, because each program costs a link.

mod contract;
mod mem;
