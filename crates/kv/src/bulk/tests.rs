//! Compares a lazy store with one that runs each write at once.

use resp::{Encoder, Protocol};

use super::{BulkWrite, PARTS_KEPT_MS, Unobserved};
use crate::types::collection::Random;
use crate::waits::push_bytes;
use crate::{ReadEnv, ReadOutcome, Store, WriteOutcome, lookup_request};

/// Commands that can be steps. `K` is a key, `N` a number, and `T` a time in the near future.
const LAZY: &str = "MSET K N K N K N|DEL K K K|UNLINK K|SET K N|SET K N NX|SET K N KEEPTTL|SET K N PX N|\
    SET K N XX EX N|SET K N PXAT T|SETEX K N N|PSETEX K N N|SETNX K N|APPEND K N|INCR K|DECRBY K N|\
    PEXPIRE K N|EXPIRE K N|PEXPIREAT K T|PERSIST K|HSET K f N N N|HSETNX K N N|HINCRBY K f N|HDEL K f|\
    SADD K N x|SREM K x|ZADD K N x|ZINCRBY K N N|ZREM K x|LPUSH K N|RPUSH K N N";

/// Other commands that name their keys, or call such commands.
const NAMED: &str = "MGET K K|PTTL K|DUMP K|RENAME K K|COPY K K DB 1|MOVE K 1|LPOP K|SPOP K|\
    SUNIONSTORE K K K|ZUNIONSTORE K 2 K K|HPEXPIRE K N FIELDS 1 f|SETRANGE K 40000 x|BLPOP K 0.2|\
    BLMOVE K K LEFT LEFT 0.2|BZPOPMIN K 0.2|EVAL return(redis.call('incr',ARGV[1])) 0 K|\
    EVAL return(redis.call('type',ARGV[1])) 0 K|\
    EVAL redis.call('del',ARGV[1])while(1)do(type)(1)end 0 K";

const GLOBAL: &str = "DBSIZE|KEYS *|SWAPDB 0 1|FLUSHDB|SORT K BY k*|\
    EVAL return(redis.call('dbsize')) 0|EVAL_RO return(redis.call('exists',ARGV[1])) 0 K";

fn words(line: &str) -> Vec<&[u8]> {
    line.split(' ').map(str::as_bytes).collect()
}

fn begin_entry(store: &mut Store, elapsed_ms: u64) {
    store.begin_entry(store.applied() + 1, store.time_ms() + elapsed_ms);
    store.end_due_waits(&mut Unobserved);
}

fn execute(store: &mut Store, line: &str) -> String {
    let args = words(line);
    let spec = lookup_request(&args).expect("a command");
    let mut reply = Vec::new();
    let out = &mut Encoder::new(&mut reply, Protocol::Resp2);
    let env = ReadEnv {
        wall_ms: 0,
        seed: 0,
    };
    loop {
        store.begin_turn(100);
        let is_done = match spec.is_write() {
            true => store.write(spec, 0, &args, &mut Unobserved, out) == WriteOutcome::Done,
            false => {
                store.force_for(spec, &args)
                    && store.read(spec, 0, &args, &env, out) == ReadOutcome::Done
            }
        };
        if is_done {
            return reply.escape_ascii().to_string();
        }
    }
}

fn execute_transaction(store: &mut Store, lines: &[String]) -> Vec<String> {
    store.begin_transaction();
    let replies = lines.iter().map(|line| execute(store, line)).collect();
    store.end_transaction(&mut Unobserved);
    replies
}

fn begin_lazily(store: &mut Store, lines: &[String]) -> bool {
    let mut write = BulkWrite::new(store, b"", 0).expect("the default user");
    let mut source = Vec::new();
    for line in lines {
        let args = words(line);
        let spec = lookup_request(&args).expect("a command");
        let width = BulkWrite::arguments_per_key(spec).unwrap_or(args.len());
        let push = |rest: &[&[u8]]| {
            let start = source.len();
            rest.iter().for_each(|arg| push_bytes(&mut source, arg));
            write.push(spec, 0, &[&args[..1], rest].concat(), start..source.len())
        };
        if !args[1..].chunks(width).all(push) {
            return false;
        }
        write.end_command();
    }
    write.set_source(source.into());
    store.begin_bulk(write, Some(Protocol::Resp2))
}

struct Pair {
    lazy: Store,
    eager: Store,
    random: Random,
    seed: u64,
}

impl Pair {
    fn draw(&mut self, templates: &str) -> String {
        let templates: Vec<&str> = templates.split('|').collect();
        let template = templates[self.random.below(templates.len())];
        let words = template.split(' ').map(|word| match word {
            "K" => format!("k{}", self.random.below(24)),
            "N" => (1 + self.random.below(300)).to_string(),
            "T" => (self.eager.time_ms() + self.random.below(300) as u64).to_string(),
            _ => word.to_owned(),
        });
        words.collect::<Vec<_>>().join(" ")
    }

    fn begin_entry(&mut self) {
        let (elapsed_ms, restarts) = (self.random.below(8) as u64, self.random.below(20) == 0);
        for store in [&mut self.lazy, &mut self.eager] {
            begin_entry(store, elapsed_ms);
            if restarts {
                store.forget_gateway(0, &mut Unobserved);
            }
        }
        assert_eq!(self.lazy.take_expired(), self.eager.take_expired());
    }

