//! The crate's integration tests. They form one program, because each program costs a link.

mod balance;
mod faults;
mod formats;
mod lost;
mod model;
mod notices;
mod slots;
