//! The crate's integration tests. They form one program, because each program costs a link.

mod archive;
mod backup;
mod backup_addresses;
mod bloom_transfer;
mod cli;
mod clients_fred;
mod clients_redis;
mod clocks;
mod config;
mod convert_config;
mod damage;
mod dev;
mod differential;
mod docs;
mod export;
mod failures;
mod following;
mod formats;
mod import;
mod io_threads;
mod json_transfer;
mod linearizable;
mod membership;
mod memory;
mod migrate;
mod one_history;
mod power;
mod pressure;
mod restore_point;
mod search_transfer;
mod sentinel;
mod serve;
mod shard_check;
mod shard_commands;
mod shard_data;
mod shard_loans;
mod snapshots;
mod streams;
#[path = "../../kv/tests/support/mod.rs"]
#[allow(dead_code, reason = "the tests of `kv` use the rest")]
mod support;
mod tls;
mod upgrade;
mod waiting;
mod way_out;
