//! The ordinary port answers for all shards, or says why it cannot.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use gateway::COMMANDS;
use kv::{CommandSpec, ShardRule};
use raft::Random;

use super::Shards;
use crate::common::{Client, TICK_MS, show};

/// The commands without keys that every shard answers alike, because they use no state or only the common one.
const ALIKE: &str = "acl|cat acl|deluser acl|dryrun acl|genpass acl|getuser acl|list acl|load acl|save \
    acl|setuser acl|users cluster|keyslot cluster|nodes cluster|replicas cluster|shards cluster|slaves \
    cluster|slots command debug|set-active-expire echo function|dump function|list module|list pfselftest \
    ping psubscribe punsubscribe subscribe sunsubscribe unsubscribe";

/// Sends a pipeline to the ordinary port of a group's node 1. It has semicolons between its requests.
fn ask(shards: &mut Shards, group: usize, text: &str) -> String {
    let client = shards.group(group).client(1);
    send(shards, group, client, text);
    let replies = text.split(';').map(|_| show(&shards.reply(group, client)));
    Vec::from_iter(replies).join(";")
}

fn send(shards: &mut Shards, group: usize, client: Client, text: &str) {
    let requests = Vec::from_iter(text.split(';').map(|it| Vec::from_iter(it.split(' '))));
    let requests = Vec::from_iter(requests.iter().map(Vec::as_slice));
    shards.group(group).send(client, &requests);
}

fn key_of(shards: &mut Shards, group: usize) -> String {
    let mut keys = (0..).map(|number| format!("key{number}"));
    keys.find(|key| shards.owner(key) == group).expect("one")
}

fn fill(shards: &mut Shards, count: usize, value: &str) {
    let requests = Vec::from_iter((0..count).map(|number| format!("SET <{number}> {value}")));
    ask(shards, 1, &requests.join(";"));
}

#[track_caller]
fn assert_has(text: &str, part: &str) {
    assert!(text.contains(part), "{part} is not in {text}");
}

#[test]
fn every_row_answers_for_the_cluster_or_the_manual_lists_it() {
    let page = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../docs/developing/sharded-clients.md"
    );
    let page = std::fs::read_to_string(page).expect("the manual");
    let list = page.split("<!-- local").nth(1).expect("the list");
    let list = list.split("<!-- end of local").next().expect("its end");
    let listed = list.split('`').skip(1).step_by(2);
    let listed = listed.map(|name| name.to_lowercase().replace(' ', "|"));
    let decided = BTreeSet::from_iter(listed.chain(ALIKE.split(' ').map(str::to_owned)));
    let rows = COMMANDS
        .all()
        .flat_map(|it| [it].into_iter().chain(it.subcommands));
    let rows = Vec::from_iter(rows);
    let stays_here = |spec: &CommandSpec| match spec.shard_rule {
        ShardRule::Keys => spec.key_specs.is_empty(),
        rule => matches!(rule, ShardRule::Local | ShardRule::Status),
    };
    let undecided = rows.iter().filter(|spec| {
        let is_container = !spec.subcommands.is_empty() && spec.session.is_none();
        let answers = !is_container && spec.refusal.is_none() && spec.name != "help";
        let is_decided = decided.contains(&*spec.full_name()) || decided.contains(spec.container);
        answers && stays_here(spec) && !is_decided
    });
    assert_eq!(
        Vec::from_iter(undecided.map(|it| it.full_name())),
        [""; 0],
        "give these rows a ShardRule for all shards, or list them in the manual or in ALIKE"
    );
    for name in decided {
        assert!(
            rows.iter().any(|it| it.full_name() == name),
            "{name} has no row"
        );
    }
}

