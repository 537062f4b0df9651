//! Commands, transactions and scripts at their limits.

use kv::{Estimate, WriteOutcome};

use crate::allocations::Meter;
use crate::support::Replica;

const NO_EFFECT: &str =
    "and was stopped: nothing that it did took effect; do less at a time, or raise that setting|";

/// Returns a replica with the set `s` of 1,000 members, the list `l` of 100 zeros, and 100 KB in `0`.
fn replica(settings: &str) -> Replica {
    let mut replica = Replica::new();
    let members: Vec<String> = (0..1_000).map(|n| format!("member-{n}")).collect();
    replica.run(&format!("SADD s {}", members.join(" ")));
    replica.run(&format!("RPUSH l{}", " 0".repeat(100)));
    replica.run(&format!("SET 0 {}", "x".repeat(100_000)));
    assert_eq!(replica.run(&format!("QUORATE SET {settings}")), "+OK|");
    replica.effects = Default::default();
    replica
}

fn eval(replica: &mut Replica, source: &str) -> String {
    replica.run_args(&[b"EVAL", source.as_bytes(), b"0"])
}

#[test]
fn an_error_names_the_setting_and_says_that_nothing_took_effect() {
    let sort = "SORT l GET * STORE copy";
    for (settings, command, error) in [
        (
            "command-steps-max 1000",
            "SDIFFSTORE copy s none",
            "-ERR the command took more than 1000 steps (command-steps-max) ",
        ),
        (
            "command-steps-max 1000",
            "SMEMBERS s",
            "-ERR the command took more than 1000 steps (command-steps-max) ",
        ),
        (
            "command-bytes-max 1mb",
            sort,
            "-ERR the command needed more than 11",
        ),
        (
            "maxmemory 1mb",
            &format!("SORT l{} STORE copy", " GET *".repeat(10)),
            "-OOM the command needed more than 67",
        ),
        (
            "maxmemory 1mb",
            "SORT l GET * GET * STORE copy",
            "-OOM the command would take the data beyond 17825792 bytes (maxmemory) ",
        ),
    ] {
        let mut replica = replica(settings);
        let reply = replica.run(command);
        assert!(reply.starts_with(error), "{command}: {reply:.200}");
        assert!(reply.ends_with(NO_EFFECT), "{reply}");
        replica.expect(&[("EXISTS copy", ":0|"), ("SET copy 1", "+OK|")]);
    }
}

#[test]
fn a_write_may_copy_the_keys_that_it_reads_but_only_once() {
    let mut replica = replica("command-bytes-max 64kb");
    replica.expect(&[
        ("BITOP NOT inverse 0", ":100000|"),
        ("SORT l LIMIT 0 1 BY none GET * STORE copy", ":1|"),
    ]);
    let reply = replica.run("SORT l LIMIT 0 2 BY none GET * STORE copy");
    assert!(reply.contains("(command-bytes-max)"), "{reply}");
}

#[test]
fn a_key_that_is_named_many_times_is_held_once() {
    for command in ["SUNIONSTORE d", "SINTERSTORE d", "ZUNIONSTORE d 1000"] {
        let mut replica = replica("command-bytes-max 1gb");
        let line = format!("{command}{}", " s".repeat(1_000));
        let meter = Meter::start();
        assert_eq!(replica.run(&line), ":1000|");
        assert!(meter.peak_bytes() < 1 << 20, "{command}");
    }
}

