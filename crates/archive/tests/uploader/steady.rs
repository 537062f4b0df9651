//! One leader and a store that works: when it uploads, and what it deletes.

use std::rc::Rc;

use archive::{Config, Kind, Point, Segment, State};
use raft::NodeId;

use super::rig::{Cluster, ENTRY_BYTES, TICK_MS};

fn count(cluster: &Cluster, is_snapshot: bool) -> usize {
    let store = cluster.store.borrow();
    let kinds = store.objects.values().map(|(name, _)| name.kind);
    kinds
        .filter(|kind| (*kind == Kind::Snapshot) == is_snapshot)
        .count()
}

#[test]
fn steady_writes_make_a_segment_every_two_seconds_that_ends_with_a_hash() {
    let mut cluster = Cluster::running(Config::default());
    let before = count(&cluster, false);
    for _ in 0..200 {
        cluster.write_for_ms(100, 1);
        assert!((0..3).all(|at| cluster.status(at).lag_ms <= 2_200));
    }
    assert_eq!(count(&cluster, false) - before, 9);
    cluster.catch_up();
    for (name, bytes) in cluster.store.borrow().objects.values() {
        if name.kind != Kind::Snapshot {
            let checks = Segment::decode(name, bytes).expect("a segment").checks;
            assert_eq!(checks.last().map(|it| it.index), Some(name.last.index()));
        }
    }
    for status in (0..3).map(|at| cluster.status(at)) {
        assert_eq!((status.state, status.lag_ms), (State::Running, 0));
        assert_eq!((status.uploader, status.gap), (Some(NodeId(0)), None));
        assert_eq!(status.spans, cluster.spans());
    }
}

#[test]
fn an_idle_cluster_only_lists() {
    let mut cluster = Cluster::running(Config::default());
    let (requests, listings) = (cluster.requests(), cluster.status(0).counters.listings);
    cluster.run_ms(300_000);
    assert_eq!(cluster.requests() - requests, 1);
    assert_eq!(cluster.status(0).counters.listings - listings, 1);
    assert_eq!(cluster.nodes[0].snapshots_asked, 1);
    assert_eq!(cluster.status(1).lag_ms, 0);
    // The lag counts from the next entry, not from the last one.
    cluster.write(1);
    cluster.run_ms(500);
    assert_eq!(cluster.status(1).lag_ms, 500);
}

#[test]
fn a_backlog_shrinks_under_a_load_of_two_segments_per_round_trip() {
    let segment_bytes = 10 * ENTRY_BYTES;
    let mut cluster = Cluster::running(Config {
        segment_bytes,
        ..Config::default()
    });
    cluster.store.borrow_mut().latency_ms = 5 * TICK_MS;
    cluster.write(1_000);
    cluster.write_for_ms(5_000, 4);
    assert!(cluster.status(0).lag_ms < 300, "{:?}", cluster.status(0));
    cluster.catch_up();
}

#[test]
fn segments_do_not_wait_for_a_slow_first_snapshot() {
    let mut cluster = Cluster::new(Config::default(), Rc::default());
    cluster.store.borrow_mut().snapshot_latency_ms = 30_000;
    for _ in 0..5 {
        cluster.write_for_ms(3_000, 1);
        cluster.run_ms(2_500);
        assert_eq!(cluster.nodes[1].uploader.end(), cluster.last().index());
        cluster.compact(0);
        let status = cluster.status(1);
        assert_eq!((status.state, status.spans), (State::Starting, vec![]));
        assert_eq!(status.lag_ms, cluster.now_ms);
    }
    cluster.catch_up();
    let counters = cluster.status(0).counters;
    assert_eq!((counters.timelines, counters.snapshots), (1, 1));
}

#[test]
fn a_long_log_gets_the_next_snapshot_that_the_node_takes_anyway() {
    let mut cluster = Cluster::running(Config {
        snapshot_log_bytes_min: 20_000,
        ..Config::default()
    });
    cluster.compact(0);
    cluster.write(1);
    cluster.catch_up();
    assert_eq!(count(&cluster, true), 1);
    cluster.write_for_ms(30_000, 2);
    cluster.catch_up();
    assert_eq!(count(&cluster, true), 2);
    assert_eq!(cluster.nodes[0].snapshots_asked, 1);
    assert_eq!(cluster.spans().len(), 1);
}

#[test]
fn retention_keeps_every_time_within_keep_and_leaves_an_idle_cluster_one_snapshot() {
    let keep_ms = 20_000;
    let mut cluster = Cluster::running(Config {
        keep_ms: Some(keep_ms),
        ..Config::default()
    });
    cluster.write_for_ms(keep_ms + 1_000, 1);
    for _ in 0..60 {
        cluster.write_for_ms(1_000, 1);
        let horizon = Point::TimeMs(cluster.time_ms() - keep_ms);
        let catalog = cluster.store.borrow().catalog();
        assert!(!catalog.plan(horizon, None).expect("a plan").ends_early);
        assert!(count(&cluster, true) <= 3);
    }
    cluster.run_ms(3 * keep_ms);
    assert_eq!((count(&cluster, true), count(&cluster, false)), (1, 0));
    assert_eq!(cluster.spans()[0].from, cluster.last());
    assert_eq!(cluster.status(2).spans, cluster.spans());
    let snapshots = cluster.nodes[0].snapshots_asked;
    cluster.run_ms(3 * keep_ms);
    assert_eq!(cluster.nodes[0].snapshots_asked, snapshots);
}

#[test]
fn a_stop_uploads_the_tail_at_once() {
    let mut cluster = Cluster::running(Config::default());
    cluster.write(5);
    cluster.nodes[0].uploader.begin_stop(cluster.now_ms);
    assert!(cluster.nodes[0].uploader.is_flushing(&cluster.view(0)));
    cluster.run_ms(2 * TICK_MS);
    assert!(!cluster.nodes[0].uploader.is_flushing(&cluster.view(0)));
    assert_eq!(cluster.spans()[0].to, cluster.last());
}

#[test]
fn a_cut_report_is_dropped_and_a_longer_one_is_taken() {
    let mut cluster = Cluster::running(Config::default());
    cluster.now_ms += 1_000;
    let view = cluster.view(0);
    let report = cluster.nodes[0].uploader.poll(&view).report.expect("due");
    cluster.restart();
    let uploader = &mut cluster.nodes[1].uploader;
    for length in 0..report.len() {
        uploader.on_report(view.now_ms, NodeId(0), &report[..length]);
        assert_eq!(uploader.end().0, 0);
    }
    uploader.on_report(view.now_ms, NodeId(0), &[&report[..], b"more"].concat());
    assert_eq!(uploader.end(), view.applied);
}