#[test]
fn info_counts_the_keys_and_scripts_of_all_shards_or_says_why_not() {
    let mut shards = Shards::resting(3, 1);
    shards.set_cluster_mode();
    fill(&mut shards, 30, "v EX 1000");
    let far = key_of(&mut shards, 3);
    let script = format!("EVAL return(redis.call('incr',KEYS[1])) 1 {far}");
    ask(
        &mut shards,
        2,
        &format!("SCRIPT LOAD return(1);{script};SELECT 2;SET other 1"),
    );
    for group in 1..=3 {
        let info = ask(&mut shards, group, "INFO");
        assert_has(&info, "db0:keys=31,expires=30,avg_ttl=");
        assert_has(&info, "db2:keys=1,expires=0,avg_ttl=0\r");
        assert_has(&info, "number_of_cached_scripts:2\r");
        let own = shards.show(group, "DBSIZE");
        assert_has(
            &shards.show(group, "INFO keyspace"),
            &format!("db0:keys={own},"),
        );
        assert_has(&ask(&mut shards, group, "CLUSTER INFO"), "cluster_state:ok");
    }
    assert_has(
        &ask(&mut shards, 1, "MULTI;INFO;EXEC"),
        "keyspace_error:a transaction",
    );

    shards.group(3).crash(1);
    for pause_ms in [0, 4_000] {
        shards.run_ms(pause_ms);
        let info = ask(&mut shards, 1, "INFO");
        assert_has(&info, "keyspace_error:shard 3 has not answered");
        assert!(!info.contains("db0:") && !info.contains("number_of_cached_scripts"));
        assert_has(&ask(&mut shards, 1, "INFO keyspace"), "-CLUSTERDOWN");
    }
    let lost = shards.state(1).map().slots_of(shards::ShardId(3)).count();
    let health = ask(&mut shards, 1, "CLUSTER INFO");
    assert_has(&health, "cluster_state:fail");
    assert_has(&health, &format!("cluster_slots_fail:{lost}\r"));
    assert_has(&shards.show(1, "CLUSTER INFO"), "cluster_state:ok");
}

#[test]
fn counts_have_each_key_once_while_slots_move() {
    let mut shards = Shards::new(1, |config| config.shard_limits.range_keys = 10);
    shards.set_cluster_mode();
    fill(&mut shards, 60, "v");
    shards.add();
    let mut round_count = 0;
    while shards.state(2).slots().count() < 6_000 {
        assert_has(&ask(&mut shards, 1, "INFO keyspace"), "db0:keys=60,");
        let key = format!("<{}>", round_count % 60);
        let slot = kv::key_slot(key.as_bytes());
        let requests = format!("CLUSTER COUNTKEYSINSLOT {slot};CLUSTER GETKEYSINSLOT {slot} 5");
        assert_eq!(ask(&mut shards, 1, &requests), format!("1;[{key}]"));
        round_count += 1;
    }
    assert!(round_count > 3, "{round_count}");
    assert_eq!(
        ask(&mut shards, 1, "CLUSTER COUNTKEYSINSLOT 16384"),
        "-ERR Invalid slot"
    );
}

#[test]
fn the_commands_on_scripts_reach_every_shard_or_are_refused() {
    let mut shards = Shards::resting(2, 1);
    let far = key_of(&mut shards, 2);
    let source = "return(redis.call('incr',KEYS[1]))";
    ask(&mut shards, 2, &format!("EVAL {source} 1 {far}"));
    let digest = String::from_utf8_lossy(&kv::digest_of_source(source.as_bytes())).into_owned();
    let request = format!("SCRIPT SHOW {digest}");
    assert_eq!(ask(&mut shards, 1, &request), source);
    let replies = ask(&mut shards, 1, "MULTI;GET a;SCRIPT FLUSH;EXEC");
    assert_has(&replies, "concerns all shards");
    assert_has(&replies, "-EXECABORT");
    assert_has(
        &ask(&mut shards, 1, &format!("SCRIPT FLUSH;{request}")),
        "OK;-NOSCRIPT",
    );
    assert_has(&ask(&mut shards, 1, "SCRIPT KILL"), "-NOTBUSY");
    assert_has(&ask(&mut shards, 1, "FUNCTION STATS"), "running_script nil");
    assert_has(
        &ask(&mut shards, 1, "DEBUG DIGEST"),
        "covers only one shard",
    );
}

