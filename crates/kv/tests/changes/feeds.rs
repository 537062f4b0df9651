//! A reader of a feed with values rebuilds the keys, whatever the generated writes do.
//!
//! Set `QUORATE_TEST_SEEDS` to search further.

use std::collections::{BTreeMap, BTreeSet};

use kv::{Store, WaitNote, WriteOutcome};
use kv_testing::generator::{DATABASES, Generator, Unit, words};
use kv_testing::picture::differences;
use resp::Value;

use super::nodes::{Mirror, Source, args_of, picture_of, read};
use crate::support::Replica;

const ENTRY_COUNT: usize = 100;

/// The type, the expiry and the value of each key, by database and name.
type Keys = BTreeMap<(u8, Vec<u8>), [Vec<u8>; 3]>;

/// Two replicas of one log, a Redis replica of the first, and a reader of the feed `all`.
///
/// The second replica records nothing, pauses wherever it can, and often restarts from a snapshot.
struct Run {
    seed: u64,
    generator: Generator,
    sources: [Source; 2],
    mirror: Mirror,
    keys: Keys,
    last_id: Vec<u8>,
    read_count: u64,
    events: BTreeSet<String>,
    outcomes: Vec<WriteOutcome>,
}

impl Run {
    fn new(seed: u64) -> Run {
        let mut run = Run {
            seed,
            generator: Generator::new(seed),
            sources: [true, false].map(Source::new),
            mirror: Mirror::new(true),
            keys: Keys::new(),
            last_id: b"0-0".to_vec(),
            read_count: 0,
            events: BTreeSet::new(),
            outcomes: Vec::new(),
        };
        run.sources[0]
            .store
            .state_mut()
            .changes
            .set_field_times(true);
        run.sources[1].steps_per_turn = 1;
        run.apply_line("0", "QUORATE FEED CREATE all VALUES 1mb MAXLEN 1000");
        run.apply_line("1", "QUORATE FEED CREATE few MATCH l*0 EVENTS lx MAXLEN 5");
        run
    }

    /// Applies entries of random units, each under these settings.
    fn entries(&mut self, count: usize, settings: &str) {
        for number in 1..=count {
            self.apply_line("0", &format!("QUORATE SET {settings}"));
            for _ in 0..1 + self.generator.below(16) {
                let unit = self.generator.unit();
                self.each(|source| source.apply(&unit));
                if let Some(&wait) = self.sources[0].parcels().first() {
                    let notes = [WaitNote::Take(wait), WaitNote::Forget(wait)];
                    let note = &notes[self.generator.below(2)];
                    self.each(|source| source.note(note.clone()));
                }
            }
            self.apply_line("0", "QUORATE SET command-steps-max 300000000");
            self.apply_line("0", "XTRIM all MAXLEN 3");
            if number % 10 == 0 {
                self.restart_second();
            }
            let time_ms = self.generator.below(8) as u64;
            self.each(|source| source.advance(time_ms));
            self.compare();
            let dump = self.generator.dump();
            if let Some(payload) = read(&mut self.sources[0].store, 0, &args_of(&dump)).as_bytes() {
                self.generator.learn(payload);
            }
        }
    }

    fn apply_line(&mut self, database: &'static str, line: &str) {
        let commands = vec![words(line)];
        let unit = Unit { database, commands };
        self.each(|source| source.apply(&unit));
    }

    fn restart_second(&mut self) {
        let store = &mut self.sources[1].store;
        let replica = Replica {
            store: std::mem::take(store),
            ..Replica::new()
        };
        *store = replica.reloaded().store;
        store.set_gateway(1);
    }

