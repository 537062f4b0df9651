//! Plans of restores, and retention, for a given listing.

use archive::{Catalog, Kind, Name, Object, Origin, Plan, PlanError, Point, Position, TimelineId};
use proptest::prelude::*;
use raft::{EntryId, LogIndex};

const FIRST: TimelineId = timeline(1, 1);
const SECOND: TimelineId = timeline(1, 2);
const FOREIGN: TimelineId = timeline(2, 3);

const fn timeline(cluster: u64, number: u64) -> TimelineId {
    let origin = Origin {
        cluster,
        history: 7,
        shard: 1,
    };
    TimelineId { origin, number }
}

/// Entry N has the time 10 × N.
fn object(timeline: TimelineId, kind: Kind, last: u64) -> Object {
    let last = Position {
        id: EntryId::new(1, last),
        time_ms: last * 10,
    };
    let name = Name {
        timeline,
        kind,
        last,
        checksum: 0,
    };
    Object { name, bytes: 1 }
}

fn snapshot(timeline: TimelineId, last: u64) -> Object {
    object(timeline, Kind::Snapshot, last)
}

fn segment(timeline: TimelineId, first: u64, last: u64) -> Object {
    let first = LogIndex(first);
    object(timeline, Kind::Segment { first }, last)
}

/// Entries 5 to 30 with overlaps, and after a gap entries 50 to 60.
fn listing() -> Vec<Object> {
    vec![
        segment(FIRST, 21, 30),
        snapshot(FIRST, 18),
        segment(FIRST, 6, 8),
        segment(FIRST, 6, 10),
        segment(FIRST, 9, 20),
        segment(FIRST, 11, 12),
        snapshot(FIRST, 5),
        snapshot(SECOND, 50),
        segment(SECOND, 51, 60),
    ]
}

fn catalog(objects: &[Object]) -> Catalog {
    objects.iter().copied().collect()
}

fn spans(objects: &[Object]) -> Vec<(u64, u64)> {
    let spans = catalog(objects).spans().into_iter();
    spans
        .map(|it| (it.from.index().0, it.to.index().0))
        .collect()
}

/// Returns the last entry of each object in a plan.
fn ends(plan: Plan) -> Vec<u64> {
    let objects = std::iter::once(plan.snapshot).chain(plan.segments);
    objects.map(|object| object.name.last.index().0).collect()
}

#[test]
fn a_span_needs_a_snapshot_and_ends_at_a_hole() {
    assert_eq!(spans(&listing()), [(5, 30), (50, 60)]);
    let mut objects = listing();
    objects.retain(|it| ![segment(FIRST, 9, 20), snapshot(SECOND, 50)].contains(it));
    assert_eq!(spans(&objects), [(5, 12), (18, 18)]);
}

#[test]
fn a_plan_begins_with_the_newest_snapshot_before_the_point() {
    let catalog = catalog(&listing());
    for (point, expected, ends_early) in [
        (Point::Before(LogIndex(6)), &[5, 10, 20, 30][..], false),
        (Point::Before(LogIndex(18)), &[5, 10, 20, 30], false),
        (Point::Before(LogIndex(19)), &[18, 20, 30], false),
        (Point::Before(LogIndex(31)), &[18, 20, 30], false),
        (Point::TimeMs(180), &[5, 10, 20, 30], false),
        (Point::TimeMs(181), &[18, 20, 30], false),
        (Point::TimeMs(600), &[50, 60], false),
        (Point::TimeMs(601), &[50, 60], true),
        (Point::Latest, &[50, 60], false),
    ] {
        let plan = catalog.plan(point, None).expect("a plan");
        assert_eq!(plan.ends_early, ends_early, "{point:?}");
        assert_eq!(ends(plan), expected, "{point:?}");
    }
}

#[test]
fn a_point_outside_the_spans_is_refused() {
    let catalog = catalog(&listing());
    let indexes = [0, 5, 32, 50, 62, u64::MAX].map(|index| Point::Before(LogIndex(index)));
    for point in indexes.into_iter().chain([50, 301, 500].map(Point::TimeMs)) {
        let outside = PlanError::Outside(catalog.spans());
        assert_eq!(catalog.plan(point, None), Err(outside), "{point:?}");
    }
    assert_eq!(catalog.plan(Point::Latest, Some(9)), Err(PlanError::Empty));
}

#[test]
fn the_caller_chooses_among_clusters_and_among_forks() {
    for (other, point) in [
        (snapshot(FOREIGN, 99), Point::Latest),
        (snapshot(timeline(1, 3), 20), Point::Before(LogIndex(21))),
    ] {
        let catalog = catalog(&[listing(), vec![other]].concat());
        let refused = catalog.plan(point, None);
        assert!(matches!(refused, Err(PlanError::Ambiguous(_))), "{point:?}");
        let chosen = catalog.plan(point, Some(3)).expect("a plan");
        assert_eq!(chosen.snapshot, other);
    }
}

#[test]
fn only_a_snapshot_before_the_horizon_frees_objects() {
    let foreign = [snapshot(FOREIGN, 1), snapshot(FOREIGN, 2)];
    let catalog = catalog(&[&listing()[..], &foreign].concat());
    let expired = |current, horizon_ms| -> Vec<u64> {
        let names = catalog.expired(current, horizon_ms).into_iter();
        names.map(|name| name.last.index().0).collect()
    };
    assert_eq!(expired(SECOND, 180), [0; 0]);
    assert_eq!(expired(SECOND, 181), [5, 10, 8, 12]);
    assert_eq!(expired(SECOND, 500), [5, 10, 8, 12]);
    assert_eq!(expired(SECOND, u64::MAX), [5, 18, 10, 8, 20, 12, 30]);
    assert_eq!(expired(FIRST, u64::MAX), [5, 10, 8, 12]);
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: prop::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn a_deletion_by_a_partial_listing_keeps_every_later_restore(
        seen in prop::sample::subsequence(listing(), 0..=9),
        horizon_ms in 0..700_u64,
    ) {
        let expired = catalog(&seen).expired(SECOND, horizon_ms);
        let mut left = listing();
        left.retain(|object| !expired.contains(&object.name));
        let (before, after) = (catalog(&listing()), catalog(&left));
        for point in (horizon_ms..=700).map(Point::TimeMs).chain([Point::Latest]) {
            let objects = |catalog: &Catalog| catalog.plan(point, None).ok().map(ends);
            prop_assert_eq!(objects(&after), objects(&before));
        }
    }
}

#[test]
fn a_later_era_wins_although_the_old_region_has_written_last() {
    let mut objects = vec![snapshot(SECOND, 20), segment(SECOND, 21, 30)];
    for object in &mut objects {
        object.name.last.id.term = raft::Term::first_of(1);
    }
    objects.extend([
        snapshot(FIRST, 5),
        segment(FIRST, 6, 60),
        snapshot(FIRST, 50),
    ]);
    let catalog = catalog(&objects);
    let chosen = |point, number| catalog.plan(point, number).map(|it| it.span.timeline);
    for point in [Point::Latest, Point::TimeMs(250), Point::TimeMs(550)] {
        assert_eq!(chosen(point, None), Ok(SECOND));
        assert_eq!(chosen(point, Some(FIRST.number)), Ok(FIRST));
    }
    assert_eq!(chosen(Point::TimeMs(100), None), Ok(FIRST));
    assert_eq!(catalog.last_successor().map(|it| it.timeline), Ok(SECOND));
    assert_eq!(catalog.expired(FIRST, 550), [snapshot(FIRST, 5).name]);
}
