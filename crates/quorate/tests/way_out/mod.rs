//! The way out of a bad write: finding it in the log, and going back to the state before it.

mod busy;
mod deaths;
mod dump;
mod recover;

use std::path::Path;

use harness::{Connection, Node, Output, Plan, encode, output, quorate, wait_until};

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

/// Puts a script of the user Ann into the log, which runs until it is killed.
fn start_endless_script(node: &Node) -> Connection {
    let mut client = node.connect();
    client.call(&["CONFIG", "SET", "script-steps-max", "30000000000"]);
    client.call(&["ACL", "SETUSER", "ann", "on", ">secret", "~*", "+@all"]);
    client.call(&["AUTH", "ann", "secret"]);
    let script = encode(&["EVAL", "while true do end", "0"]);
    client.send(&script).expect("sent");
    wait_until("the script is in the log", || {
        dump(node.data_dir(), &["--command", "eval"]).code == 0
    });
    client
}