    /// Takes a step on both replicas, and lets the reader and the Redis replica follow.
    fn each(&mut self, step: impl Fn(&mut Source)) {
        let [first, second] = self.sources.each_mut().map(|source| {
            let charged = source.store.state().work().charged_bytes();
            step(source);
            let outcomes = Vec::from_iter(source.transcript.drain(..).map(|turn| turn.1));
            self.outcomes.extend_from_slice(&outcomes);
            // A replica that pauses notices the end of a script's budget earlier.
            let (store, is_kept) = (
                &source.store,
                !outcomes.iter().any(WriteOutcome::is_stopped),
            );
            (
                store.rolling_hash(),
                is_kept.then(|| store.state().work().charged_bytes() - charged),
            )
        });
        assert_eq!(first, second, "seed {}", self.seed);
        self.mirror.replay(&self.sources[0].take_changes());

        let start = [b"(", &self.last_id[..]].concat();
        let store = &mut self.sources[0].store;
        let entries = read(store, 0, &[b"XRANGE", b"all", &start, b"+"]);
        let (position, mut is_whole) = (store.applied().to_string(), true);
        for entry in items(&entries) {
            let pairs = items(&items(entry)[1]).as_chunks::<2>().0.iter();
            let fields = BTreeMap::from_iter(pairs.map(|it| (text(&it[0]), bytes(&it[1]))));
            (self.last_id, self.read_count) = (bytes(&items(entry)[0]), self.read_count + 1);
            let number = format!("-{}", self.read_count);
            assert!(self.last_id.ends_with(number.as_bytes()), "a hole");
            assert_eq!(fields["position"], position.as_bytes());
            is_whole = fields["end"] == b"1";
            self.follow(&fields);
        }
        assert!(is_whole, "seed {}: a unit has no end", self.seed);
    }

    fn follow(&mut self, fields: &BTreeMap<String, Vec<u8>>) {
        let event = String::from_utf8_lossy(&fields["event"]).into_owned();
        let key = || (fields["db"][0] - b'0', fields["key"].clone());
        match event.as_str() {
            "flushall" => self.keys.clear(),
            "flushdb" => self.keys.retain(|(database, _), _| *database != key().0),
            "swapdb" => {
                assert_eq!(key().0 + fields["with"][0] - b'0', 1);
                let keys = std::mem::take(&mut self.keys).into_iter();
                self.keys = keys.map(|((db, key), it)| ((1 - db, key), it)).collect();
            }
            _ if fields["type"] == b"none" => {
                let known = self.keys.remove(&key());
                let old =
                    ["old-type", "old-expires", "old-value"].map(|it| fields.get(it).cloned());
                match (old, known) {
                    // No feed reports the deliveries of a stream.
                    ([Some(kind), ..], _) if kind == b"stream" => {}
                    // The expiry of the last field comes before the deletion.
                    ([Some(kind), ..], None) => assert_eq!(kind, b"hash"),
                    ([Some(kind), Some(expires), value], Some(known)) => {
                        assert_eq!(value.is_none(), fields.contains_key("old-omitted"));
                        let value = value.unwrap_or_else(|| known[2].clone());
                        assert_eq!([kind, expires, value], known);
                    }
                    _ => assert!(event != "expired" && event != "evicted"),
                }
            }
            _ => {
                let content = ["type", "expires", "value"].map(|name| fields[name].clone());
                self.keys.insert(key(), content);
            }
        }
        self.events.insert(event);
    }

    /// Compares the data, unless the source has not yet removed all that has expired.
    fn compare(&mut self) {
        let source = &mut self.sources[0].store;
        if source
            .next_expiry()
            .is_some_and(|at| at <= source.time_ms())
        {
            return;
        }
        let [expected, found] = [keys_of(source), self.keys.clone()].map(comparable);
        assert_eq!(expected, found, "seed {}", self.seed);
        let [source, replica] =
            [source, &mut self.mirror.replica.store].map(|store| picture_of(store, true));
        assert_eq!(
            differences(&source, &replica),
            [""; 0],
            "seed {}",
            self.seed
        );
    }

    #[track_caller]
    fn assert_events(&self, names: &str) {
        for name in names.split(' ') {
            assert!(self.events.contains(name), "no {name} in {:?}", self.events);
        }
    }
}

