//! The crate's integration tests. They form one program, because each program costs a link.

mod announcements;
mod bounds;
mod common;
mod connectivity;
mod hostile;
mod membership;
mod paper;
mod purity;
mod random;
mod scripts;
mod snapshots;
