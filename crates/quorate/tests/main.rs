//! The crate's integration tests. They form one program, because each program costs a link.

mod backup;
mod cli;
mod clients_fred;
mod clients_redis;
mod clocks;
mod config;
mod damage;
mod dev;
mod differential;
mod docs;
mod failures;
mod formats;
mod import;
mod linearizable;
mod membership;
mod memory;
mod one_history;
mod power;
mod pressure;
mod sentinel;
mod serve;
mod snapshots;
mod tls;
mod upgrade;
mod waiting;
mod way_out;
