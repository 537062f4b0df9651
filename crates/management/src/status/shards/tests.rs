use gateway::report::{Field, lines};
use shards::{Contact, Facts, Member, Move, Overview, ShardView, SlotRange, State, Step};

use super::*;
use crate::status::page;
use crate::status::tests::{node, text_of};

const OPEN: &str = "shard_standing:open\nshard_enrolled:1\nshard_number:1\n";
const FIRST: &str = "shard_1:slots=0-8191,nodes=3,leader=a:1,keys=7,bytes=2048,level=5\n";

/// The status of the first of two shards. `second` precedes, and so overrides, the other's figures.
fn two(second: &str, more: &str) -> Status {
    let second = format!("shard_2:{second},slots=8192-16383,nodes=3,leader=b:1,keys=9,level=5");
    of(&format!("{OPEN}{FIRST}{second}\nshards_resting:1\n{more}"))
}

fn of(fields: &str) -> Status {
    Status::new(vec![node(1, fields), node(2, ""), node(3, "")])
}

#[test]
fn an_unsharded_cluster_shows_nothing_of_shards() {
    let status = of("");
    let faces = [status.to_text(), status.to_json().to_string()];
    for face in faces
        .into_iter()
        .chain([page::render(&status, None, page::View::default())])
    {
        assert!(!face.to_lowercase().contains("shard"), "{face}");
    }
    assert!(status.serves_all_slots() && status.imbalance().is_none());
}

#[test]
fn another_shard_shows_the_accounts_of_its_fullest_node() {
    let status = two("mem_data=9,mem_pressure=hold", "");
    assert_eq!(status.memory_rows()[0][..2], ["shard 2", "9B"]);
    assert_eq!(
        status.to_json()["sharding"]["shards"][1]["memory"]["pressure"],
        "hold"
    );
    assert!(two("clients=4", "").memory_rows().is_empty());
}

#[test]
fn each_shard_and_move_has_a_line() {
    let moving = "shards_resting:0\nshard_move_0:from=1,to=2,slots=8000-8191,departed=0";
    let status = two("", moving);
    let expected = "SHARD  LEADER  STATE   NODES  SLOTS  KEYS  DATA\n\
                    1      a:1     active  3      8,192  7     2.0KiB\n\
                    2      b:1     active  3      8,192  9     0B\n\
                    moving 192 slots (8000-8191) from shard 1 to shard 2: copying\n\n\
                    Nodes of shard 1:\n";
    assert_eq!(status.shards_text(80), expected);
    let sentence = status.sentence();
    assert!(sentence.starts_with("Serving all slots on 2 shards. In shard 1: node 1 leads"));
    assert!(status.problems().is_empty() && status.imbalance().is_some());
    let json = &status.to_json()["sharding"];
    assert_eq!(json["shards"][1]["ranges"].to_string(), "[[8192,16383]]");
    assert_eq!(json["moves"][0]["state"], "copying");
    assert_eq!(two("", "").imbalance(), None);
}

#[test]
fn shards_of_very_different_sizes_rest_but_are_not_balanced() {
    let status = two("bytes=5242880", "");
    let reason = "the slots rest, but shard 2 holds 5.0MiB and shard 1 only 2.0KiB";
    assert!(status.imbalance().is_some_and(|it| it.starts_with(reason)));
    assert_eq!(status.unrest(), None);
    for face in [status.shards_text(200), status.shards_html()] {
        assert!(
            face.contains(reason) && !face.contains("balanced"),
            "{face}"
        );
    }
    let json = &status.to_json()["sharding"];
    assert!(json["balanced"] == false && json["resting"] == true);
    assert_eq!(two("bytes=1000000", "").imbalance(), None);
}

