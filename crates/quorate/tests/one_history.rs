//! A cluster keeps a single history when real nodes lose their data, return with an old copy, or
//! move.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;

use harness::{Cluster, Plan, free_ports, poll, text};

/// Copies a directory recursively.
fn copy_all(from: &Path, to: &Path) {
    let copied = Command::new("cp").arg("-r").arg(from).arg(to).status();
    assert!(copied.expect("cp runs").success());
}

/// Copies the directory of a running node as of one moment.
fn snapshot_volume(cluster: &Cluster, id: usize, to: &Path) {
    cluster.node(id).freeze();
    copy_all(cluster.node(id).data_dir(), to);
    cluster.node(id).thaw();
}

/// The exit code and the last line of a node that stops by itself.
fn stopped(cluster: &mut Cluster, id: usize) -> (Option<i32>, String) {
    let exit = poll("the node stops", || cluster.node_mut(id).exit());
    let line = exit.stderr.lines().last().unwrap_or_default().to_owned();
    assert!(!line.contains("empty --data-dir"), "{line}");
    (exit.code, line)
}

/// Returns the status line and body of a response from the admin port.
pub(crate) fn http_get(port: u16, path: &str) -> Option<String> {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).ok()?;
    let request = format!("GET {path} HTTP/1.1\r\nHost: test\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).ok()?;
    let mut response = String::new();
    stream.read_to_string(&mut response).ok()?;
    Some(response)
}

fn quorate(args: &[&str]) -> (bool, String) {
    let output = harness::quorate().args(args).output();
    let output = output.expect("the binary runs");
    let text = [output.stdout, output.stderr].concat();
    (
        output.status.success(),
        String::from_utf8_lossy(&text).into_owned(),
    )
}

/// A cluster that has grown from one node to three, and a copy of the first directory from before.
fn grown() -> (Cluster, std::path::PathBuf) {
    let peer = format!("127.0.0.1:{}", free_ports(1)[0]);
    let mut cluster = Cluster::start(&Plan::of(1).set("peer-bind", &peer));
    cluster.node_mut(1).kill();
    let copy = cluster.directory().join("copy");
    copy_all(cluster.node(1).data_dir(), &copy);
    cluster.node_mut(1).start();
    cluster.await_ready(&[1]);
    for id in [2, 3] {
        assert_eq!(cluster.join(1, &[]), id);
        poll("it votes", || {
            let info = text(&cluster.node(1).ask(&["INFO"]));
            let mut voters = info
                .lines()
                .filter_map(|line| line.strip_prefix("raft_voters:"));
            (voters.next()?.split(',').count() == id).then_some(())
        });
    }
    cluster.node(1).ask(&["SET", "balance", "100"]);
    (cluster, copy)
}

#[test]
fn the_first_node_of_a_grown_cluster_founds_no_second_one() {
    let (mut cluster, copy) = grown();
    // Its directory is empty, as if the disk was not mounted.
    cluster.node_mut(1).kill();
    let dir = cluster.node(1).data_dir().to_owned();
    let lost = cluster.directory().join("lost");
    std::fs::rename(&dir, &lost).expect("renamed");
    cluster.node_mut(1).start();
    let (code, line) = stopped(&mut cluster, 1);
    assert_eq!(code, Some(2), "{line}");
    assert!(line.contains("mount or restore the data"), "{line}");
    assert!(!dir.exists(), "nothing was written");
    // It holds a copy from the time when the node was alone.
    copy_all(&copy, &dir);
    cluster.node_mut(1).start();
    let (code, line) = stopped(&mut cluster, 1);
    assert_eq!(code, Some(2), "{line}");
    assert!(line.contains("copy of its data directory"), "{line}");
    // The right directory is back.
    std::fs::remove_dir_all(&dir).expect("removed");
    std::fs::rename(&lost, &dir).expect("renamed");
    cluster.node_mut(1).start();
    cluster.await_ready(&[1, 2, 3]);
    assert_eq!(text(&cluster.node(1).ask(&["GET", "balance"])), "100");
}

#[test]
fn the_first_node_of_a_grown_cluster_founds_none_while_the_others_are_away() {
    let (mut cluster, _) = grown();
    let dir = cluster.node(1).data_dir().to_owned();
    let note = server::growth_note(&dir);
    poll("the growth is noted", || note.exists().then_some(()));
    cluster.nodes.iter_mut().for_each(harness::Node::kill);
    std::fs::remove_dir_all(&dir).expect("removed");
    cluster.node_mut(1).start();
    let (code, line) = stopped(&mut cluster, 1);
    let advice = format!("delete {}", note.display());
    assert!(code == Some(2) && line.ends_with(&advice), "{line}");
    assert!(!dir.exists(), "nothing was written");
    std::fs::remove_file(note).expect("removed");
    cluster.node_mut(1).start();
    cluster.await_ready(&[1]);
}

