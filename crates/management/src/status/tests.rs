use gateway::Traffic;
use gateway::report::{Field, Value, written};

use super::events::EventLog;
use super::load::Sampler;
use super::text::{duration_text, size_text};
use super::*;

/// A voter of three under leader 1. `fields` add to its INFO, or override it.
pub(super) fn node(id: u64, fields: &str) -> Row {
    let role = if id == 1 { "leader" } else { "follower" };
    let info = format!(
        "uptime_in_seconds:3700\nraft_node_id:{id}\nraft_role:{role}\nraft_leader_id:1\n\
         raft_term:2\nraft_commit_index:10\nraft_applied_index:10\nraft_voters:1,2,3\n\
         quorate_version:1\nrun_id:a\n{fields}"
    );
    Row {
        id: Some(id),
        address: Some(Address::new("127.0.0.1", 7000)),
        node: Ok(NodeInfo::parse(&info).expect("fields of a node")),
    }
}

/// Returns a record's lines of INFO.
pub(super) fn text_of(record: &impl Field) -> String {
    let pairs = written(record).into_iter();
    String::from_iter(pairs.map(|(name, value)| format!("{name}:{value}\n")))
}

pub(super) fn down(id: u64) -> Row {
    Row {
        node: Err(Absence::Unreachable("refused".into())),
        ..node(id, "")
    }
}

pub(super) fn three(first: &str, second: &str) -> Status {
    let rows = vec![node(1, first), node(2, second), node(3, "")];
    Status {
        now_ms: 1_000,
        ..Status::new(rows)
    }
}

#[test]
fn a_ping_carries_all_but_the_shards_and_the_history() {
    let fields = "member_1:peer=a:1,client=a:2\nnode_state:ready\nnode_keys:7\n";
    let whole = format!("{fields}shard_1:status=active,slots=0-16383\nhistory_5:keys=7 6\n");
    let [short, whole] = [fields, &whole].map(|it| node(1, it).node.unwrap());
    assert!(whole.shell.shard_table.is_some() && !whole.shell.history.is_empty());
    let sent = NodeInfo::parse(&whole.ping_text()).unwrap();
    assert_eq!(sent.ping_text(), short.ping_text());
    assert!(sent.shell.shard_table.is_none() && sent.shell.history.is_empty());
    assert_eq!((sent.shell.key_count, &sent.raft), (Some(7), &whole.raft));
    assert_eq!((sent.server, sent.members), (whole.server, whole.members));
}

#[test]
fn the_sentence_says_if_the_cluster_serves_and_why() {
    let full = "node_disk_full:1";
    let unreported = Row {
        node: Err(Absence::Unreported),
        ..node(1, "")
    };
    for (status, is_healthy, sentence) in [
        (
            three("", ""),
            true,
            "Serving: node 1 leads; 3 of 3 voters answer, one may fail",
        ),
        (
            three("", full),
            true,
            "Serving: node 1 leads; 3 of 3 voters answer, none may fail",
        ),
        (
            three(full, ""),
            true,
            "Refusing writes for lack of disk space",
        ),
        (
            Status::new(vec![node(1, ""), node(2, full), down(3)]),
            true,
            "Refusing writes",
        ),
        (
            Status::new(vec![unreported, node(2, ""), down(3)]),
            true,
            "Serving: node 1 leads; 2 of 3",
        ),
        (
            Status::new(vec![down(1), node(2, ""), node(3, "")]),
            false,
            "Not serving: no leader",
        ),
        (
            Status::new(vec![node(1, ""), down(2), down(3)]),
            false,
            "Not serving, no quorum: 1 of 3 voters answer, 2 are needed",
        ),
        (three("", "raft_role:leader"), false, "TWO LEADERS"),
        (
            three("cluster_history:1", "cluster_history:2"),
            false,
            "TWO CLUSTERS",
        ),
        (
            Status::unknown("stuck".into()),
            false,
            "Not serving: this node is stuck",
        ),
    ] {
        assert_eq!(status.is_healthy(), is_healthy, "{sentence}");
        for face in [
            status.to_text(),
            status.to_json().to_string(),
            page::render(&status, None, page::View::default()),
        ] {
            assert!(face.contains(sentence), "{sentence:?} is not in {face}");
        }
    }
}

#[test]
fn the_leader_of_the_newest_term_counts() {
    assert_eq!(three("", "raft_role:leader\nraft_term:3").leader(), Some(2));
}

