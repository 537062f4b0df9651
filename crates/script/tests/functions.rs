//! Loading function libraries, and the isolation of their calls.

use resp::{Encoder, Protocol};
use script::{Engine, Flags, Host, Outcome, Rules, Stop};

struct NoCommands;

impl Host for NoCommands {
    fn call(&mut self, _: &[&[u8]], _: u8, reply: &mut Vec<u8>) -> Result<u64, Stop> {
        reply.extend(b"+OK\r\n");
        Ok(0)
    }

    fn may_call(&mut self, _: &[&[u8]]) -> Option<bool> {
        Some(true)
    }

    fn log(&mut self, _: u8, _: &[u8]) {}
}

fn load(source: &str) -> Result<(Engine, Vec<script::Function>), String> {
    let loaded = Engine::load_library(source.as_bytes(), Rules::Metered, 100_000, 1 << 20);
    loaded.map_err(|error| String::from_utf8(error).expect("text"))
}

fn call(engine: &mut Engine, place: usize) -> String {
    assert!(engine.start_function(place, &[b"key"], &[b"1", b"2"], 0, 1 << 20));
    let mut reply = Vec::new();
    let mut out = Encoder::new(&mut reply, Protocol::Resp2);
    match engine.run(&mut NoCommands, 1_000_000) {
        Outcome::Done => engine.reply(&mut out),
        Outcome::Failed(error) => {
            let message = String::from_utf8_lossy(&error.message).into_owned();
            return format!("{message} ({}:{})", error.source, error.line);
        }
        other => return format!("{other:?}"),
    }
    reply.escape_ascii().to_string().replace("\\r\\n", "|")
}

#[test]
fn functions_begin_with_what_the_library_has_left() {
    let source = "
        local count, shared = 0, {}
        local function next() count = count + 1 shared[count] = true return #shared end
        redis.register_function('plain', function(keys, args) return {keys[1], args[2], next()} end)
        redis.register_function{function_name='Named', description='some text', callback=next,
            flags={'no-writes', 'ALLOW-STALE'}}
        redis.register_function('fails', function() return math.floor(redis.nothing()) end)";
    let (mut engine, functions) = load(source).expect("a library");
    let names: Vec<&[u8]> = functions.iter().map(|it| &it.name[..]).collect();
    assert_eq!(names, [&b"plain"[..], b"Named", b"fails"]);
    assert_eq!(functions[1].description.as_deref(), Some(&b"some text"[..]));
    let flags: Vec<&str> = functions[1].flags.names().collect();
    assert_eq!(flags, ["no-writes", "allow-stale"]);
    assert!(functions[1].flags.contains(Flags::NO_WRITES));
    for _ in 0..3 {
        assert_eq!(call(&mut engine, 0), "*3|$3|key|$1|2|:1|");
        assert_eq!(call(&mut engine, 1), ":1|");
        assert_eq!(
            call(&mut engine, 2),
            "ERR user_function:7: attempt to call field 'nothing' (a nil value) (user_function:7)"
        );
    }
    assert!(!engine.start_function(3, &[], &[], 0, 0));
}

#[test]
fn a_library_that_cannot_be_loaded_says_why() {
    for (source, error) in [
        (
            "return 1 1",
            "Error compiling function: user_function:1: '<eof>' expected near '1'",
        ),
        (
            "while true do end",
            "Error registering functions: ERR FUNCTION LOAD timeout",
        ),
        (
            "local t = {} while true do t[#t + 1] = {1, 2, 3} end",
            "Error registering functions: ERR not enough memory",
        ),
        (
            "local s = ('x'):rep(1e5) for i = 1, 20 do
                redis.register_function{function_name='f' .. i, description=s, callback=s.len} end",
            "Error registering functions: ERR not enough memory",
        ),
        (
            "redis.register_function('f', ('').len) redis.register_function('F', ('').len)",
            "Error registering functions: ERR Function already exists in the library",
        ),
        (
            "a = 1",
            "Error registering functions: ERR user_function:1: Attempt to modify a readonly table",
        ),
        (
            "return pairs({})",
            "Error registering functions: ERR user_function:1: Script attempted to access nonexistent \
             global variable 'pairs'",
        ),
        (
            "redis.call('ping')",
            "Error registering functions: ERR user_function:1: Script attempted to access nonexistent \
             global variable 'call'",
        ),
        (
            "redis.register_function('f', 1)",
            "Error registering functions: ERR second argument to redis.register_function must be a \
             function",
        ),
    ] {
        assert_eq!(load(source).map(|_| ()), Err(error.into()), "{source}");
    }
}

#[test]
fn a_library_is_recreated_whatever_the_rules_were() {
    let source = b"local t = {} for i = 1, 50000 do t[i % 7] = i .. '' end
        redis.register_function('f', function() return {t[3], tostring(t)} end)";
    let load = |rules| Engine::load_library(source, rules, 400_000, 8 << 20);
    assert!(load(Rules::Metered).is_err());
    let (mut old, _) = load(Rules::Coarse).expect("a library");
    let mut recreated = Engine::reload_library(source).expect("a library");
    old.set_rules(Rules::Metered);
    recreated.set_rules(Rules::Metered);
    assert_eq!(call(&mut old, 0), call(&mut recreated, 0));
    assert_eq!(
        (old.steps(), old.bytes()),
        (recreated.steps(), recreated.bytes())
    );
}

#[test]
fn functions_cannot_register_others() {
    let source = "
        local registry = redis
        registry.register_function('direct', function() redis.register_function('f', next) end)
        registry.register_function('hidden', function() registry.register_function('f', next) end)";
    let (mut engine, _) = load(source).expect("a library");
    assert!(call(&mut engine, 0).contains("attempt to call field 'register_function'"));
    assert!(call(&mut engine, 1).contains("can only be called on FUNCTION LOAD command"));
}
