//! Repairs of an open log: after each kind of damage, with a crash at each step, and on a full disk.

use std::sync::Arc;

use vfs::{Crash, Fault, MemVfs, OperationKind, Vfs};
use wal::{Options, Record, RepairState, SnapshotEnd, Wal, WalError};

use crate::common::{GROUP, IDENTITY, dir, entry, open, options, segment_path, written};

const LAST: u64 = 20;

/// Returns a log of three segments that ends with a vote, and the places of its entries.
fn filled(disk: &MemVfs) -> (Wal, Vec<(u64, u64)>) {
    let places = written(disk, LAST, 900);
    let (mut log, _) = open(disk).unwrap();
    log.append(&[Record::state(GROUP, "vote".into())]).unwrap();
    log.sync().unwrap();
    assert_eq!(log.position().0, 3);
    (log, places)
}

fn flip_body(disk: &MemVfs, (segment, offset): (u64, u64)) {
    let path = segment_path(segment);
    disk.flip_bit(&path, offset + 100, 0).unwrap();
}

fn scrub(log: &mut Wal) -> Result<(), WalError> {
    while !log.scrub_next(u64::MAX)?.is_pass_complete {}
    Ok(())
}

fn find_damage(log: &mut Wal) {
    let error = scrub(log).unwrap_err();
    log.begin_repair(error).unwrap();
}

/// Drops the entries that the log asks for, and returns its next report.
fn cover(log: &mut Wal) -> Result<RepairState, WalError> {
    let last = log.poll_repair(GROUP)?.unwrap().last;
    scrub(log)?;
    log.append(&[Record::base(GROUP, 1, last, 1000 + last)])?;
    while log.remove_obsolete()? {}
    Ok(log.poll_repair(GROUP)?.unwrap())
}

fn assert_opens_whole(disk: &MemVfs, snapshot: Option<SnapshotEnd>) {
    let options = Options {
        snapshot,
        ..options()
    };
    let (_, recovery) = Wal::open(Arc::new(disk.clone()), dir(), IDENTITY, options).unwrap();
    let group = &recovery.groups[&GROUP];
    assert_eq!(
        (group.last, &group.state),
        ((1, LAST), &Some("vote".into()))
    );
}

#[test]
fn each_kind_of_damage_leaves_an_intact_log_with_the_same_vote_and_end() {
    for (segment, kind) in (1..=3).flat_map(|it| (0..5).map(move |kind| (it, kind))) {
        let (disk, path) = (MemVfs::new(1), segment_path(segment));
        let (mut log, _) = filled(&disk);
        match kind {
            0 => disk.flip_bit(&path, 20, 0).unwrap(),
            1 => disk.overwrite(&path, 1024, &[0; 7168]).unwrap(),
            2 => disk.truncate(&path, 700).unwrap(),
            3 => disk.remove(&path).unwrap(),
            _ => disk.inject(OperationKind::Read, segment, Fault::Io),
        }
        find_damage(&mut log);
        let state = cover(&mut log).unwrap();
        assert_eq!((state.damage_count, state.cause), (1, None));
        disk.crash(Crash::LoseUnsynced);
        assert_opens_whole(&disk, None);
    }
}

#[test]
fn a_crash_at_any_step_loses_nothing() {
    let snapshot = SnapshotEnd {
        group: GROUP,
        term: 1,
        index: LAST,
    };
    for crash in [Crash::Process, Crash::LoseUnsynced, Crash::Torn] {
        for damaged in [2, 18] {
            let step_count = (1..).find(|&step| {
                let disk = MemVfs::new(step);
                let (mut log, places) = filled(&disk);
                flip_body(&disk, places[damaged]);
                find_damage(&mut log);
                disk.halt_at_operation(disk.operations() + step);
                let is_done = cover(&mut log).is_ok();
                disk.crash(crash);
                assert_opens_whole(&disk, Some(snapshot));
                is_done
            });
            assert!(step_count > Some(20), "{step_count:?}");
        }
    }
}

#[test]
fn reads_reach_the_damaged_entry_and_a_truncation_shortens_the_repair() {
    let disk = MemVfs::new(1);
    let (mut log, places) = filled(&disk);
    flip_body(&disk, places[11]);
    let mut next = 1;
    while let Some(last) = log
        .read_or_repair(GROUP, next, LAST, usize::MAX)
        .unwrap()
        .pop()
    {
        assert_eq!(last, entry(last.index, 900));
        next = last.index + 1;
    }
    let state = log.poll_repair(GROUP).unwrap().unwrap();
    assert_eq!((next, state.unreadable), (12, 12));
    assert_eq!((state.damage_count, state.last), (1, LAST));
    log.append(&[Record::truncate(GROUP, 15), entry(15, 900)])
        .unwrap();
    assert_eq!(log.poll_repair(GROUP).unwrap().unwrap().last, 14);
}

#[test]
fn a_full_disk_keeps_its_room_and_the_deleted_segments_make_space() {
    let disk = MemVfs::new(1);
    let (mut log, places) = filled(&disk);
    disk.set_capacity(Some(disk.used_bytes() + 1024));
    flip_body(&disk, places[18]);
    find_damage(&mut log);
    assert!(cover(&mut log).unwrap().cause.is_some());
    while log.remove_obsolete().unwrap() {}
    assert_eq!(log.poll_repair(GROUP).unwrap().unwrap().cause, None);
    disk.crash(Crash::LoseUnsynced);
    assert_opens_whole(&disk, None);
}
