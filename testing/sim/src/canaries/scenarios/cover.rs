//! Mistakes in covering a damaged log with a snapshot. Each scenario compares the right log with
//! the wrong one.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use vfs::MemVfs;
use wal::{Identity, Options, Record, SnapshotEnd, Wal};

const GROUP: u64 = 7;
const IN_HEADER: u64 = 20;
const IN_BODY: u64 = 57;

/// The base's index, the last index, and true if there is a vote. `None` if the log is refused.
type Opened = Option<(u64, u64, bool)>;

pub(super) fn acknowledged_entries_are_cut() {
    assert_eq!(right_and_wrong(IN_BODY, 1, 3), [None, Some((0, 4, true))]);
}

pub(super) fn entries_after_the_snapshot_are_lost() {
    assert_eq!(
        right_and_wrong(IN_BODY, 1, 7),
        [Some((5, 9, true)), Some((7, 7, true))]
    );
}

pub(super) fn log_ends_before_the_damage() {
    assert_eq!(right_and_wrong(IN_BODY, 1, 3), [None, Some((3, 3, true))]);
}

pub(super) fn uncommitted_entry_becomes_the_base() {
    assert_eq!(
        right_and_wrong(IN_BODY, 2, 3),
        [Some((3, 3, true)), Some((5, 9, true))]
    );
}

pub(super) fn vote_is_forgotten() {
    assert_eq!(
        right_and_wrong(IN_HEADER, 1, 7),
        [None, Some((6, 9, false))]
    );
}

fn right_and_wrong(offset: u64, term: u64, index: u64) -> [Opened; 2] {
    let snapshot = SnapshotEnd {
        group: GROUP,
        term,
        index,
    };
    let wrong = heal(offset, snapshot);
    let _correct = buggify::arm(None, &[], Box::new(|_| false));
    [heal(offset, snapshot), wrong]
}

/// Writes a vote and nine entries of term 1, damages the fifth, and opens the log with a snapshot.
fn heal(offset: u64, snapshot: SnapshotEnd) -> Opened {
    let (disk, dir) = (MemVfs::new(1), Path::new("/data/wal"));
    let open = |snapshot| {
        let options = Options {
            segment_bytes: 8192,
            snapshot,
            ..Options::default()
        };
        Wal::open(
            Arc::new(disk.clone()),
            dir,
            Identity {
                cluster: 1,
                node: 3,
            },
            options,
        )
    };
    let (mut log, _) = open(None).expect("an empty disk");
    let body = || Bytes::from_static(b"a body");
    let entries = (1..=9).map(|index| Record::entry(GROUP, 1, index, 2, index, body()));
    let mut places = Vec::new();
    for record in [Record::state(GROUP, body())].into_iter().chain(entries) {
        places.push(log.position().1);
        log.append(&[record])
            .and_then(|()| log.sync())
            .expect("a healthy disk");
    }
    drop(log);
    let path = dir.join(wal::format::segment_name(1));
    disk.flip_bit(&path, places[5] + offset, 0)
        .expect("a segment");
    let (_, recovery) = open(Some(snapshot)).ok()?;
    let found = &recovery.groups[&GROUP];
    Some((found.base.1, found.last.1, found.state.is_some()))
}
