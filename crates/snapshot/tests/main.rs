//! The crate's integration tests. They form one program, because each program costs a link.

mod common;
mod crashes;
mod damage;
mod files;
mod format;
mod receive;
mod transfer;