#[test]
fn each_fault_of_a_shard_is_one_problem() {
    let closed = "shard_standing:closed\nmember_1:peer=p:1\n";
    for (status, is_serving, text, command) in [
        (
            two("down=3", ""),
            true,
            "shard 2 runs without node 3",
            "b:1",
        ),
        (
            two("silent_ms=9000", ""),
            false,
            "shard 2 has been silent for 9s, so 8,192 slots",
            "status --cluster b:1",
        ),
        (
            two("status=pending", ""),
            false,
            "waits for its slots",
            "--wait resting",
        ),
        (
            two("status=pending", "shards_lacking:5-9 11"),
            false,
            "the data of 6 slots (5-9, 11)",
            "--accept-loss",
        ),
        (
            two("status=pending,nodes=0,silent_ms=4000", ""),
            false,
            "waits for shard 2",
            "--replace 2",
        ),
        (
            two("clock_off_ms=-700", ""),
            true,
            "shard 1 is 0.7 s ahead of shard 2",
            "timedatectl",
        ),
        (two("full=1", ""), true, "shard 2 is full", "b:1"),
        (
            two("old_users=1", ""),
            true,
            "shard 2 still has old users",
            "b:1",
        ),
        (
            two("level=6", ""),
            true,
            "shard 1 runs at feature level 5",
            "a:1",
        ),
        (
            two("without_direct=2 3", ""),
            true,
            "no direct port on nodes 2, 3",
            "--direct-bind",
        ),
        (
            of("shards_weak:2/archive"),
            true,
            "shard 2 does not have the setting archive",
            "--archive",
        ),
        (
            of("shards_waiting:c:2"),
            true,
            "the new shard of c:2 waits",
            "add-shard c:2",
        ),
        (
            of(closed),
            false,
            "this new shard waits",
            "add-shard p:1 --cluster",
        ),
        (
            of(&format!(
                "{closed}shard_number:2\nregion:name=west,kept=9@0"
            )),
            false,
            "the failover of the shards is unfinished",
            "failover west --yes --accept-loss",
        ),
        (
            of(&format!("{closed}shard_number:2")),
            false,
            "shard 2 was recovered",
            "p:1 --replace 2",
        ),
        (
            of("shard_standing:retired\nshard_number:2\nshard_late_notices:1"),
            false,
            "still holds popped elements",
            "remove-shard 2",
        ),
        (
            of("shard_standing:retired\nshard_number:2"),
            false,
            "shard 2 was removed",
            "disable",
        ),
    ] {
        let problems = status.problems();
        assert_eq!(problems.len(), 1, "{problems:?}");
        assert!(problems[0].text.contains(text), "{problems:?}");
        assert!(problems[0].command.contains(command), "{problems:?}");
        assert_eq!(status.serves_all_slots(), is_serving, "{text}");
    }
}

#[test]
fn the_totals_cover_all_shards_and_link_to_each() {
    let own = "node_keys:7\nnode_data_bytes:100\nnode_clients:1\nload_commands:10\nnode_last_backup:9\n\
               raft_applied_index:11\nevent_0:1 node 1 started\nshards_event_0:2 shard 2 was added";
    let other = "bytes=50,clients=4,commands=5,backup=3,page=b:9";
    let status = two(other, own);
    let json = status.to_json();
    let totals = [
        "keys",
        "data_bytes",
        "clients",
        "commands_per_second",
        "last_backup_timestamp_seconds",
    ];
    assert_eq!(
        totals.map(|name| json["totals"][name].as_u64()),
        [16, 150, 5, 15, 3].map(Some)
    );
    assert_eq!(json["events"][0]["text"], "shard 2 was added");
    assert_eq!(json["events"][1]["text"], "in shard 1, node 1 started");
    assert!(status.shards_html().contains("<a href=\"//b:9/\">b:1</a>"));
    assert_eq!(status.totals().caveat(), None);
    // A shard of 0.3.0 sends no bulletin, and a silent one none that counts.
    for other in ["", &format!("silent_ms=9000,{other}")] {
        let totals = two(other, own).totals();
        assert_eq!((totals.key_count, totals.client_count), (Some(16), Some(1)));
        assert_eq!(totals.missing_shards, [2]);
    }
    assert!(two("", own).to_text().contains("last backup unknown"));
}

#[test]
fn a_shard_is_named_for_each_safeguard_that_another_has_on_all_nodes() {
    let (strict, weak) = ("safeguards_on:audit-log", "safeguards_off:audit-log");
    let plain = "safeguards_on:tls-cert,tls-mode\nshards_weak:2/tls-cert";
    for (second, own, expected) in [
        ("safeguards_off=audit-log", strict, Some((2, "audit-log"))),
        ("safeguards_on=audit-log", weak, Some((1, "audit-log"))),
        (
            "safeguards_on=audit-log,safeguards_off=audit-log",
            strict,
            Some((2, "audit-log")),
        ),
        (
            "safeguards_on=tls-cert,safeguards_off=tls-mode",
            plain,
            Some((2, "tls-mode")),
        ),
        ("safeguards_off=tls-cert", plain, Some((2, "tls-cert"))),
        ("safeguards_on=audit-log", strict, None),
        ("safeguards_off=audit-log", weak, None),
        // An older release reports neither list.
        ("clients=1", strict, None),
        ("safeguards_on=audit-log", "", None),
    ] {
        let texts = Vec::from_iter(two(second, own).problems().into_iter().map(|it| it.text));
        let expected = expected.map(|(number, setting)| {
            format!("shard {number} does not have the setting {setting} of the other shards")
        });
        assert_eq!(texts, Vec::from_iter(expected), "{second}");
    }
}

