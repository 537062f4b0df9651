//! The data on which generated requests run.
//!
//! Each type has values with many small elements, with a few large ones that differ only at their
//! end, and with a single element. The templates lie in their own database, and each request
//! gets copies.

use std::cell::RefCell;
use std::collections::BTreeMap;

use kv::Group;

use crate::support::Replica;

pub const TEMPLATES: u8 = 9;

/// The number of elements in a value with large elements.
pub const LARGE_COUNT: usize = 6;

/// A library with the functions `f` and `r`.
pub const LIBRARY: &str = "#!lua name=lib\n\
    redis.register_function('f', function(keys, args) return #args end)\n\
    redis.register_function{function_name = 'r', callback = function(keys) return keys end,\n\
    flags = {'no-writes'}}";

/// A stored script, and its digest.
pub const SCRIPT: (&str, &str) = ("return 1", "e0e1f9fabfc9d4800c877a703b823ac0578ff8db");

/// Returns the keys that the commands of a group work on.
pub fn keys_of(group: Group) -> &'static [&'static str] {
    match group {
        Group::String => &["text", "text-sparse", "text-digits", "text-short", "k1"],
        Group::Bitmap => &["text", "text-sparse", "text-short"],
        Group::HyperLogLog => &["log", "log-dense", "log-one"],
        Group::List => &["list", "list-large", "list-one"],
        Group::Set => &["set", "set-numbers", "set-large", "set-one"],
        Group::Hash => &["hash", "hash-expiring", "hash-large", "hash-one"],
        Group::SortedSet => &["zset", "zset-equal", "zset-large", "zset-one", "set"],
        Group::Geo => &["geo", "zset-large"],
        Group::Stream => &["stream", "stream-large", "stream-crowded"],
        Group::Bloom => &["bloom", "bloom-layers", "bloom-sparse"],
        Group::Json => &["json", "json-array", "json-large"],
        Group::Search => &["hash", "hash-expiring", "hash-large", "list-one"],
        _ => &[
            "text",
            "text-sparse",
            "list",
            "list-large",
            "set-numbers",
            "set-large",
            "hash-expiring",
            "zset",
            "stream",
            "stream-crowded",
        ],
    }
}

/// Returns a text of `size * 32` bytes that ends with `number`.
pub fn large(size: usize, number: usize) -> String {
    format!("{}{number}", "a".repeat(size * 32))
}

/// A replica with the data for one group of commands.
pub struct World {
    pub replica: Replica,
    group: Group,
    pub size: usize,
    /// The hash of the state after the last [`World::reset`].
    clean_hash: Option<u64>,
}

impl World {
    /// Creates the templates. `size` is the number of elements in a long value.
    pub fn new(group: Group, size: usize) -> World {
        let mut world = World::in_replica(Replica::new(), group, size);
        world.create_templates();
        world
    }

    /// Returns a world whose first [`World::reset`] creates the templates.
    pub fn in_replica(replica: Replica, group: Group, size: usize) -> World {
        World {
            replica,
            group,
            size,
            clean_hash: None,
        }
    }

    /// Returns the same as [`World::new`], but from a snapshot. That is much quicker.
    pub fn loaded(group: Group, size: usize) -> World {
        thread_local! {
            static CREATED: RefCell<BTreeMap<(Group, usize), World>> = RefCell::default();
        }
        CREATED.with_borrow_mut(|created| {
            let world = created.entry((group, size));
            world.or_insert_with(|| World::new(group, size)).reloaded()
        })
    }

    /// Returns a world that starts from a snapshot of this one.
    pub fn reloaded(&self) -> World {
        World {
            replica: self.replica.reloaded(),
            ..*self
        }
    }

    /// Gives database 0 copies of the templates, unless nothing has changed since the last call.
    pub fn reset(&mut self) {
        if self.clean_hash != Some(self.replica.store.rolling_hash()) {
            self.fill();
            self.clean_hash = Some(self.replica.store.rolling_hash());
        }
    }

    /// Deletes the templates, so that their copies share nothing.
    pub fn drop_templates(&mut self) {
        self.replica.database = TEMPLATES;
        self.run("FLUSHDB");
        self.replica.database = 0;
        while self.replica.store.tidy() {}
    }

    /// Returns the steps of a request. Some would take minutes otherwise.
    pub fn steps_max(&self) -> usize {
        40_000 + self.size * 40
    }

