//! Nodes that restore themselves, and restores that must not happen twice.

use std::fs;
use std::path::Path;

use harness::{Cluster, Node, Output, Plan, free_ports, output, poll, quorate};

use super::empty_start::{archive_key, has_key, lose_volumes, plan, refusal};

const HAS_HAPPENED: &str = "a restore has happened already";

/// Runs a subcommand with a node's settings.
fn with_settings(node: &Node, words: &[&str]) -> Output {
    let mut command = quorate();
    command.args(words).arg("--data-dir").arg(node.data_dir());
    command.args(["--bind", &format!("127.0.0.1:{}", node.port)]);
    let settings = node.settings().iter();
    output(command.args(settings.map(|(key, value)| format!("--{key}={value}"))))
}

/// Writes a key and a backup, and loses all volumes. Returns the backup's path.
fn back_up_and_lose_all(cluster: &mut Cluster) -> String {
    let file = cluster.directory().join("backup").display().to_string();
    let address = format!("127.0.0.1:{}", cluster.node(1).port);
    cluster.node(1).ask(&["SET", "old", "kept"]);
    let backup = output(quorate().args(["backup", &file, "--cluster", &address]));
    assert_eq!(backup.code, 0, "{backup:?}");
    lose_volumes(cluster);
    file
}

fn restore_all(cluster: &Cluster, backup: &str) {
    for node in &cluster.nodes {
        let restored = with_settings(node, &["restore", backup]);
        assert_eq!(restored.code, 0, "{restored:?}");
    }
}

#[test]
fn a_node_restores_a_time_once_and_the_advice_leads_to_its_later_writes() {
    let (source, plan) = plan(1);
    let source = source.path().to_string_lossy();
    let mut cluster = Cluster::start(&plan);
    archive_key(&cluster, "old");
    let time = jiff::Timestamp::now().to_string();
    archive_key(&cluster, "mistake");
    lose_volumes(&mut cluster);
    let node = cluster.node_mut(1);
    node.set("restore-from", &source);
    node.set("restore-time", "2020-01-01T00:00:00Z");
    assert!(refusal(node, 2).contains("choose a point within"));
    let check = ["serve", "--check", "--require-archive"];
    assert_eq!(with_settings(node, &check).code, 2);
    node.set("restore-time", &time);
    assert_eq!(with_settings(node, &check).code, 0);
    assert!(!node.data_dir().exists());

    let [second, third] = ["second", "third"].map(|it| format!("{source}/{it}"));
    node.set("archive", &second);
    cluster.start_all();
    archive_key(&cluster, "new");
    cluster.node_mut(1).kill();
    cluster.start_all();
    let keys = |cluster: &Cluster| ["old", "mistake", "new"].map(|key| has_key(cluster, key));
    assert_eq!(keys(&cluster), [true, false, true]);

    lose_volumes(&mut cluster);
    let node = cluster.node_mut(1);
    let line = refusal(node, 2);
    assert!(
        line.contains(HAS_HAPPENED) && line.contains(&second),
        "{line}"
    );
    assert_eq!(with_settings(node, &check).stderr.trim_end(), line);
    // An empty shard would leave a directory that the advised restore then skips.
    let flags = ["shard-of", "direct-bind", "peer-bind"]
        .into_iter()
        .zip(free_ports(3));
    let flags = Vec::from_iter(flags.map(|(name, port)| format!("--{name}=127.0.0.1:{port}")));
    let words = check.into_iter().chain(flags.iter().map(String::as_str));
    let foreseen = with_settings(node, &Vec::from_iter(words));
    assert!(foreseen.stderr.contains(HAS_HAPPENED), "{foreseen:?}");
    node.set("restore-from", &second);
    node.unset("restore-time");
    node.set("archive", &third);
    cluster.start_all();
    assert_eq!(keys(&cluster), [true, false, true]);

    archive_key(&cluster, "last");
    lose_volumes(&mut cluster);
    cluster.node_mut(1).set("archive-empty-start", "restore");
    cluster.start_all();
    assert!(has_key(&cluster, "last"));
}

#[test]
fn a_majority_restores_into_its_old_archive_and_a_lost_volume_does_not() {
    let (place, plan) = plan(3);
    let mut cluster = Cluster::start(&plan);
    archive_key(&cluster, "old");
    lose_volumes(&mut cluster);
    for node in &mut cluster.nodes {
        node.set("restore-from", &place.path().to_string_lossy());
    }
    (1..=2).for_each(|id| cluster.node_mut(id).start());
    cluster.await_ready(&[1, 2]);
    cluster.start_all();
    assert_eq!(cluster.ask_all(&["EXISTS", "old"]).as_integer(), Some(1));

    let node = cluster.node_mut(3);
    node.kill();
    fs::remove_dir_all(node.data_dir()).expect("deleted");
    assert!(refusal(node, 2).contains("has run before"));
}