#[test]
fn founders_without_data_wait_for_the_one_that_has_it() {
    let mut cluster = Cluster::of_three();
    cluster.node(1).ask(&["SET", "key", "value"]);
    for id in 1..=3 {
        cluster.node_mut(id).kill();
    }
    let admin = free_ports(1)[0];
    let admin_bind = format!("127.0.0.1:{admin}");
    cluster.node_mut(2).set("admin-bind", &admin_bind);
    for id in [2, 3] {
        std::fs::remove_dir_all(cluster.node(id).data_dir()).expect("removed");
        cluster.node_mut(id).start();
    }
    for id in [2, 3] {
        poll("the node names the peers that it waits for", || {
            let log = cluster.node(id).log();
            log.contains("waiting for node 1 at").then_some(())
        });
    }
    let health = http_get(admin, "/healthz").expect("an answer");
    assert!(health.starts_with("HTTP/1.1 200"), "{health}");
    let ready = http_get(admin, "/readyz").expect("an answer");
    assert!(ready.starts_with("HTTP/1.1 503"), "{ready}");
    assert!(ready.contains("asking the other nodes"), "{ready}");
    cluster.node_mut(1).start();
    for id in [2, 3] {
        let (code, line) = stopped(&mut cluster, id);
        assert_eq!(code, Some(2), "{line}");
        assert!(
            line.contains(&format!("node {id} has run before, says node 1")),
            "{line}"
        );
    }
}

#[test]
fn a_lost_volume_comes_back_by_one_act_and_the_same_command() {
    let mut cluster = Cluster::of_three();
    cluster.node(1).ask(&["SET", "key", "value"]);
    let seed = format!("127.0.0.1:{}", cluster.node(1).port);
    cluster.node_mut(3).kill();
    std::fs::remove_dir_all(cluster.node(3).data_dir()).expect("removed");
    cluster.node_mut(3).start();
    assert_eq!(stopped(&mut cluster, 3).0, Some(2));
    poll("the others notice that the node is down", || {
        quorate(&["replace-node", "3", "--no-wait", "--cluster", &seed])
            .0
            .then_some(())
    });
    for _ in 0..2 {
        cluster.node_mut(3).start();
        cluster.await_ready(&[3]);
        assert_eq!(text(&cluster.node(3).ask(&["GET", "key"])), "value");
        cluster.node_mut(3).kill();
    }
}

#[test]
fn members_that_moved_all_at_once_find_each_other_with_their_data() {
    let mut cluster = Cluster::start(&Plan::of(3).set("redis-mode", "cluster"));
    cluster.node(1).ask(&["SET", "key", "value"]);
    for id in 1..=3 {
        cluster.node_mut(id).kill();
    }
    let ports = free_ports(3);
    let list: Vec<String> = (1..)
        .zip(&ports)
        .map(|(id, port)| format!("{id}=127.0.0.1:{port}"))
        .collect();
    for (id, port) in (1..).zip(&ports) {
        let node = cluster.node_mut(id);
        node.set("cluster", &list.join(","));
        for setting in ["peer-bind", "advertise-peer"] {
            node.set(setting, &format!("127.0.0.1:{port}"));
        }
        node.start();
    }
    cluster.await_ready(&[1, 2, 3]);
    assert_eq!(text(&cluster.node(2).ask(&["GET", "key"])), "value");
    // The leader has stored the new addresses, so the list is no longer needed.
    poll("the addresses are known", || {
        let nodes = text(&cluster.node(1).ask(&["CLUSTER", "NODES"]));
        let knows = |port: &u16| nodes.contains(&format!("@{port}"));
        ports.iter().all(knows).then_some(())
    });
}

#[test]
fn status_names_two_clusters_and_fails() {
    let (one, other) = (Cluster::start(&Plan::of(1)), Cluster::start(&Plan::of(1)));
    let both = format!(
        "127.0.0.1:{},127.0.0.1:{}",
        one.node(1).port,
        other.node(1).port
    );
    let (is_good, said) = quorate(&["status", "--cluster", &both]);
    assert!(!is_good && said.contains("TWO CLUSTERS"), "{said}");
    let log = one.node(1).log();
    let dir = one.node(1).data_dir().display().to_string();
    assert!(
        log.contains(&format!("new, empty cluster founded in {dir}")),
        "{log}"
    );
}

