//! The crate's integration tests. They form one program, because each program costs a link.

mod access;
mod admin;
mod archive;
mod audit;
mod cluster;
mod common;
mod disaster_recovery;
mod formats;
mod handshake;
mod io_threads;
mod links;
mod lost_data;
mod scrub;
mod single;
mod snapshots;
mod status;
mod tls;
