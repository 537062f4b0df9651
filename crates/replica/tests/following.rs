//! The rules of a cluster that follows other servers. The tests play the part of the links.

use gateway::{COMMANDS, SourceWrites, Step, StepOutcome};
use kv::following::{Link, Phase, Progress, STEP, StreamPosition};

use crate::common::{Client, World};

const READ_ONLY: &str = "-READONLY You can't write against a read only replica.";

/// Three nodes, with a client at a follower.
struct Following {
    world: World,
    client: Client,
    last_token: u64,
}

impl Following {
    fn new() -> Self {
        let mut world = World::ready(3);
        let follower = world.follower();
        Following {
            client: world.client(follower),
            world,
            last_token: 0,
        }
    }

    /// Returns a cluster that has copied an empty source.
    fn streaming() -> Self {
        let mut it = Following::new();
        assert_eq!(it.run("REPLICAOF redis 6379"), "OK");
        it.clear(0);
        it.apply(0, at(0), &[]);
        it
    }

    fn run(&mut self, line: &str) -> String {
        self.world
            .show(self.client, &Vec::from_iter(line.split(' ')))
    }

    fn progress(&mut self, source: usize) -> Progress {
        let leader = self.world.leader();
        self.world.replica(leader).store().sources()[source]
            .progress
            .clone()
    }

    /// Returns a step from the present progress of a source.
    fn step(&mut self, source: usize, phase: Phase, lines: &[&str]) -> Step {
        let mut writes = SourceWrites::default();
        for line in lines {
            let args = Vec::from_iter(line.split(' ').map(str::as_bytes));
            writes.push(COMMANDS.lookup_request(&args).unwrap_or(&STEP), 0, &args);
        }
        self.last_token += 1;
        Step {
            source,
            expected: self.progress(source).token,
            next: Progress {
                token: self.last_token,
                cluster: 1,
                phase,
                link: Link::Up,
            },
            writes,
        }
    }

    fn send(&mut self, node: u64, step: &Step) -> StepOutcome {
        let now = self.world.local_now(node);
        let sent = self
            .world
            .replica(node)
            .at(now)
            .node()
            .send_step(step)
            .expect("a small step");
        self.world.run_ms(20);
        self.world
            .replica(node)
            .step_outcome(&sent)
            .expect("the step has ended")
    }

    fn try_apply(&mut self, source: usize, phase: Phase, lines: &[&str]) -> StepOutcome {
        let (step, leader) = (self.step(source, phase, lines), self.world.leader());
        self.send(leader, &step)
    }

    #[track_caller]
    fn apply(&mut self, source: usize, phase: Phase, lines: &[&str]) {
        let outcome = self.try_apply(source, phase, lines);
        assert!(matches!(outcome, StepOutcome::Applied(_)), "{outcome:?}");
    }

    #[track_caller]
    fn failure(&mut self, source: usize, lines: &[&str]) -> String {
        let before = self.progress(source);
        let StepOutcome::Failed(reason) = self.try_apply(source, at(999), lines) else {
            panic!("{lines:?} did not fail");
        };
        assert_eq!(self.progress(source), before);
        reason
    }

    fn clear(&mut self, source: usize) {
        self.apply(source, Phase::Clearing, &[]);
        while self.progress(source).phase == Phase::Clearing {
            self.apply(source, Phase::Clearing, &[" CLEAR "]);
        }
    }

    fn assert_equal_states(&mut self) {
        self.world.run_ms(200);
        let hashes = [1, 2, 3].map(|node| self.world.replica(node).group().machine().state_hash());
        assert_eq!(hashes, [hashes[0]; 3]);
    }
}

fn at(offset: u64) -> Phase {
    Phase::Streaming(StreamPosition {
        replication_id: [b'a'; 40],
        offset,
        database: 0,
    })
}

#[test]
fn a_step_takes_effect_once_and_only_at_its_position() {
    let mut it = Following::streaming();
    let (leader, follower) = (it.world.leader(), it.world.follower());
    let step = it.step(0, at(10), &["INCR n"]);
    let of_old_leader = it.step(0, at(20), &["INCR n", "INCR n"]);
    it.send(leader, &step);
    it.send(leader, &step);
    assert_eq!(it.send(follower, &of_old_leader), StepOutcome::Outdated);
    assert_eq!(
        (it.run("GET n"), it.progress(0).phase),
        ("1".into(), at(10))
    );

    let late = it.step(0, at(30), &["INCR n"]);
    assert_eq!(it.run("REPLICAOF NO ONE"), "OK");
    assert_eq!(it.send(leader, &late), StepOutcome::Outdated);
    assert_eq!(it.run("INCR n"), "2");
    it.assert_equal_states();
}

