//! Sets the data of a superseded node aside, so that the same command line starts a new member.
//!
//! The old process only writes the new CHARTER into the folder `rejoining`. The next start moves the old files into
//! `superseded-ID`, and then that CHARTER into their place. It repeats this after a crash.

use std::io;
use std::path::Path;

use gateway::Rejoin;
use vfs::{StdVfs, Vfs};
use wal::data_dir::{SNAPSHOTS_NAME, WAL_NAME};
use wal::{Charter, DataDirError};

use super::identity::{read_charter, write_charter};
use super::{crash_marker, receipt};

const PENDING_NAME: &str = "rejoining";
const CHARTER_NAME: &str = "CHARTER";

/// The old CHARTER names the folder, so it moves last.
const OWN_NAMES: [&str; 7] = [
    WAL_NAME,
    SNAPSHOTS_NAME,
    "IDENTITY",
    "PEERS",
    receipt::NAME,
    crash_marker::NAME,
    CHARTER_NAME,
];

/// Durably records the member that this directory will belong to.
pub(crate) fn record(dir: &Path, rejoin: &Rejoin, peer_bind: &str) -> Result<(), DataDirError> {
    let path = dir.join(CHARTER_NAME);
    let old = read_charter(dir)?.ok_or(DataDirError::Damaged { path })?;
    let new = Charter {
        node: rejoin.node,
        token: rejoin.token,
        members: rejoin.members.clone(),
        configured_node: Some(old.configured_node)
            .filter(|id| *id != 0)
            .unwrap_or(old.node),
        peer_bind: peer_bind.to_owned(),
        ..old
    };
    write_charter(&dir.join(PENDING_NAME), &new)
}

/// Sets the old data aside if a rejoin is recorded. Call it before anything else reads the directory.
///
/// # Errors
/// If the directory is in use, or a file cannot be moved.
pub fn finish_rejoin(dir: &Path) -> Result<(), DataDirError> {
    let (vfs, pending) = (StdVfs::new(), dir.join(PENDING_NAME));
    if !pending.join(CHARTER_NAME).exists() {
        return Ok(());
    }
    let old = read_charter(dir)?;
    let swap = || -> io::Result<()> {
        let _lock = vfs.lock(&dir.join("LOCK"))?;
        if let Some(old) = &old {
            let aside = dir.join(format!("superseded-{}", old.node));
            vfs::create_dir_durable(&vfs, &aside)?;
            for name in OWN_NAMES.into_iter().filter(|it| dir.join(it).exists()) {
                vfs.rename(&dir.join(name), &aside.join(name))?;
                vfs.sync_dir(&aside)?;
                vfs.sync_dir(dir)?;
            }
        }
        vfs.rename(&pending.join(CHARTER_NAME), &dir.join(CHARTER_NAME))?;
        std::fs::remove_dir_all(&pending)?;
        vfs.sync_dir(dir)
    };
    swap().map_err(|source| DataDirError::Io {
        path: dir.to_owned(),
        source,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rejoin_is_finished_wherever_it_has_stopped() {
        for moved_count in 0..=OWN_NAMES.len() {
            let scratch = tempfile::tempdir().expect("a directory");
            let (dir, aside) = (scratch.path(), scratch.path().join("superseded-2"));
            for name in OWN_NAMES.iter().chain(&["notes"]) {
                std::fs::write(dir.join(name), "old").expect("room");
            }
            let old = Charter {
                cluster: 7,
                node: 2,
                ..Charter::default()
            };
            write_charter(dir, &old).expect("room");
            let rejoin = Rejoin {
                node: 23,
                token: 9,
                members: vec![(4, "h:1".into())],
            };
            record(dir, &rejoin, "h:2").expect("room");
            std::fs::create_dir(&aside).expect("room");
            for name in &OWN_NAMES[..moved_count] {
                std::fs::rename(dir.join(name), aside.join(name)).expect("it exists");
            }
            for _ in 0..2 {
                finish_rejoin(dir).expect("it is not in use");
            }
            let new = read_charter(dir).expect("intact").expect("a charter");
            assert_eq!((new.cluster, new.node, new.configured_node), (7, 23, 2));
            assert_eq!(read_charter(&aside).expect("intact"), Some(old));
            let mut left = StdVfs::new().list(dir).expect("a directory");
            left.sort();
            assert_eq!(left, ["CHARTER", "LOCK", "notes", "superseded-2"]);
        }
    }
}
