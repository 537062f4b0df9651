//! The cost of scripts without the rest of the server: `cargo bench -p quorate-script`.

use divan::{Bencher, black_box};
use script::{Engine, Host, Outcome, Stop};

/// Answers every command at once.
struct Nothing;

impl Host for Nothing {
    fn call(&mut self, arguments: &[&[u8]], _: u8, reply: &mut Vec<u8>) -> Result<u64, Stop> {
        black_box(arguments);
        reply.extend_from_slice(b"$3\r\nabc\r\n");
        Ok(0)
    }

    fn may_call(&mut self, _: &[&[u8]]) -> Option<bool> {
        Some(true)
    }

    fn log(&mut self, _: u8, _: &[u8]) {}
}

const LOCK: &str = "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) else return 0 end";
const LOOP: &str = "local s = 0 for i = 1, 1000000 do s = s + i % 7 end return s";
const CALLS: &str = "local function f(a, b) return a + b end local s = 0 for i = 1, 300000 do s = f(s, i) end return s";
const TABLES: &str = "local t = {} for i = 1, 100000 do t[i] = i * 2 end local s = 0 for i, v in ipairs(t) do s = s + v end return s";
const STRINGS: &str =
    "local t = {} for i = 1, 20000 do t[#t + 1] = 'key:' .. i end return #table.concat(t, ',')";

fn main() {
    divan::main();
}

#[divan::bench(args = [("call", "return redis.call('get', KEYS[1])"), ("lock", LOCK), ("loop", LOOP), ("calls", CALLS), ("tables", TABLES), ("strings", STRINGS)])]
fn run(bencher: Bencher<'_, '_>, (_, source): (&str, &str)) {
    let mut engine = Engine::new();
    let program = engine.compile(source.as_bytes()).expect("a program");
    bencher.bench_local(|| {
        engine.start(&program, &[b"key"], &[b"abc"], 0, 1 << 30);
        assert_eq!(engine.run(&mut Nothing, u64::MAX), Outcome::Done);
    });
}
