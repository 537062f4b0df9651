//! A full store keeps no more in memory than it allows, although its writes meet data on disk.

use std::collections::{BTreeMap, BTreeSet};

use kv::{CommandFlags, CommandSpec, Group, MemoryRoom};
use kv_testing::execution::{Mode, execute};
use kv_testing::fixture::Fixture;
use kv_testing::plan::Plan;
use kv_testing::requests::Request;
use kv_testing::support::Replica;
use kv_testing::values::Value;

use super::node::{Disk, Node, idle_spill, outcome, request};
use crate::support::spec_of;

const MIB: u64 = 1 << 20;

/// The part of a value that counts as unspillable, although it goes to disk.
const KEPT_BYTES: u64 = 320;

/// The words in the error of a write that the rule has stopped.
const STOP: &str = "the data that cannot spill";

/// Parts of the names of the commands that a full store always runs.
const DELETING: [&str; 9] = [
    "del", "unlink", "flush", "rem", "pop", "trim", "clear", "forget", "xack",
];

/// A full store runs every command of this script.
const FORCER: &str = "#!lua flags=allow-oom\nreturn redis.pcall(unpack(ARGV))";

#[test]
fn no_write_brings_data_back_for_good_in_a_full_store() {
    let found = check(
        &Plan::new(24, 3).only(|it| it.is_write()),
        kv::FEATURE_LEVEL,
    );
    assert!(
        found.complaints.is_empty(),
        "{}",
        found.complaints.join("\n")
    );
    for name in ["append", "hexpire", "hset", "json.merge"] {
        assert!(found.stopped.contains(name), "{:?}", found.stopped);
    }
}

#[test]
fn writes_that_bring_data_back_are_found_below_level_9() {
    let names = ["append", "hexpire", "hset"];
    let found = check(&Plan::new(24, 3).only(|it| names.contains(&it.name)), 8);
    for name in names {
        let is_it = |it: &String| it.starts_with(name) && it.contains("stay in memory");
        assert!(found.complaints.iter().any(is_it), "{:?}", found.complaints);
    }
}

#[derive(Default)]
struct Findings {
    complaints: Vec<String>,
    /// The commands that the rule has stopped at least once.
    stopped: BTreeSet<&'static str>,
}

/// Two full replicas whose overdraft is spent. Only the first makes bales.
struct FullPair<'a> {
    disk: &'a Disk,
    fixtures: [Fixture; 2],
    /// The entry of a room of 0, from before the store held its ballast.
    no_room: [Vec<u8>; 4],
}

fn check(plan: &Plan, level: u32) -> Findings {
    let mut found = Findings::default();
    for (group, requests) in plan.requests() {
        let (disk, spill) = Disk::with_spill(0);
        let mut no_room = Default::default();
        let fixtures = [spill, idle_spill()].map(|spill| {
            let mut fixture = Fixture::in_replica(Replica::with_spill(spill), group, plan);
            fixture.values.extend(edge_value(group));
            fixture.set("spill", "yes");
            fixture.store().set_feature_level(level);
            let (bytes, data_bytes) = (0, u64::MAX);
            no_room = fixture.store().room_args(MemoryRoom { bytes, data_bytes });
            fixture.world.replica.database = 3;
            fixture.world.run("SETRANGE ballast 9000000 x");
            fixture
        });
        let has_edge = edge_value(group).is_some();
        let disk = &disk;
        let mut pair = FullPair {
            disk,
            fixtures,
            no_room,
        };
        let mut counts = BTreeMap::<_, usize>::new();
        for request in &requests {
            let spec = spec_of(&request.args());
            pair.check(request, &mut found);
            // The later requests of a command are variants of the first ones.
            let count = counts.entry(spec.id).or_default();
            *count += 1;
            if has_edge && *count <= plan.rounds {
                pair.check(&on_edge(request), &mut found);
            }
        }
    }
    found
}

