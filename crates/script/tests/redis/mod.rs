//! The same scripts in Redis 8.8 and here give the same replies, byte for byte.
//!
//! Commands that a script calls here are executed by the same Redis. Without that server on the machine the
//! test says so and passes.

mod generator;
mod limits;
mod server;

use generator::Generator;
use resp::{Encoder, Protocol};
use script::{Engine, Host, Outcome, Stop, sha1_hex};
use server::Server;

/// Scripts, divided by lines of three dashes. A line `-- redis: REPLY` gives the reply where ours differs.
const SCRIPTS: [(&str, &str); 5] = [
    ("language", include_str!("scripts/language.lua")),
    ("library", include_str!("scripts/library.lua")),
    ("errors", include_str!("scripts/errors.lua")),
    ("formats", include_str!("scripts/formats.lua")),
    ("commands", include_str!("scripts/commands.lua")),
];

struct Commands<'a>(&'a mut Server);

impl Host for Commands<'_> {
    fn call(&mut self, arguments: &[&[u8]], _: u8, reply: &mut Vec<u8>) -> Result<u64, Stop> {
        reply.extend(self.0.ask(arguments));
        Ok(0)
    }

    fn may_call(&mut self, _: &[&[u8]]) -> Option<bool> {
        Some(true)
    }

    fn log(&mut self, _: u8, _: &[u8]) {}
}

/// Knows no command.
struct NoCommands;

impl Host for NoCommands {
    fn call(&mut self, _: &[&[u8]], _: u8, reply: &mut Vec<u8>) -> Result<u64, Stop> {
        reply.extend(b"-ERR Unknown Redis command called from script\r\n");
        Ok(0)
    }

    fn may_call(&mut self, _: &[&[u8]]) -> Option<bool> {
        None
    }

    fn log(&mut self, _: u8, _: &[u8]) {}
}

/// The reply to EVAL, as Redis makes it.
fn eval(engine: &mut Engine, host: &mut dyn Host, source: &str) -> Vec<u8> {
    let mut reply = Vec::new();
    let mut out = Encoder::new(&mut reply, Protocol::Resp2);
    let program = match engine.compile(source.as_bytes()) {
        Ok(program) => program,
        Err(error) => {
            out.error(format!(
                "ERR Error compiling script (new function): {error}"
            ));
            return reply;
        }
    };
    let (keys, arguments) = ([&b"key1"[..], b"key2"], [&b"one"[..], b"2"]);
    engine.start(&program, &keys, &arguments, 0, 64 << 20);
    let mut steps = 0;
    loop {
        // Run in small slices, because pausing must not change the result.
        steps += 7;
        match engine.run(host, steps) {
            Outcome::Paused => {}
            Outcome::Done => {
                engine.reply(&mut out);
                return reply;
            }
            Outcome::Failed(error) => {
                let name = sha1_hex(source.as_bytes());
                let place = format!(" script: {name}, on @user_script:{}.", error.line);
                out.error([&error.message[..], place.as_bytes()].concat());
                return reply;
            }
            Outcome::Stopped(stop) => panic!("stopped: {stop:?}\n{source}"),
        }
    }
}

#[test]
fn scripts_reply_as_in_redis() {
    let Some(mut server) = Server::start() else {
        return;
    };
    let mut engine = Engine::new();
    engine.add_newer_names();
    let (mut count, mut differences) = (0, Vec::new());
    for (name, scripts) in SCRIPTS {
        for source in scripts.split("---\n") {
            let source = source.trim_end();
            server.ask(&[b"FLUSHALL"]);
            let request: [&[u8]; 7] = [
                b"EVAL",
                source.as_bytes(),
                b"2",
                b"key1",
                b"key2",
                b"one",
                b"2",
            ];
            let theirs = server.ask(&request);
            server.ask(&[b"FLUSHALL"]);
            let ours = eval(&mut engine, &mut Commands(&mut server), source);
            count += 1;
            if ours != theirs {
                let (ours, theirs) = (ours.escape_ascii(), theirs.escape_ascii());
                differences.push(format!(
                    "{name}:\n{source}\n  ours   {ours}\n  theirs {theirs}"
                ));
            }
        }
    }
    assert!(count > 100, "{count} scripts");
    assert!(
        differences.is_empty(),
        "{} of {count} scripts differ\n\n{}",
        differences.len(),
        differences.join("\n\n")
    );
}

/// Redis 8.8.0 sends the line feed, which breaks the protocol.
#[test]
fn an_error_of_several_lines_is_replied_as_one() {
    let reply = eval(&mut Engine::new(), &mut NoCommands, r#"error("a\nb")"#);
    assert!(reply.starts_with(b"-ERR user_script:1: a b script: "));
}

/// The number of generated programs. `SCRIPT_PROGRAMS` overrides it.
const PROGRAMS: u64 = 400;

/// Compares programs from a generator. `SCRIPT_SEED` is the first seed.
#[test]
fn generated_programs_reply_as_in_redis() {
    let Some(mut server) = Server::start() else {
        return;
    };
    let setting = |name: &str, default| {
        let text = std::env::var(name).ok();
        text.map_or(default, |text| text.parse().expect("a number"))
    };
    let first = setting("SCRIPT_SEED", 1);
    let mut engine = Engine::new();
    let mut differences = Vec::new();
    for seed in first..first + setting("SCRIPT_PROGRAMS", PROGRAMS) {
        let (source, statements) = Generator::new(seed).program();
        let theirs = server.ask(&[
            b"EVAL",
            source.as_bytes(),
            b"2",
            b"key1",
            b"key2",
            b"one",
            b"2",
        ]);
        let ours = eval(&mut engine, &mut NoCommands, &source);
        let (ours, theirs) = (lines(&ours), lines(&theirs));
        for (at, (ours, theirs)) in ours.iter().zip(&theirs).enumerate().skip(1) {
            if ours != theirs {
                let statement = statements.get(at - 1).map_or("", String::as_str);
                differences.push(format!(
                    "seed {seed}: {statement}\n  ours   {ours}\n  theirs {theirs}"
                ));
                // Later statements may differ for the same reason.
                break;
            }
        }
        if ours.len() != theirs.len() {
            differences.push(format!("seed {seed}: {ours:?}\n{theirs:?}"));
        }
        if differences.len() > 20 {
            break;
        }
    }
    server.ask(&[b"SCRIPT", b"FLUSH"]);
    assert!(
        differences.is_empty(),
        "{} differences\n\n{}",
        differences.len(),
        differences.join("\n\n")
    );
}

/// The lines of a reply. The sign of NaN depends on the processor.
fn lines(reply: &[u8]) -> Vec<String> {
    let text = reply.escape_ascii().to_string().replace("-nan", "nan");
    text.split("\\n").map(str::to_owned).collect()
}