    fn fill(&mut self) {
        self.replica.steps_per_turn = u64::MAX;
        self.run("QUORATE SET command-steps-max 300000000 command-bytes-max 1gb");
        for database in [0, 1] {
            self.replica.database = database;
            self.run("FLUSHDB");
        }
        self.replica.database = TEMPLATES;
        if self.replica.run("DBSIZE") == ":0|" {
            self.create_templates();
        }
        for key in keys_of(self.group) {
            self.run(&format!("COPY {key} {key} DB 0"));
        }
        self.replica.database = 0;
        if matches!(self.group, Group::String | Group::Generic | Group::Server) {
            self.run_each("MSET", self.size, |n| format!("k{n} {}", n % 11));
            self.run_words(vec!["SET".into(), "k0".into(), large(self.size, 0)]);
        }
        if self.group == Group::Search {
            self.create_indexes();
        }
        if self.group == Group::Scripting {
            self.run_words(
                ["FUNCTION", "LOAD", "REPLACE", LIBRARY]
                    .map(String::from)
                    .into(),
            );
            self.run_words(["SCRIPT", "LOAD", SCRIPT.0].map(String::from).into());
        }
        let steps = self.steps_max();
        self.run(&format!("QUORATE SET command-steps-max {steps}"));
        self.replica.effects = Default::default();
        while self.replica.store.tidy() {}
    }

    /// Creates small and large definitions, and many keys for them.
    fn create_indexes(&mut self) {
        let size = self.size;
        for number in 0..size / 2 {
            self.run(&format!("HSET doc{number} m1 {number}"));
        }
        self.run("FT.CREATE narrow PREFIX 2 doc hash SCHEMA m1 TAG");
        self.run("FT.CREATE documents SCHEMA m1 AS first TEXT");
        // A schema may have 1,024 fields, and FT.ALTER needs room.
        let size = size.min(1_000);
        let prefixes = String::from_iter((0..size).map(|n| format!(" doc{n}")));
        let head = format!("FT.CREATE wide PREFIX {size}{prefixes} SCHEMA");
        self.run_each(&head, size, |n| format!("m{n} NUMERIC"));
        self.run("FT.ALIASADD alias narrow");
    }

    fn create_templates(&mut self) {
        self.replica.database = TEMPLATES;
        keys_of(self.group).iter().for_each(|key| self.create(key));
        // Some fields expire, but no entry has removed them yet.
        self.replica.time_ms += 10;
    }

    /// Creates a value. Long ones shrink afterwards, so that a snapshot gives them another layout.
    fn create(&mut self, key: &str) {
        let size = self.size;
        let (kind, shape) = key.split_once('-').unwrap_or((key, ""));
        let count = match shape {
            "large" => LARGE_COUNT,
            "one" => 1,
            _ => size + size / 2,
        };
        let name = |n: usize| match shape {
            "large" => large(size, n),
            "numbers" => n.to_string(),
            _ => format!("m{n}"),
        };
        let removed = |n: usize| name(size + n);
        match (kind, shape) {
            ("k1", _) => {}
            ("text", "") => self.run(&format!("SET {key} {}", large(size * 2, 0))),
            ("text", "sparse") => self.run(&format!("SETBIT {key} {} 1", size * 2_000)),
            ("text", "digits") => self.run(&format!("SET {key} 0.{}", "7".repeat(4_000))),
            ("text", _) => self.run(&format!("SET {key} {}", "ab".repeat(size.isqrt() * 4))),
            ("log", _) => {
                self.run_each(&format!("PFADD {key}"), count.min(300), name);
                if shape == "dense" {
                    self.run(&format!("PFDEBUG TODENSE {key}"));
                }
            }
            ("list", "") => {
                self.run_each(&format!("RPUSH {key}"), count, |n| (n % 3 * n).to_string());
                self.run(&format!("LREM {key} {} 0", size / 3));
            }
            ("list", _) => self.run_each(&format!("RPUSH {key}"), count, name),
            ("set", _) => {
                self.run_each(&format!("SADD {key}"), count, name);
                self.run_each(&format!("SREM {key}"), count.saturating_sub(size), removed);
            }
            ("hash", _) => {
                self.run_each(&format!("HSET {key}"), count, |n| {
                    format!(
                        "{} {}",
                        name(n),
                        if n == 1 { name(n) } else { n.to_string() }
                    )
                });
                self.run_each(&format!("HDEL {key}"), count.saturating_sub(size), removed);
                for (offset, ms) in [(0, 5), (1, 500_000)]
                    .into_iter()
                    .filter(|_| shape == "expiring")
                {
                    let head = format!("HPEXPIRE {key} {ms} FIELDS {}", size / 3);
                    self.run_each(&head, size / 3, |n| name(3 * n + offset));
                }
            }
            ("zset", _) => {
                let score = |n: usize| if shape.is_empty() { n * 7 % size } else { 0 };
                self.run_each(&format!("ZADD {key}"), count, |n| {
                    format!("{} {}", score(n), name(n))
                });
                self.run_each(&format!("ZREM {key}"), count.saturating_sub(size), removed);
            }
            ("geo", _) => self.run_each(&format!("GEOADD {key}"), size, |n| {
                format!("1.{n} 1.{} m{n}", n * 7)
            }),
            ("stream", _) => self.create_stream(key, shape),
            ("bloom", _) => {
                let capacity = match shape {
                    "layers" => size / 16,
                    "sparse" => size * 400,
                    _ => size * 2,
                };
                self.run(&format!("BF.RESERVE {key} 0.01 {capacity} EXPANSION 1"));
                self.run_each(&format!("BF.MADD {key}"), size, name);
            }
            ("json", _) => self.create_json(key, shape),
            _ => panic!("no template for {key}"),
        }
    }

