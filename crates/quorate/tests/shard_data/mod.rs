//! The data of a sharded cluster on its way out and in: backups, archives, restores, imports and exports.

mod loans;
mod restores;
mod transfers;
mod whole;

use std::{collections::BTreeMap, fs::File, io::BufReader, path::Path};

use harness::{Node, Output, Plan, Shards, output, quorate, text};
use rdb::reader::{Item, RdbError, Reader};

/// Runs the program.
fn run(words: &[&str]) -> Output {
    output(quorate().args(words))
}

/// Runs the program, which must succeed, and returns its standard output.
#[track_caller]
fn succeed(words: &[&str]) -> String {
    let result = run(words);
    assert_eq!(result.code, 0, "{words:?}: {result:?}");
    result.stdout
}

/// Runs the program, which must fail with this code and reason.
#[track_caller]
fn refuse(words: &[&str], code: i32, reason: &str) {
    let result = run(words);
    assert!(
        result.code == code && result.stderr.contains(reason),
        "{words:?}: {result:?}"
    );
}

fn path(directory: &Path, name: &str) -> String {
    directory.join(name).to_str().expect("text").to_owned()
}

/// Gives the keys `key0` and so on this value.
fn fill(shards: &Shards, count: usize, value: &str) {
    let mut client = shards.client();
    for number in 0..count {
        client.call(&["SET", &format!("key{number}"), value]);
    }
}

/// Counts the values that the keys of [`fill`] have, read through a group. An absent key has `nil`.
fn values(shards: &Shards, group: usize, count: usize) -> BTreeMap<String, usize> {
    let mut client = harness::SlotClient::new(vec![shards.node((group, 1)).direct_port()]);
    let mut counts = BTreeMap::new();
    for number in 0..count {
        let value = client.call(&["GET", &format!("key{number}")]);
        let value = if value.is_null() {
            "nil".to_owned()
        } else {
            text(&value)
        };
        *counts.entry(value).or_default() += 1;
    }
    counts
}

/// Returns the database and the name of each key in an RDB file, in the order of the file.
fn keys_in(file: &str) -> Vec<(u32, String)> {
    let input = BufReader::new(File::open(file).expect("a file"));
    let (mut reader, mut keys) = (Reader::new(input, None).expect("RDB"), Vec::new());
    while let Some(item) = reader.next_item().expect("an item") {
        if let Item::Key(key) = item {
            let _ = (reader.value(&key, &mut |_| Ok::<_, RdbError>(()))).expect("a value");
            keys.push((key.database, String::from_utf8(key.name).expect("text")));
        }
    }
    keys
}

/// Restores a new group of one node, and starts it. Returns the group and the output of `restore`.
fn restore(shards: &mut Shards, source: &[&str]) -> (usize, String) {
    let group = shards.new_group(&Plan::of(1));
    let (node, mut command) = (shards.node((group, 1)), quorate());
    command
        .arg("restore")
        .args(source)
        .arg("--data-dir")
        .arg(node.data_dir());
    for (key, value) in node.settings() {
        command.arg(format!("--{key}")).arg(value);
    }
    let result = output(&mut command);
    assert_eq!(result.code, 0, "{result:?}");
    shards.group_mut(group).start_all();
    (group, result.stdout)
}

/// Enrols a group in the place of a shard, through a node of the group `at`.
fn replace(shards: &Shards, group: usize, shard: usize, at: usize, flags: &[&str]) -> Output {
    let (peer, cluster) = (shards.peer_address(group), shards.client_address(at));
    let shard = shard.to_string();
    let words = [
        "add-shard",
        &peer,
        "--replace",
        &shard,
        "--cluster",
        &cluster,
    ];
    // The lost shard counts as running until its last report is three seconds old.
    harness::poll("the lost shard is silent", || {
        Some(run(&[&words, flags].concat())).filter(|it| !it.stderr.contains("still runs"))
    })
}

#[track_caller]
fn assert_closed(node: &Node) {
    let reply = node
        .connect()
        .ask(&["SET", "key0", "stale"])
        .expect("a reply");
    assert!(text(&reply).starts_with("CLUSTERDOWN"), "{reply:?}");
}

/// Returns a key of the first shard whose hash is so low that an operation on few small keys runs there.
pub(crate) fn anchor_key(prefix: &str) -> String {
    let mut keys = (0..).map(|number| format!("{prefix}{number}"));
    let is_fit = |key: &[u8]| kv::key_hash(key) >> 20 == 0 && kv::key_slot(key) < 2_000;
    keys.find(|key| is_fit(key.as_bytes())).expect("one")
}