#[test]
fn a_command_that_fails_undoes_its_step() {
    let mut it = Following::streaming();
    let reason = it.failure(0, &["SET a 1", "LPUSH a x", "SET b 1"]);
    assert!(reason.starts_with("LPUSH a: WRONGTYPE"), "{reason}");
    assert_eq!(it.run("CONFIG SET command-bytes-max 1mb"), "OK");
    let reason = it.failure(0, &["SET a 1", "SETRANGE b 100000000 x"]);
    assert!(reason.contains("command-bytes-max"), "{reason}");
    assert_eq!(it.run("DBSIZE"), "0");
    assert_eq!(it.run("SET a 1"), READ_ONLY);

    // A full store evicts nothing, and takes no more.
    it.apply(0, at(1), &["SET a 1"]);
    assert_eq!(
        it.run("CONFIG SET maxmemory 1 maxmemory-policy allkeys-random"),
        "OK"
    );
    assert!(it.failure(0, &["SET b 1"]).starts_with("OOM"));
    assert_eq!(it.run("KEYS *"), "[a]");
    it.assert_equal_states();
}

#[test]
fn the_source_decides_when_a_key_has_expired() {
    let mut it = Following::streaming();
    let past = [
        "SET n 5 PXAT 7",
        "SET gone 1",
        "PEXPIREAT gone 7",
        "HSET h f 1 g 1",
    ];
    it.apply(0, at(1), &past);
    it.apply(
        0,
        at(2),
        &["HPEXPIREAT h 7 FIELDS 1 f", "SET brief 1 PX 100000"],
    );
    it.world.run_ms(500);
    assert_eq!(it.run("MGET n gone brief"), "[nil nil 1]");
    assert_eq!(it.run("HGETALL h"), "[g 1]");

    it.apply(
        0,
        at(3),
        &[
            "INCR n",
            "PERSIST n",
            "HINCRBY h f 1",
            "HPERSIST h FIELDS 1 f",
        ],
    );
    assert_eq!(
        (it.run("GET n"), it.run("HGET h f")),
        ("6".into(), "2".into())
    );
    assert_eq!(it.run("DBSIZE"), "4");
    assert_eq!(it.run("REPLICAOF NO ONE"), "OK");
    it.world.run_ms(100);
    assert_eq!(it.run("DBSIZE"), "3");
    it.assert_equal_states();
}

#[test]
fn clients_read_and_administer_but_change_no_data() {
    let mut it = Following::new();
    let waiter = it.world.client(1);
    it.world.send(waiter, &[&["BLPOP", "jobs", "0"]]);
    it.world.run_ms(50);
    assert_eq!(
        (it.run("SET own 1"), it.run("SLAVEOF redis 6379")),
        ("OK".into(), "OK".into())
    );
    it.world.run_ms(100);
    assert!(it.world.replies(waiter)[0].starts_with("-UNBLOCKED"));
    assert_eq!(it.run("GET own"), "1");

    it.clear(0);
    for line in [
        "GET own",
        "DBSIZE",
        "EVAL return(1) 0",
        "EVAL_RO return(1) 0",
    ] {
        assert!(it.run(line).starts_with("-LOADING"), "{line}");
    }
    assert!(it.run("REPLICAOF NO ONE").contains("incomplete"));
    assert_eq!(it.run("ROLE"), "[slave redis 6379 sync -1]");

    // The source's writes need no user's rights.
    assert_eq!(it.run("ACL SETUSER default -rpush"), "OK");
    it.apply(0, at(7), &["RPUSH jobs a"]);
    for line in [
        "SET a 1",
        "BLPOP jobs 0",
        "FLUSHALL",
        "FUNCTION FLUSH",
        "PFDEBUG TODENSE a",
    ] {
        assert_eq!(it.run(line), READ_ONLY, "{line}");
    }
    assert!(
        it.run("EVAL return(redis.call('del','jobs')) 0")
            .starts_with("-READONLY")
    );
    assert_eq!(it.run("EVAL return(redis.call('llen','jobs')) 0"), "1");
    assert_eq!(
        (it.run("PUBLISH news 1"), it.run("KEYS *")),
        ("0".into(), "[jobs]".into())
    );
    assert_eq!(it.run("ROLE"), "[slave redis 6379 connected 7]");
    assert!(it.run("INFO replication").contains("master_link_status:up"));
    it.assert_equal_states();
}

