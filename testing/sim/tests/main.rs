//! The crate's integration tests. They form one program, because each program costs a link.

mod archive;
mod cli;
mod deployments;
mod documents;
mod feeds;
mod healing;
mod limits;
mod live_repair;
mod members;
mod planted;
mod properties;
mod regions;
mod searches;
mod shards;
mod sidecars;
mod slowness;
mod spilling;
