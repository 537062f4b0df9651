//! The store fails while clients write.

use std::time::Duration;

use harness::{Cluster, output, quorate, wait_until};
use serde_json::json;

use super::writers::{Contents, Writers};
use super::{Store, archive_field, leader_info, status};
use crate::live_repair::{await_repairs, write_and_damage};

fn await_state(cluster: &Cluster, state: &str) {
    wait_until(&format!("the archive is {state}"), || {
        archive_field(cluster, "state").as_deref() == Some(state)
    });
}

#[test]
fn writes_go_on_while_the_store_is_slow_absent_full_and_restarted() {
    let Some(mut store) = Store::start() else {
        return;
    };
    // With this consent, the cluster even starts without its store.
    store.s3.stop();
    let mut cluster = Cluster::start(&store.plan(3).set("archive-empty-start", "allow"));
    let writers = Writers::start(
        "writer",
        &Vec::from_iter(cluster.nodes.iter().map(|it| it.port)),
    );
    await_state(&cluster, "failing");
    writers.await_progress();
    store.s3.restart();
    let first = store.await_archived(&cluster);

    // No request returns, so a write that waited for one would never be acknowledged.
    store.s3.set_delay(Duration::from_secs(3600));
    let upload_count = store.s3.upload_count();
    wait_until("an upload waits", || store.s3.upload_count() > upload_count);
    writers.await_progress();
    assert_ne!(archive_field(&cluster, "lag_ms").as_deref(), Some("0"));
    store.s3.set_delay(Duration::ZERO);
    store.await_archived(&cluster);

    // The followers hold the log too, so a new leader leaves no gap.
    store.s3.stop();
    await_state(&cluster, "failing");
    writers.await_progress();
    cluster.ask_all(&["SAVE"]);
    let leader = cluster.leader();
    cluster.node_mut(leader).kill();
    await_state(&cluster, "failing");
    writers.await_progress();
    cluster.node_mut(leader).start();
    cluster.await_ready(&cluster.ids());
    store.s3.restart();
    store.await_archived(&cluster);
    await_state(&cluster, "running");

    store.s3.set_full(true);
    wait_until("the status names the reason", || {
        let text = status(&cluster, &[]).stdout;
        text.contains("the archive fails") && text.contains("full")
    });
    writers.await_progress();
    store.s3.set_full(false);
    for _ in 0..2 {
        store.s3.restart();
        writers.await_progress();
    }

    writers.stop();
    let last = store.await_archived(&cluster);
    assert_eq!((last.timeline, last.from), (first.timeline, first.from));
    assert_eq!(store.json("verify", &[])["problems"], json!([]));
    let restored = store.restore(&[]).expect("restored");
    Contents::of(&restored.node).assert_equal(&Contents::of(cluster.node(1)));
}

#[test]
fn a_repair_of_the_log_leaves_a_gap_only_if_the_archive_lacks_the_damaged_entry() {
    let Some(mut store) = Store::start() else {
        return;
    };
    let mut cluster = Cluster::start(&store.plan(1));
    let first = store.await_archived(&cluster);
    cluster.node(1).ask(&["SET", "archived-key", "1"]);
    store.await_archived(&cluster);
    assert!(cluster.node(1).flip_bit_in_log(b"archived-key"));
    await_repairs(cluster.node(1), 1);
    assert_eq!(store.await_archived(&cluster).timeline, first.timeline);

    // A node that has not reached the store since its start reads no entries for it.
    store.s3.stop();
    cluster.node_mut(1).kill();
    cluster.node_mut(1).start();
    cluster.await_ready(&[1]);
    write_and_damage(cluster.node(1), "unarchived-key");
    await_repairs(cluster.node(1), 2);
    store.s3.restart();
    assert_ne!(store.await_archived(&cluster).timeline, first.timeline);
    wait_until("the status reports the gap", || {
        let text = status(&cluster, &[]).stdout;
        text.contains("the archive has a gap")
    });
    let restored = store.restore(&[]).expect("restored");
    assert_eq!(restored.node.ask(&["DBSIZE"]).as_integer(), Some(2));
}