    fn create_stream(&mut self, key: &str, shape: &str) {
        let size = self.size;
        self.run(&format!("XGROUP CREATE {key} g 0 MKSTREAM"));
        match shape {
            "large" => {
                for n in 1..=LARGE_COUNT {
                    self.run(&format!("XADD {key} {n} f {}", large(size, n)));
                }
                self.run_each(&format!("XADD {key} 7"), size, |n| format!("f{n} v"));
                self.run(&format!("XREADGROUP GROUP g c COUNT 5 STREAMS {key} >"));
            }
            "crowded" => {
                for n in 1..size / 4 {
                    self.run(&format!("XADD {key} {n} f v"));
                    self.run(&format!("XREADGROUP GROUP g c{n} STREAMS {key} >"));
                    self.run(&format!("XGROUP CREATE {key} g{n} 0"));
                }
            }
            _ => {
                for n in 1..=size {
                    self.run(&format!("XADD {key} {n} f v{n}"));
                }
                let count = size / 2;
                self.run(&format!(
                    "XREADGROUP GROUP g c COUNT {count} STREAMS {key} >"
                ));
                self.run_each(&format!("XDEL {key}"), size / 3, |n| (3 * n).to_string());
            }
        }
    }

    fn create_json(&mut self, key: &str, shape: &str) {
        let size = self.size;
        let children: Vec<String> = match shape {
            "large" => (0..LARGE_COUNT)
                .map(|n| format!("\"{}\"", large(size, n)))
                .collect(),
            _ => (0..size)
                .map(|n| [&n.to_string(), "true", "\"s\"", "[1,2]"][n % 4].into())
                .collect(),
        };
        if shape.is_empty() {
            let members = children
                .iter()
                .enumerate()
                .map(|(n, it)| format!("\"m{n}\":{it}"));
            self.run(&format!(
                "JSON.SET {key} $ {{{}}}",
                Vec::from_iter(members).join(",")
            ));
            self.run(&format!("JSON.DEL {key} $[?(@>{})]", size / 2));
        } else {
            self.run(&format!("JSON.SET {key} $ []"));
            self.run(&format!("JSON.ARRINSERT {key} $ 0 {}", children.join(" ")));
        }
    }

    /// Runs `head` with `count` more groups of words, unless that count is 0.
    fn run_each(&mut self, head: &str, count: usize, words: impl Fn(usize) -> String) {
        if count > 0 {
            let words: Vec<String> = (0..count).map(words).collect();
            self.run(&format!("{head} {}", words.join(" ")));
        }
    }

    pub fn run(&mut self, line: &str) {
        self.run_words(line.split(' ').map(String::from).collect());
    }

    fn run_words(&mut self, words: Vec<String>) {
        let args: Vec<&[u8]> = words.iter().map(|word| word.as_bytes()).collect();
        self.run_args(&args);
    }

    pub fn run_args(&mut self, args: &[&[u8]]) {
        let reply = self.replica.run_args(args);
        let name = args[0].escape_ascii();
        assert!(!reply.starts_with('-'), "{name}: {reply}");
    }
}
