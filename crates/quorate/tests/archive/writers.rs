//! Clients that write keys of several types, and survive the death of their node.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};

use harness::{Connection, Node, encode, text, wait_until};
use resp::Value;

const WRITER_COUNT: usize = 3;

/// The number of keys of each type.
const KEY_COUNT: usize = 4;

/// The prefix of each type's keys, and the command that reads such a key.
const TYPES: [(&str, &str); 6] = [
    ("string", "GET {}"),
    ("list", "LRANGE {} 0 -1"),
    ("hash", "HGETALL {}"),
    ("set", "SMEMBERS {}"),
    ("sorted", "ZRANGE {} 0 -1 WITHSCORES"),
    ("count", "GET {}"),
];

/// The id of an entry in the stream `journal`: the log's time, and a sequence number.
pub(super) type JournalId = (u64, u64);

/// Clients that send transactions. Each transaction also appends a new token to the stream `journal`.
pub(super) struct Writers {
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<()>>,
}

#[derive(Default)]
struct Shared {
    is_over: AtomicBool,
    acknowledged: Mutex<Vec<(JournalId, String)>>,
}

impl Writers {
    /// Starts clients that use the nodes at these ports. Their tokens begin with `name`.
    pub(super) fn start(name: &str, ports: &[u16]) -> Writers {
        let shared = Arc::<Shared>::default();
        let spawn = |number: usize| {
            let (shared, name) = (Arc::clone(&shared), format!("{name}{number}"));
            let mut ports = ports.to_vec();
            let count = ports.len();
            ports.rotate_left(number % count);
            thread::spawn(move || write(&name, &ports, &shared))
        };
        let threads = (0..WRITER_COUNT).map(spawn).collect();
        Writers { shared, threads }
    }

    /// Waits for further acknowledgements. Returns the log's time of the last one.
    pub(super) fn await_progress(&self) -> u64 {
        let acknowledged = || self.shared.acknowledged.lock().expect("not poisoned");
        let goal = acknowledged().len() + 30;
        wait_until("writes are acknowledged", || acknowledged().len() >= goal);
        acknowledged()
            .last()
            .map_or(0, |((time_ms, _), _)| *time_ms)
    }

    /// Returns the acknowledged writes, in the order of the log.
    pub(super) fn stop(mut self) -> Vec<(JournalId, String)> {
        self.shared.is_over.store(true, Ordering::Relaxed);
        for thread in self.threads.drain(..) {
            thread.join().expect("a writer does not panic");
        }
        let mut acknowledged = self.shared.acknowledged.lock().expect("not poisoned");
        acknowledged.sort();
        std::mem::take(&mut acknowledged)
    }
}

impl Drop for Writers {
    fn drop(&mut self) {
        self.shared.is_over.store(true, Ordering::Relaxed);
    }
}

fn write(name: &str, ports: &[u16], shared: &Shared) {
    let is_over = || shared.is_over.load(Ordering::Relaxed);
    let mut numbers = 0..;
    for port in ports.iter().cycle().take_while(|_| !is_over()) {
        let Ok(mut connection) = Connection::open(*port) else {
            thread::yield_now();
            continue;
        };
        for number in numbers.by_ref().take_while(|_| !is_over()) {
            let token = format!("{name}-{number}");
            let Some(replies) = transaction(&mut connection, &writes(&token, number)) else {
                break;
            };
            let mut acknowledged = shared.acknowledged.lock().expect("not poisoned");
            acknowledged.push((journal_id(&replies[0]), token));
        }
    }
}

fn writes(token: &str, number: usize) -> Vec<String> {
    let key = number / 7 % KEY_COUNT;
    let write = match number % 7 {
        0 => format!("SET string:{key} {token} EX {}", 100_000 + number),
        1 => format!("RPUSH list:{key} {token} {number}"),
        2 => format!("HSET hash:{key} field:{} {token}", number % 50),
        3 => format!("SADD set:{key} {token}"),
        4 => format!("ZINCRBY sorted:{key} 0.5 member:{}", number % 50),
        5 => format!("EVAL return(redis.call('incr',KEYS[1])) 1 count:{key}"),
        _ => format!("LPOP list:{key}"),
    };
    vec![format!("XADD journal * token {token}"), write]
}

/// Returns the replies of a transaction, or `None` if it was not acknowledged.
fn transaction(connection: &mut Connection, commands: &[String]) -> Option<Vec<Value>> {
    let all = commands.iter().map(String::as_str);
    let all = ["MULTI"].into_iter().chain(all).chain(["EXEC"]);
    let requests = all.flat_map(|command| encode(&Vec::from_iter(command.split(' '))));
    connection.send(&Vec::from_iter(requests)).ok()?;
    for _ in 0..=commands.len() {
        connection.receive().ok()?;
    }
    let Value::Array(replies) = connection.receive().ok()? else {
        return None;
    };
    let error = replies.iter().find(|reply| reply.as_error().is_some());
    assert_eq!(error, None, "{commands:?}");
    Some(replies)
}

fn journal_id(id: &Value) -> JournalId {
    let id = text(id);
    let (time_ms, sequence) = id.split_once('-').expect("the id of a stream's entry");
    let number = |digits: &str| digits.parse().expect("a number");
    (number(time_ms), number(sequence))
}

/// Returns the entries of the stream `journal`.
pub(super) fn journal(node: &Node) -> Vec<(JournalId, String)> {
    let items = |value: &Value| match value {
        Value::Array(items) => items.clone(),
        other => panic!("no array: {other:?}"),
    };
    let entries = items(&node.ask(&["XRANGE", "journal", "-", "+"]));
    let entries = entries.iter().map(items);
    let entries = entries.map(|entry| (journal_id(&entry[0]), text(&items(&entry[1])[1])));
    entries.collect()
}

/// The replies to reads of all keys that writers use, with the command of each.
pub(super) struct Contents(Vec<(String, Value)>);

impl Contents {
    pub(super) fn of(node: &Node) -> Contents {
        Contents::before(node, &[])
    }

    /// Reads all keys, and runs `writes` in the same transaction.
    pub(super) fn before(node: &Node, writes: &[&str]) -> Contents {
        let mut reads = vec!["DBSIZE".to_owned(), "XRANGE journal - +".to_owned()];
        for (prefix, read) in TYPES {
            for key in (0..KEY_COUNT).map(|number| format!("{prefix}:{number}")) {
                reads.extend([read.replace("{}", &key), format!("PEXPIRETIME {key}")]);
            }
        }
        let writes = writes.iter().map(|write| (*write).to_owned());
        let commands: Vec<String> = reads.iter().cloned().chain(writes).collect();
        let replies = transaction(&mut node.connect(), &commands).expect("the node serves");
        Contents(reads.into_iter().zip(replies).collect())
    }

    pub(super) fn key_count(&self) -> i64 {
        match self.0[0] {
            (_, Value::Integer(count)) => count,
            _ => panic!("no number of keys: {:?}", self.0[0]),
        }
    }

    #[track_caller]
    pub(super) fn assert_equal(&self, expected: &Contents) {
        assert!(expected.key_count() > TYPES.len() as i64, "too few writes");
        for ((read, found), (_, expected)) in self.0.iter().zip(&expected.0) {
            assert_eq!(found, expected, "{read}");
        }
    }
}
