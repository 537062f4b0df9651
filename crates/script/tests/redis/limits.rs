//! Bounds on steps and memory, and the garbage collector. These tests need no Redis.

use resp::{Encoder, Protocol};
use script::{Engine, Outcome, Stop};

use crate::NoCommands;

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
        "pcall(error, s)",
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
fn an_endless_reply_is_cut_short() {
    let source = "local t = {} for i = 1, 60 do t = {t, t} end return t";
    let reply = reply(&mut Engine::new(), source);
    assert!(reply.ends_with("-ERR script reply too large\r\n"));
    assert!(reply.len() < MEMORY_MAX);
}
