//! The ledger's rows. The module `clients` explains the text of a script.

use super::clients::{Script, at};
use super::cluster::{FOLLOWER, LEADER, OTHER};

/// The requests of a client that waits for each reply, and the items of a bulk pipeline.
const ROUNDS: u64 = 10;
const ITEMS: u64 = 60;

const VALUE: &str = "a-value-of-forty-bytes-as-caches-hold-it";
/// The reply of DUMP for the string `hello`.
const DUMP: &str = r#""\x00\x05hello\x09\x00\xb3\x80\x8e\xba\x31\xb2\x43\xbb""#;
const LIMITER: &str = "local n = redis.call('INCR', KEYS[1]) if n == 1 then redis.call('EXPIRE', KEYS[1], 60) end return n";
const LIMITER_SHA: &str = "a8f0924ce08e3fe56440ef4d1a154707d5969816";
const UNLOCK: &str =
    "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end return 0";

pub struct Workload {
    pub name: &'static str,
    /// Runs before the faults begin. Only its errors count.
    pub preparation: Option<Script>,
    /// The clients, which run side by side.
    pub scripts: Vec<Script>,
}

pub fn row(name: &'static str, scripts: impl IntoIterator<Item = Script>) -> Workload {
    Workload {
        name,
        preparation: None,
        scripts: scripts.into_iter().collect(),
    }
}

impl Workload {
    fn after(mut self, preparation: Script) -> Workload {
        self.preparation = Some(preparation);
        self
    }
}

pub fn all() -> Vec<Workload> {
    let families = [
        single_requests,
        reads_beside_writes,
        applications,
        bulk_writes,
        bulk_reads,
        workers,
        messages,
        searches,
    ];
    families.into_iter().flat_map(|rows| rows()).collect()
}

fn single_requests() -> Vec<Workload> {
    let get = |node| [at(node).repeat(ROUNDS, |n| format!("GET page:{n} -> {VALUE}"))];
    let set = |node| [at(node).repeat(ROUNDS, |n| format!("SET page:{n} {VALUE} -> OK"))];
    vec![
        row("GET at the leader", get(LEADER)).after(pages()),
        row("GET at a follower", get(FOLLOWER)).after(pages()),
        row("GET at the other follower", get(OTHER)).after(pages()),
        row("SET at the leader", set(LEADER)),
        row("SET at a follower", set(FOLLOWER)),
        row("SET at the other follower", set(OTHER)),
        row(
            "rare SET at a follower",
            [at(FOLLOWER).every_ms(37, 5, |n| format!("SET page:{n} {VALUE} -> OK"))],
        ),
        row(
            "DEL at a follower",
            [at(FOLLOWER).repeat(ROUNDS, |n| format!("DEL page:{n} -> 1"))],
        )
        .after(pages()),
    ]
}

/// Only the reader's time counts. It needs no disk, whichever disk the writer waits for.
fn reads_beside_writes() -> Vec<Workload> {
    let beside = |name, reader, writers: &[Script]| {
        let reader = at(reader).every_ms(2, ROUNDS, |n| format!("GET page:{n} -> {VALUE}"));
        let writers = writers.iter().cloned().map(Script::untimed);
        row(name, writers.chain([reader])).after(pages())
    };
    let count = |node| [at(node).repeat(2 * ROUNDS, |n| format!("INCR visits -> {n}"))];
    // A full disk takes small deletions. Here they queue behind one that exceeds its room.
    let keys = words(100, |n| format!("{{old}}:{VALUE}:{VALUE}:{n}"));
    let large = at(LEADER).send(&format!("DEL {keys} -> 0"));
    let small = at(FOLLOWER).repeat(ROUNDS, |n| format!("DEL old:{n} -> 0"));
    let deleters = [large, small];
    vec![
        beside(
            "GET at the leader, INCR at a follower",
            LEADER,
            &count(FOLLOWER),
        ),
        beside(
            "GET at a follower, INCR at the other",
            OTHER,
            &count(FOLLOWER),
        ),
        beside("GET and INCR at one follower", FOLLOWER, &count(FOLLOWER)),
        beside(
            "GET at a follower, INCR at the leader",
            FOLLOWER,
            &count(LEADER),
        ),
        beside("GET at the leader, DEL at two nodes", LEADER, &deleters),
        beside("GET at a follower, DEL at two nodes", OTHER, &deleters),
    ]
}

