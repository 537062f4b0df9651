//! Changes of leader, restarts, and copies of a cluster.

use std::rc::Rc;

use archive::{Config, Gap, Role, State};
use raft::NodeId;

use super::rig::{Cluster, ENTRY_BYTES, Mode, TICK_MS};

fn running() -> Cluster {
    Cluster::running(Config::default())
}

#[test]
fn a_new_leader_continues_at_once() {
    let mut cluster = running();
    cluster.write(5);
    cluster.elect(1);
    cluster.run_ms(2 * TICK_MS);
    assert_eq!(cluster.spans().len(), 1);
    assert_eq!(cluster.spans()[0].to, cluster.last());
    cluster.catch_up();
    assert_eq!(cluster.status(0).uploader, Some(NodeId(1)));
    assert_eq!(cluster.nodes[1].snapshots_asked, 0);
}

#[test]
fn a_new_leader_whose_log_begins_too_late_leaves_a_gap_that_stays_visible() {
    let mut cluster = running();
    let from_ms = cluster.last().time_ms;
    cluster.write_for_ms(500, 1);
    cluster.compact(1);
    cluster.elect(1);
    cluster.catch_up();
    let to_ms = cluster.spans()[1].from.time_ms;
    let gap = Some(Gap { from_ms, to_ms });
    assert_eq!(cluster.status(1).gap, gap);
    cluster.elect(2);
    cluster.catch_up();
    assert_eq!(cluster.status(2).gap, gap);
    cluster.restart();
    cluster.catch_up();
    assert_eq!((cluster.status(1).gap, cluster.spans().len()), (gap, 2));
}

#[test]
fn a_follower_keeps_the_tip_while_the_leader_searches() {
    let mut cluster = running();
    cluster.set_mode(Mode::Absent);
    cluster.write(5);
    cluster.compact(1);
    cluster.elect(1);
    cluster.run_ms(5_000);
    assert_eq!(cluster.status(2).state, State::Failing);
    cluster.set_mode(Mode::Works);
    cluster.elect(2);
    cluster.catch_up();
    assert_eq!(cluster.spans().len(), 1);
}

#[test]
fn a_new_leader_supplies_the_first_snapshot_that_the_old_one_did_not() {
    let mut cluster = Cluster::new(Config::default(), Rc::default());
    cluster.store.borrow_mut().snapshot_latency_ms = 10_000;
    cluster.write_for_ms(3_000, 1);
    let timeline = cluster.status(0).timeline.expect("a timeline");
    cluster.nodes[0].open.clear();
    cluster.elect(1);
    cluster.catch_up();
    assert_eq!(cluster.status(1).timeline, Some(timeline));
}

#[test]
fn answers_that_arrive_after_a_change_of_role_do_no_harm() {
    let mut cluster = running();
    cluster.store.borrow_mut().latency_ms = 700;
    for leader in [1, 0, 1, 2, 0, 2, 0, 1] {
        cluster.elect(leader);
        cluster.write_for_ms(300, 1);
    }
    cluster.catch_up();
    cluster.run_ms(5_000);
    assert_eq!(cluster.spans().len(), 1);
    assert_eq!(cluster.status(1).error, None);
}

#[test]
fn a_deposed_leader_that_sees_later_entries_begins_no_timeline() {
    let mut cluster = Cluster::running(Config {
        keep_ms: Some(100_000),
        ..Config::default()
    });
    cluster.write(5);
    cluster.nodes[0].cut_off_at = Some(cluster.last().index());
    cluster.elect(1);
    cluster.write_for_ms(30_000, 1);
    cluster.catch_up();
    assert_eq!(cluster.status(0).timeline, None);
    assert_eq!(cluster.store.borrow().catalog().timelines().count(), 1);
}

#[test]
fn a_leader_without_a_quorum_uploads_what_it_has_applied() {
    let mut cluster = running();
    cluster.write(5);
    cluster.nodes[0].role = Role::Undecided;
    cluster.run_ms(3_100);
    assert_eq!(cluster.spans()[0].to, cluster.last());
    assert!((0..3).all(|at| cluster.status(at).state == State::NoUploader));
}

