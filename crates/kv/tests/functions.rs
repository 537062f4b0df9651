//! Function libraries: loading, calling and replication.

use crate::support::Replica;

const COUNTER: &str = "#!lua name=counter
    local calls = 0
    redis.register_function('count', function(keys, args)
        calls = calls + 1
        redis.call('incrby', keys[1], args[1])
        return {calls, redis.call('get', keys[1])}
    end)
    redis.register_function{function_name='Show', description='replies the value', flags={'no-writes'},
        callback=function(keys) return redis.call('get', keys[1]) end}";

fn load(replica: &mut Replica, source: &str) -> String {
    replica.run_args(&[b"FUNCTION", b"LOAD", source.as_bytes()])
}

#[test]
fn a_function_reads_and_writes_and_leaves_nothing_in_its_library() {
    let mut replica = Replica::new();
    assert_eq!(load(&mut replica, COUNTER), "$7|counter|");
    replica.expect(&[
        ("FCALL count 1 k 5", "*2|:1|$1|5|"),
        ("FCALL COUNT 1 k 5", "*2|:1|$2|10|"),
        ("FCALL_RO show 1 k", "$2|10|"),
        ("FCALL show 1 k", "$2|10|"),
        (
            "FCALL_RO count 1 k 1",
            "-ERR Can not execute a script with write flag using *_ro command.|",
        ),
        ("FLUSHALL", "+OK|"),
        ("FCALL count 1 k 1", "*2|:1|$1|1|"),
        ("FUNCTION DELETE counter", "+OK|"),
        ("FCALL count 1 k 1", "-ERR Function not found|"),
        ("FUNCTION DELETE counter", "-ERR Library not found|"),
    ]);
}

#[test]
fn a_library_takes_the_place_of_another_as_a_whole() {
    let mut replica = Replica::new();
    let one = "#!lua name=one\nredis.register_function('f', function() return 1 end)";
    let two = "#!lua name=two\nredis.register_function('F', function() return 2 end)";
    let new = "#!lua name=one\nredis.register_function('g', function() return 3 end)";
    assert_eq!(load(&mut replica, one), "$3|one|");
    assert_eq!(
        load(&mut replica, new),
        "-ERR Library 'one' already exists|"
    );
    assert_eq!(load(&mut replica, two), "-ERR Function F already exists|");
    replica.expect(&[("FCALL f 0", ":1|")]);
    let replace: [&[u8]; 4] = [b"function", b"load", b"REPLACE", new.as_bytes()];
    assert_eq!(replica.run_args(&replace), "$3|one|");
    replica.expect(&[
        ("FCALL f 0", "-ERR Function not found|"),
        ("FCALL g 0", ":3|"),
    ]);
    assert_eq!(load(&mut replica, two), "$3|two|");
    assert_eq!(replica.store.function_counts(), (2, 2));
    replica.expect(&[("FUNCTION FLUSH", "+OK|"), ("FUNCTION LIST", "*0|")]);
    assert_eq!(replica.store.total_key_count(), 0);
}

#[test]
fn libraries_are_part_of_a_snapshot() {
    let mut replica = Replica::new();
    load(&mut replica, COUNTER);
    let list = replica.run("FUNCTION LIST WITHCODE");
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
    assert_eq!(replica.run("FUNCTION LIST WITHCODE"), list);
    assert_eq!(replica.store.function_counts(), (1, 2));
    replica.expect(&[("FCALL count 1 k 5", "*2|:1|$1|5|")]);
}

#[test]
fn replicas_with_another_past_get_the_same_results() {
    let source = "#!lua name=order
        local t = {} t[{}] = 1 t[function() end] = 2
        redis.register_function('order', function(keys)
            for i = 1, 20 do t[{}] = math.random(1000000) end
            local r = {tostring({})} for k, v in pairs(t) do r[#r + 1] = v end
            redis.call('set', keys[1], cjson.encode(r))
        end)";
    let (mut old, mut new) = (Replica::new(), Replica::new());
    for round in 0..20 {
        load(&mut old, COUNTER);
        old.run(&format!("FCALL count 1 k {round}"));
        old.run("FUNCTION FLUSH");
    }
    old.run("FLUSHALL");
    for replica in [&mut old, &mut new] {
        replica.index = 1_000;
        load(replica, source);
        replica.run("FCALL order 1 result");
        replica.run("FCALL order 1 other");
    }
    assert_eq!(old.run("GET result"), new.run("GET result"));
    assert_eq!(old.store.state_hash(), new.store.state_hash());
}

#[test]
fn a_function_that_never_ends_is_stopped_and_taken_back() {
    let mut replica = Replica::new();
    let source = "#!lua name=endless\nredis.register_function('f', function()
        redis.call('set', 'k', 1) while true do end end)";
    load(&mut replica, source);
    replica.expect(&[("QUORATE SET script-steps-max 1000000", "+OK|")]);
    let reply = replica.run("FCALL f 0");
    assert!(
        reply.contains("was stopped: nothing that it did took effect"),
        "{reply}"
    );
    replica.expect(&[("EXISTS k", ":0|")]);
}
