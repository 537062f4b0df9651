//! The tests of crate `shards`.