#[test]
fn a_restart_finds_its_timeline_by_an_entry_or_by_a_snapshot() {
    let mut cluster = running();
    for is_compacted in [false, true] {
        if is_compacted {
            cluster.compact(0);
        }
        cluster.write_for_ms(500, 1);
        cluster.restart();
        assert_eq!(cluster.nodes[1].uploader.end().0, 0);
        cluster.catch_up();
        assert_eq!(cluster.spans().len(), 1);
    }
    assert_eq!(cluster.nodes[0].snapshots_asked, 1);
}

/// Returns a cluster with two timelines of many pages each. A whole listing takes a minute.
fn with_long_archive() -> Cluster {
    let mut cluster = Cluster::running(Config {
        segment_bytes: ENTRY_BYTES,
        ..Config::default()
    });
    for _ in 0..2 {
        cluster.write(5);
        cluster.compact(0);
        cluster.catch_up();
        cluster.write(400);
        cluster.catch_up();
    }
    cluster.store.borrow_mut().listing_latency_ms = 60_000;
    cluster
}

#[test]
fn the_lag_holds_after_a_restart_however_long_the_listing_is() {
    for has_hole in [false, true] {
        let mut cluster = with_long_archive();
        let count = cluster.spans().len();
        if has_hole {
            let lost = cluster.last().index().0 - 2;
            let objects = &mut cluster.store.borrow_mut().objects;
            objects.retain(|_, (name, _)| name.last.index().0 != lost);
        }
        cluster.restart();
        for _ in 0..30 {
            cluster.write(1);
            cluster.run_ms(2_500);
            assert_eq!(cluster.spans()[count - 1].to, cluster.last());
            assert_eq!(cluster.status(0).error, None);
        }
        cluster.catch_up();
        assert_eq!(cluster.spans().len(), count);
        assert!(cluster.store.borrow().tail_pages <= 14);
    }
}

#[test]
fn directories_that_were_rolled_back_take_no_shortcut() {
    for rewritten in [0, 10] {
        let mut cluster = with_long_archive();
        let old = cluster.spans();
        cluster.log.truncate(cluster.log.len() - 5);
        cluster.restart();
        cluster.write(rewritten);
        cluster.run_ms(30_000);
        assert_eq!(cluster.spans(), old);
        cluster.catch_up();
        assert_eq!(cluster.spans()[..old.len()], old);
    }
}

#[test]
fn directories_that_were_rolled_back_begin_a_new_timeline() {
    // The log stays shorter than the archive, or reaches its end in the same term at another time.
    for rewritten in [0, 10] {
        let mut cluster = running();
        let (length, term) = (cluster.log.len(), cluster.term);
        cluster.restart();
        cluster.write(5);
        cluster.catch_up();
        let old = cluster.spans()[0];
        cluster.log.truncate(length);
        cluster.term = term;
        cluster.restart();
        cluster.write(rewritten);
        cluster.catch_up();
        assert_eq!((cluster.spans().len(), cluster.spans()[0]), (2, old));
    }
}

#[test]
fn two_copies_of_a_cluster_leave_the_timeline_that_they_share() {
    let config = Config {
        keep_ms: Some(100_000),
        ..Config::default()
    };
    let mut first = Cluster::running(config);
    let shared = first.status(0).timeline;
    let mut copy = Cluster::new(config, Rc::clone(&first.store));
    (copy.log, copy.term, copy.now_ms) = (first.log.clone(), first.term, first.now_ms);
    copy.restart();
    for _ in 0..30 {
        copy.write_for_ms(1_000, 1);
        first.write_for_ms(1_000, 2);
    }
    first.catch_up();
    copy.catch_up();
    let timelines = [first.status(0).timeline, copy.status(0).timeline];
    assert!(timelines[0] != timelines[1] && !timelines.contains(&shared));
    assert_eq!(first.store.borrow().catalog().timelines().count(), 3);
}

#[test]
fn a_directory_that_the_nodes_do_not_share_gets_a_snapshot_after_a_takeover() {
    let mut cluster = running();
    cluster.store = Rc::default();
    cluster.elect(1);
    cluster.run_ms(1_000);
    cluster.catch_up();
    let error = cluster.status(2).error.expect("an error");
    assert!(error.text.contains("share the address"), "{error:?}");
}
