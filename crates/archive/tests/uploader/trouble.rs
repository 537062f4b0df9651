//! Stores that fail or lose objects.

use std::rc::Rc;

use archive::{Config, Gap, Kind, State};

use super::rig::{Cluster, ENTRY_BYTES, Mode, TICK_MS};

/// Lists every ten seconds.
fn running() -> Cluster {
    Cluster::running(Config {
        keep_ms: Some(100_000),
        segment_bytes: 50 * ENTRY_BYTES,
        ..Config::default()
    })
}

#[test]
fn an_outage_within_the_bound_leaves_no_gap() {
    for mode in [Mode::Absent, Mode::LosesAnswers, Mode::ReadOnly] {
        let mut cluster = running();
        let requests = cluster.requests();
        cluster.set_mode(mode);
        cluster.write_for_ms(60_000, 1);
        assert!(cluster.requests() - requests < 35, "{mode:?}");
        let status = cluster.status(1);
        assert_eq!(status.state, State::Failing);
        assert!((59_900..=60_100).contains(&status.lag_ms), "{status:?}");
        assert!(!status.error.expect("an error").text.contains('\n'));
        cluster.set_mode(Mode::Works);
        cluster.catch_up();
        assert_eq!((cluster.spans().len(), cluster.status(1).gap), (1, None));
    }
}

#[test]
fn a_long_outage_causes_no_snapshot_until_the_store_is_back_and_then_a_gap() {
    let mut cluster = running();
    let (from_ms, requests) = (cluster.last().time_ms, cluster.requests());
    cluster.set_mode(Mode::Absent);
    for _ in 0..20 {
        cluster.write_for_ms(100, 1);
        cluster.run_ms(9_900);
        cluster.compact(0);
    }
    assert!(cluster.requests() - requests < 60);
    assert_eq!(cluster.nodes[0].snapshots_asked, 1);
    assert!(cluster.status(0).lag_ms >= 199_900);
    cluster.set_mode(Mode::Works);
    cluster.catch_up();
    assert_eq!(cluster.nodes[0].snapshots_asked, 2);
    let to_ms = cluster.last().time_ms;
    assert_eq!(cluster.status(1).gap, Some(Gap { from_ms, to_ms }));
}

#[test]
fn a_store_that_hangs_is_reported_within_three_lags() {
    for is_restarted in [false, true] {
        let mut cluster = running();
        cluster.store.borrow_mut().latency_ms = 40_000;
        if is_restarted {
            cluster.restart();
        }
        cluster.write(1);
        cluster.run_ms(15_000);
        let status = cluster.status(1);
        assert_eq!(status.state, State::Failing);
        assert!(
            status
                .error
                .expect("an error")
                .text
                .contains("has not answered")
        );
        cluster.store.borrow_mut().latency_ms = 0;
        cluster.catch_up();
    }
}

#[test]
fn a_store_that_takes_nothing_causes_one_snapshot() {
    let mut cluster = Cluster::new(Config::default(), Rc::default());
    cluster.set_mode(Mode::ReadOnly);
    cluster.write_for_ms(60_000, 1);
    assert_eq!(cluster.nodes[0].snapshots_asked, 1);
    // The node's next snapshot is ahead of all segments, and the timeline starts there.
    cluster.nodes[0].snapshot = Some(cluster.last());
    cluster.set_mode(Mode::Works);
    cluster.catch_up();
    assert_eq!(cluster.spans().len(), 1);
}

#[test]
fn snapshots_that_fail_are_asked_for_ever_more_rarely() {
    let mut cluster = Cluster::new(Config::default(), Rc::default());
    cluster.nodes[0].snapshots_fail = true;
    cluster.run_ms(60_000);
    assert_eq!(cluster.nodes[0].snapshots_asked, 8);
    cluster.nodes[0].snapshots_fail = false;
    cluster.catch_up();
}

#[test]
fn an_emptied_store_gets_a_new_timeline_even_from_an_idle_cluster() {
    let mut cluster = running();
    cluster.store.borrow_mut().objects.clear();
    cluster.run_ms(11_000);
    cluster.catch_up();
    assert_eq!(cluster.status(1).spans, cluster.spans());
    assert_eq!(cluster.status(0).counters.timelines, 2);
}

#[test]
fn a_lost_segment_is_uploaded_again_from_the_log() {
    let mut cluster = running();
    cluster.write_for_ms(3_000, 1);
    cluster.catch_up();
    let mut store = cluster.store.borrow_mut();
    let mut segments = (store.objects.iter()).filter(|(_, (name, _))| name.kind != Kind::Snapshot);
    let lost = segments.nth(2).expect("a segment").0.clone();
    store.objects.remove(&lost);
    drop(store);
    assert_ne!(cluster.spans()[0].to, cluster.last());
    cluster.run_ms(11_000);
    cluster.catch_up();
    assert_eq!(cluster.status(0).counters.timelines, 1);
}

#[test]
fn a_store_that_forbids_deletions_is_reported_and_still_gets_the_log() {
    let mut cluster = Cluster::running(Config {
        keep_ms: Some(20_000),
        ..Config::default()
    });
    cluster.set_mode(Mode::NeverDeletes);
    cluster.write_for_ms(60_000, 1);
    let status = cluster.status(0);
    assert!(status.state == State::Failing && status.lag_ms < 2_200);
    assert!(status.counters.listings < 40, "{status:?}");
    cluster.set_mode(Mode::Works);
    cluster.catch_up();
    assert!(cluster.status(0).counters.deleted > 0);
}

#[test]
fn a_stop_waits_neither_for_an_absent_store_nor_long_for_a_slow_one() {
    for (mode, latency_ms, wait_ms) in
        [(Mode::Absent, 0, 2 * TICK_MS), (Mode::Works, 60_000, 5_000)]
    {
        let mut cluster = running();
        cluster.set_mode(mode);
        cluster.store.borrow_mut().latency_ms = latency_ms;
        cluster.write(1);
        cluster.nodes[0].uploader.begin_stop(cluster.now_ms);
        cluster.run_ms(wait_ms - TICK_MS);
        assert!(cluster.nodes[0].uploader.is_flushing(&cluster.view(0)));
        cluster.run_ms(TICK_MS);
        assert!(!cluster.nodes[0].uploader.is_flushing(&cluster.view(0)));
    }
}