#[test]
fn a_transaction_loads_a_script_for_all_slots() {
    let mut shards = Shards::resting(3, 1);
    let [near, far, other] = [1, 2, 3].map(|group| key_of(&mut shards, group));
    for (count, key) in [(1, &near), (2, &far)] {
        let source = format!("return({count})");
        let digest = kv::digest_of_source(source.as_bytes());
        let digest = String::from_utf8_lossy(&digest);
        let requests = format!(
            "MULTI;SCRIPT LOAD {source};SCRIPT EXISTS {digest};GET {key};EXEC;EVALSHA {digest} 1 {other}"
        );
        let replies = ask(&mut shards, 1, &requests);
        assert_has(&replies, &format!(";[{digest} [1] nil];{count}"));
    }
}

#[test]
fn a_function_is_shown_and_killed_from_another_shard() {
    let mut shards = Shards::resting(2, 1);
    let (far, loader) = (key_of(&mut shards, 2), shards.group(1).client(1));
    let library = "#!lua name=l\nredis.register_function('spin', function() while true do end end)";
    shards.call(1, loader, &["FUNCTION", "LOAD", library]);
    let caller = shards.client(2, 1);
    send(&mut shards, 2, caller, &format!("FCALL spin 1 {far}"));
    shards.run_until("it runs", |it| it.group(2).replica(1).is_busy());
    assert_has(&ask(&mut shards, 1, "FUNCTION STATS"), "name spin");
    assert_has(&ask(&mut shards, 1, "SCRIPT KILL"), "-BUSY");
    assert_eq!(ask(&mut shards, 1, "FUNCTION KILL"), "OK");
    assert_has(&show(&shards.reply(2, caller)), "killed by user");
    assert_has(&ask(&mut shards, 1, "FUNCTION KILL"), "-NOTBUSY");
}

#[test]
fn a_request_behind_a_killed_script_gets_no_busy() {
    let mut shards = Shards::resting(2, 1);
    let caller = shards.group(2).client(1);
    ask(&mut shards, 2, "CONFIG SET busy-reply-threshold 10");
    send(&mut shards, 2, caller, "EVAL repeat\tuntil(false) 0;PING");
    shards.run_until("BUSY", |it| ask(it, 2, "PING").starts_with("-BUSY"));
    assert_eq!(ask(&mut shards, 2, "SCRIPT KILL"), "OK");
    assert_has(&show(&shards.reply(2, caller)), "killed by user");
    assert_eq!(show(&shards.reply(2, caller)), "PONG");
}

#[test]
fn the_last_shard_answers_for_the_cluster() {
    let mut shards = Shards::resting(2, 1);
    fill(&mut shards, 10, "v");
    shards.show(1, "QUORATE SHARD REMOVE 2");
    shards.run_until("it is gone", |it| {
        it.state(1).roster().shards().count() == 1
    });
    let digest = shards.show(1, "DEBUG DIGEST");
    assert_eq!(ask(&mut shards, 1, "DEBUG DIGEST"), digest);
    let requests = "MULTI;SCRIPT FLUSH;PUBSUB NUMPAT;INFO keyspace;EXEC";
    let replies = ask(&mut shards, 1, requests);
    assert_has(&replies, "[OK 0 # Keyspace\r\ndb0:keys=10,");
}