/// Reads all keys but the feeds.
fn keys_of(store: &mut Store) -> Keys {
    let mut keys = Keys::new();
    for database in 0..DATABASES.len() as u8 {
        let mut ask = |command: &[u8], key: &[u8]| read(store, database, &[command, key]);
        for key in items(&ask(b"KEYS", b"*")).iter().map(bytes) {
            let kind = bytes(&ask(b"TYPE", &key));
            let expiry = ask(b"PEXPIRETIME", &key).as_integer().expect("a time");
            let value = bytes(&ask(if kind == b"string" { b"GET" } else { b"DUMP" }, &key));
            keys.insert(
                (database, key),
                [kind, expiry.max(0).to_string().into(), value],
            );
        }
    }
    for feed in [(0, b"all".to_vec()), (1, b"few".to_vec())] {
        assert!(keys.remove(&feed).is_some(), "a feed has lost its stream");
    }
    keys
}

/// Shows each key in a line. A stream shows only its entries, since no feed reports deliveries.
fn comparable(keys: Keys) -> Vec<String> {
    let mut scratch = Replica::new();
    let lines = keys.into_iter().map(|((database, key), mut content)| {
        if content[0] == b"stream" {
            let restore: [&[u8]; 5] = [b"RESTORE", b"s", b"0", &content[2], b"REPLACE"];
            assert_eq!(scratch.run_args(&restore), "+OK|");
            content[2] = scratch.run("XRANGE s - +").into();
        }
        let content = content.join(&b' ');
        format!(
            "{database} {} {}",
            key.escape_ascii(),
            content.escape_ascii()
        )
    });
    lines.collect()
}

fn items(value: &Value) -> &[Value] {
    value.as_slice().expect("an array")
}

fn bytes(value: &Value) -> Vec<u8> {
    value.as_bytes().expect("a string").to_vec()
}

fn text(value: &Value) -> String {
    String::from_utf8(bytes(value)).expect("a text")
}

fn runs(first_seed: u64) -> impl Iterator<Item = Run> {
    let count = std::env::var("QUORATE_TEST_SEEDS").map_or(1, |it| it.parse().expect("a number"));
    (0..count).map(move |number| Run::new(first_seed + 101 * number))
}

#[test]
fn a_reader_rebuilds_keys_of_all_types() {
    for mut run in runs(1) {
        run.entries(2 * ENTRY_COUNT, "maxmemory 0");
        run.assert_events("set rpush sadd hset zadd xadd del expired swapdb");
        assert!(run.outcomes.contains(&WriteOutcome::Paused));
    }
}

#[test]
fn a_reader_sees_nothing_that_is_undone() {
    for mut run in runs(2) {
        run.entries(ENTRY_COUNT, "command-steps-max 1000 script-steps-max 1000");
        assert!(run.outcomes.iter().any(WriteOutcome::is_stopped));
    }
}

#[test]
fn a_reader_sees_evictions() {
    for mut run in runs(3) {
        run.entries(
            ENTRY_COUNT,
            "maxmemory 6000 maxmemory-policy allkeys-random",
        );
        run.assert_events("evicted");
    }
}

#[test]
fn a_reader_follows_writes_that_find_expired_keys() {
    // These fields expire first, and use up the removals of several entries.
    let count = 3 * kv::EXPIRE_PER_ENTRY_MAX;
    let pairs = Vec::from_iter((0..count).map(|number| format!("{number} v"))).join(" ");
    for mut run in runs(4) {
        for _ in 0..2 {
            run.entries(ENTRY_COUNT / 8, "maxmemory 0");
            for line in [
                &format!("HSETEX backlog PX 1 FIELDS {count} {pairs}"),
                "HSET backlog lasting v",
                "SET string0 old PX 2",
                "HPEXPIRE hash0 2 FIELDS 3 m0 m1 m2",
            ] {
                run.apply_line("0", line);
            }
            for key in ["list0", "set0", "zset0", "stream0"] {
                run.apply_line("0", &format!("PEXPIRE {key} 2"));
            }
            run.each(|source| source.advance(2));
            run.apply_line("0", "APPEND string0 new");
        }
        run.entries(ENTRY_COUNT / 8, "maxmemory 0");
        run.assert_events("expired hexpired");
    }
}
