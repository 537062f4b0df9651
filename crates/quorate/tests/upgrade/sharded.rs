//! A rolling upgrade of three shards, while clients use the ordinary ports of all running nodes.
//!
//! Only the clients of the node that stops take a break. All others keep their connections, and an error or a
//! closed connection fails the test. Each write has a number, which shows a loss or a repetition.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    thread::{self, JoinHandle},
};

use harness::{Connection, Node, Plan, Shards, encode, text, wait_until};
use kv::FEATURE_LEVEL;
use resp::Value;

use super::{await_level, make_new, old_program, restart, set_lease};

/// The nodes in the order of their upgrade. Shard 2 rises before the first shard, and shard 3 after it.
#[rustfmt::skip]
const ORDER: [(usize, usize); 9] = [
    (2, 1), (1, 1), (3, 1), (2, 2), (2, 3), (1, 2), (1, 3), (3, 2), (3, 3),
];

/// The results of the requests, by their key.
#[derive(Default)]
struct Results {
    counts: BTreeMap<String, Vec<i64>>,
    pushed: BTreeMap<String, Vec<String>>,
    popped: BTreeMap<String, Vec<String>>,
}

/// The clients of one node.
struct Clients {
    is_over: Arc<AtomicBool>,
    /// Each thread with the number of its rounds.
    threads: Vec<(Arc<AtomicU64>, JoinHandle<Results>)>,
    /// Each waits for its own key until the clients stop.
    waiting: Vec<(String, Client)>,
    waker: Client,
}

/// A connection that panics at an error, and names its node and its request.
struct Client {
    connection: Connection,
    name: String,
}

#[test]
fn clients_that_borrow_keys_see_only_pauses() {
    let mut shards = Shards::of(3, &old_plan());
    set_lease(shards.group(1), "200ms");
    let tags = [1, 2, 3].map(|group| tag_of(shards.node((group, 1))));
    let start = |shards: &Shards, (group, id), release: &str| {
        let name = format!("{release}-{group}.{id}");
        let mut clients = Clients::start(shards.node((group, id)), &name, &tags);
        clients.start_borrowers(shards.node((group, id)), &name, &tags);
        clients
    };
    let mut clients = BTreeMap::from(ORDER.map(|node| (node, start(&shards, node, "old"))));
    let mut results = Results::default();
    // Every client makes this many rounds before and after each restart.
    let rounds = if old_program().is_some() { 5 } else { 2 };
    for node @ (group, id) in ORDER {
        await_rounds(&clients, rounds);
        let own = clients.remove(&node).expect("each node has clients");
        own.stop(&mut results);
        println!("upgrading node {id} of shard {group}");
        restart(shards.group_mut(group), id, make_new);
        clients.insert(node, start(&shards, node, "new"));
        if id == 3 {
            await_level(shards.group(group), &[1, 2, 3], &FEATURE_LEVEL.to_string());
            println!("shard {group} is at level {FEATURE_LEVEL}");
        }
    }
    for (at, node) in ORDER.into_iter().enumerate() {
        let [near, far] = [0, 2].map(|shard| format!("{}both{at}", tags[shard]));
        let reply = shards.node(node).ask(&["MSETNX", &near, "1", &far, "1"]);
        assert_eq!(reply, Value::Integer(1), "node {node:?}");
    }
    await_rounds(&clients, 4 * rounds);
    for own in clients.into_values() {
        own.stop(&mut results);
    }
    results.check(&mut shards.node((1, 1)).connect());
}

/// This release poses as the last one, unless the test has that program.
fn old_plan() -> Plan {
    match old_program() {
        None => Plan::of(3).set("test-feature-level", &(FEATURE_LEVEL - 1).to_string()),
        program => Plan {
            program,
            ..Plan::of(3)
        },
    }
}

/// Returns a hash tag of a slot that a node's shard serves.
fn tag_of(node: &Node) -> String {
    let mut direct = Connection::open(node.direct_port()).expect("a connection");
    let mut tags = (0..1_000).map(|number| format!("{{{number}}}"));
    let is_served = |tag: &String| direct.ask(&["GET", tag]).expect("a reply") == Value::Null;
    tags.find(is_served).expect("the shard has slots")
}