impl FullPair<'_> {
    /// Sends a request by itself, and in a script that may add data.
    fn check(&mut self, request: &Request, found: &mut Findings) {
        let spec = spec_of(&request.args());
        let head = ["EVAL", FORCER, "0"].map(Vec::from);
        let forced = Request {
            words: [&head, &request.words[..]].concat(),
        };
        let may_force = Mode::all_of(request).contains(&Mode::InScript);
        for (sent, is_forced) in [(request, false), (&forced, true)] {
            if is_forced && !may_force {
                continue;
            }
            (self.fixtures.iter_mut()).for_each(|it| it.reset_for(request));
            match self.send(sent, spec, is_forced) {
                Ok(is_stopped) => found.stopped.extend(is_stopped.then_some(spec.name)),
                Err(text) => (found.complaints).push(format!("{request}{text}, {is_forced}")),
            }
            (self.fixtures.iter_mut())
                .for_each(|it| it.world.replica.set_room(MemoryRoom::UNLIMITED_BYTES));
        }
    }

    /// Returns true if the rule has stopped the request.
    fn send(
        &mut self,
        request: &Request,
        spec: &CommandSpec,
        is_forced: bool,
    ) -> Result<bool, String> {
        let [cold, resident] = self.fixtures.each_mut().map(|fixture| {
            write_room(&mut fixture.world.replica, &self.no_room);
            &mut fixture.world.replica
        });
        let sizes = |replica: &mut Replica| {
            self.disk.cool(replica);
            let store = &replica.store;
            let loose_bytes = store.data_bytes() - store.baled_bytes();
            [
                store.data_bytes(),
                store.state().unspillable_bytes(),
                loose_bytes,
            ]
        };
        let before = sizes(cold);
        let done = self.disk.execute(cold, request, Mode::Alone);
        let expected = execute(resident, request, Mode::Alone);
        let after = sizes(cold);
        let [added, unspillable, loose] = [0, 1, 2].map(|at| after[at].saturating_sub(before[at]));
        let is_stopped = done.stop.as_ref().is_some_and(|it| it.contains(STOP));
        let is_refused = is_stopped || done.reply.starts_with(b"-OOM");
        // This disk takes short backlogs too, and a move keeps its element.
        let (moved, loose) = match spec.group {
            Group::List | Group::Stream => (done.reply.len() as u64 + 8, 0),
            _ => (0, loose),
        };
        if outcome(&done, &cold.store) != outcome(&expected, &resident.store)
            || after[1] != resident.store.state().unspillable_bytes()
            || (done.stop.is_none() && done.reply != expected.reply)
        {
            Err("differs between the replicas".into())
        } else if unspillable > added + moved || loose > added + KEPT_BYTES {
            Err(format!(
                "adds {added} bytes, but {unspillable} and {loose} more stay in memory"
            ))
        } else if added > MIB && !is_forced {
            Err(format!("adds {added} bytes"))
        } else if is_refused
            && DELETING.iter().any(|it| spec.name.contains(it))
            && !spec.flags.contains(CommandFlags::DENYOOM)
        {
            Err("deletes, but was refused".into())
        } else if is_stopped && after[..2] != before[..2] {
            Err("was stopped, but has changed the data".into())
        } else {
            Ok(is_stopped)
        }
    }
}

fn write_room(replica: &mut Replica, args: &[Vec<u8>; 4]) {
    let spec = spec_of(&[b"QUORATE", b"SET"]);
    let reply = replica.write_as(spec, &args.each_ref().map(Vec::as_slice));
    assert_eq!(reply, "+OK|");
}

/// Returns a value that is as large as a cold one can be, or a short backlog.
fn edge_value(group: Group) -> Option<Value> {
    let line = match group {
        Group::String | Group::Bitmap => "SET edge @",
        Group::Hash => "HSET edge m0 9 m1 9 m2 9 m3 9 pad @",
        Group::Json => r#"JSON.SET edge $ {"m0":9,"m1":true,"m2":"s","m3":[1],"pad":"@"}"#,
        Group::List => "RPUSH edge first @ @ last",
        _ => return None,
    };
    let words = |bytes: u64| request(&line.replace('@', &"p".repeat(bytes as usize))).words;
    let (mut probe, mut bytes) = (Replica::new(), MIB - 999);
    probe.run_args(&Vec::from_iter(words(bytes).iter().map(Vec::as_slice)));
    // The key counts 84 bytes.
    bytes += (MIB + 84).saturating_sub(probe.store.data_bytes());
    Some(Value {
        key: b"edge".into(),
        commands: vec![words(bytes)],
    })
}

/// Returns the request with the edge value as its first key.
fn on_edge(request: &Request) -> Request {
    let (args, mut words) = (request.args(), request.words.clone());
    let places = kv::command_keys(spec_of(&args), &args).unwrap_or_default();
    if let Some(first) = places.first() {
        words[*first] = b"edge".into();
    }
    Request { words }
}

/// Returns a node with 40 cold hashes of half a MiB.
fn with_hashes() -> Node {
    let mut node = Node::new(0);
    node.fill("HSET h1 token 1 profile @", 1, 512 << 10);
    (2..=40).for_each(|number| drop(node.run(&format!("COPY h1 h{number}"))));
    node.cool();
    node
}

fn expire_field(replica: &mut Replica, number: usize) -> String {
    replica.run(&format!("HEXPIRE h{number} 999 FIELDS 1 token"))
}

/// Lets fields expire until the store refuses that. Returns the number of the changed hashes.
fn expire_fields(replica: &mut Replica) -> usize {
    let refused = (1..=40).position(|it| expire_field(replica, it).starts_with("-OOM"));
    refused.unwrap_or(40)
}

#[test]
fn values_that_cannot_spill_any_more_use_up_the_overdraft_and_the_room() {
    for (room_bytes, count) in [(0, 16), (4 * MIB, 25), (64 * MIB, 40)] {
        let mut node = with_hashes();
        node.replica.set_room(room_bytes);
        node.reload();
        let replica = &mut node.replica;
        assert_eq!(expire_fields(replica), count);
        let left_bytes = replica.store.state().memory_room().expect("it was set");
        assert_eq!(left_bytes / MIB, if count == 40 { 52 } else { 0 });
        replica.expect(&[
            ("HDEL h40 profile", ":1|"),
            ("HEXPIRE h39 0 FIELDS 1 token", "*1|:2|"),
            ("DEL h1 h2", ":2|"),
        ]);
        assert_eq!(expire_field(replica, 38), "*1|:1|");
    }
}

