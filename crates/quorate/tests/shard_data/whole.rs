//! The tools take an ordinary port, or one archive, for all shards.

use std::io::{Read, Write};
use std::net::TcpStream;

use harness::{Plan, Shards, output_with_input, quorate, text, wait_until};

use super::restores::archived_ms;
use super::{fill, keys_in, path, refuse, run, succeed, values};

#[test]
fn a_pipe_needs_few_entries_and_a_copy_has_all_its_keys() {
    let (shards, place) = (
        Shards::of(2, &Plan::of(1)),
        tempfile::tempdir().expect("a directory"),
    );
    let commit = || {
        let info = text(&shards.node((1, 1)).ask(&["INFO", "raft"]));
        let line = info
            .lines()
            .find_map(|it| it.strip_prefix("raft_commit_index:"));
        line.and_then(|it| it.parse::<u64>().ok())
            .expect("an index")
    };
    let input = String::from_iter((0..400).map(|number| format!("SET key{number} v\n")));
    let (mut cli, before) = (quorate(), commit());
    cli.args(["cli", "--pipe", "--cluster", &shards.client_address(1)]);
    assert_eq!(
        output_with_input(&mut cli, &input).stdout,
        "errors: 0, replies: 400\n"
    );
    assert!(commit() - before < 40);

    let mut stream = TcpStream::connect(shards.client_address(2)).expect("a connection");
    stream
        .write_all(b"REPLCONF rdb-only 1\r\nSYNC\r\n")
        .expect("sent");
    let (mut bytes, file) = (Vec::new(), path(place.path(), "dump.rdb"));
    stream.read_to_end(&mut bytes).expect("a copy");
    let start = bytes.windows(5).position(|it| it == b"REDIS");
    std::fs::write(&file, &bytes[start.expect("a file")..]).expect("written");
    assert_eq!(keys_in(&file).len(), 400);
}

#[test]
fn the_command_line_fails_over_to_another_ordinary_port() {
    let shards = Shards::of(2, &Plan::of(2));
    fill(&shards, 20, "v");
    // The second command finds its connection closed.
    let input = "CLIENT KILL SKIPME no TYPE normal\nDBSIZE\n";
    let mut cli = quorate();
    let result = output_with_input(
        cli.args(["cli", "--cluster", &shards.client_address(1)]),
        input,
    );
    assert!(result.stdout.ends_with("\n20\n"), "{result:?}");
}

#[test]
fn keys_return_from_the_archives_of_all_shards() {
    let place = tempfile::tempdir().expect("a directory");
    let archive = path(place.path(), "archive");
    let plan = Plan::of(1).set("archive", &archive);
    let shards = Shards::of(2, &plan.set("archive-lag", "250ms"));
    let (cluster, node) = (shards.client_address(2), shards.node((2, 1)));
    let await_archives = || {
        let now_ms = jiff::Timestamp::now().as_millisecond().cast_unsigned();
        wait_until("both archives reach the present", || {
            let ends = archived_ms(&archive);
            ends.len() == 2 && ends.values().all(|end_ms| *end_ms > now_ms)
        });
    };
    await_archives();
    fill(&shards, 40, "good");
    node.ask(&["SET", "other", "1"]);
    await_archives();
    node.ask(&["FLUSHALL"]);
    await_archives();

    let found = run(&["archive", "find", &archive, "--command", "flushall"]);
    for shard in ["1", "2"] {
        assert!(
            found.stdout.contains(&format!("shard {shard}: ")),
            "{found:?}"
        );
        assert!(
            found.stderr.contains(&format!("--shard {shard} --before")),
            "{found:?}"
        );
    }
    let advice = found.stderr.split_once("--time ").expect("an import").1;
    let time = advice.split(' ').next().expect("a time");
    let import = [
        "import",
        &archive,
        "--match",
        "key*",
        "--keep",
        "--cluster",
        &cluster,
    ];
    refuse(
        &[&import[..], &["--before", "5"]].concat(),
        2,
        "add --shard",
    );
    succeed(&[&import[..], &["--time", time]].concat());
    assert_eq!(values(&shards, 1, 40)["good"], 40);
    assert_eq!(node.ask(&["DBSIZE"]).as_integer(), Some(40));
}
