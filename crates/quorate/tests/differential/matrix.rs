//! The writes of the matrix on a real node. Their results must survive each way out of that node.
//!
//! `matrix` in the tests of `kv` has the other checks, and describes the variables that select requests.

mod small_node;

use std::path::Path;

use harness::{Cluster, Connection, Node, encode, free_ports, output, quorate, text, wait_until};
use kv_testing::execution::{Mode, execute};
use kv_testing::fixture::{BYTES_MAX, Fixture};
use kv_testing::picture::{Details, Picture, differences};
use kv_testing::plan::Plan;
use kv_testing::requests::Request;
use kv_testing::support::{commands_in, spec_of};

use super::redis_replicas::picture_of;

/// The database that collects the results. No request names it.
const RESULTS: &str = "2";

#[test]
fn the_results_of_all_writes_survive_an_export_a_backup_and_the_archive() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = |name| directory.path().join(name).to_string_lossy().into_owned();
    let [archive, backup, file] = ["archive", "backup", "export.rdb"].map(path);
    let plan = harness::Plan::of(1).for_large_writes();
    let archiving = harness::Plan::of(1).for_large_writes();
    let source = Cluster::start(
        &archiving
            .set("archive", &archive)
            .set("archive-lag", "250ms"),
    );
    let source = source.node(1);
    // The archive then holds every write in its log, and not in its first snapshot.
    wait_until("the archive has begun", || {
        output(quorate().args(["archive", "verify", &archive])).code == 0
    });
    let requests = write_all(&mut source.connect());
    let expected = picture(source);
    assert!(expected.len() > requests.len() / 2, "few keys were kept");
    let compare = |name: &str, copy: &Node| {
        let explain = |line: String| {
            let number: Option<usize> =
                line.split([' ', ':']).nth(1).and_then(|it| it.parse().ok());
            format!("{}{line}", number.map_or("", |it| &requests[it]))
        };
        let found = differences(&expected, &picture(copy));
        let found = Vec::from_iter(found.into_iter().map(explain));
        assert!(found.is_empty(), "{name}:\n{}", found.join("\n"));
    };

    let address = |node: &Node| format!("127.0.0.1:{}", node.port);
    run(&["export", &file, "--cluster", &address(source)]);
    let target = Cluster::start(&plan);
    run(&["import", &file, "--to", &address(target.node(1))]);
    compare("the import", target.node(1));

    run(&["backup", &backup, "--cluster", &address(source)]);
    compare("the backup", &restore(2, directory.path(), &[&backup]));

    source.ask(&["SET", "last", "write"]);
    let find = ["archive", "find", &archive, "--key", "last", "--json"];
    let index = harness::poll("the archive has the last write", || {
        let found = output(quorate().args(find)).stdout;
        let found: serde_json::Value = serde_json::from_str(&found).ok()?;
        found["index"].as_u64()
    });
    let from = ["--from", &archive, "--before", &index.to_string()];
    compare("the archive", &restore(3, directory.path(), &from));
}

/// Runs all writes, and leaves their results in database 0. Returns the requests.
///
/// The key of a result begins with the number of its request.
fn write_all(node: &mut Connection) -> Vec<String> {
    let plan = Plan::new(24, 1).only(|spec| spec.is_write() && !spec.key_specs.is_empty());
    let mut names = Vec::new();
    node.call(&["CONFIG", "SET", "command-bytes-max", BYTES_MAX]);
    for (group, requests) in plan.requests() {
        let mut fixture = Fixture::new(group, &plan);
        // The node gets the values as a replica does.
        fixture.store().state_mut().changes.set_recording(true);
        fixture.store().state_mut().changes.set_field_times(true);
        for database in ["0", "1", "8", "9"] {
            node.call(&["SELECT", database]);
            node.call(&["FLUSHDB"]);
        }
        for mut request in requests {
            // No key or field may expire while the copies are made.
            let is_short = |word: &&mut Vec<u8>| **word == b"1000" || **word == b"300000";
            for word in request.words.iter_mut().filter(is_short) {
                *word = b"9000000".into();
            }
            fixture.store().state_mut().changes.restart();
            fixture.reset_for(&request);
            let mut bytes = fixture.store().take_changes().expect("the changes fit");
            let done = execute(&mut fixture.world.replica, &request, Mode::InTransaction);
            let changes = fixture.store().take_changes().expect("the changes fit");
            if done.stop.is_none() && !changes.is_empty() {
                bytes.extend(keeping(&request, names.len()));
                names.push(request.to_string());
            }
            node.send(&bytes).expect("the node reads");
            for _ in commands_in(&bytes) {
                let reply = node.receive().expect("a reply");
                assert!(reply.as_error().is_none(), "{request}: {}", text(&reply));
            }
        }
    }
    node.call(&["SWAPDB", "0", RESULTS]);
    names
}

/// Returns a transaction that runs a request, and copies its first keys. No command waits in it.
fn keeping(request: &Request, number: usize) -> Vec<u8> {
    let args = request.args();
    let mut commands = vec![encode(&["SELECT", "0"]), encode(&["MULTI"]), encode(&args)];
    let places = kv::command_keys(spec_of(&args), &args).unwrap_or_default();
    for key in places.into_iter().take(2).map(|place| args[place]) {
        let name = [format!("{number}:").as_bytes(), key].concat();
        commands.push(encode(&[b"COPY", key, &name, b"DB", RESULTS.as_bytes()]));
    }
    commands.push(encode(&["EXEC"]));
    commands.concat()
}

fn restore(id: usize, directory: &Path, source: &[&str]) -> Node {
    let mut node = Node::new(id, free_ports(1)[0], directory, Vec::new());
    let data_dir = node.data_dir().to_string_lossy().into_owned();
    run(&[&["restore"], source, &["--data-dir", &data_dir]].concat());
    node.start();
    wait_until("the restored node serves", || node.is_ready());
    node
}

fn picture(node: &Node) -> Picture {
    let details = Details {
        has_field_times: true,
        has_delivery_times: true,
        has_entries_read: true,
    };
    picture_of(&mut node.connect(), details)
}

#[track_caller]
fn run(arguments: &[&str]) {
    let result = output(quorate().args(arguments));
    assert_eq!(result.code, 0, "{arguments:?}: {}", result.stderr);
}