#[test]
fn a_stopped_transaction_leaves_no_write_message_or_event() {
    let mut replica = replica("command-steps-max 100000");
    replica.steps_per_turn = 100;
    replica.begin_entry();
    let before = (replica.store.state_hash(), replica.store.data_bytes());
    replica.store.begin_transaction_of(&Estimate::UNKNOWN);
    for line in [
        "APPEND 0 more",
        "PEXPIRE l 1000",
        "PUBLISH channel message",
        "SCRIPT LOAD return",
        "EVAL redis.call('set','t',redis.call('time')[2]) 0",
        "MOVE l 1",
        "SWAPDB 1 2",
        "FLUSHALL",
        "SADD s new",
    ] {
        let args: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        assert!(!replica.run_in_entry(&args).starts_with('-'), "{line}");
    }
    let long = vec![b'x'; 1 << 20];
    let stopped = (0..10)
        .map(|_| replica.run_in_entry(&[b"APPEND", b"long", &long]))
        .find(|reply| reply.starts_with('-'));
    let error = "-ERR the transaction took more than 100000 steps (command-steps-max) ";
    assert_eq!(stopped, Some(format!("{error}{NO_EFFECT}")));
    let after = (replica.store.state_hash(), replica.store.data_bytes());
    assert_eq!(after, before);
    assert_eq!(
        (
            replica.effects.published.len(),
            replica.effects.events.len()
        ),
        (0, 0)
    );
    assert_eq!(replica.store.script_count(), 0);
}

#[test]
fn a_transaction_within_its_budget_delivers_its_messages_at_its_end() {
    let mut replica = replica("command-steps-max 100000");
    replica.begin_entry();
    replica.store.begin_transaction();
    replica.run_in_entry(&[b"PUBLISH", b"channel", b"message"]);
    assert_eq!(replica.effects.published.len(), 0);
    let outcome = replica.store.end_transaction(&mut replica.effects);
    assert_eq!(
        (outcome, replica.effects.published.len()),
        (WriteOutcome::Done, 1)
    );
}

#[test]
fn a_script_shares_the_budget_with_its_commands() {
    for (settings, source, error) in [
        (
            "command-steps-max 100000",
            "while true do redis.pcall('sscan', 's', 0, 'count', 1000, 'match', 'x') end",
            "took more than 100000 steps (command-steps-max)",
        ),
        (
            "command-bytes-max 1mb",
            "for i = 1, 100 do redis.pcall('copy', '0', 'copy' .. i) end",
            "(command-bytes-max)",
        ),
        (
            "maxmemory 1mb",
            "for i = 1, 500 do redis.pcall('copy', '0', 'copy' .. i) end",
            "(maxmemory)",
        ),
    ] {
        let mut replica = replica(settings);
        let reply = eval(&mut replica, &format!("redis.call('del', 'l') {source}"));
        assert!(
            reply.contains(error) && reply.ends_with(NO_EFFECT),
            "{reply}"
        );
        replica.expect(&[("DBSIZE", ":3|")]);
    }
}

#[test]
fn old_and_new_values_together_must_fit_into_the_free_memory() {
    let mut replica = replica("command-bytes-max 1gb");
    let rewrite = "local s = string.rep('x', 1e6) for i = 1, 40 do redis.call('set', i, s) end";
    assert_eq!(eval(&mut replica, rewrite), "$-1|");
    replica.set_room(20_000_000);
    let reply = eval(&mut replica, rewrite);
    assert!(reply.contains("(the free memory of a node)"), "{reply}");
    for source in [
        rewrite.replace("'set', i", "'set', 1"),
        rewrite.replace("'set', i, s", "'del', i"),
    ] {
        replica.set_room(20_000_000);
        assert_eq!(eval(&mut replica, &source), "$-1|", "{source}");
    }
    replica.set_room(1 << 30);
    replica.expect(&[("SETBIT sparse 4294967295 1", ":0|")]);
    replica.set_room(20_000_000);
    let fill = "for i = 1, 60000 do redis.call('setbit', 'sparse', i * 70000, 1) end";
    let reply = eval(&mut replica, fill);
    assert!(reply.contains("(the free memory of a node)"), "{reply}");
}

