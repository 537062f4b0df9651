//! Seals: damage to the last write of an idle log is never taken for a torn write.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use vfs::{Crash, MemVfs};
use wal::format::record_bytes;
use wal::{OpenError, Options, Record, SnapshotEnd, Wal, needed_snapshot};

use crate::common::{
    GROUP, IDENTITY, SEGMENT_BYTES, dir, entry, last_index, open, options, segment_path,
};

const REST: Duration = Duration::from_millis(1_250);
const HOUR: Duration = Duration::from_secs(3600);

fn vote() -> Record {
    Record::state(GROUP, Bytes::from_static(b"vote"))
}

/// Returns a log whose last synced write is entry 2 with this body, and that record's offsets.
fn with_last(disk: &MemVfs, body: &[u8]) -> (Wal, std::ops::Range<u64>) {
    let (mut log, _) = open(disk).unwrap();
    let last = Record::entry(GROUP, 1, 2, 0, 0, Bytes::copy_from_slice(body));
    for record in [vote(), entry(1, 400), last] {
        log.append(&[record]).unwrap();
        log.sync().unwrap();
    }
    let (_, end) = log.position();
    (log, end - record_bytes(body.len() as u64)..end)
}

fn rest(log: &mut Wal, time: Duration) -> Option<Duration> {
    log.space();
    log.seal_if_idle(Duration::ZERO).unwrap();
    log.seal_if_idle(time).unwrap()
}

/// Checks that a start sees the damage, and that a snapshot of the last entry heals the log.
#[track_caller]
fn assert_seen(disk: &MemVfs, what: &str) {
    let opened = open(disk);
    assert!(
        matches!(opened, Err(OpenError::Damaged { .. })),
        "{what}: {opened:?}"
    );
    let needed = needed_snapshot(disk, dir(), IDENTITY, GROUP).expect(what);
    assert_eq!((needed.term, needed.index), (1, 2), "{what}");
    let (group, term, index) = (GROUP, 1, 2);
    let options = Options {
        snapshot: Some(SnapshotEnd { group, term, index }),
        ..options()
    };
    // The second start also reads the seal of the healed log.
    for _ in 0..2 {
        let opened = Wal::open(Arc::new(disk.clone()), dir(), IDENTITY, options.clone());
        let (mut log, recovery) = opened.expect(what);
        assert_eq!(last_index(&recovery), 2, "{what}");
        assert_eq!(recovery.groups[&GROUP].state, Some(vote().body), "{what}");
        rest(&mut log, REST);
    }
}

#[test]
fn any_damage_to_the_last_write_is_seen_after_a_rest_a_stop_or_a_restart() {
    type End = fn(&MemVfs, Wal);
    let ends: [(&str, End); 3] = [
        ("rest", |_, mut log| _ = rest(&mut log, REST)),
        ("stop", |_, mut log| {
            log.space();
            log.seal().unwrap();
        }),
        ("restart", |disk, log| {
            drop(log);
            disk.crash(Crash::LoseUnsynced);
            rest(&mut open(disk).unwrap().0, REST);
        }),
    ];
    // The body of 432 bytes makes its record end exactly with a sector.
    let bodies = [(0, 0), (0, 424), (0, 432), (0, 1500), (7, 8), (0xd7, 600)];
    for ((name, end), (byte, count)) in ends.iter().flat_map(|it| bodies.map(|body| (it, body))) {
        let disk = MemVfs::new(1);
        let (log, last) = with_last(&disk, &vec![byte; count]);
        end(&disk, log);
        disk.crash(Crash::LoseUnsynced);
        let (path, what) = (segment_path(1), format!("{name}, {count} of {byte}"));
        for offset in last.clone().step_by(53).chain([last.end - 1]) {
            let disk = disk.copy();
            disk.flip_bit(&path, offset, 0).unwrap();
            assert_seen(&disk, &format!("{what}, bit at {offset}"));
        }
        let sectors = (last.start / 512..last.end.div_ceil(512)).map(|it| (it * 512, 512));
        let parts = [(last.start, last.end - last.start), (last.end - 1, 1)];
        for (offset, bytes) in sectors.chain(parts) {
            let damaged = disk.copy();
            (damaged.overwrite(&path, offset, &vec![0; bytes as usize])).unwrap();
            if damaged.contents(&path).unwrap() != disk.contents(&path).unwrap() {
                assert_seen(&damaged, &format!("{what}, {bytes} zeros at {offset}"));
            }
        }
    }
}