#[test]
fn no_shard_is_serving_while_another_takes_no_writes() {
    for (second, sentence) in [
        (
            "hindrance=Writes are paused on node 3",
            "Writes are paused on node 3 in shard 2. In shard 1: node 1",
        ),
        (
            "silent_ms=9000",
            "Not serving 8,192 of 16,384 slots. In shard 1: node 1",
        ),
    ] {
        let status = two(second, "");
        assert!(
            status.sentence().starts_with(sentence),
            "{}",
            status.sentence()
        );
        assert!(!status.is_writable() && status.problems().len() == 1);
    }
}

#[test]
fn the_verdict_names_slots_that_are_down_before_full_memory() {
    let full = two("clients=1", "refuses_data:1").sentence();
    assert!(
        full.starts_with("Refusing new data for lack of memory"),
        "{full}"
    );
    let down = two("silent_ms=9000", "refuses_data:1").sentence();
    assert!(
        down.starts_with("Not serving 8,192 of 16,384 slots"),
        "{down}"
    );
}

#[test]
fn the_status_names_a_zone_whose_loss_would_stop_another_shard() {
    let problems = two("crowded_zone=a", "").problems();
    assert_eq!(
        Vec::from_iter(problems.iter().map(|it| it.headline())),
        ["WARNING: the loss of zone a would stop shard 2"]
    );
}

#[test]
fn changes_of_the_shards_become_events() {
    let mut changes = ShardChanges::default();
    let mut events = Vec::new();
    for text in [
        "shard_1:slots=0-16383\nshard_2:keys=0",
        "shard_1:slots=0-16000\nshard_2:slots=16001-16383,keys=0",
        "shard_1:slots=0-15999\nshard_2:slots=16000-16383,silent_ms=9000",
        "shard_1:slots=0-15999\nshard_2:slots=16000-16383,keys=0,status=leaving",
        "shard_1:slots=0-16383",
    ] {
        let text = format!("shards_resting:0\n{text}");
        let mut table = ShardTable::read("", &lines(&text)).expect("a table");
        changes.observe(7, &mut table);
        events = Vec::from_iter(table.events.into_values().rev().map(|it| it.text));
    }
    let expected = [
        "shard 2 was added",
        "384 slots moved from shard 1 to shard 2",
        "shard 2 fell silent",
        "shard 2 is being removed",
        "shard 2 answers again",
        "384 slots moved from shard 2 to shard 1",
        "shard 2 was removed",
    ];
    assert_eq!(events, expected);
}

#[test]
fn only_a_lasting_silence_or_lag_is_reported() {
    let members = vec![Member {
        id: 4,
        client_address: "a:1".into(),
        ..Member::default()
    }];
    let contact = Contact {
        members,
        ..Contact::default()
    };
    let mut state = State::default();
    let found = Step::Found {
        identity: 1,
        contact: contact.clone(),
    };
    let enrolments = [2, 3].map(|identity| Step::Enrol {
        identity,
        contact: contact.clone(),
        replaces: None,
        accepts_loss: false,
    });
    for step in [found].into_iter().chain(enrolments) {
        let _ = state.apply(kv::FEATURE_LEVEL, step, &Facts::default());
    }
    let view = |number, common_version| ShardView {
        number: ShardId(number),
        silent_ms: 0,
        key_count: 0,
        bytes: 0,
        has_room: true,
        level: 5,
        common_version,
        clock_off_ms: 0,
    };
    let overview = Overview {
        shards: vec![view(1, 8), view(2, 7)],
        moves: vec![Move {
            from: ShardId(1),
            to: ShardId(2),
            range: SlotRange::new(3, 3),
            has_departed: true,
        }],
        ..Overview::default()
    };
    let mut watch = ShardWatch::default();
    let mut faults_at = |overview: Option<&Overview>, seconds: u64| {
        let built = watch.table(&state, overview, seconds * 1_000_000);
        let table = ShardTable::read("", &lines(&text_of(&built)));
        assert_eq!(table, built);
        let table = table.expect("three shards");
        assert_eq!(table.shards[&1].slots.count(), SLOT_COUNT);
        assert_eq!(table.shards[&1].without_direct, [4]);
        let moves = Vec::from_iter(table.moves.values().copied());
        assert_eq!(moves, overview.map_or(&[][..], |it| &it.moves));
        (
            table.shards[&2].has_old_users(),
            table.shards[&3].is_silent(),
        )
    };
    assert_eq!(faults_at(Some(&overview), 10), (false, false));
    assert_eq!(faults_at(Some(&overview), 14), (true, true));
    // The time without a leader counts against nobody.
    assert_eq!(faults_at(None, 15), (false, false));
    assert_eq!(faults_at(Some(&overview), 30), (false, false));

    let mut delayed = overview.clone();
    delayed.shards[1].clock_off_ms = -900;
    for (seconds, expected) in [(31, "clock_off_ms=0"), (36, "clock_off_ms=-900")] {
        let text = text_of(&watch.table(&state, Some(&delayed), seconds * 1_000_000));
        let second = text.lines().nth(1).expect("a line for each shard");
        assert!(second.ends_with(expected), "{text}");
    }
}

