//! Nodes that start without data beside an archive, and addresses with a slip.

use std::fs;
use std::path::Path;

use harness::{Cluster, Exit, Node, Plan, free_ports, output, poll, quorate, text, wait_until};
use tempfile::TempDir;

use super::{Store, archive_field, files};

/// Returns a directory, and the plan of a cluster that archives there.
pub(super) fn plan(nodes: usize) -> (TempDir, Plan) {
    let place = tempfile::tempdir().expect("a directory");
    let plan = Plan::of(nodes).set("archive", &place.path().to_string_lossy());
    (place, plan.set("archive-lag", "100ms"))
}

/// Writes a key, and waits until the archive has it.
pub(super) fn archive_key(cluster: &Cluster, key: &str) {
    // `find` does not see the writes in the first snapshot.
    wait_until("the archive runs", || {
        archive_field(cluster, "state").as_deref() == Some("running")
    });
    cluster.node(cluster.leader()).ask(&["SET", key, "kept"]);
    wait_until("the key is archived", || is_found(cluster, key));
}

fn is_found(cluster: &Cluster, key: &str) -> bool {
    let address = archive_field(cluster, "address").expect("an archive");
    output(quorate().args(["archive", "find", &address, "--key", key])).code == 0
}

pub(super) fn lose_volumes(cluster: &mut Cluster) {
    for node in &mut cluster.nodes {
        node.kill();
        fs::remove_dir_all(node.data_dir()).expect("deleted");
    }
}

/// Starts a node that must stop and write nothing. Returns its last line.
pub(super) fn refusal(node: &mut Node, code: i32) -> String {
    node.start();
    let Exit {
        code: found,
        stderr,
    } = poll("the node stops", || node.exit());
    assert_eq!(found, Some(code), "{stderr}");
    assert!(!node.data_dir().exists(), "{stderr}");
    stderr.lines().last().expect("a line").to_owned()
}

pub(super) fn has_key(cluster: &Cluster, key: &str) -> bool {
    cluster.node(1).ask(&["EXISTS", key]).as_integer() == Some(1)
}

#[test]
fn a_single_node_survives_the_loss_of_its_volume_again_and_again() {
    let Some(store) = Store::start() else { return };
    let mut cluster = Cluster::start(&store.plan(1).set("archive-empty-start", "restore"));
    let keys = ["first", "second", "third"];
    for (round, key) in keys.iter().enumerate() {
        cluster.node(1).ask(&["SET", key, "kept"]);
        store.await_archived(&cluster);
        lose_volumes(&mut cluster);
        cluster.start_all();
        for key in &keys[..=round] {
            assert_eq!(text(&cluster.node(1).ask(&["GET", key])), "kept");
        }
    }
    // A directory with data needs no store.
    cluster.node_mut(1).kill();
    drop(store);
    cluster.start_all();
    assert!(has_key(&cluster, "third"));
}

#[test]
fn an_empty_node_stops_unless_it_is_another_cluster_or_may_start_empty() {
    let (_place, plan) = plan(1);
    let mut cluster = Cluster::start(&plan);
    archive_key(&cluster, "old");
    lose_volumes(&mut cluster);
    let line = refusal(cluster.node_mut(1), 2);
    for remedy in ["quorate restore --from", "= restore", "= allow"] {
        assert!(line.contains(remedy), "{line}");
    }

    let other = Cluster::start(&plan.clone().set("cluster-name", "other"));
    archive_key(&other, "foreign");
    cluster.node_mut(1).set("archive-empty-start", "allow");
    cluster.start_all();
    assert!(!has_key(&cluster, "old"));
    archive_key(&cluster, "new");

    // The restore takes the cluster that came last, and never one with another name.
    archive_key(&other, "later");
    lose_volumes(&mut cluster);
    cluster.node_mut(1).set("archive-empty-start", "restore");
    cluster.start_all();
    let keys = ["old", "new", "foreign"].map(|key| has_key(&cluster, key));
    assert_eq!(keys, [false, true, false]);
}