fn await_rounds<Name>(clients: &BTreeMap<Name, Clients>, count: u64) {
    let threads = clients.values().flat_map(|it| &it.threads);
    let goals = Vec::from_iter(threads.map(|it| (it, it.0.load(Relaxed) + count)));
    for ((rounds, thread), goal) in goals {
        wait_until("a client makes progress", || {
            assert!(!thread.is_finished(), "a client has failed");
            rounds.load(Relaxed) >= goal
        });
    }
}

impl Clients {
    /// Starts one writer for all shards. Each shard also gets a worker, and a client that waits all the time.
    fn start(node: &Node, name: &str, tags: &[String]) -> Clients {
        let connect = || Client {
            connection: node.connect(),
            name: name.to_owned(),
        };
        let mut clients = Clients {
            is_over: Arc::default(),
            threads: Vec::new(),
            waiting: Vec::new(),
            waker: connect(),
        };
        let (mut writer, all_tags) = (connect(), tags.to_vec());
        clients.repeat(move |round, results| writer.write(&all_tags, round, results));
        for tag in tags {
            let (key, mut waiting) = (format!("{tag}{name}"), connect());
            waiting.send(&format!("BRPOP {key} 0"));
            clients.waiting.push((key, waiting));
            let (mut worker, tag) = (connect(), tag.clone());
            clients.repeat(move |round, results| worker.work(&tag, round, results));
        }
        clients
    }

    /// Adds a writer and a waiting client whose keys are in all shards.
    fn start_borrowers(&mut self, node: &Node, name: &str, tags: &[String; 3]) {
        let [mut writer, mut waiting] = [(); 2].map(|()| Client {
            connection: node.connect(),
            name: name.to_owned(),
        });
        let [first, second, third] = tags.each_ref().map(|tag| format!("{tag}lent-{name}"));
        waiting.send(&format!("BRPOP {first} {second} {third} 0"));
        self.waiting.push((third, waiting));
        let tags = tags.clone();
        self.repeat(move |round, results| writer.write_across(&tags, round, results));
    }

    fn repeat(&mut self, mut step: impl FnMut(u64, &mut Results) + Send + 'static) {
        let rounds = Arc::<AtomicU64>::default();
        let (is_over, count) = (Arc::clone(&self.is_over), Arc::clone(&rounds));
        let thread = thread::spawn(move || {
            let mut results = Results::default();
            while !is_over.load(Relaxed) {
                step(count.fetch_add(1, Relaxed), &mut results);
            }
            results
        });
        self.threads.push((rounds, thread));
    }

    /// Lets every client finish its requests.
    fn stop(mut self, all: &mut Results) {
        self.is_over.store(true, Relaxed);
        for (_, thread) in self.threads {
            let results = thread.join().expect("no client has failed");
            merge(&mut all.counts, results.counts);
            merge(&mut all.pushed, results.pushed);
            merge(&mut all.popped, results.popped);
        }
        for (key, mut client) in self.waiting {
            self.waker.call(&format!("LPUSH {key} end"));
            let reply = client.receive(&format!("BRPOP {key} 0"));
            assert_eq!(element(&reply).as_deref(), Some("end"));
        }
    }
}

fn merge<T>(all: &mut BTreeMap<String, Vec<T>>, more: BTreeMap<String, Vec<T>>) {
    for (key, values) in more {
        all.entry(key).or_default().extend(values);
    }
}

impl Client {
    /// Sends one pipeline to all shards: a counter, a read of it, and a transaction that adds a job.
    fn write(&mut self, tags: &[String], round: u64, results: &mut Results) {
        let job = format!("{}:{round}", self.name);
        let requests = |tag: &String| {
            [
                format!("INCR {tag}counter"),
                format!("GET {tag}counter"),
                "MULTI".to_owned(),
                format!("INCR {tag}transactions"),
                format!("LPUSH {tag}jobs {job}"),
                "EXEC".to_owned(),
            ]
        };
        for request in tags.iter().flat_map(requests) {
            self.send(&request);
        }
        for tag in tags {
            let [count, read, .., exec] = requests(tag).map(|request| self.receive(&request));
            let count = count.as_integer().expect("a count");
            let read: i64 = text(&read).parse().expect("a number");
            assert!(read >= count, "{}: read {read} after {count}", self.name);
            let Some([Value::Integer(transactions), Value::Integer(_)]) = exec.as_slice() else {
                panic!("{}: EXEC in {tag} got {}", self.name, text(&exec));
            };
            for (name, count) in [("counter", count), ("transactions", *transactions)] {
                let counts = results.counts.entry(format!("{tag}{name}"));
                counts.or_default().push(count);
            }
            let pushed = results.pushed.entry(format!("{tag}jobs"));
            pushed.or_default().push(job.clone());
        }
    }