#[test]
fn past_the_bound_the_log_is_dropped_and_the_gap_is_reported_and_refused() {
    let Some(mut store) = Store::start() else {
        return;
    };
    let plan = (store.plan(1))
        .set("archive-log-max", "1MiB")
        .set("log-tail-size", "0")
        .set("wal-segment-size", "1MiB")
        .set("max-entry-size", "256KiB")
        .set("max-batch-size", "256KiB");
    let cluster = Cluster::start(&plan);
    let (node, filler) = (cluster.node(1), "x".repeat(200_000));
    let mut client = node.connect();
    store.await_archived(&cluster);
    client.call(&["SET", "phase", "before"]);
    let before = store.await_archived(&cluster);

    store.s3.stop();
    let mut fill = |count: usize| {
        for _ in 0..count {
            client.call(&["SET", "filler", &filler]);
        }
    };
    // The uploads that wait in memory hold up to 16 MiB.
    fill(100);
    node.ask(&["SET", "phase", "during"]);
    let lost = (leader_info(&cluster).applied + 1).to_string();
    fill(30);
    node.ask(&["SAVE"]);
    wait_until("the node has dropped the write", || {
        let mut dump = quorate();
        dump.args(["wal", "dump", "--until", &lost, "--writes"]);
        output(dump.arg(node.data_dir())).code == 1
    });
    store.s3.restart();
    node.ask(&["SET", "phase", "after"]);
    let after = store.await_archived(&cluster);
    assert_ne!(after.timeline, before.timeline);

    wait_until("the status reports the gap", || {
        status(&cluster, &[])
            .stdout
            .contains("the archive has a gap")
    });
    let gaps = &store.json("list", &[])["clusters"][0]["gaps"];
    assert_eq!(gaps[0]["to"]["index"], after.from.index().0, "{gaps}");
    let found = store.tool("find", &["--key", "phase"]);
    assert!(found.stderr.contains("has a gap"), "{found:?}");
    let refused = store.restore(&["--before", &lost]).err().expect("refused");
    assert_eq!(refused.code, 2, "{refused:?}");
    assert!(refused.stderr.contains("choose a point"), "{refused:?}");

    let old_end = before.to.index().next().to_string();
    for (flags, phase) in [(&["--before", &old_end][..], "before"), (&[], "after")] {
        let restored = store.restore(flags).expect("restored");
        assert_eq!(harness::text(&restored.node.ask(&["GET", "phase"])), phase);
    }
    // A gap is no damage.
    assert_eq!(store.json("verify", &[])["intact"], true);
}

#[test]
fn a_check_of_the_settings_tries_the_store() {
    let Some(store) = Store::start() else {
        return;
    };
    let place = tempfile::tempdir().expect("a temporary directory");
    let check = |flags: &[&str]| {
        let mut command = quorate();
        command
            .args(["serve", "--check", "--bind", "127.0.0.1:0"])
            .args(flags);
        command
            .envs(store.s3.variables())
            .env("QUORATE_ARCHIVE", &store.address);
        output(command.current_dir(place.path()))
    };
    assert_eq!(check(&["--require-archive"]).code, 0);
    assert!(!store.directory().join("check/probe").exists());
    store.s3.set_full(true);
    let warned = check(&[]);
    assert!(
        warned.code == 0 && warned.stderr.contains(&store.address),
        "{warned:?}"
    );
    let refused = check(&["--require-archive"]);
    assert!(
        refused.code == 2 && refused.stderr.contains(&store.address),
        "{refused:?}"
    );
    assert_eq!(check(&["--require-archive", "--archive="]).code, 0);
    assert_eq!(check(&["--require-archive", "--archive", "./new"]).code, 0);
    assert!(!place.path().join("new").exists());
    let absent = "--archive=/dev/null/archive";
    assert_eq!(check(&[absent]).code, 2);
    assert_eq!(check(&[absent, "--require-archive"]).code, 2);
}

#[test]
fn a_check_fails_for_a_mistake_in_the_archive_and_only_warns_of_an_outage() {
    let Some(mut store) = Store::start() else {
        return;
    };
    let place = tempfile::tempdir().expect("a temporary directory");
    std::fs::write(place.path().join("file"), "").expect("written");
    let variables = store.s3.variables();
    let check = |archive: &str, changes: &[(&str, &str)]| {
        let mut command = quorate();
        command.args([
            "serve",
            "--check",
            "--bind=127.0.0.1:0",
            "--archive",
            archive,
        ]);
        command.envs(variables.clone()).envs(changes.to_vec());
        output(command.current_dir(place.path()))
    };
    for (run, words) in [
        (check("./file/archive", &[]), "file/archive"),
        (check("s3://mistyped/orders", &[]), "no such bucket"),
        (
            check(&store.address, &[("AWS_SECRET_ACCESS_KEY", "wrong")]),
            "check AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
        ),
    ] {
        assert!(run.code == 2 && run.stderr.contains(words), "{run:?}");
    }
    store.s3.stop();
    let run = check(&store.address, &[]);
    assert!(run.code == 0 && run.stderr.contains("warning"), "{run:?}");
}