#[test]
fn loans_are_added_up_by_shard_and_a_crowded_shard_is_a_problem() {
    let table = format!(
        "{OPEN}{FIRST}shard_2:slots=8192-16383,nodes=3,keys=9,level=5,loan_keys=20000,loan_bytes=2048,\
         loan_crossings_per_second=4\nshard_3:nodes=3,keys=0,level=5\nshards_resting:1\n"
    );
    let own = "loan_keys:20000\nloan_bytes:2048\nloans_per_second:7\nloan_misses_per_second:2\nloan_timeouts:1\n";
    let status = |more: &str| {
        // Node 3 and shard 3 run a release without loans.
        Status::new(vec![
            node(1, &format!("{table}{own}{more}")),
            node(2, own),
            node(3, ""),
        ])
    };
    let calm = status("");
    let expected = "Operations across shards:\n  \
        SHARD  KEYS    DATA    LOANS/S  CROSSINGS/S  MISSES/S  TIMEOUTS\n  \
        1      20,000  2.0KiB  7        0            4         2\n  \
        2      20,000  2.0KiB  0        4            0         0\n  \
        quorate status --all at a shard lists the busiest prefixes of its borrowed keys";
    assert!(calm.to_text().contains(expected), "{}", calm.to_text());
    assert!(calm.problems().is_empty());
    let json = &calm.to_json()["sharding"]["shards"];
    assert!(json[0]["loans"]["timeouts"] == 2 && json[2]["loans"].is_null());

    let borrowing = status("order_loans_per_second:2000");
    let text = borrowing.to_text();
    assert!(
        text.contains("borrow keys 2,000 times") && text.contains("pipeline-order slots"),
        "{text}"
    );
    assert!(borrowing.problems().is_empty());
    assert!(status("order_waits_per_second:49").problems().is_empty());
    let slow = status("order_waits_per_second:300").problems();
    assert_eq!(
        slow[0].command,
        "quorate cli --cluster a:1 CONFIG SET pipeline-order slots"
    );

    let crowded = status("loans_crowded:1\nloan_prefix_0:keys=<b>:*,percent=62");
    let [problem] = &crowded.problems()[..] else {
        panic!("{}", crowded.to_text());
    };
    assert!(
        problem
            .text
            .starts_with("shard 1 is crowded by loans, and has lent or borrowed 20,000 keys")
    );
    assert_eq!(problem.command, "quorate status --all --cluster a:1");
    assert!(crowded.serves_all_slots() && crowded.to_text().contains("62 %   <b>:*"));
    let page = page::render(&crowded, None, page::View::default());
    assert!(page.contains("Crossings/s") && page.contains("&lt;b&gt;:*"));
    assert!(
        !two("loan_keys=0", "loan_keys:0")
            .to_text()
            .contains("across")
    );
}

#[test]
fn a_node_that_is_cut_from_a_serving_shard_is_named() {
    let problems = two("", "shards_lost:2").problems();
    let texts = Vec::from_iter(problems.iter().map(|it| it.text.as_str()));
    assert_eq!(texts, ["the links from node 1 to shard 2 are down"]);
}
