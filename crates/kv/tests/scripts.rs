//! Lua scripts: their permissions, their effects, and agreement between replicas.

use crate::support::Replica;

fn eval(replica: &mut Replica, source: &str, keys: &[&str]) -> String {
    let count = keys.len().to_string();
    let mut args = vec![&b"EVAL"[..], source.as_bytes(), count.as_bytes()];
    args.extend(keys.iter().map(|key| key.as_bytes()));
    replica.run_args(&args)
}

/// A script of many steps that writes before it is stopped.
const ENDLESS: &str = "
    redis.call('set', 'new', 1) redis.call('append', 'old', 'x') redis.call('del', 'gone')
    redis.call('pexpire', 'kept', 5) redis.call('publish', 'channel', 'message')
    redis.call('select', 3) redis.call('flushdb') redis.call('set', 'new', 1)
    redis.call('swapdb', 0, 3) redis.call('set', 'other', 1) redis.call('flushall')
    while true do end";

#[test]
fn a_script_reads_and_writes_and_its_source_is_kept() {
    let mut replica = Replica::new();
    let source = "redis.call('set', KEYS[1], 'v') return redis.call('get', KEYS[1])";
    assert_eq!(eval(&mut replica, source, &["k"]), "$1|v|");
    let digest = replica.run_args(&[b"SCRIPT", b"LOAD", source.as_bytes()]);
    let digest = digest.split('|').nth(1).expect("a digest").to_owned();
    replica.expect(&[
        (&format!("SCRIPT EXISTS {digest} nope"), "*2|:1|:0|"),
        (
            &format!("EVALSHA {} 1 other", digest.to_uppercase()),
            "$1|v|",
        ),
        ("DBSIZE", ":2|"),
        ("FLUSHALL", "+OK|"),
        (&format!("EVALSHA {digest} 1 k"), "$1|v|"),
        ("SCRIPT FLUSH", "+OK|"),
        (
            &format!("EVALSHA {digest} 1 k"),
            "-NOSCRIPT No matching script. Please use EVAL.|",
        ),
        ("DBSIZE", ":1|"),
    ]);
}

#[test]
fn a_script_that_never_ends_is_stopped_and_taken_back() {
    let mut replica = Replica::new();
    replica.expect(&[
        ("SET old value", "+OK|"),
        ("SET gone value", "+OK|"),
        ("SET kept value PX 100000", "+OK|"),
    ]);
    replica.database = 3;
    replica.expect(&[("SET third value", "+OK|")]);
    replica.database = 0;
    replica.expect(&[("QUORATE SET script-steps-max 100000", "+OK|")]);
    replica.begin_entry();
    let before = (replica.store.state_hash(), replica.store.rolling_hash());
    let reply = replica.run_in_entry(&[b"EVAL", ENDLESS.as_bytes(), b"0"]);
    assert!(
        reply.contains("was stopped: nothing that it did took effect"),
        "{reply}"
    );
    assert_eq!(replica.effects.published, []);
    // Even a stopped script leaves its source in the cache.
    replica.run_in_entry(&[b"SCRIPT", b"FLUSH"]);
    let after = (replica.store.state_hash(), replica.store.rolling_hash());
    assert_eq!(after, before);
    replica.expect(&[("GET old", "$5|value|"), ("EXISTS gone new", ":1|")]);
}

/// Nodes pause a script at different points, so pauses must not affect its result.
#[test]
fn a_script_does_the_same_however_often_it_pauses() {
    let sources = [
        "local function fib(n) if n < 2 then return n end return fib(n - 1) + fib(n - 2) end
         redis.call('set', KEYS[1], fib(12)) return redis.call('get', KEYS[1])",
        "local t = {} for i = 1, 50 do t[i] = math.random(1000) end table.sort(t)
         for i, v in ipairs(t) do redis.call('rpush', KEYS[1], v) redis.call('select', i % 3) end
         return {redis.call('lrange', KEYS[1], 0, -1), redis.call('randomkey')}",
        "redis.call('incr', KEYS[1])
         return {pcall(function() redis.call('publish', 'c', 'm') redis.call('incr', 'x', 'y') end)}",
        "redis.call('append', KEYS[1], 'x') while true do redis.call('incr', 'n') end",
    ];
    let run = |steps_per_turn| {
        let mut replica = Replica::new();
        replica.expect(&[("QUORATE SET script-steps-max 5000", "+OK|")]);
        replica.steps_per_turn = steps_per_turn;
        let mut replies = Vec::new();
        for (number, source) in sources.iter().enumerate() {
            replies.push(eval(&mut replica, source, &[&format!("key{number}")]));
            // Versions go on as if it had not paused.
            replies.push(replica.run("SET last value GET"));
        }
        let published = replica.effects.published.len();
        (replies, published, replica.store.state_hash())
    };
    let whole = run(u64::MAX);
    assert!(
        whole.0[6].contains("took more than 5000 steps"),
        "{whole:?}"
    );
    for steps_per_turn in [1, 2, 3, 7, 100, 1_001] {
        assert_eq!(run(steps_per_turn), whole, "{steps_per_turn} steps a turn");
    }
}

