//! Benchmarks a command's whole path through three replicas in one thread, without I/O.
//!
//! The allocation counts cover all three replicas.

use divan::Bencher;
use divan::counter::ItemsCount;
use micro::{Command, Load};

#[global_allocator]
static ALLOCATIONS: divan::AllocProfiler = divan::AllocProfiler::system();

fn main() {
    divan::main();
}

/// Clients, and the commands that each sends at once.
const LOADS: [(usize, usize); 3] = [(1, 1), (50, 1), (50, 16)];
const KEYS: usize = 100_000;

#[divan::bench(args = LOADS)]
fn set(bencher: Bencher, load: (usize, usize)) {
    measure(bencher, load, Command::Set);
}

#[divan::bench(args = LOADS)]
fn get(bencher: Bencher, load: (usize, usize)) {
    measure(bencher, load, Command::Get);
}

fn measure(bencher: Bencher, (clients, pipeline): (usize, usize), command: Command) {
    let mut load = Load::new(KEYS, clients, pipeline);
    bencher
        .counter(ItemsCount::new(clients * pipeline))
        .bench_local(|| {
            load.prepare(command);
            load.send();
        });
}
