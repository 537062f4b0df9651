//! Runs fixed loads through three replicas. `bench/run instructions` counts them with Valgrind.
//!
//! For each load, it prints the calls of [`counted`], the commands in all, and a title.

use micro::{Command, Load};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const KEYS: usize = 8_000;
const CLIENTS: usize = 50;
const TURNS: usize = 20;

/// Valgrind counts within this function, and reports after it.
#[inline(never)]
fn counted(load: &mut Load) {
    load.send();
    std::hint::black_box(());
}

fn main() {
    for (pipeline, suffix) in [(1, ""), (16, ", pipeline 16")] {
        let measure = |load: &mut Load, command, name| {
            // The first turn compiles the script and grows the buffers.
            load.prepare(command);
            load.send();
            for _ in 0..TURNS {
                load.prepare(command);
                counted(load);
            }
            println!("{TURNS} {} {name}{suffix}", TURNS * CLIENTS * pipeline);
        };
        let load = &mut Load::new(KEYS, CLIENTS, pipeline);
        measure(load, Command::Set, "SET");
        measure(load, Command::Get, "GET");
        measure(load, Command::Script, "a script of GET and SET");
        load.fill(Command::HashSet);
        measure(load, Command::Set, "SET beside hashes");
        measure(load, Command::HashSet, "HSET");
        load.index_hashes();
        measure(load, Command::Set, "SET beside indexed hashes");
        measure(load, Command::HashSet, "indexed HSET");
    }
}
