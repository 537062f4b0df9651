use archive::{Counters, Span, State, TimelineId};
use raft::{Entry, EntryId, EntryKind, WriteId};
use wal::Record;

use super::*;
use crate::judges::invariants::state_hash::StateHash;
use crate::judges::made_up::{MadeUp, view};

const NODE: NodeId = NodeId(1);

/// Entry `index` has the time `100 * index`.
fn entry(index: u64) -> Entry {
    Entry {
        id: EntryId::new(1, index),
        kind: EntryKind::Noop,
        time_ms: 100 * index,
        payload: Bytes::from(vec![7; 100]),
    }
}

fn at(index: u64) -> Position {
    Position::of(&entry(index))
}

fn records(last: u64) -> Vec<Record> {
    let entries = (1..=last).map(entry);
    let record =
        |it: Entry| Record::entry(1, 1, it.id.index.0, it.kind as u8, it.time_ms, it.payload);
    entries.map(record).collect()
}

/// Returns a shadow in which 20 entries are committed, and one more is not.
fn shadow() -> Shadow {
    let mut made_up = MadeUp::new(1, StateHash::default());
    made_up.hand(1, 1, &records(21));
    made_up.persist(1, 1);
    made_up.step(1, view(1, 21, 20));
    made_up.shadow
}

/// Returns a judge whose horizon lies just after entry 10.
fn judge() -> ArchiveJudge {
    let mut judge = ArchiveJudge::new(Config {
        keep_ms: Some(950),
        log_bytes_max: 1_000,
        ..Config::default()
    });
    judge.note_time(2_000);
    judge
}

fn snapshot(number: u64, last: u64) -> Name {
    let origin = Origin::default();
    Name {
        timeline: TimelineId { origin, number },
        kind: Kind::Snapshot,
        last: at(last),
        checksum: 0,
    }
}

fn segment(number: u64, first: u64, last: u64) -> Name {
    let first = LogIndex(first);
    Name {
        kind: Kind::Segment { first },
        ..snapshot(number, last)
    }
}

fn contents(names: &[Name]) -> Contents {
    let mut contents = Contents::default();
    for name in names {
        contents.put(*name, Bytes::new());
    }
    contents
}

fn ranges(names: &[Name]) -> Vec<Range> {
    contents(names).ranges(Origin::default())
}

#[track_caller]
fn assert_fires<T: std::fmt::Debug>(result: Result<T, Violation>, part: &str) {
    let violation = result.expect_err("a violation");
    assert!(violation.detail.contains(part), "{violation}");
}

#[test]
fn a_range_needs_a_snapshot_and_an_unbroken_log_of_its_own_timeline() {
    let ranges = ranges(&[
        snapshot(1, 2),
        segment(1, 3, 5),
        segment(1, 4, 6),
        segment(2, 7, 7),
        segment(1, 8, 12),
        snapshot(1, 10),
    ]);
    let ends: Vec<_> = ranges.iter().map(|it| (it.from, it.to)).collect();
    assert_eq!(ends, [(2, 6), (10, 12)]);
    let gap = judge().gap(&ranges, &shadow());
    assert_eq!(gap, None, "it lies before the horizon");
    assert_eq!(newest_hole(&ranges), Some((6, 10)));
}

#[test]
fn an_object_has_committed_entries_and_never_changes() {
    let (mut judge, shadow) = (judge(), shadow());
    let mut send = |entries: Vec<Entry>| {
        let (name, bytes) = Segment {
            timeline: TimelineId::default(),
            previous: at(19),
            entries,
            checks: Vec::new(),
        }
        .encode();
        judge.object_sent(name, &bytes, &shadow)
    };
    assert_eq!(send(vec![entry(20)]), Ok(()));
    assert_fires(send(vec![entry(20), entry(21)]), "holds 21");
    let payload = Bytes::new();
    assert_fires(
        send(vec![Entry {
            payload,
            ..entry(20)
        }]),
        "holds 20",
    );
    let mut send = |last, bytes| judge.object_sent(snapshot(1, last), &Bytes::from(bytes), &shadow);
    assert_eq!([send(5, "a"), send(5, "a")], [Ok(()), Ok(())]);
    assert_fires(send(5, "b"), "had other bytes");
    assert_fires(send(21, "a"), "not committed");
}

#[test]
fn a_deletion_takes_only_own_objects_that_no_restore_needs() {
    let mut foreign = snapshot(1, 2);
    foreign.timeline.origin.shard = 2;
    let (old, base, log) = (snapshot(1, 2), snapshot(1, 8), segment(1, 7, 20));
    let all = [old, segment(1, 3, 6), base, log, foreign];
    let delete = |names: &[Name]| judge().delete(names, &mut contents(&all), &shadow());
    assert_eq!(delete(&all[..2]), Ok(2));
    assert_fires(delete(&[old, base]), "loses the state after 10");
    assert_fires(delete(&[log]), "loses the state after 10");
    assert_fires(delete(&[foreign]), "foreign");
    assert_eq!(judge().leftover(&contents(&all), 1_050), Some(old));
    assert_eq!(judge().leftover(&contents(&all[2..]), 1_050), None);
}

#[test]
fn a_reported_span_is_restorable_from_the_horizon_on() {
    let ranges = ranges(&[snapshot(0, 10), segment(0, 11, 15), snapshot(1, 16)]);
    let report = |from, to| {
        let status = Status {
            state: State::Running,
            uploader: None,
            timeline: None,
            spans: vec![Span {
                timeline: TimelineId::default(),
                from: at(from),
                to: at(to),
            }],
            lag_ms: 0,
            held_bytes: 0,
            gap: None,
            error: None,
            counters: Counters::default(),
        };
        judge().reported(NODE, &status, &ranges, &shadow())
    };
    assert_eq!(report(2, 15), Ok(()));
    assert_fires(report(10, 16), "the state after 16 is not");
}

#[test]
fn only_the_bound_or_an_excuse_lets_a_node_drop_what_the_archive_lacks() {
    let cut = |end, base, may_drop| {
        let (mut judge, mut records) = (judge(), records(20));
        judge.note_stored(&segment(1, 3, end));
        records.push(Record::base(1, 1, base, 0));
        let write = Write {
            id: WriteId(1),
            records,
            sync: true,
        };
        judge.handed(NODE, &write, may_drop, &shadow())
    };
    assert_eq!(
        [cut(18, 18, false), cut(18, 19, true), cut(3, 5, false)],
        [Ok(()), Ok(()), Ok(())]
    );
    assert_fires(cut(18, 19, false), "drops its log up to 19");
}

#[test]
fn a_timeline_begins_only_if_the_log_does_not_reach_the_archive() {
    let mut judge = judge();
    judge.note_listing(NODE, Origin::default(), &contents(&[snapshot(1, 5)]));
    let mut begin = |base| judge.timeline_begun(NODE, LogIndex(base), LogIndex(20));
    assert_eq!(begin(5), Ok(true));
    assert_fires(begin(4), "the archive ended at 5");
}
