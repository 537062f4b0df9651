//! Damage that a snapshot covers. The log then opens with all that it held after the snapshot, or
//! not at all.

use std::path::Path;
use std::sync::Arc;

use crate::common::{GROUP, IDENTITY, dir, entry_of, image, open, options, restore, segment_path};
use bytes::Bytes;
use vfs::{Crash, MemVfs, Vfs};
use wal::{
    GroupLog, OpenError, Options, ReadOnlyLog, Record, Recovery, SnapshotEnd, Wal, fill_entries,
    needed_snapshot, verify_with,
};

const BODY: usize = 300;
const KEPT_TAGS: &[u8] = &[2];

fn snapshot(term: u64, index: u64) -> SnapshotEnd {
    SnapshotEnd {
        group: GROUP,
        term,
        index,
    }
}

fn heal(disk: &MemVfs, snapshot: SnapshotEnd) -> Result<(Wal, Recovery), OpenError> {
    let options = Options {
        snapshot: Some(snapshot),
        keep_tags: KEPT_TAGS,
        ..options()
    };
    Wal::open(Arc::new(disk.clone()), dir(), IDENTITY, options)
}

fn entries(term: u64, indexes: std::ops::RangeInclusive<u64>) -> Vec<Record> {
    indexes.map(|index| entry_of(term, index, BODY)).collect()
}

fn state(text: &str) -> Vec<Record> {
    vec![Record::state(
        GROUP,
        Bytes::copy_from_slice(text.as_bytes()),
    )]
}

fn truncate(index: u64) -> Vec<Record> {
    vec![Record::truncate(GROUP, index)]
}

fn base(term: u64, index: u64) -> Vec<Record> {
    vec![Record::base(GROUP, term, index, 1000 + index)]
}

/// Writes and syncs each record. Returns the disk and the places of the records.
fn written(records: &[Vec<Record>]) -> (MemVfs, Vec<(u64, u64)>) {
    let disk = MemVfs::new(1);
    let (mut log, _) = open(&disk).unwrap();
    let mut places = Vec::new();
    for record in records.concat() {
        let bytes = wal::format::record_bytes(record.body.len() as u64);
        log.append(&[record]).unwrap();
        log.sync().unwrap();
        let (segment, end) = log.position();
        places.push((segment, end - bytes));
    }
    (disk, places)
}

/// Flips a bit at `offset` within one of the records, and heals. Returns the log's first index.
fn first_after(
    records: &[Vec<Record>],
    which: usize,
    offset: u64,
    end: SnapshotEnd,
) -> Option<u64> {
    let (disk, places) = written(records);
    let whole = Whole::of(&disk);
    let (segment, start) = places[which];
    disk.flip_bit(&segment_path(segment), start + offset, 0)
        .unwrap();
    whole.check(&disk, end)
}

const IN_HEADER: u64 = 20;
const IN_BODY: u64 = 57;

/// The content of a log before it is damaged.
struct Whole {
    log: GroupLog,
    entries: Vec<Record>,
}

impl Whole {
    fn of(disk: &MemVfs) -> Whole {
        let (log, mut recovery) = open(disk).unwrap();
        let group = recovery.groups.remove(&GROUP).unwrap();
        Whole {
            entries: log.read(GROUP, group.first, u64::MAX, usize::MAX).unwrap(),
            log: group,
        }
    }

    /// Checks that a damaged log is refused and unchanged, or heals without loss. Returns its first
    /// index then.
    fn check(&self, disk: &MemVfs, end: SnapshotEnd) -> Option<u64> {
        let before = image(disk);
        let report = verify_with(disk, dir(), Some(end)).unwrap();
        let read_only =
            ReadOnlyLog::open_with(Arc::new(disk.clone()), dir(), IDENTITY, &[], Some(end));
        let needed = needed_snapshot(disk, dir(), IDENTITY, GROUP);
        assert!(image(disk) == before, "reading has changed the log");
        let opened = heal(disk, end);
        let is_met = needed.is_ok_and(|it| it.is_met_by(end.term, end.index));
        assert_eq!(is_met, opened.is_ok());
        assert_eq!([report.is_intact(), read_only.is_ok()], [opened.is_ok(); 2]);
        let Ok((mut log, recovery)) = opened else {
            assert!(image(disk) == before, "a refused log is not touched");
            return None;
        };
        let first = self.assert_kept(&log, &recovery, end);
        while !log.scrub_next(u64::MAX).unwrap().is_pass_complete {}
        while log.remove_obsolete().unwrap() {}
        drop(log);
        disk.crash(Crash::LoseUnsynced);
        let (mut log, recovery) = heal(disk, end).expect("it heals again");
        assert_eq!(self.assert_kept(&log, &recovery, end), first);

        // The damage leaves with its segment.
        let (term, last) = self.log.last;
        let later = [entries(term, last + 1..=last + 30), base(term, last + 29)];
        log.append(&later.concat()).unwrap();
        while log.remove_obsolete().unwrap() {}
        drop(log);
        let (_, recovery) = open(disk).expect("no damage is left");
        assert_eq!(recovery.groups[&GROUP].state, self.log.state);
        Some(first)
    }