#[test]
fn the_old_values_of_a_script_must_fit_into_the_free_memory_from_level_10() {
    let each = |count: usize, body: &str| format!("for i = 1, {count} do redis.call({body}) end");
    let strings = each(2_000, "'set', i, string.rep('x', 20000)");
    let hash = each(160_000, "'hset', 'h', i, string.rep('x', 220)");
    let list = each(40_000, "'rpush', 'q', string.rep('x', 1000)");
    let stream = each(160_000, "'xadd', 'log', i, 'f', string.rep('x', 220)");
    for (fill, change, fits) in [
        (&stream, each(16_000, "'xdel', 'log', i * 10"), false),
        (&stream, each(1_000, "'xdel', 'log', i"), true),
        (&stream, each(20_000, "'xadd', 'log', '*', 'f', 'v'"), true),
        (&strings, each(2_000, "'setbit', i, 0, 1"), false),
        (&strings, each(2_000, "'append', i, 'x'"), false),
        (&strings, each(20_000, "'setbit', i % 500 + 1, 0, 1"), true),
        (&strings, each(2_000, "'del', i"), true),
        (&strings, each(2_000, "'expire', i, 9000"), true),
        (
            &hash,
            each(16_000, "'hset', 'h', i * 10, string.rep('y', 220)"),
            false,
        ),
        (&list, each(40_000, "'lpop', 'q'"), true),
    ] {
        let mut replica = replica("command-bytes-max 1gb");
        assert_eq!(eval(&mut replica, fill), "$-1|");
        replica.set_room(20_000_000);
        let (bytes, meter) = (replica.store.data_bytes(), Meter::start());
        let reply = eval(&mut replica, &change);
        // The free memory is twice the room, and a reserve of at least 32 MiB.
        assert!(
            meter.peak_bytes() < 2 * 20_000_000 + (8 << 20),
            "{change}: {}",
            meter.peak_bytes()
        );
        if fits {
            assert_eq!(reply, "$-1|", "{change}");
            continue;
        }
        assert!(
            reply.contains("(the free memory of a node)"),
            "{change}: {reply}"
        );
        assert_eq!(replica.store.data_bytes(), bytes);
        replica.store.set_feature_level(9);
        assert_eq!(eval(&mut replica, &change), "$-1|", "{change}");
    }
}

#[test]
fn one_deletion_frees_a_full_node_without_a_copy_of_its_value() {
    let each = |body: &str| format!("for i = 1, 15000 do redis.call({body}) end");
    let long = "i .. string.rep('y', 1800)";
    let list = each(&format!("'rpush', 'big', i % 9 > 0 and 'x' or {long}"));
    let list = format!("{list} {}", each(&format!("'rpush', 'big', {long}, 'x'")));
    let ranking = each("'zadd', 'big', i % 97, i .. string.rep('y', 900)");
    let set = each(&format!("'sadd', 'big', {long}"));
    let hash = each(&format!("'hset', 'big', i, {long}"));
    let stream = each(&format!("'xadd', 'big', i, 'f', {long}"));
    let stream = format!("{stream} redis.call('xgroup', 'create', 'big', 'g', '$')");
    let few = "for i = 1, 6 do redis.call('zadd', 'big', i, i .. string.rep('y', 4e6)) end";
    let names = Vec::from_iter((1..=14_000).map(|it| it.to_string())).join(" ");
    let hdel = format!("hdel big {names}");
    let xdelex = format!("xdelex big delref ids 14000 {names}");
    for (fill, line, failed_before) in [
        (&list[..], "lrem big 0 x", true),
        (&ranking, "zremrangebyscore big -inf 90", true),
        (few, "zremrangebyrank big 0 0", true),
        (&set, "spop big 14000", true),
        (&hash, &hdel, true),
        (&stream, &xdelex, true),
        (&stream, "xtrim big maxlen 100 acked", false),
    ] {
        let name = &line[..line.len().min(20)];
        let mut replica = replica("command-bytes-max 1gb");
        assert_eq!(eval(&mut replica, fill), "$-1|");
        // With a feed, even a command that names its elements has a budget.
        let feed = "QUORATE FEED CREATE feed MATCH big VALUES 1kb";
        assert_eq!(replica.run(feed), "+OK|");
        replica.steps_per_turn = 20_000;
        replica.set_room(0);
        let bytes = replica.store.data_bytes();
        if failed_before {
            replica.store.set_feature_level(10);
            let reply = replica.run(line);
            assert!(reply.contains("(the free memory of a node)"), "{name}");
            assert_eq!(replica.store.data_bytes(), bytes);
            replica.store.set_feature_level(kv::FEATURE_LEVEL);
        }
        let meter = Meter::start();
        let reply = replica.run(line);
        assert!(!reply.starts_with('-'), "{name}: {reply}");
        let peak_bytes = meter.peak_bytes().saturating_sub(5 * reply.len() as u64);
        assert!(peak_bytes < 4_000_000, "{name}: {peak_bytes}");
        assert!(replica.store.data_bytes() < bytes - 50_000, "{name}");
    }
}

