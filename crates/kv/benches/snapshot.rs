//! Measures freezing, writes to a frozen store, encoding and loading. Run
//! `cargo bench -p quorate-kv --bench snapshot [-- KEYS [VALUE_BYTES]]`.
//!
//! Times are CPU time, so other load on the machine matters little. Linux only.

use std::hint::black_box;
use std::ops::Range;
use std::time::Duration;

use kv::{Effects, ReadEnv, SnapshotLoader, Store, lookup};
use resp::{Encoder, Protocol};
use rustix::time::{ClockId, clock_gettime};

struct NoEffects;

impl Effects for NoEffects {
    fn publish(&mut self, _sharded: bool, _channel: &[u8], _message: &[u8]) -> i64 {
        0
    }
}

const SECRET: [u8; 16] = *b"0123456789abcdef";

fn main() {
    let numbers: Vec<u64> = std::env::args()
        .filter_map(|argument| argument.parse().ok())
        .collect();
    let key_count = numbers.first().copied().unwrap_or(1_000_000);
    let value = vec![b'v'; numbers.get(1).copied().unwrap_or(128) as usize];
    let mut store = Store::new();
    store.bootstrap(SECRET);
    store.begin_entry(1, 1);
    let start = Instant::now();
    (0..key_count).for_each(|number| set(&mut store, number, &value));
    println!("{key_count} keys, values of {} bytes", value.len());
    println!(
        "set            {:>9.0} ns/key",
        per_key(start.elapsed(), key_count)
    );
    overwrite(&mut store, key_count, &value);
    get_all(&store, key_count);
    write_beside_frozen(&mut store, key_count, &value);
    through_blocks(&store, key_count);
}

fn overwrite(store: &mut Store, key_count: u64, value: &[u8]) {
    store.begin_entry(2, 2);
    write_each("overwrite", store, 0..200_000, key_count, value);
}

/// Times each write separately and prints the results.
fn write_each(name: &str, store: &mut Store, numbers: Range<u64>, key_count: u64, value: &[u8]) {
    let resident = resident_bytes();
    let write = |number| {
        let start = Instant::now();
        set(store, scattered(number, key_count), value);
        start.elapsed()
    };
    let mut took: Vec<Duration> = numbers.map(write).collect();
    let grown = resident_bytes().saturating_sub(resident);
    took.sort_unstable();
    let us = |time: Duration| time.as_secs_f64() * 1e6;
    println!(
        "{name:14} {:>9.0} ns, 99.99 % within {:.0} us, longest {:.0} us, {:.0} bytes more",
        per_key(took.iter().sum(), took.len() as u64),
        us(took[took.len() * 9_999 / 10_000]),
        us(took[took.len() - 1]),
        grown as f64 / took.len() as f64,
    );
}

fn get_all(store: &Store, key_count: u64) {
    const READS: u64 = 1_000_000;
    let spec = lookup(b"get").expect("GET is in the table");
    let env = ReadEnv {
        wall_ms: 1,
        seed: 0,
    };
    let mut reply = Vec::new();
    let start = Instant::now();
    for number in 0..READS {
        reply.clear();
        let key = key_of(scattered(number, key_count));
        let mut out = Encoder::new(&mut reply, Protocol::Resp2);
        let outcome = store.read(spec, 0, &[b"GET", &key], &env, &mut out);
        let _ = black_box(outcome);
    }
    println!("get            {:>9.0} ns", per_key(start.elapsed(), READS));
}

/// Measures writes while a frozen view exists. The first writes are the worst case, because nearly
/// each copies a segment's lists. Later writes show the average cost.
fn write_beside_frozen(store: &mut Store, key_count: u64, value: &[u8]) {
    let start = Instant::now();
    let frozen = store.freeze();
    println!(
        "freeze         {:>9.1} us",
        start.elapsed().as_secs_f64() * 1e6
    );
    store.begin_entry(3, 3);
    write_each("frozen, first", store, 0..500, key_count, value);
    write_each("frozen", store, 500..200_000, key_count, value);
    black_box(&frozen);
}

fn through_blocks(store: &Store, key_count: u64) {
    let frozen = store.freeze();
    let start = Instant::now();
    let blocks: Vec<Vec<u8>> = frozen.blocks().map(Result::unwrap).collect();
    let bytes: usize = blocks.iter().map(Vec::len).sum();
    println!(
        "write blocks   {:>9.0} ns/key, {} blocks, {:.1} bytes/key",
        per_key(start.elapsed(), key_count),
        blocks.len(),
        bytes as f64 / key_count as f64
    );
    let resident = resident_bytes();
    let start = Instant::now();
    let mut loader = SnapshotLoader::new(
        SECRET,
        store.applied(),
        store.time_ms(),
        kv::Spill::in_memory(),
    );
    for block in &blocks {
        loader.block(block).expect("our own block");
    }
    let loaded = loader.finish();
    let took = start.elapsed();
    println!(
        "load           {:>9.0} ns/key, {:.3} s, {:.1} bytes/key resident",
        per_key(took, key_count),
        took.as_secs_f64(),
        (resident_bytes() - resident) as f64 / key_count as f64
    );
    let start = Instant::now();
    let hash = loaded.state_hash();
    println!(
        "state hash     {:>9.0} ns/key",
        per_key(start.elapsed(), key_count)
    );
    assert_eq!(hash, store.state_hash());
}

fn key_of(number: u64) -> [u8; 16] {
    let mut key = *b"key:000000000000";
    let mut rest = number;
    for digit in key[4..].iter_mut().rev() {
        *digit = b'0' + (rest % 10) as u8;
        rest /= 10;
    }
    key
}

fn set(store: &mut Store, number: u64, value: &[u8]) {
    let spec = lookup(b"set").expect("SET is in the table");
    let key = key_of(number);
    let mut reply = Vec::new();
    let mut out = Encoder::new(&mut reply, Protocol::Resp2);
    store.write(spec, 0, &[b"SET", &key, value], &mut NoEffects, &mut out);
}

/// A number below `key_count`, far from that of the number before.
fn scattered(number: u64, key_count: u64) -> u64 {
    number.wrapping_mul(0x9e37_79b9_7f4a_7c15) % key_count
}

fn per_key(elapsed: Duration, count: u64) -> f64 {
    elapsed.as_nanos() as f64 / count as f64
}

/// A reading of this thread's CPU time.
struct Instant(Duration);

impl Instant {
    fn now() -> Instant {
        let time = clock_gettime(ClockId::ThreadCPUTime);
        Instant(time.try_into().unwrap_or_default())
    }

    fn elapsed(&self) -> Duration {
        Instant::now().0.saturating_sub(self.0)
    }
}

fn resident_bytes() -> u64 {
    const PAGE_BYTES: u64 = 4_096;
    let statm = std::fs::read_to_string("/proc/self/statm").unwrap_or_default();
    let pages: Option<u64> = statm.split(' ').nth(1).and_then(|pages| pages.parse().ok());
    pages.unwrap_or(0) * PAGE_BYTES
}