#[test]
fn a_snapshot_keeps_the_position_and_only_running_nodes_keep_the_password() {
    let mut it = Following::streaming();
    assert_eq!(it.run("CONFIG SET slowlog-log-slower-than 0"), "OK");
    assert_eq!(it.run("CONFIG SET masteruser ann masterauth hush"), "OK");
    assert!(!it.run("SLOWLOG GET").contains("hush") && !it.run("CONFIG GET *").contains("hush"));
    it.apply(0, at(42), &["SET n 5 PXAT 7"]);
    let before = it.progress(0);
    for node in 1..=3 {
        let client = it.world.client(node);
        assert_eq!(it.world.show(client, &["SAVE"]), "OK");
    }
    for node in 1..=3 {
        it.world.kill(node);
        it.world.start(node);
        it.world.run_ms(2_000);
        let password = it.world.replica(node).source_login("masterauth");
        assert_eq!(password, Some(b"hush".into()));
    }
    (1..=3).for_each(|node| it.world.kill(node));
    (1..=3).for_each(|node| it.world.start(node));
    it.world.await_ready();
    it.client = it.world.client(1);
    assert_eq!(it.progress(0), before);
    let login = ["masteruser", "masterauth"].map(|name| it.world.replica(2).source_login(name));
    assert_eq!(login, [Some(b"ann".into()), None]);
    assert_eq!(it.run("SET a 1"), READ_ONLY);
    it.apply(0, at(43), &["PERSIST n"]);
    assert_eq!(it.run("GET n"), "5");

    // Another address may be the successor of the source.
    assert_eq!(it.run("REPLICAOF successor 6379"), "OK");
    assert_eq!(it.progress(0).phase, at(43));
}

#[test]
fn each_master_of_a_cluster_changes_only_its_slots() {
    let mut it = Following::new();
    for wrong in [
        "a 1 0-99",
        "a 1 0-9000 b 2 9000-16383",
        "a 1 0-16384",
        "a 0 0-16383",
        "a 1",
    ] {
        assert!(
            it.run(&format!("QUORATE FOLLOW {wrong}"))
                .starts_with("-ERR"),
            "{wrong}"
        );
    }
    assert_eq!(it.run("QUORATE FOLLOW a 1 0-8191 b 2 8192-16383"), "OK");
    // The tag "b" has slot 3300, and "a" has slot 15495.
    let many = Vec::from_iter((0..2_500).map(|number| format!("SET {{b}}{number} 1")));
    it.clear(0);
    it.apply(0, at(1), &Vec::from_iter(many.iter().map(String::as_str)));
    assert!(it.run("DBSIZE").starts_with("-LOADING"));
    it.clear(1);
    it.apply(1, at(1), &["SET a 1", "FUNCTION DELETE absent"]);
    assert_eq!(it.run("DBSIZE"), "2501");
    assert!(it.failure(1, &["DEL b"]).contains("slot 3300 has moved"));

    it.clear(0);
    assert_eq!(it.run("QUORATE FOLLOW ABORT"), "OK");
    assert_eq!(it.run("KEYS *"), "[a]");
    it.assert_equal_states();
}

#[test]
fn a_feed_reports_the_copy_and_the_writes_of_a_source_and_keeps_its_stream() {
    let mut it = Following::new();
    assert_eq!(it.run("QUORATE FOLLOW a 1 0-8191 b 2 8192-16383"), "OK");
    // The tag "a" has slot 15495, so the second source clears the slot of this stream.
    assert_eq!(it.run("QUORATE FEED CREATE {a}"), "OK");
    it.clear(0);
    it.apply(0, at(1), &["SET b 1", "INCR b"]);
    it.clear(1);
    it.apply(1, at(1), &[]);
    for line in ["DEL {a}", " EXTEND {a} payload"] {
        let failure = it.failure(1, &["SET a 1", line]);
        assert!(failure.contains("belongs to a change feed"), "{failure}");
    }
    let entries = it.run("XRANGE {a} - +");
    let events = entries.split("event ").skip(1);
    let events = events.filter_map(|rest| rest.split(' ').next());
    assert_eq!(Vec::from_iter(events), ["flushall", "set", "incrby"]);
    assert_eq!(entries.matches("end 1").count(), 2);
    it.assert_equal_states();
}

#[test]
fn a_stored_password_leaves_the_state_when_the_level_rises() {
    let mut world = World::ready_with(3, |config| config.feature_level_max = 10);
    let client = world.client(1);
    for line in [
        "CONFIG SET masterauth hush",
        "CONFIG SET feature-level-max 0",
    ] {
        assert_eq!(world.show(client, &Vec::from_iter(line.split(' '))), "OK");
    }
    let password = Some(b"hush".to_vec());
    world.run_until("a token stands for it", |world| {
        (1..=3).all(|id| world.replica(id).store().source_login("masterauth") != password)
    });
    for id in 1..=3 {
        assert_eq!(world.replica(id).source_login("masterauth"), password);
    }
}
