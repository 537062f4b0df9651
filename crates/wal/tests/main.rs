//! The crate's integration tests. They form one program, because each program costs a link.

mod common;
mod crashes;
mod damage;
mod data_dir;
mod format;
mod full_disk;
mod healing;
mod known_peers;
mod live_repair;
mod model;
mod offline;
mod recovery_table;
mod removal;
mod scrub;
mod seal;