#[test]
fn founders_without_an_archive_restore_a_backup_together() {
    let mut cluster = Cluster::start(&Plan::of(3));
    let backup = back_up_and_lose_all(&mut cluster);
    for node in &mut cluster.nodes {
        node.set("restore-from", &backup);
        allow_one_restore(node);
    }
    cluster.start_all();
    assert_eq!(cluster.ask_all(&["EXISTS", "old"]).as_integer(), Some(1));
}

/// Prepares a node as `quorate join` does.
fn allow_one_restore(node: &Node) {
    fs::create_dir_all(node.data_dir()).expect("created");
    fs::write(node.data_dir().join(server::RESTORE_ONCE), "").expect("written");
}

#[test]
fn a_kept_source_does_not_restore_again_without_an_archive() {
    let mut cluster = Cluster::start(&Plan::of(1));
    let backup = back_up_and_lose_all(&mut cluster);
    cluster.node_mut(1).set("restore-from", &backup);
    allow_one_restore(cluster.node(1));
    cluster.start_all();
    cluster.node_mut(1).kill();
    cluster.start_all();
    assert!(has_key(&cluster, "old"));
    lose_volumes(&mut cluster);
    assert!(refusal(cluster.node_mut(1), 2).contains("without an archive"));
}

#[test]
fn neither_an_empty_nor_a_restored_node_starts_while_its_archive_is_absent() {
    let (place, plan) = plan(1);
    let mut cluster = Cluster::start(&plan.set("retry-exit-code", "75"));
    let backup = back_up_and_lose_all(&mut cluster);
    let (link, target) = (place.path().join("link"), place.path().join("share"));
    std::os::unix::fs::symlink(&target, &link).expect("a link");
    let node = cluster.node_mut(1);
    node.set("archive", &link.join("orders").to_string_lossy());
    assert!(refusal(node, 75).contains("leads nowhere"));

    restore_all(&cluster, &backup);
    let node = cluster.node_mut(1);
    node.start();
    assert_eq!(poll("the node stops", || node.exit()).code, Some(75));
    fs::create_dir(target).expect("created");
    cluster.start_all();
    assert!(has_key(&cluster, "old"));
}

#[test]
fn a_repeated_restore_does_not_hide_the_later_writes_of_its_cluster() {
    for count in [1, 3] {
        let (_place, plan) = plan(count);
        let mut cluster = Cluster::start(&plan);
        let backup = back_up_and_lose_all(&mut cluster);
        restore_all(&cluster, &backup);
        // The third node starts after the others have archived.
        let majority = Vec::from_iter(1..=count / 2 + 1);
        majority.iter().for_each(|id| cluster.node_mut(*id).start());
        cluster.await_ready(&majority);
        archive_key(&cluster, "new");
        cluster.start_all();

        lose_volumes(&mut cluster);
        restore_all(&cluster, &backup);
        cluster.nodes.iter_mut().for_each(Node::start);
        // The others stop too, or wait for the node that has stopped.
        let exit = poll("a node stops", || {
            cluster.nodes.iter_mut().find_map(Node::exit)
        });
        let line = exit.stderr.lines().last().expect("a line");
        assert!(
            exit.code == Some(2) && line.contains("has its later writes"),
            "{exit:?}"
        );
        assert!(!cluster.nodes.iter().any(Node::is_ready));
    }
}

#[test]
fn a_killed_restore_is_repeated_and_never_becomes_an_empty_cluster() {
    let mut cluster = Cluster::start(&Plan::of(1));
    let backup = back_up_and_lose_all(&mut cluster);
    let dir = cluster.node(1).data_dir().to_owned();
    let leave_files = |dir: &Path| {
        fs::create_dir_all(dir.join("snapshots")).expect("created");
        for name in ["RESTORING", "snapshots/leftover"] {
            fs::write(dir.join(name), "").expect("written");
        }
    };
    for is_by_tool in [true, false] {
        leave_files(&dir);
        if is_by_tool {
            for words in [&["serve"][..], &["serve", "--check"]] {
                let run = with_settings(cluster.node(1), words);
                assert!(
                    run.code == 2 && run.stderr.contains("unfinished restore"),
                    "{run:?}"
                );
            }
            restore_all(&cluster, &backup);
        } else {
            cluster.node_mut(1).set("restore-from", &backup);
            allow_one_restore(cluster.node(1));
        }
        cluster.start_all();
        assert!(has_key(&cluster, "old"));
        assert!(!dir.join("RESTORING").exists() && !dir.join("snapshots/leftover").exists());
        lose_volumes(&mut cluster);
    }
}