#[test]
fn a_late_first_write_needs_a_verdict_or_not_however_often_the_script_pauses() {
    for (turns, verdicts) in [(199_950, 0), (200_010, 1)] {
        let source = format!(
            "for i = 1, {turns} do end pcall(redis.call, 'incr', 'n') return {{redis.call('get', 'n')}}"
        );
        for steps_per_turn in [u64::MAX, 50_000, 997] {
            let mut replica = Replica::new();
            replica.steps_per_turn = steps_per_turn;
            assert_eq!(eval(&mut replica, &source, &[]), "*1|$1|1|");
            assert_eq!(replica.verdicts, verdicts, "{steps_per_turn} steps a turn");
        }
    }
}

#[test]
fn a_script_that_writes_without_end_is_stopped_before_the_memory_is() {
    let mut replica = Replica::new();
    for (source, reason) in [
        (
            "local t = {} while true do t[#t + 1] = {} end",
            "allocated more than",
        ),
        (
            "redis.call('setrange', 'k', 8e6, 'x') local t = {} for i = 1, 70 do t[i] = 'k' end \
             pcall(redis.call, 'mget', unpack(t))",
            "allocated more than",
        ),
        (
            "local s = string.rep('x', 1e7) while true do redis.call('rpush', 'l', s) end",
            "(command-bytes-max)",
        ),
        (
            "for i = 1, 1e9 do redis.call('setrange', 'k' .. i, 3e8, 'x') end",
            "(command-bytes-max)",
        ),
    ] {
        let reply = eval(&mut replica, source, &[]);
        assert!(reply.contains(reason), "{source}: {reply}");
    }
    replica.expect(&[("DBSIZE", ":0|")]);
}

#[test]
fn commands_that_take_long_take_many_steps() {
    let mut replica = Replica::new();
    let fill =
        "for i = 1, 20000 do redis.call('sadd', 'set', i) redis.call('rpush', 'list', i) end";
    eval(&mut replica, fill, &[]);
    replica.expect(&[("QUORATE SET script-steps-max 100000", "+OK|")]);
    for (command, is_long) in [
        ("'sunionstore', 'to', 'set'", true),
        ("'smembers', 'set'", true),
        ("'lrem', 'list', 1, 'none'", true),
        ("'keys', '*'", false),
        ("'lrange', 'list', 0, 10", false),
        ("'sismember', 'set', 7", false),
    ] {
        let source = format!("for i = 1, 20 do redis.call({command}) end return 1");
        let reply = eval(&mut replica, &source, &[]);
        assert_eq!(reply.contains("was stopped"), is_long, "{command}: {reply}");
    }
}

#[test]
fn an_error_takes_nothing_back() {
    let mut replica = Replica::new();
    let reply = eval(&mut replica, "redis.call('set', 'a', 1) error('late')", &[]);
    assert!(
        reply.starts_with("-ERR user_script:1: late script: "),
        "{reply}"
    );
    replica.expect(&[("GET a", "$1|1|")]);
}

#[test]
fn messages_are_sent_when_the_script_has_ended() {
    let mut replica = Replica::new();
    let source = "return redis.call('publish', 'c', 'm')";
    // A script counts only the subscribers in the log, not those of this node.
    assert_eq!(eval(&mut replica, source, &[]), ":0|");
    assert_eq!(replica.effects.published.len(), 1);
}