/// A snapshot of a running machine has the right number of starts. Only its log shows that it is old.
#[test]
fn a_copy_from_the_middle_of_the_last_run_is_found_out() {
    let mut cluster = Cluster::start(&Plan::of(3).set("election-timeout", "2s"));
    let leader = cluster.leader();
    let id = cluster.others(leader)[0];
    let copy = cluster.directory().join("copy");
    snapshot_volume(&cluster, id, &copy);
    let mut client = cluster.node(leader).connect();
    assert_eq!(text(&client.call(&["SET", "balance", "100"])), "OK");
    assert_eq!(client.call(&["WAIT", "2", "0"]), resp::Value::Integer(2));
    cluster.node_mut(id).kill();
    cluster.node_mut(id).set_data_dir(&copy);
    cluster.node_mut(id).start();
    let (code, line) = stopped(&mut cluster, id);
    assert_eq!(code, Some(2), "{line}");
    assert!(line.contains("it has acknowledged entry"), "{line}");
}

#[test]
fn an_added_node_that_lists_all_members_enters_their_cluster() {
    let ports = free_ports(3);
    let [first, second] = [0, 1].map(|at| format!("127.0.0.1:{}", ports[at]));
    let cluster = Cluster::start(&Plan::of(1).set("peer-bind", &first));
    cluster.node(1).ask(&["SET", "key", "value"]);
    let seed = format!("127.0.0.1:{}", cluster.node(1).port);
    let (is_added, advice) = quorate(&["add-node", &second, "--no-wait", "--cluster", &seed]);
    assert!(is_added && advice.contains("node-id = 2"), "{advice}");
    let list = format!("1={first},2={second}");
    let settings = vec![("node-id", "2".to_owned()), ("cluster", list)];
    let mut added = harness::Node::new(2, ports[2], cluster.directory(), settings);
    for _ in 0..2 {
        added.start();
        poll("it serves", || {
            assert!(!added.log().contains("cluster founded"), "{}", added.log());
            added.is_ready().then_some(())
        });
        assert_eq!(text(&added.ask(&["GET", "key"])), "value");
        added.kill();
    }
}

#[test]
fn a_copy_beside_its_original_stops_and_harms_no_member() {
    let mut cluster = Cluster::of_three();
    cluster.node(3).ask(&["SET", "order", "paid"]);
    for has_own_address in [false, true] {
        let (ports, drill) = (free_ports(2), tempfile::tempdir().expect("a directory"));
        let (recorded, own) = (
            cluster.node(3).peer_address(),
            format!("127.0.0.1:{}", ports[1]),
        );
        let announced = if has_own_address {
            own.clone()
        } else {
            recorded.to_owned()
        };
        let settings = vec![
            ("node-id", "3".to_owned()),
            ("peer-bind", own),
            ("advertise-peer", announced),
        ];
        let mut copy = harness::Node::new(3, ports[0], drill.path(), settings);
        snapshot_volume(&cluster, 3, copy.data_dir());
        // Each start raises the copy's incarnation beyond the original's.
        for is_first in [true, false] {
            copy.start();
            let exit = poll("the copy stops", || copy.exit());
            let reason = match has_own_address && !is_first {
                true => "as its file COPY says",
                false => "runs twice",
            };
            let line = exit.stderr.lines().last().unwrap_or_default();
            assert!(exit.code == Some(2) && line.contains(reason), "{line}");
        }
        let [from, to] =
            [copy.data_dir(), &drill.path().join("new")].map(|it| it.display().to_string());
        let (is_recovered, said) = quorate(&[
            "recover",
            "--force-new-cluster",
            "--data-dir",
            &from,
            "--to",
            &to,
            "--yes",
        ]);
        assert!(is_recovered, "{said}");
    }
    cluster.node_mut(3).kill();
    cluster.node_mut(3).start();
    cluster.await_ready(&[1, 2, 3]);
    assert_eq!(text(&cluster.node(3).ask(&["GET", "order"])), "paid");
}

#[test]
fn only_the_newest_directory_of_a_stopped_member_may_move() {
    let (mut cluster, admin_ports) = (Cluster::of_three(), free_ports(2));
    for (id, port) in (1..).zip(&admin_ports) {
        cluster.node_mut(id).kill();
        cluster
            .node_mut(id)
            .set("admin-bind", &format!("127.0.0.1:{port}"));
        cluster.node_mut(id).start();
    }
    cluster.await_ready(&[1, 2, 3]);
    let (ports, drill) = (free_ports(2), tempfile::tempdir().expect("a directory"));
    let settings = vec![
        ("node-id", "3".to_owned()),
        ("peer-bind", format!("127.0.0.1:{}", ports[1])),
    ];
    let mut moved = harness::Node::new(3, ports[0], drill.path(), settings);
    snapshot_volume(&cluster, 3, moved.data_dir());
    let mut client = cluster.node(3).connect();
    assert_eq!(text(&client.call(&["SET", "order", "paid"])), "OK");
    assert_eq!(client.call(&["WAIT", "2", "0"]), resp::Value::Integer(2));
    // A ping that reports a later write also says that the first one is on the disk.
    assert_eq!(text(&client.call(&["SET", "later", "1"])), "OK");
    let applied = cluster.node(3).info().expect("its state").applied;
    for port in admin_ports {
        poll("the ping", || {
            let status: serde_json::Value =
                serde_json::from_str(http_get(port, "/status.json")?.split_once("\r\n\r\n")?.1)
                    .ok()?;
            (status["nodes"][2]["applied"].as_u64()? >= applied).then_some(())
        });
    }
    cluster.node_mut(3).kill();
    moved.start();
    let exit = poll("the copy stops", || moved.exit());
    assert!(
        exit.code == Some(2) && exit.stderr.contains("start the original"),
        "{}",
        exit.stderr
    );
    moved.set_data_dir(cluster.node(3).data_dir());
    moved.start();
    poll("the original serves", || moved.is_ready().then_some(()));
    assert_eq!(text(&moved.ask(&["GET", "order"])), "paid");
}

