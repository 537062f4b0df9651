//! A cluster that follows a real Redis. Each test says that it was skipped if there is none.

mod import;
mod replicaof;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::{collections::BTreeMap, thread};

use harness::{Connection, Redis, text, wait_until};
use resp::Value;

/// Makes a full copy start at once, and keeps enough of the stream for every pause of a test.
const SOURCE: [&str; 4] = [
    "--repl-diskless-sync-delay",
    "0",
    "--repl-backlog-size",
    "64mb",
];

/// Writes that Redis rewrites for its replicas, or that would show if they were doubled or skipped.
const WRITES: [&str; 24] = [
    "INCR counter",
    "APPEND log #,",
    "SET key:# # EX 1000",
    "SET brief:# 1 PX 1",
    "INCRBYFLOAT float 0.1",
    "RPUSH jobs # #",
    "BLMOVE jobs taken LEFT RIGHT 1",
    "SADD set # x#",
    "SPOP set",
    "MULTI",
    "HINCRBY hash a 1",
    "SELECT 3",
    "ZINCRBY scores 1.5 #",
    "SELECT 0",
    "EXEC",
    "EVAL redis.call('incr',KEYS[1]);return(redis.call('expire',KEYS[1],1000)) 1 scripted",
    "XADD stream MAXLEN ~ 50 LIMIT 1000 * n #",
    "XADD stream * n #",
    "XREADGROUP GROUP group ann COUNT 1 STREAMS stream >",
    "XREADGROUP GROUP group bob COUNT 1 NOACK STREAMS stream >",
    "XAUTOCLAIM stream group cy 0 0 COUNT 2",
    "PFADD visitors #",
    "PFCOUNT visitors",
    "PUBLISH news #",
];

/// The rounds of [`WRITES`] that a thread has made.
#[derive(Default)]
struct Writer {
    rounds: AtomicU64,
    is_over: AtomicBool,
}

impl Writer {
    /// Runs `test` while a thread writes to `redis`. The thread ends at the first refused write.
    fn during<T>(redis: &Redis, test: impl FnOnce(&Writer) -> T) -> T {
        struct EndsWriter<'a>(&'a Writer);
        impl Drop for EndsWriter<'_> {
            fn drop(&mut self) {
                self.0.is_over.store(true, Ordering::Relaxed);
            }
        }
        let (writer, mut connection) = (Writer::default(), redis.connect());
        run(&mut connection, "XGROUP CREATE stream group 0 MKSTREAM");
        thread::scope(|scope| {
            scope.spawn(|| writer.write(&mut connection));
            let guard = EndsWriter(&writer);
            test(guard.0)
        })
    }

    fn write(&self, connection: &mut Connection) {
        while !self.is_over.load(Ordering::Relaxed) {
            let round = self.rounds.load(Ordering::Relaxed).to_string();
            for line in WRITES.map(|line| line.replace('#', &round)) {
                let reply = connection
                    .ask(&Vec::from_iter(line.split(' ')))
                    .expect("a reply");
                if let Some(error) = reply.as_error() {
                    let error = String::from_utf8_lossy(error);
                    return assert!(error.contains("NOREPLICAS"), "{line}: {error}");
                }
            }
            self.rounds.fetch_add(1, Ordering::Relaxed);
            // This bounds the load. A debug build needs milliseconds for each round, on each node.
            thread::sleep(std::time::Duration::from_millis(20));
        }
    }

    fn await_rounds(&self, count: u64) {
        let end = self.rounds.load(Ordering::Relaxed) + count;
        wait_until("more writes", || self.rounds.load(Ordering::Relaxed) >= end);
    }
}

#[track_caller]
fn run(connection: &mut Connection, line: &str) -> Value {
    connection.call(&Vec::from_iter(line.split(' ')))
}

/// Returns a field of INFO, or an empty text.
fn info(connection: &mut Connection, name: &str) -> String {
    let info = text(&run(connection, "INFO"));
    let mut values = info
        .lines()
        .filter_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
    values.next().unwrap_or_default().to_owned()
}

fn await_field(connection: &mut Connection, name: &str, part: &str) {
    let what = format!("{part:?} in {name}");
    wait_until(&what, || info(connection, name).contains(part));
}

/// Waits until the cluster has all writes of a source.
fn await_offset(source: &mut Connection, quorate: &mut Connection) {
    let number = |text: String| text.parse::<u64>().expect("an offset");
    await_field(quorate, "master_link_status", "up");
    let offset = number(info(source, "master_repl_offset"));
    wait_until("the offset", || {
        number(info(quorate, "slave_repl_offset")) >= offset
    });
}

/// Returns the expiry and the elements of each key in the given databases, by ordinary reads.
fn contents(connection: &mut Connection, databases: &[u8]) -> BTreeMap<String, Vec<String>> {
    let mut contents = BTreeMap::new();
    for database in databases.iter().rev() {
        run(connection, &format!("SELECT {database}"));
        let keys = run(connection, "KEYS *");
        let keys = keys.as_slice().expect("keys").iter().map(text);
        for key in keys.filter(|key| !key.starts_with("brief:")) {
            let kind = text(&run(connection, &format!("TYPE {key}")));
            let reads: &[&str] = match kind.as_str() {
                "string" if key == "visitors" => &["PFCOUNT #"],
                "string" => &["GET #"],
                "list" => &["LRANGE # 0 -1"],
                "set" => &["SORT_RO # ALPHA"],
                "zset" => &["ZRANGE # 0 -1 WITHSCORES"],
                "hash" => &["HLEN #", "HMGET # a 1 999"],
                _ => &["XRANGE # - +", "XPENDING # group"],
            };
            let reads = reads.iter().chain(&["PEXPIRETIME #"]);
            let replies = reads.map(|read| text(&run(connection, &read.replace('#', &key))));
            contents.insert(format!("{database}/{key}"), replies.collect());
        }
    }
    contents
}

#[track_caller]
fn assert_equal(expected: &BTreeMap<String, Vec<String>>, actual: &BTreeMap<String, Vec<String>>) {
    for key in expected.keys().chain(actual.keys()) {
        assert!(expected.get(key) == actual.get(key), "{key} differs");
    }
}
