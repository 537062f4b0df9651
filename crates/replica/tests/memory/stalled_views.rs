//! Sends every write to a nearly full node whose view has stalled, and judges it by the allocator's count.
//!
//! Each request goes to many copies of its keys. Two runs with ample memory show what the writes need, and what the
//! view would cost. The node then gets what the writes need and two reserves, unless that would pay for the view.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::collections::BTreeSet;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use group::MemorySample;
use kv::{Allocator, Group};
use kv_testing::execution::{Mode, execute};
use kv_testing::fixture::Fixture;
use kv_testing::plan::Plan;
use kv_testing::requests::Request;
use kv_testing::support::spec_of;
use kv_testing::world::keys_of;

use crate::common::{Client, TICK_MS, World};

/// A smaller reserve would not take the node's other allocations.
const RESERVE_BYTES_MIN: i64 = 12 << 10;

/// The size of the process when the writes begin.
const RESIDENT_BYTES: i64 = 100 << 20;

const COPY_COUNT: usize = 32;

/// All copies of a request must fit into one entry, and so must each value.
const REQUEST_BYTES_MAX: u64 = 5 << 10;
const VALUE_BYTES_MAX: usize = 100 << 10;

/// Restores a payload under each name of a copy.
const RESTORER: &str =
    "for copy = 0, ARGV[3] - 1 do redis.call('restore', ARGV[1] .. ':' .. copy, 0, ARGV[2]) end";

/// Calls its arguments as commands of `ARGV[1]` words each.
const CALLER: &str = "local n = tonumber(ARGV[1]) \
    for i = 2, #ARGV, n do redis.pcall(unpack(ARGV, i, i + n - 1)) end return 1";

type Words = Vec<Vec<u8>>;

/// The owner of the old values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Holder {
    Nobody,
    Snapshot,
    Index,
}

/// A request, and the names and payloads of the keys that it needs.
struct Case {
    request: Request,
    values: Vec<(Vec<u8>, Vec<u8>)>,
}

#[derive(Debug)]
struct Outcome {
    /// The most memory that the writes have taken.
    peak_bytes: i64,
    error_count: usize,
}

#[test]
fn no_write_takes_the_reserve_for_a_stalled_snapshot() {
    let limited = check(Plan::new(96, 2), Holder::Snapshot);
    for name in [
        "setbit",
        "append",
        "hset",
        "hdel",
        "lset",
        "zadd",
        "json.strappend",
    ] {
        assert!(limited.contains(name), "{name} is not in {limited:?}");
    }
}

#[test]
fn no_write_takes_the_reserve_for_the_documents_of_an_index() {
    let plan = Plan::new(96, 2).only(|it| matches!(it.group, Group::Hash | Group::Json));
    let limited = check(plan, Holder::Index);
    assert!(limited.contains("hset"), "only {limited:?}");
}

/// Returns the commands for which the holder is costly.
fn check(plan: Plan, holder: Holder) -> BTreeSet<String> {
    let (plan, mut limited, mut complaints) =
        (plan.only(|it| it.is_write()), BTreeSet::new(), Vec::new());
    let cases = cases(&plan);
    IS_COUNTING.store(true, Relaxed);
    for case in cases {
        let name = spec_of(&case.request.args()).full_name();
        for mode in Mode::all_of(&case.request) {
            let ample = (RESIDENT_BYTES, RESIDENT_BYTES / 8);
            let plain = run(&case, mode, Holder::Nobody, ample);
            let cost_bytes = run(&case, mode, holder, ample).peak_bytes - plain.peak_bytes;
            // The reserve must take the step of one command, such as a buffer that doubles.
            let reserve_bytes = (cost_bytes / 8)
                .max(plain.peak_bytes)
                .max(RESERVE_BYTES_MIN);
            if cost_bytes <= 2 * reserve_bytes {
                continue;
            }
            let free_bytes = plain.peak_bytes + 2 * reserve_bytes;
            let short = run(&case, mode, holder, (free_bytes, reserve_bytes));
            if short.peak_bytes > free_bytes || short.error_count != plain.error_count {
                complaints.push(format!(
                    "{name} {mode:?}: {short:?} with {free_bytes} bytes free, but {plain:?}"
                ));
            }
            limited.insert(name.to_string());
        }
    }
    assert!(complaints.is_empty(), "{}", complaints.join("\n"));
    limited
}