#[test]
fn each_fault_is_one_problem() {
    for (fields, headline) in [
        (
            "state_differing_nodes:3@8192",
            "ALARM: node 1 has found that the data of node 3 differs",
        ),
        (
            "clock_off_ms:-3600123",
            "ALARM: the clock of node 1 is 3600.1 s behind",
        ),
        (
            "log_time_off_ms:-120000\nlog_time_meets_ms:14400000",
            "WARNING: the log's time is 120.0 s behind the clocks, and meets them in 4h00m",
        ),
        (
            "log_time_off_ms:7200000",
            "ALARM: the log's time is 7200.0 s ahead of the clocks, so absolute expiries are off",
        ),
        (
            "member_1:zone=a\nmember_2:zone=b\nmember_3:zone=a",
            "WARNING: the loss of zone a would stop the cluster",
        ),
        (
            "node_disk_free_bytes:0",
            "WARNING: the disk of node 1 is nearly full",
        ),
        (
            "node_disk_full:1\nnode_snapshot_failed:1",
            "ALARM: the disk of node 1 is full",
        ),
        (
            "node_memory_full:1",
            "ALARM: the memory of node 1 is nearly full",
        ),
        (
            "node_damage_found:1",
            "ALARM: node 1 has found damaged files",
        ),
        (
            "node_certificate_expiry:0",
            "ALARM: a certificate of node 1 has expired",
        ),
        (
            "node_certificate_expiry:90000",
            "ALARM: a certificate of node 1 expires within 3",
        ),
        (
            "node_certificate_expiry:900000",
            "WARNING: a certificate of node 1 expires in 10",
        ),
        (
            "node_data_bytes:90\nnode_max_memory_bytes:100",
            "WARNING: the data takes 90B",
        ),
        (
            "node_data_bytes:110\nnode_max_memory_bytes:100\nrefuses_data:0",
            "WARNING: the data takes 110B",
        ),
        (
            "node_data_bytes:190\nexempt_bytes:95\nnode_max_memory_bytes:100",
            "WARNING: the data takes 95B",
        ),
        (
            "node_program_replaced:1",
            "WARNING: 1 of 3 nodes still run the old program",
        ),
        (
            "quorate_version:2",
            "WARNING: the nodes run different versions: 1, 2",
        ),
        (
            "quorate_commit:0a1b2c3",
            "WARNING: the nodes run different versions: 1, 1+0a1b2c3",
        ),
    ] {
        let status = three(fields, "");
        assert_eq!(status.problems().len(), 1, "{fields}");
        assert!(status.to_text().contains(headline), "{}", status.to_text());
        let alarms = status.to_json()["alarms"].to_string();
        assert_eq!(alarms.contains(headline), headline.starts_with("ALARM"));
    }
    for harmless in [
        "clock_off_ms:-1000",
        "log_time_off_ms:1000",
        "member_1:zone=a\nmember_2:zone=b\nmember_3:zone=c",
        "member_1:zone=a",
        "node_data_bytes:90\nnode_max_memory_bytes:100\nnode_keys_evicted:1",
        "node_certificate_expiry:9000000",
        "node_data_bytes:90\nnode_max_memory_bytes:0",
    ] {
        assert!(three(harmless, "").problems().is_empty(), "{harmless}");
    }
}

#[test]
fn only_a_problem_points_to_the_troubleshooting_page() {
    for (fields, count) in [("", 0), ("node_disk_full:1", 1)] {
        let status = three(fields, "");
        for face in [
            status.to_text(),
            page::render(&status, None, page::View::default()),
        ] {
            assert_eq!(
                face.matches("/operating/troubleshooting.md").count(),
                count,
                "{face}"
            );
            assert!(!face.contains("https://"), "{face}");
        }
    }
}

#[test]
fn the_worst_problem_comes_first() {
    let problems = Status::new(vec![node(1, ""), down(2), node(3, "node_disk_full:1")]).problems();
    let commands: Vec<&str> = problems.iter().map(|it| it.command.as_str()).collect();
    assert_eq!(commands, ["df -h", "quorate replace-node 2"]);
}

