//! Imports, exports and the command line across shards.

use std::{collections::BTreeSet, process::Stdio};

use harness::{Cluster, Plan, S3, Shards, output, output_with_input, quorate, text, wait_until};

use super::{keys_in, path, refuse, succeed};

const LIBRARY: &str = "#!lua name=lib\nredis.register_function('one', function() return 1 end)";

/// Returns an unsharded cluster with small keys, a value that needs pieces, database 3 and a library.
fn source() -> Cluster {
    let cluster = Cluster::start(&Plan::of(1));
    let mut connection = cluster.node(1).connect();
    let script = "for n = 1, 400 do redis.call('SET', 'key' .. n, n) end \
        for n = 1, 30 do redis.call('HSET', 'large', n, string.rep(n, 40000)) end";
    connection.call(&["EVAL", script, "0"]);
    connection.call(&["FUNCTION", "LOAD", LIBRARY]);
    connection.call(&["SELECT", "3"]);
    connection.call(&["RPUSH", "queue", "a", "b"]);
    cluster
}

#[test]
fn an_import_during_moves_and_an_export_keep_every_key() {
    let (place, source) = (tempfile::tempdir().expect("a directory"), source());
    let origin = format!("127.0.0.1:{}", source.node(1).port);
    let (before, after) = (
        path(place.path(), "before.rdb"),
        path(place.path(), "after.rdb"),
    );
    succeed(&["export", &before, "--cluster", &origin]);
    let mut shards = Shards::of(2, &Plan::of(1));
    let (third, second) = (shards.start_group(), shards.client_address(2));
    let url = format!("redis://{origin}");
    refuse(
        &["import", "--from", &url, "--follow", "--cluster", &second],
        2,
        "a sharded cluster cannot follow",
    );

    let mut import = quorate();
    import.args([
        "import",
        &before,
        "--keep",
        "--rate",
        "200",
        "--json",
        "--cluster",
        &second,
    ]);
    let import = import.stdout(Stdio::piped()).spawn().expect("it starts");
    wait_until("the import has begun", || {
        shards.node((2, 1)).own_key_count() > 0
    });
    shards.add(third);
    let result = harness::Output::from(import.wait_with_output().expect("it ends"));
    assert!(
        result.code == 0 && result.stdout.contains("\"imported\":402"),
        "{result:?}"
    );
    refuse(
        &["import", &before, "--cluster", &second],
        2,
        "nothing was imported",
    );

    succeed(&["export", &after, "--cluster", &shards.client_address(3)]);
    let keys = keys_in(&after);
    assert_eq!(keys.len(), 402);
    assert_eq!(
        BTreeSet::from_iter(keys),
        BTreeSet::from_iter(keys_in(&before))
    );
    assert_eq!(place.path().read_dir().expect("a listing").count(), 2);
    let digest = || text(&source.node(1).ask(&["DEBUG", "DIGEST"]));
    let expected = digest();
    source.node(1).ask(&["FLUSHALL"]);
    source.node(1).ask(&["FUNCTION", "FLUSH"]);
    succeed(&["import", &after, "--cluster", &origin]);
    assert_eq!(digest(), expected);
    assert_eq!(
        source.node(1).ask(&["FCALL", "one", "0"]).as_integer(),
        Some(1)
    );
}

#[test]
fn the_command_line_follows_moved_in_order_and_into_a_transaction() {
    let shards = Shards::of(2, &Plan::of(1));
    let (mut input, mut expected) = (String::new(), String::new());
    for number in 0..8 {
        input += &format!(
            "SET key{number} {number}\nMULTI\nINCR key{0}\nEXEC\n",
            number / 2 + 100
        );
        expected += &format!("OK\nOK\nQUEUED\n{}\n", number % 2 + 1);
    }
    let mut cli = quorate();
    let direct = format!("127.0.0.1:{}", shards.node((1, 1)).direct_port());
    let result = output_with_input(cli.args(["cli", "--cluster", &direct]), &input);
    assert_eq!((result.code, &result.stdout), (0, &expected), "{result:?}");
    assert!((1..=2).all(|group| shards.node((group, 1)).own_key_count() > 0));
}

#[test]
fn a_backup_of_shards_goes_to_s3_and_comes_back_by_import() {
    let Some(s3) = S3::start() else { return };
    let (shards, address) = (Shards::of(2, &Plan::of(1)), s3.address("prefix"));
    let cluster = shards.client_address(2);
    let run = |words: &[&str]| {
        let result = output(quorate().args(words).envs(s3.variables()));
        assert_eq!(result.code, 0, "{result:?}");
        result.stdout
    };
    let backup = ["backup", &address, "--keep", "1", "--cluster", &cluster];
    run(&backup);
    super::fill(&shards, 20, "saved");
    assert_eq!(run(&backup).matches("\ndeleted ").count(), 1);
    assert!(run(&["backup", "verify", &address]).contains("in 2 shards"));
    assert_eq!(run(&["archive", "list", &address]).lines().count(), 1);
    super::fill(&shards, 20, "overwritten");
    run(&["import", &address, "--replace", "--cluster", &cluster]);
    assert_eq!(super::values(&shards, 1, 20)["saved"], 20);
}