    fn assert_kept(&self, log: &Wal, recovery: &Recovery, end: SnapshotEnd) -> u64 {
        let found = &recovery.groups[&GROUP];
        assert_eq!(found.state, self.log.state);
        assert_eq!(
            (found.last, found.last_stamp),
            (self.log.last, self.log.last_stamp)
        );
        assert!((self.log.first..=end.index + 1).contains(&found.first));
        let (dropped, kept) = self
            .entries
            .split_at((found.first - self.log.first) as usize);
        let base = dropped.last().map(|entry| (entry.term, entry.index));
        assert_eq!(found.base, base.unwrap_or(self.log.base));
        assert!(log.read(GROUP, found.first, u64::MAX, usize::MAX).unwrap() == kept);
        assert!(found.tagged == kept);
        found.first
    }
}

#[test]
fn a_lost_body_heals_up_to_the_last_entry_of_the_snapshot() {
    let log = [state("vote"), entries(1, 1..=9)];
    assert_eq!(first_after(&log, 3, IN_BODY, snapshot(1, 5)), Some(4));
    assert_eq!(first_after(&log, 5, IN_BODY, snapshot(1, 5)), Some(6));
    assert_eq!(first_after(&log, 6, IN_BODY, snapshot(1, 5)), None);
    assert_eq!(first_after(&log, 9, IN_BODY, snapshot(1, 9)), Some(10));
}

#[test]
fn a_record_that_may_be_the_last_vote_does_not_heal() {
    let mut log = vec![
        state("old"),
        entries(1, 1..=3),
        state("vote"),
        entries(1, 4..=9),
    ];
    for (which, offset) in [(4, IN_HEADER), (4, IN_BODY), (6, IN_HEADER)] {
        assert_eq!(first_after(&log, which, offset, snapshot(1, 8)), None);
    }
    log.push(state("newer"));
    assert_eq!(first_after(&log, 4, IN_HEADER, snapshot(1, 8)), Some(5));
}

#[test]
fn a_lost_truncation_brings_no_entry_back() {
    let mut log = vec![entries(1, 1..=9), truncate(6), state("vote")];
    assert_eq!(first_after(&log, 9, IN_HEADER, snapshot(1, 5)), None);
    log.push(entries(2, 6..=7));
    assert_eq!(first_after(&log, 9, IN_HEADER, snapshot(2, 6)), Some(7));
}

/// Writes a log, and flips a bit at `offset` within one of its records.
fn flipped(records: &[Vec<Record>], which: usize, offset: u64) -> MemVfs {
    let (disk, places) = written(records);
    let (segment, start) = places[which];
    disk.flip_bit(&segment_path(segment), start + offset, 0)
        .unwrap();
    disk
}

/// Checks that a snapshot replaces all entries, keeps the vote, and lets the log go on.
fn assert_emptied(disk: &MemVfs, end: SnapshotEnd) {
    let (id, next) = ((end.term, end.index), end.index + 1);
    let (log, _) =
        ReadOnlyLog::open_with(Arc::new(disk.clone()), dir(), IDENTITY, &[], Some(end)).unwrap();
    assert!(
        log.read(GROUP, next, u64::MAX, usize::MAX)
            .unwrap()
            .is_empty()
    );
    let (mut log, recovery) = heal(disk, end).unwrap();
    let found = &recovery.groups[&GROUP];
    assert_eq!((found.base, found.last, found.tagged.len()), (id, id, 0));
    assert!(found.state.as_ref().unwrap().starts_with(b"vote"));
    let later = entries(end.term, next..=next + 25);
    log.append(&later).unwrap();
    log.sync().unwrap();
    drop(log);
    let (log, _) = heal(disk, end).unwrap();
    assert!(log.read(GROUP, next, u64::MAX, usize::MAX).unwrap() == later);
}