#[test]
fn voters_that_match_no_address_are_missing() {
    let with_two = |absence: Absence| {
        let nameless = Row {
            id: None,
            node: Err(absence),
            ..node(2, "")
        };
        Status::new(vec![node(1, ""), nameless.clone(), nameless]).to_text()
    };
    let text = with_two(Absence::Unreachable("refused".into()));
    assert!(
        text.contains("ALARM: no quorum without nodes 2, 3"),
        "{text}"
    );
    let text = with_two(Absence::Unwilling {
        wish: "wants a password",
        advice: "give it",
    });
    assert!(!text.contains("ALARM"), "{text}");
}

#[test]
fn an_older_report_is_no_lag() {
    let behind = "raft_commit_index:7\nraft_applied_index:7";
    for (leader, lag) in [
        ("", 3),
        ("member_2:matched=8", 2),
        ("member_2:matched=10", 0),
    ] {
        let status = three(leader, behind);
        assert_eq!(status.to_json()["nodes"][1]["lag"], lag);
        assert!(status.has_applied(7) && !status.has_applied(8));
    }
}

#[test]
fn the_reason_for_a_low_feature_level_is_named() {
    let knows = |id, known: u32, max: u32| {
        node(
            id,
            &format!("feature_level:1\nfeature_level_known:{known}\nfeature_level_max:{max}"),
        )
    };
    assert_eq!(
        Status::new(vec![knows(1, 1, 0), down(3)]).level_line(),
        None
    );
    for (rows, reason) in [
        (
            vec![knows(1, 2, 0), knows(2, 1, 0), down(3)],
            "a newer Quorate runs on node 2, too",
        ),
        (
            vec![knows(1, 2, 0), down(3)],
            "when node 3 answers or is removed",
        ),
        (
            vec![knows(1, 2, 1)],
            "feature-level-max holds it back on node 1",
        ),
        (
            vec![knows(1, 2, 0)],
            "feature level 1 (release 0.1.0): it rises to level 2 (release 0.2.0) now",
        ),
    ] {
        let line = Status::new(rows).level_line().expect("a line");
        assert!(line.contains(reason), "{line}");
    }
}

#[test]
fn a_held_upgrade_shows_its_age_its_waiting_settings_and_the_nodes_that_would_end_it() {
    let held = "feature_level:7\nfeature_level_known:9\nfeature_level_held_seconds:700000";
    let waits = format!("{held}\nfeature_level_hold:1\nsetting_waits_0:spill yes waits");
    let status = Status::new(vec![node(1, &waits), node(2, &waits), node(3, held)]);
    let text = status.to_text();
    for part in [
        "feature level 7 (release 0.5.0), held for 8 days: ",
        "a rollback is possible, to release 0.5.0",
        "at nodes 1, 2, spill yes waits",
        "feature-level-hold is missing on node 3",
        "WARNING: the upgrade has been unfinished for 8 days",
    ] {
        assert!(text.contains(part), "{part}: {text}");
    }
    let brief = three("feature_level_held_seconds:600000", "");
    assert!(brief.problems().is_empty());
}

#[test]
fn a_cluster_with_the_newest_level_tells_only_a_pipe_of_a_rollback() {
    let newest = group::entry::features::FeatureLevels::OF_THIS_RELEASE.newest;
    let status = three(
        &format!("feature_level:{newest}\nfeature_level_known:{newest}"),
        "",
    );
    assert!(!status.to_text_within(80).contains("rollback"));
    assert!(status.to_text().contains("no rollback is possible"));
    assert_eq!(status.to_json()["can_roll_back"], false);
}

#[test]
fn leases_are_suggested_for_zones_with_mostly_reads() {
    let (mut sampler, mut traffic) = (Sampler::default(), Traffic::default());
    sampler.observe(0, &traffic);
    (traffic.reads.counts[5], traffic.writes.counts[9]) = (1_800, 200);
    sampler.observe(5_000_000, &traffic);
    let zones = "member_1:zone=a\nmember_2:zone=b\nmember_3:zone=c\n";
    let line =
        |leader: &str, more: &str| three(leader, &(text_of(&sampler.load()) + more)).lease_line();
    let off = format!("{zones}node_read_lease:0");
    assert!(line(&off, "").is_some_and(|it| it.starts_with("90 % of the requests are reads")));
    assert_eq!(line(&off, "load_writes:900"), None);
    assert_eq!(line(&off, "load_reads:99\nload_writes:0"), None);
    assert_eq!(line("node_read_lease:0", ""), None);
    assert_eq!(line(&format!("{zones}node_read_lease:1"), ""), None);
    assert_eq!(line(zones, ""), None, "older nodes do not tell");
}

