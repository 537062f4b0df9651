//! The rows of the commands that belong to no single type, one file for each family.

pub(super) mod cluster;
pub(super) mod keys;
pub(super) mod pubsub;
pub(super) mod quorate;
pub(super) mod scripting;
pub(super) mod server;
pub(super) mod sources;
