//! A cluster deletes its old objects and no others, and uploads nothing while it is idle.

use std::fs;
use std::time::{SystemTime, UNIX_EPOCH};

use harness::{Cluster, poll, text, wait_until};

use super::writers::{Contents, Writers};
use super::{Store, files, leader_info};

const KEEP_MS: u64 = 1000;

#[test]
fn two_clusters_share_a_prefix_and_each_deletes_only_its_own_old_objects() {
    let Some(store) = Store::start() else { return };
    // Both have the same settings, and so the same cluster id.
    let plan = store.plan(1).set("archive-keep", &format!("{KEEP_MS}ms"));
    let other = Cluster::start(&plan.clone().set("archive-keep", "forever"));
    other.node(1).ask(&["SET", "owner", "other"]);
    let others = store.await_archived(&other).timeline;
    let note = store.directory().join("note.txt");
    fs::write(&note, "of the operator").expect("written");
    let foreign = files(&store.directory());

    let cluster = Cluster::start(&plan.set("archive-empty-start", "allow"));
    let first = store.await_archived(&cluster);
    let writers = Writers::start("writer", &[cluster.node(1).port]);
    let mut oldest = first.from;
    for _ in 0..2 {
        oldest = poll("the oldest snapshot and its log are deleted", || {
            let catalog = store.catalog();
            let timeline = catalog.timeline(first.timeline)?;
            let from = timeline.snapshots().first()?.name.last;
            let is_cut = timeline.segments().first()?.name.last.index() > from.index();
            (from.index() > oldest.index() && is_cut).then_some(from)
        });
        let now = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .expect("a time");
        let age_ms = now.as_millis() as u64 - oldest.time_ms;
        assert!(age_ms >= KEEP_MS, "only {age_ms} ms can be restored");
        assert_eq!(store.json("verify", &[])["intact"], true);
    }
    writers.stop();
    await_rest(&store, &cluster);
    assert!(foreign.iter().all(|file| file.exists()), "{foreign:?}");

    let refused = store.restore(&[]).err().expect("refused");
    for timeline in [first.timeline, others] {
        assert!(
            refused.stderr.contains(&timeline.to_string()),
            "{refused:?}"
        );
    }
    let restored = store.restore(&["--timeline", &first.timeline.to_string()]);
    Contents::of(&restored.expect("restored").node).assert_equal(&Contents::of(cluster.node(1)));
    let restored = store.restore(&["--timeline", &others.to_string()]);
    let owner = restored.expect("restored").node.ask(&["GET", "owner"]);
    assert_eq!(text(&owner), "other");
}

#[test]
fn an_idle_cluster_uploads_nothing_and_keeps_its_last_state() {
    let Some(store) = Store::start() else { return };
    let cluster = Cluster::start(&store.plan(1).set("archive-keep", &format!("{KEEP_MS}ms")));
    cluster.node(1).ask(&["SET", "key", "value"]);
    await_rest(&store, &cluster);

    // The node lists ten times within `archive-keep`, or more slowly.
    let (upload_count, request_count) = (store.s3.upload_count(), store.s3.requests().len());
    wait_until("more than archive-keep has passed", || {
        cluster.node(1).ask(&["GET", "key"]);
        store.s3.requests().len() > request_count + 12
    });
    assert_eq!(store.s3.upload_count(), upload_count);
    let restored = store.restore(&[]).expect("restored");
    assert_eq!(text(&restored.node.ask(&["GET", "key"])), "value");
}

/// Waits until one snapshot has replaced all other objects of an idle cluster.
fn await_rest(store: &Store, cluster: &Cluster) {
    let id = store.await_archived(cluster).timeline;
    wait_until("one snapshot is left", || {
        let catalog = store.catalog();
        let objects = catalog.timeline(id).into_iter().flat_map(|it| it.objects());
        let ends: Vec<u64> = objects.map(|it| it.name.last.index().0).collect();
        ends == [leader_info(cluster).applied]
    });
}