/// Returns for each command the request that changes the most data with the fewest bytes.
fn cases(plan: &Plan) -> Vec<Case> {
    let mut cases = Vec::new();
    for (group, requests) in plan.requests() {
        let mut fixture = Fixture::new(group, plan);
        let is_same =
            |left: &Request, right: &Request| spec_of(&left.args()).id == spec_of(&right.args()).id;
        for requests in requests.chunk_by(is_same) {
            let all = requests
                .iter()
                .filter(|it| it.bytes() <= REQUEST_BYTES_MAX)
                .filter_map(|it| case_of(&mut fixture, group, it));
            let best = all.max_by_key(|(case, has_changed)| {
                let data_bytes: usize = case.values.iter().map(|it| it.1.len()).sum();
                (*has_changed, data_bytes as u64 / case.request.bytes())
            });
            let has_keys = !spec_of(&requests[0].args()).key_specs.is_empty();
            assert!(best.is_some() || !has_keys, "no case for {}", requests[0]);
            cases.extend(best.map(|it| it.0));
        }
    }
    cases
}

/// Returns `None` if the request waits, or needs too large a value. Otherwise it also tells whether the request changes the state.
fn case_of(fixture: &mut Fixture, group: Group, request: &Request) -> Option<(Case, bool)> {
    let run = |fixture: &mut Fixture, request: &Request| {
        execute(&mut fixture.world.replica, request, Mode::Alone).reply
    };
    fixture.reset_for(request);
    let mut keys = BTreeSet::from_iter(
        key_places(request)
            .into_iter()
            .map(|at| request.words[at].clone()),
    );
    if keys.is_empty() {
        keys.extend(keys_of(group).iter().map(|it| it.as_bytes().to_vec()));
    }
    let values = keys.into_iter().filter_map(|key| {
        let words = vec![b"DUMP".to_vec(), key.clone()];
        let reply = run(fixture, &Request { words });
        let start = reply.iter().position(|it| *it == b'\n')? + 1;
        Some((key, reply.get(start..reply.len() - 2)?.to_vec()))
    });
    let values = Vec::from_iter(values);
    if values.iter().any(|it| it.1.len() > VALUE_BYTES_MAX) {
        return None;
    }
    let before = fixture.store().rolling_hash();
    let reply = run(fixture, request);
    let has_changed = !reply.starts_with(b"-") && fixture.store().rolling_hash() != before;
    let request = Request {
        words: request.words.clone(),
    };
    (fixture.store().waiting_gateways().next().is_none())
        .then_some((Case { request, values }, has_changed))
}

fn key_places(request: &Request) -> Vec<usize> {
    let args = request.args();
    kv::command_keys(spec_of(&args), &args).unwrap_or_default()
}

/// `memory` is the free memory when the writes begin, and the reserve.
fn run(case: &Case, mode: Mode, holder: Holder, memory: (i64, i64)) -> Outcome {
    let word = |it: &str| it.as_bytes().to_vec();
    let copy_of = |key: &[u8], copy: usize| [key, format!(":{copy}").as_bytes()].concat();
    let mut node = Node::new(memory);
    // The statistics grow at a command's first call. A command without keys may change a setting.
    let places = key_places(&case.request);
    if !places.is_empty() {
        node.send(&[
            vec![word("MULTI")],
            case.request.words.clone(),
            vec![word("EXEC")],
        ]);
        node.world.pipeline_rest(node.client, 3);
    }
    for (key, payload) in &case.values {
        let head = ["EVAL", RESTORER, "0"].map(word);
        let tail = [key.clone(), payload.clone(), word(&COPY_COUNT.to_string())];
        node.send(&[[head, tail].concat()]);
        let replies = node.world.pipeline_rest(node.client, 1);
        assert!(
            !matches!(replies[0], resp::Value::Error(_)),
            "{}",
            crate::common::show(&replies[0])
        );
    }
    node.hold(holder);

    let writes = (0..COPY_COUNT).map(|copy| {
        let mut words = case.request.words.clone();
        places
            .iter()
            .for_each(|at| words[*at] = copy_of(&case.request.words[*at], copy));
        words
    });
    let requests: Vec<Words> = match mode {
        Mode::Alone => writes.collect(),
        Mode::InTransaction => [vec![word("MULTI")]]
            .into_iter()
            .chain(writes)
            .chain([vec![word("EXEC")]])
            .collect(),
        Mode::InScript => {
            let head = ["EVAL", CALLER, "0", &case.request.words.len().to_string()].map(word);
            vec![head.into_iter().chain(writes.flatten()).collect()]
        }
    };
    node.measure(&requests)
}

struct Node {
    world: World,
    client: Client,
    free_bytes: i64,
    reserve_bytes: i64,
}

impl Node {
    fn new((free_bytes, reserve_bytes): (i64, i64)) -> Node {
        let mut world = World::ready(1);
        world.replica(1).set_allocator(&Counting);
        Node {
            client: world.client(1),
            world,
            free_bytes,
            reserve_bytes,
        }
    }

    fn send(&mut self, requests: &[Words]) {
        let mut bytes = Vec::new();
        requests
            .iter()
            .for_each(|it| resp::encode_request(&mut bytes, it));
        self.world.receive(self.client, &bytes);
    }