#[test]
fn a_sharded_message_reaches_each_subscriber_once_on_both_ports() {
    let mut shards = Shards::resting(3, 1);
    let channels = [1, 2, 3].map(|group| key_of(&mut shards, group));
    let ordinary = [1, 2].map(|group| {
        let client = shards.group(group).client(1);
        send(
            &mut shards,
            group,
            client,
            &format!("SSUBSCRIBE {}", channels.join(" ")),
        );
        for (count, channel) in (1..).zip(&channels) {
            let reply = show(&shards.reply(group, client));
            assert_eq!(reply, format!("[ssubscribe {channel} {count}]"));
        }
        (group, client)
    });
    let (direct, plain) = (shards.client(2, 1), shards.group(1).client(1));
    shards.call(2, direct, &["SSUBSCRIBE", &channels[1]]);
    shards.call(1, plain, &["PSUBSCRIBE", "*"]);
    let publish = |shards: &mut Shards, channel: &str| {
        ask(shards, 1, &format!("SPUBLISH {channel} hello"));
        shards.run_ms(100);
        let expected = [format!("[smessage {channel} hello]")];
        for (group, client) in ordinary {
            assert_eq!(shards.group(group).replies(client), expected);
        }
        assert_eq!(shards.group(1).replies(plain), [""; 0]);
        shards.group(2).replies(direct) == expected
    };
    let reached = channels.each_ref().map(|it| publish(&mut shards, it));
    assert_eq!(reached, [false, true, false]);
    let request = format!("PUBSUB SHARDNUMSUB {}", channels[1]);
    assert_eq!(
        ask(&mut shards, 3, &request),
        format!("[{} 3]", channels[1])
    );

    shards.show(1, "QUORATE SHARD REMOVE 3");
    shards.run_until("it is gone", |it| {
        it.state(1).roster().shards().count() == 2
    });
    publish(&mut shards, &channels[2]);
}

#[test]
fn a_move_ends_a_subscription_on_the_direct_port() {
    let mut shards = Shards::resting(2, 1);
    let (channel, direct) = (key_of(&mut shards, 2), shards.client(2, 1));
    shards.call(2, direct, &["SSUBSCRIBE", &channel]);
    shards.show(1, "QUORATE SHARD REMOVE 2");
    assert_eq!(
        show(&shards.reply(2, direct)),
        format!("[sunsubscribe {channel} 0]")
    );
}

/// Sends the requests of `redis-cli --rdb` to node 1 of a group.
pub fn ask_for_copy(shards: &mut Shards, group: usize, options: &str) -> Client {
    let client = shards.group(group).client(1);
    send(shards, group, client, &format!("REPLCONF {options}"));
    assert_eq!(show(&shards.reply(group, client)), "OK");
    send(shards, group, client, "SYNC");
    client
}

/// Does the work of the shell for a copy. Calls `meanwhile` in each tick in which the copy waits for a shard.
pub fn write_copy(
    shards: &mut Shards,
    (group, client): (usize, Client),
    mut meanwhile: impl FnMut(&mut Shards),
) -> (bool, String) {
    shards.run_until("a copy", |it| {
        meanwhile(it);
        !it.group(group).node(1).copies.is_empty()
    });
    let (copy, mut bytes) = (shards.group(group).node(1).copies.remove(0), Vec::new());
    let mut fetch = || loop {
        if let Some(input) = shards
            .group(group)
            .replica(1)
            .gateway
            .take_copy_input(client.id)
        {
            return input;
        }
        meanwhile(shards);
        shards.run_ms(TICK_MS);
    };
    let mut sink = |piece: &[u8]| {
        bytes.extend_from_slice(piece);
        ControlFlow::Continue(())
    };
    let is_whole = copy.write_fetching(&mut sink, &mut fetch).is_continue();
    shards
        .group(group)
        .replica(1)
        .gateway
        .copy_ended(client.id, is_whole);
    (is_whole, String::from_utf8_lossy(&bytes).into_owned())
}

#[track_caller]
fn assert_each_key_once(file: &str, count: usize) {
    for number in 0..count {
        assert_eq!(
            file.matches(&format!("<{number}>")).count(),
            1,
            "key {number}"
        );
    }
}

#[test]
fn a_copy_has_each_key_once_while_slots_move() {
    let mut shards = Shards::new(1, |config| config.shard_limits.range_keys = 5);
    fill(&mut shards, 60, "v");
    shards.add();
    shards.run_until("it has slots", |it| !it.state(2).slots().is_empty());
    let mut copy_count = 0;
    while shards.state(2).slots().count() < 6_000 {
        let group = 1 + copy_count % 2;
        let client = ask_for_copy(&mut shards, group, "rdb-only 1 capa eof");
        let (is_whole, file) = write_copy(&mut shards, (group, client), |_| {});
        assert!(is_whole, "{file}");
        assert_each_key_once(&file, 60);
        copy_count += 1;
    }
    assert!(copy_count > 1, "{copy_count}");
}