#[test]
fn the_page_escapes_every_text_of_a_node() {
    let fields = "cluster_name:<x>\nquorate_version:<x>\nnode_state:<x>\nevent_0:1 <x>\n\
                  node_admin_address:\"<x>:1\nmember_4:peer=<x>,intent=<x>";
    let page = page::render(
        &three(fields, "raft_role:<x>"),
        Some(1),
        page::View::default(),
    );
    assert!(
        page.contains("&lt;x&gt;") && !page.contains("<x>"),
        "{page}"
    );
}

#[test]
fn changes_become_events() {
    let mut log = EventLog::default();
    let elected = "raft_leader_id:3\nraft_term:3";
    for rows in [
        vec![node(2, ""), down(1), node(3, "")],
        vec![node(2, ""), node(1, ""), node(3, "")],
        vec![node(2, elected), down(1), node(3, "")],
        vec![
            node(2, elected),
            node(1, "run_id:b\nquorate_version:2"),
            down(4),
        ],
    ] {
        log.observe(7, rows[0].node.as_ref().expect("this node"), &rows);
    }
    let events: Vec<String> = log.journal.events().map(Value::text).collect();
    let expected = [
        "7 node 3 was removed",
        "7 node 4 was added",
        "7 node 1 restarted with version 2",
        "7 node 1 answers again",
        "7 node 3 became leader in term 3",
        "7 node 1 stopped answering",
        "7 node 1 became leader in term 2",
        "7 node 2 started with version 1",
    ];
    assert_eq!(events, expected);
}

#[test]
fn load_is_sampled_and_survives_a_reset_of_the_counters() {
    let (mut sampler, mut busy) = (Sampler::default(), Traffic::default());
    busy.commands.push(("get".into(), 100, 0));
    busy.errors.push(("ERR".into(), 1));
    (
        busy.reads.counts[5],
        busy.writes.counts[10],
        busy.reads.counts[20],
    ) = (90, 9, 1);
    sampler.observe(0, &Traffic::default());
    sampler.observe(5_000_000, &busy);
    sampler.observe(10_000_000, &Traffic::default());
    let fields = text_of(&sampler.load());
    let load = three(&fields, &fields).load();
    assert_eq!(
        [load.commands, load.errors, load.p99_us],
        [[0, 40], [0, 2], [0, 1024]]
    );
}

#[test]
fn another_server_is_no_node() {
    assert_eq!(NodeInfo::parse("redis_version:7.0.15\r\n"), None);
}

#[test]
fn durations_and_sizes_are_short() {
    assert_eq!(
        [5, 65, 3700, 90_000].map(duration_text),
        ["5s", "1m05s", "1h01m", "1d01h"]
    );
    assert_eq!(
        [0, 1536, 3 << 30].map(size_text),
        ["0B", "1.5KiB", "3.0GiB"]
    );
}

#[test]
fn a_long_script_is_one_problem_with_the_remedy_that_still_works() {
    let running = |fields: &str| format!("node_state:catching up\nrunning_script:name=f,{fields}");
    let brief = three(&running("kind=script,ms=999,killable=1"), "");
    assert!(brief.problems().is_empty());
    let killable = running("kind=function,ms=7000,killable=1");
    let has_written = running("kind=function,ms=6000,killable=0");
    for (second, time, command) in [
        (
            &killable,
            "7s",
            "quorate cli --cluster 127.0.0.1:7000 function kill",
        ),
        (&has_written, "6s", "quorate recover --help"),
    ] {
        let status = three(&killable, second);
        let [problem] = &status.problems()[..] else {
            panic!("{:?}", status.problems());
        };
        let text = format!("function f has run for {time} on nodes 1, 2,");
        assert!(problem.text.starts_with(&text), "{problem:?}");
        assert_eq!(problem.command, command);
        assert!(status.sentence().starts_with("Serving") && !status.has_applied(0));
    }
}

#[test]
fn every_face_shows_keys_data_and_clients() {
    let status = three(
        "node_keys:1\nnode_clients:2",
        "raft_applied_index:11\nnode_keys:1234\nnode_clients:3\nnode_data_bytes:1536\n\
         node_max_memory_bytes:1048576",
    );
    let text = status.to_text();
    assert!(
        text.contains("\nkeys 1,234, data 1.5KiB of 1.0MiB, clients 5\n"),
        "{text}"
    );
    let page = page::render(&status, None, page::View::default());
    for shown in [
        "keys</dt><dd>1,234<",
        "data</dt><dd>1.5KiB of",
        "clients</dt><dd>5<",
    ] {
        assert!(page.contains(shown), "{page}");
    }
    let node = &status.to_json()["nodes"][1];
    assert_eq!([&node["keys"], &node["clients"]], [1234, 3]);
    assert!(
        !three("", "").to_text().contains("keys"),
        "older nodes report none"
    );
}