/// Restores the volumes of nodes 1 and 2 from an earlier moment than that of node 3, and starts them first.
fn restore_unequal_volumes(meanwhile: impl FnOnce(&Cluster)) {
    let plan = Plan::of(3).set("election-timeout", "1s");
    let mut cluster = Cluster::start(&plan.set("log-tail-size", "0"));
    let volumes = [1, 2].map(|id| (id, cluster.directory().join(format!("volume-{id}"))));
    for (id, volume) in &volumes {
        snapshot_volume(&cluster, *id, volume);
    }
    meanwhile(&cluster);
    for _ in 0..50 {
        cluster.node(3).ask(&["SET", "owner", "before the restore"]);
    }
    let term = |cluster: &Cluster, id| cluster.node(id).info().expect("it answers").term;
    let last_term = term(&cluster, 3);
    (1..=3).for_each(|id| cluster.node(id).freeze());
    (1..=3).for_each(|id| cluster.node_mut(id).kill());
    for (id, volume) in &volumes {
        cluster.node_mut(*id).set_data_dir(volume);
        cluster.node_mut(*id).start();
    }
    cluster.await_ready(&[1, 2]);
    // With a higher term, node 3 could become the leader, and the other two would stop instead.
    while term(&cluster, 1) < last_term {
        hand_over(&cluster, &[1, 2]);
    }
    cluster.node(1).ask(&["SET", "owner", "after the restore"]);
    cluster.node_mut(3).start();
    let (code, line) = stopped(&mut cluster, 3);
    assert!(
        code == Some(2) && line.contains("have two histories"),
        "{line}"
    );
    assert_eq!(
        text(&cluster.node(2).ask(&["GET", "owner"])),
        "after the restore"
    );
}

/// Makes another of these nodes the leader.
fn hand_over(cluster: &Cluster, ids: &[usize]) {
    let leader = cluster.leader_among(ids);
    let next = ids.iter().find(|id| **id != leader).expect("two nodes");
    let seed = format!("127.0.0.1:{}", cluster.node(leader).port);
    let (is_done, said) = quorate(&["transfer", &next.to_string(), "--cluster", &seed]);
    assert!(is_done, "{said}");
}

#[test]
fn a_node_with_a_later_volume_than_the_majority_stops() {
    restore_unequal_volumes(|_| {});
}

#[test]
fn a_node_with_a_later_volume_stops_even_if_both_histories_have_used_one_term() {
    restore_unequal_volumes(|cluster| hand_over(cluster, &[1, 2, 3]));
}

#[test]
fn recover_takes_the_name_and_the_directory_from_the_settings() {
    let mut cluster = Cluster::start(&Plan::of(1).set("cluster-name", "shop"));
    cluster.node(1).ask(&["SET", "order", "paid"]);
    cluster.node_mut(1).kill();
    let [file, to] =
        ["node.toml", "new"].map(|it| cluster.directory().join(it).display().to_string());
    let settings = format!(
        "cluster-name = 'shop'\ndata-dir = '{}'",
        cluster.node(1).data_dir().display()
    );
    std::fs::write(&file, settings).expect("written");
    let (is_recovered, said) = quorate(&[
        "recover",
        "--force-new-cluster",
        "--config",
        &file,
        "--to",
        &to,
        "--yes",
    ]);
    assert!(is_recovered, "{said}");
    cluster.node_mut(1).set_data_dir(Path::new(&to));
    cluster.node_mut(1).start();
    cluster.await_ready(&[1]);
    assert_eq!(text(&cluster.node(1).ask(&["GET", "order"])), "paid");
}

#[test]
fn a_node_with_a_later_volume_stops_even_if_it_has_compacted_all_that_the_leader_has() {
    restore_unequal_volumes(|cluster| {
        hand_over(cluster, &[1, 2, 3]);
        for _ in 0..50 {
            cluster.node(3).ask(&["INCR", "count"]);
        }
        cluster.node(3).ask(&["SAVE"]);
    });
}