#[test]
fn a_copy_is_of_one_moment_although_links_lose_and_repeat_messages() {
    let mut shards = Shards::resting(2, 3);
    fill(&mut shards, 20, "v");
    let (near, far) = (key_of(&mut shards, 1), key_of(&mut shards, 2));
    ask(
        &mut shards,
        1,
        &format!("SETRANGE {{{far}}}large 700000 end"),
    );
    // The writer gives each number to the near key first, and waits for each reply.
    let (writer, mut random) = (shards.group(1).client(1), Random::new(3));
    ask(
        &mut shards,
        1,
        &format!("SET {near} near=0;SET {far} far=0"),
    );
    send(&mut shards, 1, writer, "PING");
    let mut write_count = 1;
    let client = ask_for_copy(&mut shards, 2, "rdb-only 1");
    let (is_whole, file) = write_copy(&mut shards, (2, client), |shards| {
        if shards.group(1).reply(writer).is_some() {
            write_count += 1;
            let (key, name) = [(&near, "near"), (&far, "far")][write_count % 2];
            send(
                shards,
                1,
                writer,
                &format!("SET {key} {name}={}", write_count / 2),
            );
        }
        for world in &mut shards.groups {
            for link in std::mem::take(&mut world.links) {
                let count = [0, 2, 1, 1, 1][random.next_u64() as usize % 5];
                world.links.extend(std::iter::repeat_n(link, count));
            }
        }
    });
    assert!(is_whole, "{file}");
    assert_each_key_once(&file, 20);
    let [near, far] = ["near=", "far="].map(|name| {
        let digits = file.split_once(name).expect("the key").1.chars();
        let digits = String::from_iter(digits.take_while(char::is_ascii_digit));
        digits.parse::<usize>().expect("a number")
    });
    assert!(near == far || near == far + 1, "{near} {far}");
    assert!(write_count / 2 > near, "writes go on during the copy");
}

#[test]
fn the_shards_keep_no_state_for_clients_that_still_read_their_copies() {
    let mut shards = Shards::resting(2, 1);
    fill(&mut shards, 20, "v");
    // A leader keeps only four states, and no client here ever takes its last bytes.
    for group in [1, 1, 1, 2, 2, 2] {
        let client = ask_for_copy(&mut shards, group, "rdb-only 1 capa eof");
        shards.run_until("a copy", |it| !it.group(group).node(1).copies.is_empty());
        shards.group(group).node(1).copies.clear();
        shards
            .group(group)
            .replica(1)
            .gateway
            .end_copy_input(client.id);
    }
}

#[test]
fn a_copy_that_would_lack_a_shard_fails() {
    let mut shards = Shards::resting(2, 1);
    let replica = ask_for_copy(&mut shards, 1, "capa eof");
    assert_has(&show(&shards.reply(1, replica)), "would get only one shard");

    let client = ask_for_copy(&mut shards, 1, "rdb-only 1 capa eof");
    shards.run_until("a copy", |it| !it.group(1).node(1).copies.is_empty());
    shards.group(2).crash(1);
    let (is_whole, reply) = write_copy(&mut shards, (1, client), |_| {});
    assert!(!is_whole);
    assert_has(&reply, "-CLUSTERDOWN no copy was sent");

    let client = ask_for_copy(&mut shards, 1, "rdb-only 1 capa eof");
    shards.run_until("a refusal", |it| {
        it.group(1).node(1).closed.contains(&client.id)
    });
    let sent = &shards.group(1).node(1).sent[&client.id];
    assert_has(&String::from_utf8_lossy(sent), "shard 2 has no leader");
}