#[test]
fn a_node_does_not_choose_among_clusters_that_ran_side_by_side() {
    let (_place, plan) = plan(1);
    let mut cluster = Cluster::start(&plan.clone().set("archive-empty-start", "restore"));
    let twin = Cluster::start(&plan.set("archive-empty-start", "allow"));
    archive_key(&twin, "twin");
    archive_key(&cluster, "own");
    archive_key(&twin, "later");
    lose_volumes(&mut cluster);
    let line = refusal(cluster.node_mut(1), 2);
    assert!(line.contains("ran at the same time"), "{line}");
}

#[test]
fn a_restore_waits_for_its_store_and_begins_again_after_a_kill() {
    let (place, plan) = plan(1);
    let plan = plan.set("archive-empty-start", "restore");
    let mut cluster = Cluster::start(&plan.set("retry-exit-code", "75"));
    archive_key(&cluster, "key");
    lose_volumes(&mut cluster);
    let (node, away) = (cluster.node_mut(1), place.path().join("file"));
    fs::write(&away, "").expect("written");
    node.set("archive", &away.to_string_lossy());
    assert!(refusal(node, 75).contains("before it has read the archive"));
    node.set("archive", &place.path().to_string_lossy());

    // These snapshots may be somebody's last copy.
    let dir = node.data_dir().to_owned();
    let leftover = dir.join("snapshots/leftover");
    for folder in ["snapshots", "lost+found"] {
        fs::create_dir_all(dir.join(folder)).expect("created");
    }
    fs::write(&leftover, "").expect("written");
    node.start();
    assert_eq!(poll("the node stops", || node.exit()).code, Some(2));
    assert!(leftover.exists());

    fs::write(dir.join("RESTORING"), "").expect("written");
    cluster.start_all();
    assert!(has_key(&cluster, "key"));
    assert!(!leftover.exists() && !dir.join("RESTORING").exists());
}

#[test]
fn a_late_founder_and_a_new_member_start_but_three_empty_founders_do_not() {
    let (place, plan) = plan(3);
    let mut cluster = Cluster::start(&plan);
    lose_volumes(&mut cluster);
    files(place.path())
        .iter()
        .for_each(|file| fs::remove_file(file).expect("deleted"));
    // Two nodes found the cluster, and archive before the third one's first start.
    for id in [1, 2] {
        let node = cluster.node(id);
        let mut flags = node.settings().to_vec();
        flags.push(("data-dir", node.data_dir().to_string_lossy().into_owned()));
        let config = server::Config::load(None, |_| None, &flags).expect("settings");
        server::found(&config).expect("founded");
        cluster.node_mut(id).start();
    }
    archive_key(&cluster, "key");
    cluster.start_all();
    let joined = cluster.join(1, &[("archive", &place.path().to_string_lossy())]);
    cluster.await_ready(&[joined]);

    lose_volumes(&mut cluster);
    let founders = &mut cluster.nodes[..3];
    for node in founders.iter_mut() {
        node.set("archive-empty-start", "restore");
        node.start();
    }
    // The others stop too, or wait for the node that has stopped.
    let exit = poll("a node stops", || founders.iter_mut().find_map(Node::exit));
    assert!(exit.stderr.contains("for each first member"), "{exit:?}");
    assert!(founders.iter().all(|node| !node.data_dir().exists()));
}

#[test]
fn every_tool_refuses_a_slip_and_creates_nothing() {
    let place = tempfile::tempdir().expect("a directory");
    let node = format!("127.0.0.1:{}", free_ports(1)[0]);
    for slip in ["\"s3://shop/q\"", "S3:shop"] {
        for line in [
            &["serve", "--bind", &node, "--archive", slip][..],
            &["restore", "--bind", &node, "--from", slip],
            &["backup", "--cluster", &node, slip],
            &["backup", "verify", slip],
            &["import", "--cluster", &node, slip],
            &["export", "--cluster", &node, slip],
            &["archive", "list", slip],
        ] {
            let result = output(quorate().current_dir(place.path()).args(line));
            assert_eq!(result.code, 2, "{line:?}: {result:?}");
            assert!(result.stderr.contains("looks like a mistake"), "{result:?}");
        }
    }
    assert!(is_empty(place.path()));
}

fn is_empty(directory: &Path) -> bool {
    fs::read_dir(directory)
        .expect("a directory")
        .next()
        .is_none()
}
