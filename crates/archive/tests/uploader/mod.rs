//! The uploader, against a map as its store.

mod rig;
mod steady;
mod takeover;
mod trouble;