#[test]
fn a_terminal_gets_no_line_that_it_would_break() {
    let fields = "node_state:catching up\nnode_memory_bytes:999999999\nquorate_version:10.20.30\n\
                  node_disk_free_bytes:999999999999\nraft_commit_index:123456789012\n\
                  event_0:1 node 1 restarted with version 10.20.30, and this text needs more room";
    for host in [
        "127.0.0.1",
        "quorate-0.quorate-peers.shop.svc.cluster.local",
    ] {
        let mut rows = vec![node(1, fields), node(2, fields), down(3)];
        rows[2].node = Err(Absence::Unreachable("a long reason ".repeat(6)));
        for row in &mut rows {
            row.address = Some(Address::new(host, 6379));
        }
        let status = Status::new(rows);
        for width in [60, 80, 100] {
            let text = status.to_text_within(width);
            let fits = |line: &str| line.len() <= width;
            assert!(text.lines().all(fits), "{text}");
            for kept in ["ROLE", "catching up", &host[..9], "quorate replace-node 3"] {
                assert!(text.contains(kept), "{kept} is not in {text}");
            }
        }
        assert_eq!(status.to_text_within(500), status.to_text());
        assert!(status.to_text_within(0).contains("leader"));
    }
}

#[test]
fn a_learner_that_was_heard_has_started_also_without_entries() {
    let text = |client| three(&format!("member_4:peer=d:1,{client}intent=votes"), "").to_text();
    assert!(text("").contains("node 4 votes: it was not started yet"));
    assert!(text("client=d:2,").contains("node 4 votes: it has 0 of 10 entries"));
}

#[test]
fn disks_are_short_once_they_stop_writes() {
    let full = "node_disk_full:1";
    assert!(!three("", "").lacks_disk_space() && !three("", full).lacks_disk_space());
    assert!(three(full, full).lacks_disk_space());
}

#[test]
fn the_obstacle_names_the_node() {
    let obstacle = |status: Status| status.obstacle(10).unwrap_or_default();
    assert_eq!(obstacle(three("", "")), "");
    let behind = three("", "raft_applied_index:7");
    assert_eq!(obstacle(behind), "node 2 has applied 7 of 10 entries");
    assert_eq!(
        obstacle(three("", "node_state:disk full")),
        "node 2: disk full"
    );
    let missing = Status::new(vec![node(1, ""), down(3)]);
    assert_eq!(obstacle(missing), "node 3: unreachable (refused)");
}

#[test]
fn the_status_names_the_zones_and_priorities_also_of_a_node_that_is_down() {
    let members = "member_1:zone=a,priority=5\nmember_2:zone=b,priority=5\nmember_3:zone=c";
    let status = Status::new(vec![node(1, members), node(2, ""), down(3)]);
    let lines = [
        "zones: a (node 1), b (node 2), c (node 3)",
        "leader-priority: 5 (nodes 1, 2)",
    ];
    let page = page::render(&status, Some(1), page::View::default());
    for text in [status.to_text(), page] {
        assert!(lines.iter().all(|line| text.contains(line)), "{text}");
    }
    let nodes = &status.to_json()["nodes"];
    assert_eq!(
        (&nodes[2]["zone"], &nodes[1]["leader_priority"]),
        (&"c".into(), &5.into())
    );
    assert!(!three("", "").to_text().contains("zones"));
}

#[test]
fn a_learner_that_no_running_node_has_heard_counts_as_down() {
    let problems = three("member_4:peer=h:8004", "").problems();
    let texts = Vec::from_iter(problems.iter().map(|it| &it.text));
    assert_eq!(texts, ["node 4 does not answer"]);
}

#[test]
fn a_move_of_the_share_is_one_note_and_no_problem() {
    let note = "share_note_0:the configured maxmemory has moved";
    let screen = three(note, note).to_screen(80);
    assert_eq!(screen.matches("maxmemory has moved").count(), 1, "{screen}");
    assert!(!screen.contains("WARNING"), "{screen}");
}
