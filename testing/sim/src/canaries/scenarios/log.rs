//! Mistakes in the removal of segments, which the log's own checks must detect.

use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use vfs::{Crash, MemVfs};
use wal::{Damage, Identity, OpenError, Options, Record, Wal, WalError, Why};

const GROUP: u64 = 7;

pub(super) fn recovery_reports_a_missing_segment() {
    let disk = MemVfs::new(3);
    let mut log = with_unsynced_base(&disk);
    disk.halt_at_operation(disk.operations() + 3);
    while log.remove_obsolete().is_ok_and(|more| more) {}
    assert!(disk.halted_in().is_some());
    disk.crash(Crash::LoseUnsynced);
    drop(log);
    let damage = refused(&disk);
    assert_eq!(
        (damage.segment, damage.offset, damage.why),
        (1, 0, Why::Missing)
    );
}

pub(super) fn recovery_reports_a_wrong_base() {
    let disk = MemVfs::new(1);
    let mut log = with_unsynced_base(&disk);
    append(&mut log, 61..=80);
    while log.remove_obsolete().expect("a healthy disk") {}
    drop(log);
    assert_eq!(refused(&disk).why, Why::RecordContent);
}

pub(super) fn stale_tail_blocks_the_next_append() {
    let mut log = with_unsynced_base(&MemVfs::new(1));
    log.append(&[Record::base(GROUP, 9, 58, 0)])
        .expect("a healthy disk");
    let result = log.append(&[entry(9, 59)]);
    let is_refused = matches!(result, Err(WalError::OutOfOrder { expected: 61, .. }));
    assert!(is_refused, "{result:?}");
}

/// Returns a log with entries 1 to 60 and a base at 55.
fn with_unsynced_base(disk: &MemVfs) -> Wal {
    let mut log = open(disk).expect("an empty disk");
    append(&mut log, 1..=60);
    log.append(&[Record::base(GROUP, 1, 55, 1055)])
        .expect("a healthy disk");
    log
}

/// Opens the log without any mistake, and returns the damage that recovery reports.
fn refused(disk: &MemVfs) -> Damage {
    let _correct = buggify::arm(None, &[], Box::new(|_| false));
    match open(disk).err() {
        Some(OpenError::Damaged { damage, .. }) => damage,
        other => panic!("the log was not refused as damaged: {other:?}"),
    }
}

fn open(disk: &MemVfs) -> Result<Wal, OpenError> {
    let identity = Identity {
        cluster: 1,
        node: 3,
    };
    let options = Options {
        segment_bytes: 8192,
        ..Options::default()
    };
    Wal::open(
        Arc::new(disk.clone()),
        Path::new("/data/wal"),
        identity,
        options,
    )
    .map(|(log, _)| log)
}

fn append(log: &mut Wal, indexes: RangeInclusive<u64>) {
    for index in indexes {
        log.append(&[entry(1, index)]).expect("a healthy disk");
        log.sync().expect("a healthy disk");
    }
}

fn entry(term: u64, index: u64) -> Record {
    Record::entry(
        GROUP,
        term,
        index,
        2,
        1000 + index,
        Bytes::from_static(&[1; 700]),
    )
}
