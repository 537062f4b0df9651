//! Bounds on steps and memory, and the garbage collector. These tests need no Redis.

use resp::{Encoder, Protocol};
use script::{Engine, Host, Outcome, Rules, Stop};

use super::NoCommands;

const MEMORY_MAX: usize = 1 << 20;

fn run(engine: &mut Engine, source: &str, steps_max: u64) -> Outcome {
    let program = engine.compile(source.as_bytes()).expect("a program");
    engine.start(&program, &[b"key"], &[], 0, MEMORY_MAX);
    engine.run(&mut NoCommands, steps_max)
}

fn reply(engine: &mut Engine, source: &str) -> String {
    assert_eq!(run(engine, source, u64::MAX), Outcome::Done, "{source}");
    let mut reply = Vec::new();
    engine.reply(&mut Encoder::new(&mut reply, Protocol::Resp2));
    String::from_utf8(reply).expect("text")
}

/// Allocates many times the limit, while values stay alive in every kind of place.
const CHURN: &str = "
    local nested = setmetatable({['k' .. 1] = {'a' .. 1}}, {__index = {b = 'b' .. 2}})
    local closure = (function(text) return function() return text end end)('c' .. 3)
    local thread = coroutine.wrap(function() local t = {'d' .. 4} coroutine.yield() return t[1] end)
    thread()
    local loaded = loadstring('return \"e' .. '5\"')
    local long, kept = '', {}
    for i = 1, 20000 do
        local garbage = {'text ' .. i, {}}
        if i % 20 == 0 then long = long .. '0123456789' kept[garbage[1]] = i end
    end
    for i = 20, 20000, 20 do assert(kept['text ' .. i] == i) end
    assert(long == string.rep('0123456789', 1000))
    return nested.k1[1] .. nested.b .. closure() .. thread() .. loaded() .. KEYS[1] .. tostring({})";

#[test]
fn garbage_is_collected_at_the_same_steps_whatever_ran_before() {
    let (mut fresh, mut used) = (Engine::new(), Engine::new());
    let expected = reply(&mut fresh, CHURN);
    assert!(expected.contains("a1b2c3d4e5keytable"), "{expected}");
    // These constants are permanent in one engine, and garbage in the other.
    let constants: String = (1..500).map(|i| format!("'text {i}',")).collect();
    reply(&mut used, &format!("return #{{{constants}}}"));
    for _ in 0..2 {
        assert_eq!(reply(&mut used, CHURN), expected);
        assert_eq!(used.steps(), fresh.steps());
    }
}

#[test]
fn recursion_through_metamethods_pauses() {
    let source = "return setmetatable({}, {__index = function(t, n)
        return n < 2 and n or t[n - 1] + t[n - 2] end})[100]";
    assert_eq!(run(&mut Engine::new(), source, 10_000), Outcome::Paused);
}

#[test]
fn every_way_to_fill_the_memory_is_stopped() {
    for source in [
        "local t = {} while true do t = {t} end",
        "local t = {} for i = 1, 60 do t = {a = t, b = t} end return cjson.encode(t)",
        "local function f(...) return 1 + f(1, ...) end return f()",
        "local s = string.rep('x', 1e5) return s:gsub('.+', string.rep('%0', 1e5))",
        "local t = {} for i = 1, 60 do t = {t, t} end xpcall(function() error(t) end, cjson.encode)",
    ] {
        let outcome = run(&mut Engine::new(), source, u64::MAX);
        assert_eq!(outcome, Outcome::Stopped(Stop::Memory), "{source}");
    }
}

#[test]
fn long_work_counts_steps_even_if_it_fails() {
    for work in [
        "pcall(string.find, s .. 'x', 'x[')",
        "pcall(cjson.encode, {s, type})",
        "pcall(table.concat, {s, {}})",
        "pcall(function() error(s) end)",
        "tonumber(s)",
        "local less = s < s",
        "unpack({}, 1, 7000)",
    ] {
        let source = format!("local s = string.rep('1', 1e5) for i = 1, 1000 do {work} end");
        assert_eq!(
            run(&mut Engine::new(), &source, 100_000),
            Outcome::Paused,
            "{work}"
        );
    }
}