#[test]
fn a_full_node_still_undoes_a_deletion_beyond_its_steps_or_in_a_script() {
    let mut replica = replica("command-bytes-max 1gb");
    let fill = "for i = 1, 15000 do redis.call('zadd', 'big', i, i .. string.rep('y', 300)) end";
    assert_eq!(eval(&mut replica, fill), "$-1|");
    replica.run("QUORATE SET command-steps-max 100000");
    replica.set_room(0);
    let reply = replica.run("ZREMRANGEBYRANK big 0 9999");
    assert!(reply.ends_with(NO_EFFECT), "{reply}");
    let script = "redis.call('zremrangebyrank', 'big', 0, 99) while true do end";
    assert!(eval(&mut replica, script).ends_with(NO_EFFECT));
    replica.expect(&[("ZCARD big", ":15000|")]);
}

#[test]
fn a_script_frees_the_old_or_the_new_forms_that_it_has_made() {
    let mut replica = replica("command-bytes-max 1gb");
    let fill = "for i = 1, 15000 do redis.call('zadd', 'big', i, i .. string.rep('y', 900)) end";
    assert_eq!(eval(&mut replica, fill), "$-1|");
    replica.run("QUORATE SET command-steps-max 3000000");
    let change = "for i = 1, 15000, 10 do \
        redis.call('zincrby', 'big', 1, i .. string.rep('y', 900)) end";
    for end in ["", "while true do string.rep('x', 1e6) end"] {
        for steps_per_turn in [u64::MAX, 5_000] {
            replica.steps_per_turn = steps_per_turn;
            let reply = eval(&mut replica, &format!("{change} {end}"));
            assert_eq!(reply.ends_with(NO_EFFECT), !end.is_empty(), "{reply}");
            assert_eq!(replica.store.allocations().garbage_count, 0, "{end}");
        }
    }
}

#[test]
fn a_deletion_of_many_named_keys_keeps_no_journal() {
    let mut replica = replica("command-bytes-max 1gb");
    let fill = "for i = 1, 200000 do redis.call('set', i, 'v') end";
    assert_eq!(eval(&mut replica, fill), "$-1|");
    let keys = Vec::from_iter((1..=200_000).map(|it| it.to_string())).join(" ");
    replica.set_room(20_000_000);
    let charged_bytes = replica.store.state().work().charged_bytes();
    let (request, meter) = (format!("del {keys}"), Meter::start());
    assert_eq!(replica.run(&request), ":200000|");
    assert!(meter.peak_bytes() < 40_000_000, "{}", meter.peak_bytes());
    assert_eq!(replica.store.state().work().charged_bytes(), charged_bytes);
}

#[test]
fn the_records_of_a_journal_must_fit_into_the_free_memory_from_level_10() {
    let script = "for i = 1, 200000 do redis.call('incr', i) end";
    let mut replica = replica("command-bytes-max 1gb");
    replica.set_room(20_000_000);
    let reply = eval(&mut replica, script);
    assert!(reply.contains("(the free memory of a node)"), "{reply}");
    replica.store.set_feature_level(9);
    assert_eq!(eval(&mut replica, script), "$-1|");
}

#[test]
fn zeros_and_copies_must_fit_into_the_free_memory_from_level_7() {
    for line in [
        "SETBIT new 4294967295 1",
        "SETRANGE new 400000000 x",
        "BITFIELD new SET u8 4000000000 1",
        "BF.RESERVE new 0.001 260000000",
        "BF.INSERT new CAPACITY 260000000 ITEMS a",
        "COPY large new",
        "EVAL redis.call('copy','large','new') 0",
    ] {
        for (level, exists) in [(6, ":1|"), (7, ":0|")] {
            let mut replica = replica("command-bytes-max 1gb");
            replica.store.set_feature_level(level);
            replica.run("SETRANGE large 30000000 x");
            replica.set_room(20_000_000);
            let reply = replica.run(line);
            assert_eq!(
                reply.contains("(the free memory of a node)"),
                level == 7,
                "{line}: {reply}"
            );
            replica.expect(&[("EXISTS new", exists)]);
        }
    }
}