#[test]
fn a_script_or_a_transaction_that_exceeds_the_limit_is_undone() {
    let mut node = with_hashes();
    node.replica.set_room(MIB);
    let bytes = node.store().state().unspillable_bytes();
    let script = "EVAL for^n=1,40^do^redis.pcall('hexpire','h'..n,999,'FIELDS',1,'token')end 0";
    let done = (node.disk).execute(&mut node.replica, &request(script), Mode::Alone);
    assert!(done.stop.is_some_and(|it| it.contains(STOP)));
    assert_eq!(node.store().state().unspillable_bytes(), bytes);

    let requests = (1..=40).map(|it| request(&format!("HEXPIRE h{it} 999 FIELDS 1 token")));
    let (requests, mut estimate) = (Vec::from_iter(requests), kv::Estimate::default());
    (requests.iter()).for_each(|it| estimate.add(spec_of(&it.args()), &it.args()));
    let replica = &mut node.replica;
    replica.begin_entry();
    replica.store.begin_transaction_of(&estimate);
    assert!((requests.iter()).any(|it| replica.run_in_entry(&it.args()).contains(STOP)));
    assert_eq!(node.store().state().unspillable_bytes(), bytes);
}

#[test]
fn a_script_or_a_transaction_rewrites_no_more_than_the_spill_disks_can_take() {
    let mut node = with_hashes();
    write_room(&mut node.replica, &kv::spill_room_args(Some(16 * MIB)));
    node.reload();
    let stop_of = |node: &mut Node, count: usize, call: &str| {
        let script = request(&format!("EVAL for^n=1,{count}^do^redis.call({call})end 0"));
        (node.disk)
            .execute(&mut node.replica, &script, Mode::Alone)
            .stop
    };
    let is_stop = |text: &str| text.contains("the free space for the spill files");
    let rewrite = "'hset','h'..n,'token',2";
    assert!(stop_of(&mut node, 40, rewrite).is_some_and(|it| is_stop(&it)));
    assert_eq!(node.replica.run("HINCRBY h1 token 0"), ":1|");
    assert_eq!(stop_of(&mut node, 30, rewrite), None);
    write_room(&mut node.replica, &kv::spill_room_args(None));
    assert_eq!(stop_of(&mut node, 40, rewrite), None);
    write_room(&mut node.replica, &kv::spill_room_args(Some(16 * MIB)));
    assert_eq!(stop_of(&mut node, 40, "'del','h'..n"), None);

    let mut node = with_hashes();
    write_room(&mut node.replica, &kv::spill_room_args(Some(16 * MIB)));
    let requests = Vec::from_iter((1..=40).map(|it| request(&format!("HSET h{it} token 2"))));
    let mut estimate = kv::Estimate::default();
    (requests.iter()).for_each(|it| estimate.add(spec_of(&it.args()), &it.args()));
    let replica = &mut node.replica;
    replica.begin_entry();
    replica.store.begin_transaction_of(&estimate);
    assert!((requests.iter()).any(|it| is_stop(&replica.run_in_entry(&it.args()))));
}

#[test]
fn the_writes_before_the_entry_of_a_room_use_it_up() {
    let mut node = with_hashes();
    let (bytes, data_bytes) = (0, node.store().data_bytes());
    let no_room = node.store().room_args(MemoryRoom { bytes, data_bytes });
    (21..=30).for_each(|number| drop(expire_field(&mut node.replica, number)));
    write_room(&mut node.replica, &no_room);
    assert_eq!(expire_fields(&mut node.replica), 6);
}

#[test]
fn the_limit_follows_the_setting_and_the_level() {
    let mut node = with_hashes();
    let replica = &mut node.replica;
    replica.store.set_feature_level(8);
    replica.set_room(0);
    (21..=40).for_each(|number| assert_eq!(expire_field(replica, number), "*1|:1|"));
    replica.store.set_feature_level(9);
    assert_eq!(expire_fields(replica), 16);
    replica.run("QUORATE SET spill no");
    assert_eq!(expire_fields(replica), 40);
}

#[test]
fn workers_move_jobs_out_of_a_backlog_after_others_have_spent_the_overdraft() {
    let mut node = with_hashes();
    node.fill("RPUSH wait @", 120, 100_000);
    (1..=10).for_each(|it| drop(node.run(&format!("RPUSH active{it} job"))));
    node.replica.set_room(0);
    let replica = &mut node.replica;
    expire_fields(replica);
    let mut take = |number: usize| {
        let reply = replica.run(&format!("LMOVE wait active{} LEFT LEFT", 1 + number % 10));
        reply.starts_with('$')
    };
    assert_eq!((0..100).position(|number| !take(number)), Some(41));
    for _ in 0..50 {
        assert!(replica.run("LPOP active1").starts_with("$100000"));
        assert!((replica.run("LMOVE wait active1 LEFT LEFT")).starts_with("$100000"));
    }
}
