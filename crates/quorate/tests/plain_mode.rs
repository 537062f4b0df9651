//! The tools under `redis-mode plain`, in which CLUSTER tells them nothing.

use harness::{Cluster, Output, Plan, Shards, output, quorate, text, wait_until};

#[track_caller]
fn succeed(words: &[&str]) -> Output {
    let result = output(quorate().args(words));
    assert_eq!(result.code, 0, "{words:?}: {result:?}");
    result
}

#[test]
fn the_status_and_the_log_name_the_command_that_a_library_needs() {
    let cluster = Cluster::start(&Plan::of(1).set("redis-mode", "cluster"));
    let seed = format!("127.0.0.1:{}", cluster.node(1).port);
    let mut client = cluster.node(1).connect();
    client.call(&["CLIENT", "SETINFO", "LIB-NAME", "rueidis"]);
    client.call(&["CLUSTER", "SHARDS"]);
    client.call(&["CLUSTER", "SHARDS"]);
    let advice = "quorate cli config set redis-mode plain";
    assert!(
        succeed(&["status", "--cluster", &seed])
            .stdout
            .contains(advice)
    );
    wait_until("the log has the advice", || {
        cluster.node(1).log().contains(advice)
    });
    succeed(&[
        "cli",
        "--cluster",
        &seed,
        "config",
        "set",
        "redis-mode",
        "plain",
    ]);
    assert!(
        !succeed(&["status", "--cluster", &seed])
            .stdout
            .contains(advice)
    );
    assert_eq!(cluster.node(1).log().matches(advice).count(), 1);
}

#[test]
fn the_tools_reach_all_shards() {
    let shards = Shards::of(2, &Plan::of(1));
    let (seed, directory) = (
        shards.client_address(2),
        tempfile::tempdir().expect("a directory"),
    );
    let keys = Vec::from_iter((0..20).map(|it| format!("key{it}")));
    for key in &keys {
        shards.node((2, 1)).connect().call(&["SET", key, "v"]);
    }
    assert!(text(&shards.node((2, 1)).ask(&["CLUSTER", "NODES"])).contains("disabled"));
    let scanned = succeed(&["cli", "--cluster", &seed, "--scan"]).stdout;
    assert_eq!(scanned.lines().count(), keys.len());
    let status = succeed(&["status", "--cluster", &seed]).stdout;
    assert!(status.contains("2 shards"), "{status}");
    let path = |name: &str| directory.path().join(name).display().to_string();
    succeed(&["backup", "--cluster", &seed, &path("backup")]);
    let export = succeed(&["export", "--cluster", &seed, &path("dump.rdb")]);
    assert!((export.stdout + &export.stderr).contains("20 keys"));

    let copy = Cluster::start(&Plan::of(1).set("redis-mode", "plain"));
    let target = format!("127.0.0.1:{}", copy.node(1).port);
    succeed(&[
        "import",
        "--from",
        &format!("redis://{seed}"),
        "--cluster",
        &target,
    ]);
    assert_eq!(copy.node(1).ask(&["DBSIZE"]).as_integer(), Some(20));
}