#[test]
fn deletions_and_settings_pass_the_smallest_limits() {
    let mut replica = replica("command-steps-max 1000 command-bytes-max 1kb maxmemory 1");
    replica.expect(&[
        ("DEL s 0", ":2|"),
        ("FLUSHALL", "+OK|"),
        ("QUORATE SET maxmemory 0", "+OK|"),
    ]);
}

#[test]
fn entries_of_older_levels_have_no_budget() {
    let mut replica = replica("command-steps-max 1000 command-bytes-max 1kb");
    replica.store.set_feature_level(4);
    assert_eq!(replica.run("SORT l GET * STORE copy"), ":100|");
}

#[test]
fn a_new_wait_does_not_run_the_older_ones() {
    let mut replica = Replica::new();
    replica.run("XGROUP CREATE x g $ MKSTREAM");
    let mut steps_of = |line: &str| {
        let before = replica.store.applied_steps();
        replica.run(line);
        replica.store.applied_steps() - before
    };
    let waits = (0..300).map(|n| format!("XREADGROUP GROUP g c{n} BLOCK 0 STREAMS x >"));
    let steps: Vec<u64> = waits.map(|line| steps_of(&line)).collect();
    assert!(steps[299] < 2 * steps[0], "{steps:?}");
    // The entry goes to the first worker. The second one finds nothing, and so would all others.
    assert!(steps_of("XADD x * f v") < 20 * steps[0]);
}

#[test]
fn each_run_of_a_script_sees_a_later_time() {
    let source = "local t = redis.call('time') return t[1] * 1000000 + t[2]";
    let mut replica = Replica::new();
    assert_eq!(eval(&mut replica, source), ":1000000000|");
    assert_eq!(eval(&mut replica, source), ":1000000001|");
    let mut replica = replica.reloaded();
    assert_eq!(eval(&mut replica, source), ":1000000002|");
    replica.time_ms += 1;
    assert_eq!(eval(&mut replica, source), ":1000001000|");
    replica.store.set_feature_level(4);
    assert_eq!(eval(&mut replica, source), ":1000001000|");
}

#[test]
fn a_small_pfadd_does_not_copy_its_hyperloglog() {
    let mut replica = replica("command-steps-max 100000");
    for line in ["PFADD h a", "PFDEBUG TODENSE h", "PFADD h b"] {
        replica.run(line);
    }
    let meter = Meter::start();
    assert_eq!(replica.run("PFADD h c"), ":1|");
    assert!(meter.peak_bytes() < 12_000, "{}", meter.peak_bytes());
}

#[test]
fn a_pfadd_stays_within_its_steps_on_the_longest_sparse_hyperloglogs() {
    // Each byte is a run of one empty register, and the last two bytes cover the rest.
    for run_count in [2_900_u16, 16_000] {
        let rest = (0x4000 + 16_383 - run_count).to_be_bytes();
        let sketch = [
            b"HYLL\x01",
            &vec![0; 11 + usize::from(run_count)][..],
            &rest,
        ]
        .concat();
        let mut replica = replica("command-steps-max 50000");
        let is_stopped = [1, 6, 1_000].map(|count| {
            replica.run_args(&[b"SET", b"h", &sketch]);
            let before = replica.store.applied_steps();
            let reply = replica.run(&format!("PFADD h{}", " a".repeat(count)));
            let is_within = reply == ":1|" && replica.store.applied_steps() - before <= 50_000;
            assert!(is_within || reply.ends_with(NO_EFFECT), "{reply}");
            !is_within
        });
        assert_eq!(is_stopped, [false, false, true]);
    }
}
