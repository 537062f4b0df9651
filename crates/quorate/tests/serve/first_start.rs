//! First starts that would serve an empty database in place of existing data.

use std::fs;

use harness::{Running, output, wait_until};

use super::{assert_refused, by_hand::run, contents, free_port, is_serving, serve, start, stop};

#[test]
fn a_node_does_not_start_empty_beside_the_files_of_redis() {
    for (files, imported) in [
        (&["dump.rdb"][..], "dump.rdb"),
        (&["renamed"], "renamed"),
        (&["dump.rdb", "appendonly.aof"], "appendonly.aof"),
        (&["dump.rdb", "log/appendonly.aof.manifest"], "log"),
    ] {
        let directory = tempfile::tempdir().expect("a directory");
        let here = directory.path();
        fs::create_dir(here.join("log")).expect("created");
        for name in files {
            fs::write(here.join(name), "REDIS0012").expect("written");
        }
        let (before, port) = (contents(here), free_port());
        for words in ["serve --data-dir .", "redis-server --dir .", "redis-server"] {
            for check in ["", "--check"] {
                let refused = run(here, &format!("{words} --bind 127.0.0.1:{port} {check}"));
                assert_refused(
                    &refused,
                    &format!("quorate: ./{imported} holds data of Redis"),
                );
                let command = format!("`quorate import ./{imported} --cluster 127.0.0.1:{port}`");
                assert!(refused.stderr.contains(&command), "{refused:?}");
            }
        }
        assert_eq!(contents(here), before);
    }
}

#[test]
fn other_files_and_a_later_dump_stop_no_node() {
    let directory = tempfile::tempdir().expect("a directory");
    let (data, port) = (directory.path().join("quorate-data"), free_port());
    fs::create_dir(&data).expect("created");
    for (name, text) in [
        (".gitignore", "*\n"),
        (".env", "REDIS_URL=redis://db\n"),
        ("appendonly.aof", ""),
    ] {
        fs::write(data.join(name), text).expect("written");
    }
    stop(start(directory.path(), port));
    fs::write(data.join("dump.rdb"), "REDIS0012").expect("written");
    stop(start(directory.path(), port));
}

#[test]
fn a_lone_node_that_other_machines_reach_is_founded_by_a_command_of_its_own() {
    let directory = tempfile::tempdir().expect("a directory");
    let (here, port) = (directory.path(), free_port());
    let peer = format!("127.0.0.1:{}", free_port());
    let flags = ["--peer-bind", &peer, "--advertise-peer", "db1.test:7379"];
    let refused = output(&mut serve(here, port, &flags));
    assert_refused(&refused, "quorate: ");
    assert!(refused.stderr.contains("once with --found"), "{refused:?}");
    assert!(contents(here).is_empty());

    let found = || output(serve(here, port, &flags).arg("--found"));
    assert_eq!(found().code, 0);
    assert_refused(&found(), "quorate: --found is only for");
    let node = Running::start(&mut serve(here, port, &flags));
    wait_until("the node serves", || is_serving(port));
    stop(node);
}