#[test]
fn replicas_with_another_past_get_the_same_results() {
    let source = "
        local t = {} t[{}] = 1 t[function() end] = 2 t[tostring({})] = 3
        for i = 1, 20 do redis.call('set', 'k' .. i, math.random(1000000)) end
        local r = {} for k, v in pairs(t) do r[#r + 1] = v end
        r[#r + 1] = redis.call('randomkey') r[#r + 1] = tostring({}) r[#r + 1] = redis.call('time')
        redis.call('set', 'result', cjson.encode(r)) return r";
    let mut old = Replica::new();
    let mut new = Replica::new();
    for round in 0..50 {
        let noise = format!("local t = {{}} for i = 1, {round} do t[i] = {{i}} end return #t");
        old.run_args(&[b"EVAL_RO", noise.as_bytes(), b"0"]);
    }
    for replica in [&mut old, &mut new] {
        replica.index = 100;
        eval(replica, source, &[]);
    }
    assert_eq!(old.run("GET result"), new.run("GET result"));
    assert_eq!(old.store.state_hash(), new.store.state_hash());
}

#[test]
fn a_script_is_refused_what_it_may_not_do() {
    let mut replica = Replica::new();
    for (source, error) in [
        (
            "return redis.call('subscribe', 'c')",
            "not allowed from script",
        ),
        (
            "return redis.call('eval', 'return 1', 0)",
            "not allowed from script",
        ),
        (
            "return redis.call('object', 'idletime', 'k')",
            "not allowed from script",
        ),
        (
            "return redis.call('config', 'get', '*')",
            "not allowed from script",
        ),
        (
            "#!lua flags=no-writes\nreturn redis.call('set', 'k', 1)",
            "read-only scripts",
        ),
    ] {
        let reply = eval(&mut replica, source, &[]);
        assert!(reply.contains(error), "{source}: {reply}");
    }
    let reply = replica.run_args(&[b"EVAL_RO", b"return redis.call('set', 'k', 1)", b"0"]);
    assert!(reply.contains("read-only scripts"), "{reply}");
    let reply = replica.run_args(&[b"EVAL", b"return 1", b"2", b"k"]);
    assert_eq!(
        reply,
        "-ERR Number of keys can't be greater than number of args|"
    );
    replica.expect(&[("DBSIZE", ":0|")]);
}

#[test]
fn scripts_are_part_of_a_snapshot() {
    let mut replica = Replica::new();
    let reply = replica.run_args(&[b"SCRIPT", b"LOAD", b"return 42"]);
    let digest = reply.split('|').nth(1).expect("a digest").to_owned();
    let frozen = replica.store.freeze();
    let secret = *b"0123456789abcdef";
    let mut loader = kv::SnapshotLoader::new(
        secret,
        frozen.applied(),
        frozen.time_ms(),
        kv::Spill::in_memory(),
    );
    for block in frozen.blocks().map(Result::unwrap) {
        loader.block(&block).expect("a good block");
    }
    let hash = replica.store.state_hash();
    replica.store = loader.finish();
    assert_eq!(replica.store.state_hash(), hash);
    replica.expect(&[(&format!("EVALSHA {digest} 0"), ":42|")]);
}

#[test]
fn scripts_that_only_eval_has_brought_make_room_for_new_ones() {
    let mut replica = Replica::new();
    let source = |number: usize| format!("return {number}");
    let is_kept = |replica: &mut Replica, number| {
        let digest = script::sha1_hex(source(number).as_bytes());
        replica.run_args(&[b"SCRIPT", b"EXISTS", digest.as_bytes()]) == "*1|:1|"
    };
    replica.run_args(&[b"SCRIPT", b"LOAD", source(0).as_bytes()]);
    for number in 0..=500 {
        eval(&mut replica, &source(number), &[]);
    }
    // Load a script that EVAL has already cached.
    replica.run_args(&[b"SCRIPT", b"LOAD", source(1).as_bytes()]);
    for _ in 0..10_000 {
        replica.run_args(&[b"SET", b"key", b"value"]);
    }
    let used = script::sha1_hex(source(2).as_bytes());
    replica.run_args(&[b"EVALSHA", used.as_bytes(), b"0"]);
    for number in 501..=503 {
        eval(&mut replica, &source(number), &[]);
    }
    let gone = Vec::from_iter((0..=503).filter(|number| !is_kept(&mut replica, *number)));
    assert_eq!(gone, [3, 4]);
}