#[test]
fn an_endless_reply_is_an_error_that_changes_no_count() {
    for value in [
        "for i = 1, 60 do t = {t, t} end",
        "for i = 1, 60 do t = {map = {a = t, b = t}} end",
        "local s = ('x'):rep(1e5) for i = 1, 100 do t[i] = s end",
        "local s = {ok = ('x'):rep(1e5)} for i = 1, 100 do t[i] = s end",
        // Every element is an empty set, but finding that out takes long.
        "local s = {} for i = 1, 16000 do s[i] = i end for i = 1, #s do s[i] = nil end
         s = {set = s} for i = 1, 8000 do t[i] = s end",
    ] {
        let mut engine = Engine::new();
        let source = format!("local t = {{}} {value} return t");
        assert_eq!(run(&mut engine, &source, u64::MAX), Outcome::Done);
        let counts = (engine.steps(), engine.bytes());
        let mut reply = Vec::new();
        engine.reply(&mut Encoder::new(&mut reply, Protocol::Resp2));
        let error = "-ERR the script took effect, but its reply is too large: return less data\r\n";
        assert!(reply == error.as_bytes(), "{value}");
        assert_eq!((engine.steps(), engine.bytes()), counts);
    }
}

#[test]
fn a_call_that_cannot_pause_fails_after_its_share_of_work() {
    let source = "local s, t = ('0'):rep(1e5), {} for i = 1, 7000 do t[i] = s end
        return {pcall(math.max, unpack(t))}";
    let mut engine = Engine::new();
    assert!(reply(&mut engine, source).contains("too much work for one call"));
    assert!((3_000_000..3_300_000).contains(&engine.steps()));
}

#[test]
fn only_the_metered_rules_bound_the_tokens_of_a_source() {
    let source = format!("return #{{{}}}", "1,".repeat(500_000));
    let mut engine = Engine::new();
    let error = engine.compile(source.as_bytes()).expect_err("too long");
    assert!(error.to_string().contains("too many tokens"), "{error}");
    engine.set_rules(Rules::Coarse);
    let program = engine.compile(source.as_bytes()).expect("a program");
    engine.start(&program, &[], &[], 0, 64 * MEMORY_MAX);
    assert_eq!(engine.run(&mut NoCommands, u64::MAX), Outcome::Done);
}

#[test]
fn arguments_above_the_limit_stop_the_run() {
    let mut engine = Engine::new();
    let program = engine.compile(b"return 1").expect("a program");
    engine.start(&program, &[], &[&vec![0; MEMORY_MAX]], 0, MEMORY_MAX);
    assert_eq!(
        engine.run(&mut NoCommands, 100),
        Outcome::Stopped(Stop::Memory)
    );
    assert_eq!(reply(&mut engine, "return KEYS[1]"), "$3\r\nkey\r\n");
}

#[test]
fn the_length_of_a_table_of_powers_of_two_is_a_border() {
    let source = "local t = {} for i = 70, 0, -1 do t[2 ^ i] = i end return #t";
    assert_eq!(reply(&mut Engine::new(), source), ":2\r\n");
}

/// Replies with as many bytes as it was told may fit, and `excess` more.
struct Filler {
    bytes_max: usize,
    excess: usize,
}

impl Host for Filler {
    fn call(&mut self, _: &[&[u8]], _: u8, reply: &mut Vec<u8>) -> Result<u64, Stop> {
        reply.extend(b":1\r\n");
        reply.resize(self.bytes_max + self.excess, b' ');
        Ok(0)
    }

    fn limit_reply(&mut self, bytes_max: usize) {
        self.bytes_max = bytes_max;
    }

    fn may_call(&mut self, _: &[&[u8]]) -> Option<bool> {
        None
    }

    fn log(&mut self, _: u8, _: &[u8]) {}
}

#[test]
fn the_host_learns_how_long_a_reply_may_be() {
    for (excess, outcome) in [(0, Outcome::Done), (1, Outcome::Stopped(Stop::Memory))] {
        let mut engine = Engine::new();
        let source = b"local s = ('x'):rep(1e5) redis.call('get')";
        let program = engine.compile(source).expect("a program");
        engine.start(&program, &[], &[], 0, MEMORY_MAX);
        let bytes_max = 0;
        let mut host = Filler { bytes_max, excess };
        assert_eq!(engine.run(&mut host, u64::MAX), outcome);
        assert!(host.bytes_max < MEMORY_MAX - 100_000);
    }
}