    /// Counts in all shards with one transaction. Its shared keys stay lent, and its new ones travel both ways.
    fn write_across(&mut self, tags: &[String; 3], round: u64, results: &mut Results) {
        let names = ["across".to_owned(), format!("{}:{round}", self.name)];
        let keys = names.map(|name| tags.each_ref().map(|tag| format!("{tag}{name}")));
        self.call("MULTI");
        for key in keys.as_flattened() {
            self.call(&format!("INCR {key}"));
        }
        let reply = self.call("EXEC");
        let counts = reply.as_slice().expect("the counts");
        assert!(counts[..3].iter().all(|it| *it == counts[0]), "{counts:?}");
        for (key, count) in keys.into_iter().flatten().zip(counts) {
            let count = count.as_integer().expect("a count");
            results.counts.entry(key).or_default().push(count);
        }
    }

    /// Waits for one job, by each of the two commands in turn.
    fn work(&mut self, tag: &str, round: u64, results: &mut Results) {
        let reply = self.call(&match round % 2 {
            0 => format!("BRPOP {tag}jobs 0.2"),
            _ => format!("BLMOVE {tag}jobs {tag}done RIGHT LEFT 0.2"),
        });
        let popped = results.popped.entry(format!("{tag}jobs"));
        popped.or_default().extend(element(&reply));
    }

    fn call(&mut self, request: &str) -> Value {
        self.send(request);
        self.receive(request)
    }

    fn send(&mut self, request: &str) {
        let bytes = encode(&Vec::from_iter(request.split(' ')));
        if let Err(error) = self.connection.send(&bytes) {
            panic!("{}: {request} was not sent: {error}", self.name);
        }
    }

    fn receive(&mut self, request: &str) -> Value {
        match self.connection.receive() {
            Ok(reply) if reply.as_error().is_none() => reply,
            Ok(reply) => panic!("{}: {request} got {}", self.name, text(&reply)),
            Err(error) => panic!("{}: {request} got no reply: {error}", self.name),
        }
    }
}

/// Returns the element in a reply to BRPOP or BLMOVE, or `None` after a timeout.
fn element(reply: &Value) -> Option<String> {
    let element = reply.as_slice().map_or(Some(reply), <[Value]>::last)?;
    element.as_bytes().map(|_| text(element))
}

impl Results {
    /// Checks that each increment has counted once, and that each job was taken once or still waits.
    fn check(mut self, connection: &mut Connection) {
        for (key, mut counts) in self.counts {
            counts.sort_unstable();
            let last = text(&connection.call(&["GET", &key]));
            assert_eq!(last, counts.len().to_string(), "{key}");
            let wrong = counts.iter().zip(1..).find(|(count, due)| *count != due);
            assert_eq!(wrong, None, "{key}");
        }
        for (key, pushed) in self.pushed {
            let popped = self.popped.remove(&key).unwrap_or_default();
            println!("{key}: {} pushed, {} popped", pushed.len(), popped.len());
            let left = connection.call(&["LRANGE", &key, "0", "-1"]);
            let left = left.as_slice().expect("a list").iter().map(text);
            let mut times = BTreeMap::from_iter(pushed.into_iter().map(|job| (job, 0)));
            for job in popped.into_iter().chain(left) {
                *times.get_mut(&job).expect("a pushed job") += 1;
            }
            times.retain(|_, count| *count != 1);
            assert!(times.is_empty(), "{key} lost or repeated {times:?}");
        }
    }
}