#[test]
fn a_lost_page_is_seen_after_a_long_rest() {
    let disk = MemVfs::new(1);
    let (mut log, last) = with_last(&disk, b"value");
    rest(&mut log, REST);
    assert_eq!(rest(&mut log, HOUR), None);
    let zeros = vec![0; (4096 - last.start) as usize];
    (disk.overwrite(&segment_path(1), last.start, &zeros)).unwrap();
    assert_seen(&disk, "a page");
}

#[test]
fn a_busy_log_writes_no_seal_and_a_sealed_one_does_no_more() {
    let disk = MemVfs::new(1);
    let (mut log, _) = with_last(&disk, b"value");
    log.space();
    for index in 3..10 {
        log.append(&[entry(index, 10)]).unwrap();
        log.sync().unwrap();
        let (before, now) = (disk.operations(), REST * index as u32);
        assert_eq!(log.seal_if_idle(now).unwrap(), Some(REST));
        assert_eq!(log.seal_if_idle(now + REST / 2).unwrap(), Some(REST / 2));
        assert_eq!(disk.operations(), before);
    }
    let (_, end) = log.position();
    assert!(log.seal_if_idle(REST * 10).unwrap() > Some(REST * 60));
    assert!((end + 1..end + 768).contains(&log.position().1));
    let before = disk.operations();
    log.seal().unwrap();
    assert_eq!(disk.operations(), before);

    assert_eq!(log.seal_if_idle(HOUR).unwrap(), None);
    let before = disk.operations();
    assert_eq!(log.seal_if_idle(HOUR * 2).unwrap(), None);
    assert_eq!(disk.operations(), before);
}

#[test]
fn a_seal_that_does_not_fit_starts_the_next_segment() {
    let disk = MemVfs::new(1);
    let (mut log, last) = with_last(&disk, &[0; SEGMENT_BYTES as usize - 1200]);
    assert_eq!(log.position().0, 1);
    assert_eq!((rest(&mut log, REST), log.position().0), (None, 2));
    disk.crash(Crash::LoseUnsynced);
    (disk.flip_bit(&segment_path(1), last.start + 100, 0)).unwrap();
    assert_seen(&disk, "a full segment");
}

#[test]
fn a_full_disk_gets_its_seal_once_it_has_space() {
    for has_reserve in [false, true] {
        let disk = MemVfs::new(1);
        let (mut log, last) = with_last(&disk, b"value");
        if has_reserve {
            log.space();
        }
        disk.set_capacity(Some(disk.used_bytes()));
        assert_eq!(rest(&mut log, REST), Some(REST));
        log.seal().unwrap();
        assert_eq!(log.position(), (1, last.end));
        disk.set_capacity(None);
        rest(&mut log, REST * 2);
        assert!(log.position() > (1, last.end));
    }
}

#[test]
fn a_crash_at_any_step_of_a_seal_loses_nothing_and_looks_like_no_damage() {
    let crashes = [Crash::Process, Crash::LoseUnsynced, Crash::Torn];
    for (seed, body_bytes) in (0..8).flat_map(|seed| [(seed, 100), (seed, 6900)]) {
        for (crash, step) in crashes.iter().flat_map(|it| (1..20).map(move |n| (it, n))) {
            let disk = MemVfs::new(seed);
            let (mut log, _) = with_last(&disk, &vec![0; body_bytes]);
            log.space();
            // The seal must not vouch for this record before it is synced.
            log.append(&[entry(3, 20)]).unwrap();
            log.seal_if_idle(Duration::ZERO).unwrap();
            disk.halt_at_operation(disk.operations() + step);
            let sealed = log.seal_if_idle(HOUR);
            assert_eq!(sealed.is_err(), log.is_latched());
            assert!(sealed.is_ok() || step < 19, "the steps are not all tried");
            drop(log);
            disk.crash(*crash);
            disk.clear_faults();
            let (_, recovery) = open(&disk).unwrap();
            assert!(last_index(&recovery) >= 2 + u64::from(sealed.is_ok()));
        }
    }
}

#[test]
fn a_torn_write_after_a_seal_is_still_dropped() {
    let mut torn_count = 0;
    for seed in 0..40 {
        let disk = MemVfs::new(seed);
        let (mut log, _) = with_last(&disk, b"value");
        rest(&mut log, REST);
        log.append(&[entry(3, 1500)]).unwrap();
        disk.crash(Crash::Torn);
        let (_, recovery) = open(&disk).unwrap();
        assert!(last_index(&recovery) >= 2);
        if recovery.torn_bytes_cut.is_some() {
            assert_eq!(last_index(&recovery), 2);
            torn_count += 1;
        }
    }
    assert!(torn_count > 10, "{torn_count}");
}
