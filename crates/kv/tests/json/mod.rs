//! JSON documents and their commands.

mod costs;
mod effects;
mod model;
mod replies;
mod rules;
mod units;

use resp::Protocol;

use crate::support::Replica;

/// Runs a command, and returns its reply without the lengths of bulk strings.
fn call(replica: &mut Replica, words: &[&str]) -> String {
    let args = Vec::from_iter(words.iter().map(|word| word.as_bytes()));
    let reply = replica.run_args(&args);
    let (mut rest, mut shown) = (reply.as_str(), Vec::new());
    while let Some((mut line, after)) = rest.split_once('|') {
        rest = after;
        if let Some(Ok(length)) = line.strip_prefix('$').map(str::parse::<usize>) {
            (line, rest) = (&after[..length], &after[length + 1..]);
        }
        shown.push(line);
    }
    shown.join(" ")
}

/// Runs the words of a line. `·` stands for a space within a word.
fn run(replica: &mut Replica, line: &str) -> String {
    let words = Vec::from_iter(line.split(' ').map(|word| word.replace('·', " ")));
    call(replica, &Vec::from_iter(words.iter().map(String::as_str)))
}

/// Runs lines of the form `command => reply` or `command => RESP2 reply => RESP3 reply`, in both
/// protocols. Null is `_` in both, and a reply that ends with `…` is a prefix.
#[track_caller]
fn check(script: &str) {
    check_on(Replica::new, script);
}

/// Does [`check`] on the replicas that `start` makes.
#[track_caller]
fn check_on(start: impl Fn() -> Replica, script: &str) {
    let mut complaints = Vec::new();
    for (protocol, column) in [(Protocol::Resp2, 1), (Protocol::Resp3, 2)] {
        let mut replica = start();
        replica.protocol = protocol;
        for line in script.lines().map(str::trim).filter(|it| !it.is_empty()) {
            let parts = Vec::from_iter(line.split(" => "));
            let expected = parts[column.min(parts.len() - 1)];
            let reply = run(&mut replica, parts[0]).replace("$-1", "_");
            let start = expected.strip_suffix('…');
            if reply != expected && !start.is_some_and(|start| reply.starts_with(start)) {
                complaints.push(format!("{protocol:?}: {line}, but {reply}"));
            }
        }
    }
    assert!(complaints.is_empty(), "{}", complaints.join("\n"));
}

fn at_level_5() -> Replica {
    let mut replica = Replica::new();
    replica.store.set_feature_level(5);
    replica
}

/// Returns the text of an array or object with `count` children.
fn container(brackets: &str, count: usize, child: impl Fn(usize) -> String) -> String {
    let children = Vec::from_iter((0..count).map(child)).join(",");
    format!("{}{children}{}", &brackets[..1], &brackets[1..])
}

/// Returns all that a stopped write must leave as it was.
fn contents(replica: &Replica) -> (Vec<Vec<u8>>, u64) {
    let store = &replica.store;
    (
        store.freeze().blocks().map(Result::unwrap).collect(),
        store.data_bytes(),
    )
}

/// Checks that a snapshot restores the contents, and the sums that the changes have maintained.
#[track_caller]
fn assert_reloads(replica: &Replica) -> Replica {
    let loaded = replica.reloaded();
    assert_eq!(loaded.store.rolling_hash(), replica.store.rolling_hash());
    assert_eq!(loaded.store.data_bytes(), replica.store.data_bytes());
    assert_eq!(loaded.store.state_hash(), replica.store.state_hash());
    loaded
}