#[test]
fn entries_that_may_continue_the_snapshot_are_not_dropped() {
    let log = [entries(1, 1..=5), entries(3, 6..=8), state("vote")];
    assert_eq!(first_after(&log, 4, IN_HEADER, snapshot(2, 5)), None);
    assert_eq!(first_after(&log, 6, IN_BODY, snapshot(3, 6)), None);
    // The truncation makes a lost entry the last one, so no term is known to be later.
    let log = [entries(2, 1..=8), truncate(6), state("vote")];
    assert_eq!(first_after(&log, 6, IN_BODY, snapshot(2, 3)), None);
}

#[test]
fn a_snapshot_that_the_log_does_not_continue_empties_it() {
    let log = [entries(1, 1..=5), entries(3, 6..=8), state("vote")];
    assert_emptied(&flipped(&log, 4, IN_BODY), snapshot(2, 5));
    for offset in [IN_HEADER, IN_BODY] {
        assert_emptied(&flipped(&log, 1, offset), snapshot(2, 5));
        assert_emptied(&flipped(&log, 6, offset), snapshot(3, 20));
        assert_emptied(&flipped(&log, 6, offset), snapshot(4, 3));
    }
}

#[test]
fn a_snapshot_that_contradicts_the_base_does_not_heal() {
    let log = [entries(1, 1..=9), base(1, 5), state("vote")];
    assert!(heal(&flipped(&log, 2, IN_BODY), snapshot(2, 5)).is_err());
}

#[test]
fn a_crash_at_any_step_of_emptying_keeps_the_vote() {
    // 21 entries and the vote fill the first segment, so the base needs another.
    for (last, end) in [
        (15, snapshot(1, 30)),
        (21, snapshot(1, 30)),
        (21, snapshot(2, 3)),
    ] {
        let log = [entries(1, 1..=last), state("vote")];
        for (offset, how) in [(IN_HEADER, Crash::LoseUnsynced), (IN_BODY, Crash::Torn)] {
            for step in 1.. {
                let disk = flipped(&log, 9, offset);
                disk.halt_at_operation(disk.operations() + step);
                if let Ok((mut log, _)) = heal(&disk, end) {
                    while log.remove_obsolete().is_ok_and(|more| more) {}
                }
                if disk.halted_in().is_none() {
                    break;
                }
                disk.crash(how);
                assert_emptied(&disk, end);
            }
        }
    }
}

/// Puts the first segment of another disk into a directory of this one.
fn beside(disk: &MemVfs, other: &MemVfs) -> &'static Path {
    let from = Path::new("/other");
    vfs::create_dir_durable(disk, from).unwrap();
    let mut file = disk
        .create(&from.join(wal::format::segment_name(1)))
        .unwrap();
    file.write_all_at(0, &other.contents(&segment_path(1)).unwrap())
        .unwrap();
    file.sync_data().unwrap();
    disk.sync_dir(from).unwrap();
    from
}

#[test]
fn another_damaged_log_fills_an_entry_despite_a_crash_at_any_step() {
    let log = [state("vote"), entries(1, 1..=9)];
    let segment = |disk: &MemVfs| disk.contents(&segment_path(1)).unwrap();
    let whole = segment(&written(&log).0);
    let in_padding = 56 + BODY as u64;
    for offset in [IN_BODY, in_padding] {
        for step in 1.. {
            let disk = flipped(&log, 5, offset);
            let from = beside(&disk, &flipped(&log[1..], 2, IN_HEADER));
            let damaged = segment(&disk);
            disk.halt_at_operation(disk.operations() + step);
            let filled = fill_entries(&disk, dir(), from);
            disk.crash(Crash::Torn);
            if let Ok(count) = filled {
                assert!(count == 1 && segment(&disk) == whole);
                break;
            }
            assert!([&whole, &damaged].contains(&&segment(&disk)), "step {step}");
            fill_entries(&disk, dir(), from).unwrap();
            assert!(
                segment(&disk) == whole && open(&disk).is_ok(),
                "step {step}"
            );
        }
    }
}

#[test]
fn an_entry_of_another_term_or_content_fills_nothing() {
    let lost = entry_of(1, 5, BODY);
    let body = Bytes::from(vec![0xee; BODY]);
    for other in [
        Record {
            term: 2,
            ..lost.clone()
        },
        Record { body, ..lost },
    ] {
        let disk = flipped(&[entries(1, 1..=9)], 4, IN_BODY);
        let from = beside(&disk, &written(&[vec![other]]).0);
        assert_eq!(fill_entries(&disk, dir(), from).unwrap(), 0);
    }
}