    fn run(&mut self, line: &str) -> String {
        self.begin_entry();
        let reply = execute(&mut self.eager, line);
        let seed = self.seed;
        assert_eq!(execute(&mut self.lazy, line), reply, "seed {seed}: {line}");
        reply
    }

    /// Runs a transaction, and other commands while it is pending. Returns the number of those.
    fn round(&mut self) -> usize {
        let lines: Vec<String> = (0..10).map(|_| self.draw(LAZY)).collect();
        self.begin_entry();
        let expected = execute_transaction(&mut self.eager, &lines);
        let mut replies = match begin_lazily(&mut self.lazy, &lines) {
            true => Vec::new(),
            false => execute_transaction(&mut self.lazy, &lines),
        };
        let mut count = 0;
        while self.lazy.has_bulk() {
            count += usize::from(self.lazy.pending().is_some());
            let templates = match self.random.below(60) {
                0 => GLOBAL,
                1..25 => LAZY,
                _ => NAMED,
            };
            let line = self.draw(templates);
            self.run(&line);
            self.lazy.advance_bulk(self.random.below(2), |_, reply| {
                replies.push(reply.escape_ascii().to_string());
            });
        }
        let seed = self.seed;
        assert_eq!(replies, expected, "seed {seed}: {lines:?}");
        let hashes = |store: &Store| (store.state_hash(), store.rolling_hash());
        assert_eq!(hashes(&self.lazy), hashes(&self.eager), "seed {seed}");
        count
    }
}

#[test]
fn a_lazy_write_gives_the_same_replies_and_state() {
    let mut overtaken = 0;
    for seed in 0..24 {
        let mut pair = Pair {
            lazy: Store::new(),
            eager: Store::new(),
            random: Random(seed),
            seed,
        };
        let memory = [
            "0",
            "70000",
            "70000 maxmemory-policy allkeys-random",
            "70000 maxmemory-policy volatile-ttl",
        ][seed as usize % 4];
        let settings = format!("QUORATE SET script-steps-max 1000 maxmemory {memory}");
        assert_eq!(pair.run(&settings), "+OK\\r\\n");
        overtaken += (0..30).map(|_| pair.round()).sum::<usize>();
    }
    assert!(overtaken > 2_000, "only {overtaken} commands met a step");
}

/// Each step checks its own bound in a debug build.
#[test]
fn a_collection_that_changes_its_encoding_stays_within_the_bound() {
    let long = "x".repeat(59);
    for (command, element) in [
        ("SADD k", "-100000000000000"),
        ("SADD k", &long),
        ("ZADD k 1", &long),
        ("HINCRBY k", &long),
        ("RPUSH k", ""),
    ] {
        for count in [128, 512, 2_000] {
            let mut store = Store::new();
            begin_entry(&mut store, 1);
            let end = if command == "HINCRBY k" { " 1" } else { "" };
            let line = |number| format!("{command} {element}{number:04}{end}");
            let mut lines: Vec<String> = (0..count).map(line).collect();
            lines.push(format!("{command} {}{end}", long.repeat(5)));
            assert!(begin_lazily(&mut store, &lines));
            store.advance_bulk(usize::MAX, |_, reply| assert_eq!(reply[0], b':'));
            assert!(!store.has_bulk());
        }
    }
}

#[test]
fn a_write_with_unbounded_effects_is_not_lazy() {
    for (before, line, count) in [
        ("DBSIZE", "RENAME a b", 1),
        ("DBSIZE", "SETRANGE a 1000000 x", 1),
        ("DBSIZE", "SET a 1 GET", 1),
        ("DBSIZE", "EXPIRE a 0", 1),
        ("DBSIZE", "QUORATE SET maxmemory 1", 1),
        ("DBSIZE", "INCR a", 5_000),
        ("BLPOP a 0", "RPUSH a x", 1),
        ("QUORATE SET maxmemory 10000", "SET a 1", 100),
    ] {
        let mut store = Store::new();
        begin_entry(&mut store, 1);
        execute(&mut store, before);
        begin_entry(&mut store, 1);
        let lines = vec![line.to_owned(); count];
        assert!(!begin_lazily(&mut store, &lines), "{line}");
    }
}

#[test]
fn parts_join_without_gaps_and_expire() {
    let mut store = Store::new();
    begin_entry(&mut store, 1);
    assert!(!store.append_part(1, 2, b"no"));
    assert!(store.append_part(1, 0, b"abandoned") && store.append_part(1, 0, b"12"));
    assert!(store.append_part(2, 0, b"other"));
    begin_entry(&mut store, PARTS_KEPT_MS - 1);
    assert!(!store.append_part(1, 3, b"gap") && store.append_part(1, 2, b"ab"));
    assert_eq!(store.data_bytes(), 0);
    begin_entry(&mut store, 1);
    let mut bytes = Vec::new();
    store.copy_parts(1, 1, &mut bytes);
    assert_eq!((&bytes[..], store.total_key_count()), (&b"2ab"[..], 1));
}