    fn hold(&mut self, holder: Holder) {
        self.world.node(1).snapshots_stalled = true;
        let requests: &[&str] = match holder {
            Holder::Nobody => &[],
            Holder::Snapshot => &["BGSAVE"],
            Holder::Index => &[
                "FT.CREATE hashes SCHEMA none TAG",
                "FT.CREATE json ON JSON SCHEMA $.none TAG",
            ],
        };
        for request in requests {
            let reply = self
                .world
                .show(self.client, &Vec::from_iter(request.split(' ')));
            assert!(!reply.starts_with('-'), "{reply}");
        }
        self.world.run_ms(2 * TICK_MS);
    }

    /// Counts from the moment at which the requests are in the log.
    fn measure(&mut self, requests: &[Words]) -> Outcome {
        self.send(requests);
        self.world.settle_once();
        self.world.node(1).disk_stalled = true;
        let start_bytes = LIVE_BYTES.get();
        PEAK_BYTES.set(start_bytes);
        let (mut reply_count, mut error_count) = (0, 0);
        for _ in 0..10_000 / TICK_MS {
            self.sample(LIVE_BYTES.get() - start_bytes);
            self.world.run_ms(TICK_MS);
            self.write_log();
            while let Some(reply) = self.world.reply(self.client) {
                reply_count += 1;
                error_count += usize::from(matches!(reply, resp::Value::Error(_)));
            }
            if reply_count == requests.len() {
                let peak_bytes = PEAK_BYTES.get() - start_bytes;
                return Outcome {
                    peak_bytes,
                    error_count,
                };
            }
        }
        let name = requests[requests.len() / 2][0].escape_ascii();
        panic!("{name} has got only {reply_count} replies");
    }

    /// Lets the disk take the entries that the requests wait for. That disk is memory of this thread, so it must not count.
    fn write_log(&mut self) {
        let group = self.world.replica(1).group();
        let is_idle = group.consensus().applied == group.consensus().commit;
        if is_idle || group.awaits_verdict() {
            let counts = (LIVE_BYTES.get(), PEAK_BYTES.get());
            self.world.node(1).disk_stalled = false;
            self.world.settle_once();
            self.world.node(1).disk_stalled = true;
            LIVE_BYTES.set(counts.0);
            PEAK_BYTES.set(counts.1);
        }
    }

    fn sample(&mut self, taken_bytes: i64) {
        let sample = MemorySample {
            total_bytes: (RESIDENT_BYTES + self.free_bytes) as u64,
            free_bytes: (self.free_bytes - taken_bytes).max(0) as u64,
            resident_bytes: (RESIDENT_BYTES + taken_bytes) as u64,
            reserve_bytes: Some(self.reserve_bytes as u64),
        };
        let now = self.world.local_now(1);
        self.world.replica(1).sample_memory(now, || sample);
    }
}

static IS_COUNTING: AtomicBool = AtomicBool::new(false);

thread_local! {
    static LIVE_BYTES: Cell<i64> = const { Cell::new(0) };
    static PEAK_BYTES: Cell<i64> = const { Cell::new(0) };
}

/// Counts the bytes that each thread has asked for.
#[derive(Debug)]
struct Counting;

#[global_allocator]
static ALLOCATOR: Counting = Counting;

// SAFETY: Every call goes to `System` unchanged. The counters allocate nothing.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(layout.size() as i64);
        // SAFETY: The caller's promises are those that `System` needs.
        unsafe { System.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        count(layout.size() as i64);
        // SAFETY: The same.
        unsafe { System.alloc_zeroed(layout) }
    }

    unsafe fn realloc(&self, pointer: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        count(size as i64 - layout.size() as i64);
        // SAFETY: `System` made this allocation.
        unsafe { System.realloc(pointer, layout, size) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        count(-(layout.size() as i64));
        // SAFETY: The same.
        unsafe { System.dealloc(pointer, layout) }
    }
}

/// The other tests of this program pay only for the check of the flag.
#[inline(always)]
fn count(bytes: i64) {
    if IS_COUNTING.load(Relaxed) {
        LIVE_BYTES.set(LIVE_BYTES.get() + bytes);
        PEAK_BYTES.set(PEAK_BYTES.get().max(LIVE_BYTES.get()));
    }
}

impl Allocator for Counting {
    fn live_bytes(&self) -> u64 {
        (RESIDENT_BYTES + LIVE_BYTES.get()) as u64
    }

    fn waste_bytes(&self) -> i64 {
        0
    }

    fn is_sparse(&self, _: &dyn std::any::Any) -> bool {
        false
    }

    fn collect(&self) {}

    fn purge(&self) {}
}