#[test]
fn a_log_of_several_groups_does_not_heal() {
    let other = vec![Record::state(GROUP + 1, Bytes::new())];
    let log = [other, entries(1, 1..=9)];
    assert_eq!(first_after(&log, 2, IN_BODY, snapshot(1, 5)), None);
}

/// Returns a log of several segments with every kind of record, and a snapshot in its last segment.
fn eventful() -> (MemVfs, Vec<(u64, u64)>, SnapshotEnd) {
    let (disk, places) = written(&[
        state("first"),
        entries(1, 1..=12),
        truncate(10),
        state("second"),
        entries(2, 10..=22),
        base(2, 11),
        base(3, 30),
        entries(3, 31..=52),
        truncate(40),
        state("third"),
        entries(4, 40..=55),
        base(3, 35),
        entries(4, 56..=62),
        state("last"),
        entries(4, 63..=64),
    ]);
    (disk, places, snapshot(4, 60))
}

#[test]
fn no_damage_anywhere_costs_a_record_that_the_snapshot_lacks() {
    let (disk, places, end) = eventful();
    let (whole, files) = (Whole::of(&disk), image(&disk));
    // The records of the entries 60 and 64. The last one has no proof that it was durable.
    let (covered, last) = (places[places.len() - 6], places[places.len() - 1]);
    assert!(covered.0 == last.0 && last.0 > 3);
    let (mut healed, mut refused) = (0, 0);
    for (segment, offset) in
        (1..=last.0).flat_map(|it| (0..8192).step_by(52).map(move |at| (it, at)))
    {
        for zeros in [0, 512, 3000] {
            let zeros = zeros.min(8192 - offset);
            if (segment, offset + zeros) >= last {
                continue;
            }
            let disk = MemVfs::new(1);
            restore(&disk, &files);
            let path = segment_path(segment);
            match zeros {
                0 => disk.flip_bit(&path, offset, 3).unwrap(),
                _ => disk
                    .overwrite(&path, offset, &vec![0; zeros as usize])
                    .unwrap(),
            }
            let first = whole.check(&disk, end);
            let is_covered =
                (segment, offset + zeros) < covered && (segment < last.0 || offset >= 512);
            assert!(
                first.is_some() || zeros > 0 || !is_covered,
                "{segment}:{offset}"
            );
            (healed, refused) = (
                healed + u32::from(first.is_some()),
                refused + u32::from(first.is_none()),
            );
        }
    }
    assert!(healed > 1_000 && refused > 50, "{healed}, {refused}");
}

#[test]
fn a_missing_or_short_segment_heals_unless_it_is_needed() {
    let (disk, places, end) = eventful();
    let (whole, files) = (Whole::of(&disk), image(&disk));
    let last = places.last().unwrap().0;
    for segment in 1..=last {
        let disk = MemVfs::new(1);
        restore(&disk, &files);
        disk.open(&segment_path(segment))
            .unwrap()
            .truncate(4096)
            .unwrap();
        assert_eq!(whole.check(&disk, end).is_some(), segment < last);
    }
    let disk = MemVfs::new(1);
    restore(&disk, &files);
    disk.remove(&segment_path(last - 1)).unwrap();
    assert_eq!(whole.check(&disk, snapshot(3, 35)), None);
    assert!(whole.check(&disk, end).is_some());
}

#[test]
fn a_crash_at_any_step_of_healing_loses_nothing() {
    let (disk, places, end) = eventful();
    let (whole, files) = (Whole::of(&disk), image(&disk));
    for (segment, offset) in [places[places.len() - 8], (3, 0)] {
        for step in 1.. {
            let disk = MemVfs::new(step);
            restore(&disk, &files);
            disk.flip_bit(&segment_path(segment), offset + IN_HEADER, 0)
                .unwrap();
            disk.halt_at_operation(disk.operations() + step);
            if let Ok((mut log, _)) = heal(&disk, end) {
                while log.remove_obsolete().is_ok_and(|more| more) {}
            }
            let is_done = disk.halted_in().is_none();
            disk.crash(Crash::LoseUnsynced);
            if is_done {
                assert!(step > 5);
                break;
            }
            assert!(whole.check(&disk, end).is_some(), "step {step}");
        }
    }
}