fn applications() -> Vec<Workload> {
    let rounds = |name, node, text: fn(u64) -> String| row(name, [at(node).repeat(ROUNDS, text)]);
    let counter = |node| at(node).repeat(ROUNDS, |_| "INCR visits -> #".into());
    let accounts = || at(LEADER).pipeline(ROUNDS, |n| format!("SET from:{n} 100 -> OK"));
    vec![
        rounds("sessions", FOLLOWER, |n| {
            format!("HSET session:{n} user {n} cart {VALUE} -> 2; EXPIRE session:{n} 1800 -> 1 | HGET session:{n} cart -> {VALUE}")
        }),
        rounds("cache with misses", LEADER, |n| {
            format!("GET page:{n} -> nil | SET page:{n} {VALUE} EX 60 -> OK | GET page:{n} -> {VALUE}")
        }),
        row("one counter, six clients", [LEADER, FOLLOWER].repeat(3).into_iter().map(counter)),
        rounds("locks", FOLLOWER, |n| {
            format!("SET lock t{n} NX PX 30000 -> OK | EVAL \"{UNLOCK}\" 1 lock t{n} -> 1")
        }),
        rounds("rate limit by script", LEADER, |n| format!("EVALSHA {LIMITER_SHA} 1 rate:ann -> {n}")).after(limiter()),
        row("SCRIPT FLUSH between calls", [
            at(FOLLOWER)
                .repeat(3, |n| format!("EVALSHA {LIMITER_SHA} 1 rate:{n} -> 1"))
                .after_ms(400, &format!("EVALSHA {LIMITER_SHA} 1 rate:1 -> -NOSCRIPT No matching script. Please use EVAL.")),
            at(LEADER).after_ms(200, "SCRIPT FLUSH -> OK"),
        ])
        .after(limiter()),
        rounds("script on two keys", FOLLOWER, |n| {
            let script = "redis.call('DECR', KEYS[1]) return redis.call('INCR', KEYS[2])";
            format!("EVAL \"{script}\" 2 from:{n} to:{n} -> 1")
        })
        .after(accounts()),
        rounds("read-only script on two keys", FOLLOWER, |n| {
            format!("EVAL_RO \"return redis.call('EXISTS', KEYS[1], KEYS[2])\" 2 from:{n} to:{n} -> 1")
        })
        .after(accounts()),
        rounds("transfer in MULTI", LEADER, |n| {
            format!("MULTI -> OK; DECRBY from:{n} 7 -> QUEUED; INCRBY to:{n} 7 -> QUEUED; EXEC -> [93 7]")
        })
        .after(accounts()),
        rounds("check and set with WATCH", FOLLOWER, |n| {
            format!("WATCH from:{n} -> OK | GET from:{n} -> 100 | MULTI -> OK; SET from:{n} 99 -> QUEUED; EXEC -> [OK]")
        })
        .after(accounts()),
        rounds("leaderboard", LEADER, |n| {
            format!("ZINCRBY board {n} player:{n} -> {n} | ZRANGE board 0 0 REV -> [player:{n}]")
        }),
        rounds("MSET of five keys", FOLLOWER, |n| {
            format!("MSET {} -> OK", words(5, |key| format!("page:{n}:{key} {VALUE}")))
        }),
        rounds("MGET of five keys", FOLLOWER, mget).after(pages()),
        rounds("JSON documents", FOLLOWER, |n| {
            format!(r#"JSON.SET user:{n} $ '{{"name":"ann","age":{n}}}' -> OK | JSON.GET user:{n} $.age -> [{n}]"#)
        }),
        row("values of 50 kB", [at(FOLLOWER).repeat(3, |n| {
            format!("SET file:{n} {} -> OK | STRLEN file:{n} -> 50000", noise(n, 50_000))
        })]),
        row("keys that expire", [at(LEADER)
            .pipeline(ITEMS, |n| format!("SET code:{n} 1 PX {} -> OK", 100 + n))
            .after_ms(300, "EXISTS code:1 -> 0")]),
    ]
}

fn bulk_writes() -> Vec<Workload> {
    let bulk = |name, node, text: fn(u64) -> String| row(name, [at(node).pipeline(ITEMS, text)]);
    vec![
        bulk("pipeline of SET", LEADER, |n| {
            format!("SET page:{n} {VALUE} -> OK")
        }),
        bulk("pipeline of HSET", FOLLOWER, |n| {
            format!("HSET user:{n} name ann age {n} -> 2")
        }),
        bulk("pipeline of RPUSH", LEADER, |n| {
            format!("RPUSH inbox:{n} post -> 1")
        }),
        bulk("pipeline of SADD", FOLLOWER, |n| {
            format!("SADD tags:{n} red green -> 2")
        }),
        bulk("pipeline of ZADD", FOLLOWER, |n| {
            format!("ZADD timeline:{n} {n} post -> 1")
        }),
        bulk("pipeline of XADD", LEADER, |n| {
            format!("XADD sensor:{n} * degrees {n} -> #-0")
        }),
        bulk("pipeline of JSON.SET", LEADER, |n| {
            format!(r#"JSON.SET user:{n} $ '{{"age":{n}}}' -> OK"#)
        }),
        bulk(
            "pipeline of PFADD, SETBIT and BF.ADD",
            FOLLOWER,
            |n| match n % 3 {
                0 => format!("PFADD visitors:{n} ann -> 1"),
                1 => format!("SETBIT days:{n} {n} 1 -> 0"),
                _ => format!("BF.ADD seen:{n} ann -> 1"),
            },
        ),
        bulk("pipeline of RESTORE", FOLLOWER, |n| {
            format!("RESTORE page:{n} 0 {DUMP} -> OK")
        }),
        bulk("pipeline of DEL", LEADER, |n| format!("DEL page:{n} -> 1")).after(pages()),
        bulk("pipeline of EVALSHA", FOLLOWER, |n| {
            format!("EVALSHA {LIMITER_SHA} 1 rate:{n} -> 1")
        })
        .after(limiter()),
        bulk("pipeline of MULTI", LEADER, |n| {
            format!(
                "MULTI -> OK; INCR hits:{n} -> QUEUED; EXPIRE hits:{n} 600 -> QUEUED; EXEC -> [1 1]"
            )
        }),
        bulk("pipeline of SET and PUBLISH", FOLLOWER, |n| {
            format!("SET result:{n} 1 -> OK; PUBLISH done {n} -> 0")
        }),
    ]
}

fn bulk_reads() -> Vec<Workload> {
    let get = at(FOLLOWER).pipeline(ITEMS, |n| format!("GET page:{n} -> {VALUE}"));
    let count = at(FOLLOWER).repeat(ROUNDS, |n| {
        format!("DBSIZE -> {ITEMS}; KEYS page:{n} -> [page:{n}]")
    });
    vec![
        row("pipeline of GET", [get]).after(pages()),
        row("pipeline of MGET", [at(FOLLOWER).pipeline(ITEMS, mget)]).after(pages()),
        row("DBSIZE and KEYS", [count]).after(pages()),
    ]
}

fn workers() -> Vec<Workload> {
    let worker = |node, text: &str| at(node).send(text).early().untimed();
    let busy = |node| at(node).repeat(ROUNDS, |_| "BRPOP jobs 0 -> [jobs job:#]".into());
    let producer = at(LEADER).repeat(2 * ROUNDS, |n| format!("LPUSH jobs job:{n} -> #"));
    let reliable = at(FOLLOWER).repeat(ROUNDS, |n| {
        format!("BLMOVE jobs active LEFT RIGHT 0 -> job:{n} | LREM active 1 job:{n} -> 1")
    });
    let backlog = at(LEADER).send(&format!(
        "RPUSH jobs {} -> {ROUNDS}",
        words(ROUNDS, |n| format!("job:{n}"))
    ));
    // The cost with shards depends on the names, so there are several pairs.
    let pairs = (1..=4).flat_map(|n| {
        [(LEADER, "mail"), (FOLLOWER, "video")].map(|(node, own)| {
            worker(
                node,
                &format!("BLPOP {own}:{n} high:{n} 0 -> [{own}:{n} job]"),
            )
        })
    });
    let late_jobs = at(LEADER).after_ms(6_000, "PING -> PONG").repeat(4, |n| {
        format!("RPUSH mail:{n} job -> 1 | RPUSH video:{n} job -> 1")
    });
    // Each queue is in another shard, and large enough to stay there. The first is the largest.
    let queues = ["queue:default", "queue:high", "queue:mail"];
    let backlogs = at(LEADER).repeat(3, |n| {
        let (queue, count) = (queues[n as usize - 1], 100 - 10 * n);
        format!(
            "RPUSH {queue} {} -> {count}",
            words(count, |job| noise(job, 1_000))
        )
    });
    let enqueue = at(FOLLOWER).repeat(12, |n| {
        let queue = queues[(n as usize - 1) % 3];
        format!(
            "MULTI -> OK; SADD queues {queue} -> QUEUED; LPUSH {queue} job -> QUEUED; EXEC -> [# #]"
        )
    });
    vec![
        row(
            "a job wakes an idle worker",
            [
                at(FOLLOWER).send("BLPOP jobs 0 -> [jobs job]").early(),
                at(LEADER).send("RPUSH jobs job -> 1").untimed(),
            ],
        ),
        row(
            "a worker polls an empty queue",
            [at(FOLLOWER).repeat(3, |_| "BLPOP jobs 0.1 -> nil".into())],
        ),
        row("idle workers that share queues", pairs.chain([late_jobs])),
        row("two busy workers", [producer, busy(LEADER), busy(FOLLOWER)]),
        row("worker with a list of active jobs", [reliable]).after(backlog),
        row("enqueue in MULTI beside backlogs", [enqueue]).after(backlogs),
    ]
}

fn messages() -> Vec<Workload> {
    let producer = at(LEADER).repeat(ROUNDS, |n| format!("XADD orders {n}-0 item {n} -> {n}-0"));
    let consumer = at(FOLLOWER).repeat(ROUNDS, |n| {
        format!("XREADGROUP GROUP shop ann COUNT 1 BLOCK 0 STREAMS orders > -> [[orders [[{n}-0 [item {n}]]]]] | XACK orders shop {n}-0 -> 1")
    });
    let group = at(LEADER).send("XGROUP CREATE orders shop 0 MKSTREAM -> OK");
    let subscriber = |node| {
        let script = at(node)
            .send("SUBSCRIBE news -> [subscribe news 1]")
            .early();
        script.pipeline(ROUNDS, |n| format!("-> [message news {n}]"))
    };
    let publisher = at(FOLLOWER).repeat(ROUNDS, |n| format!("PUBLISH news {n} -> #"));
    vec![
        row("stream with a consumer group", [producer, consumer]).after(group),
        row(
            "publish to two subscribers",
            [publisher, subscriber(LEADER), subscriber(FOLLOWER)],
        ),
    ]
}

fn searches() -> Vec<Workload> {
    let search = |name, node, text: fn(u64) -> String| {
        let schema = "name TEXT price NUMERIC SORTABLE colour TAG SORTABLE v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2";
        let shop = at(LEADER)
            .send(&format!(
                "FT.CREATE shop PREFIX 1 item: SCHEMA {schema} -> OK"
            ))
            .pipeline(30, |n| {
                format!(
                    "HSET item:{n} name 'shoe model{n}' price {n} colour c{} v {} -> 4",
                    n % 2,
                    vector(n)
                )
            });
        row(name, [at(node).repeat(5, text)]).after(shop)
    };
    // Each transaction sends other documents on their way. Only the searches' time counts.
    let mut beside = search("search beside transactions", FOLLOWER, |_| {
        "FT.SEARCH shop shoe LIMIT 0 0 -> [30] | FT.SEARCH shop model7 NOCONTENT -> [1 item:7] | DBSIZE -> 30".into()
    });
    beside.scripts.push(at(LEADER).untimed().repeat(15, |n| {
        let sell = |item| format!("HINCRBY item:{item} sold 1 -> QUEUED");
        format!("MULTI -> OK; {}; {}; EXEC -> [1 1]", sell(n), sell(n + 15))
    }));
    vec![
        beside,
        search("text search", FOLLOWER, |n| {
            format!(
                "FT.SEARCH shop 'shoe @price:[{n} 99]' SORTBY price LIMIT 0 1 RETURN 1 price -> [{} item:{n} [price {n}]]",
                31 - n
            )
        }),
        search("vector search", LEADER, |n| {
            format!(
                "FT.SEARCH shop '*=>[KNN 1 @v $q]' PARAMS 2 q {} NOCONTENT DIALECT 2 -> [1 item:{n}]",
                vector(n)
            )
        }),
        search("counts by facet", FOLLOWER, |_| {
            let query =
                "FT.AGGREGATE shop * GROUPBY 1 @colour REDUCE COUNT 0 AS n SORTBY 2 @colour ASC";
            format!("{query} -> [2 [colour c0 n 15] [colour c1 n 15]]")
        }),
        search("search after each write", FOLLOWER, |n| {
            format!(
                "HSET item:{n} name boot{n} -> 0 | FT.SEARCH shop boot{n} NOCONTENT -> [1 item:{n}]"
            )
        }),
    ]
}

fn pages() -> Script {
    at(LEADER).pipeline(ITEMS, |n| format!("SET page:{n} {VALUE} -> OK"))
}

fn limiter() -> Script {
    at(LEADER).send(&format!("SCRIPT LOAD \"{LIMITER}\" -> {LIMITER_SHA}"))
}

/// Returns a read of five [`pages`].
fn mget(n: u64) -> String {
    let keys = words(5, |key| format!("page:{}", (5 * n + key) % ITEMS + 1));
    format!("MGET {keys} -> [{}]", [VALUE; 5].join(" "))
}

fn vector(n: u64) -> String {
    let bytes = (n as f32)
        .to_le_bytes()
        .map(|byte| format!("\\x{byte:02x}"));
    format!("\"{}\"", bytes.concat())
}

fn words(count: u64, word: impl Fn(u64) -> String) -> String {
    Vec::from_iter((1..=count).map(word)).join(" ")
}

/// Returns letters that compress badly, because shards compress the keys that they lend.
fn noise(mut state: u64, length: usize) -> String {
    let letter = |_| {
        state = state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        char::from(b'a' + (state >> 60) as u8)
    };
    (0..length).map(letter).collect()
}
