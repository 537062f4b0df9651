//! The way out of a bad write: finding it in the log, and going back to the state before it.

mod dump;
mod recover;

use std::path::Path;

use harness::{Output, Plan, output, quorate};

/// A cluster with small files.
fn plan(nodes: usize) -> Plan {
    Plan::of(nodes)
        .set("wal-segment-size", "1MiB")
        .set("max-entry-size", "256KiB")
        .set("max-batch-size", "256KiB")
}

fn dump(dir: &Path, flags: &[&str]) -> Output {
    output(quorate().args(["wal", "dump"]).arg(dir).args(flags))
}

/// Returns the position and the time of the first write that passes a filter.
fn find(dir: &Path, flags: &[&str]) -> (u64, String) {
    let found = dump(dir, flags);
    let words: Vec<&str> = found.stdout.split([' ', ',']).collect();
    let ["entry", index, "at", time, ..] = words[..] else {
        panic!("{found:?}");
    };
    (index.parse().expect("a position"), time.to_owned())
}
