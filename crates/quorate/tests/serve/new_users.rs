//! Flags that must change nothing, and messages that must lead to the next step.

use std::fs;

use harness::{Running, quorate, wait_until};

use super::{by_hand::run, free_port, serve};

#[test]
fn check_and_print_config_write_nothing() {
    let directory = tempfile::tempdir().expect("a directory");
    let here = directory.path();
    let backup = include_bytes!("../fixtures/backup-2.snapshot");
    fs::write(here.join("backup"), backup).expect("written");
    fs::write(here.join("torn"), &backup[..backup.len() - 1]).expect("written");
    let dev = format!("dev --nodes 1 --port {} --", free_port());
    for (line, code, said) in [
        ("restore backup --check", 0, "nothing was written"),
        ("restore backup --check --json", 0, "\"written\":false"),
        ("restore backup --print-config", 0, "data-dir = "),
        ("restore backup --check --data-dir .", 2, "is not empty"),
        ("restore torn --check", 1, "torn"),
        (&format!("{dev} --check"), 0, "the configuration is good"),
        (&format!("{dev} --print-config"), 0, "data-dir = "),
    ] {
        let run = run(here, line);
        assert_eq!(run.code, code, "{line}: {run:?}");
        assert!((run.stdout + &run.stderr).contains(said), "{line}");
        assert_eq!(fs::read_dir(here).expect("listed").count(), 2, "{line}");
    }
}

#[test]
fn the_files_of_redis_are_sent_to_import() {
    let directory = tempfile::tempdir().expect("a directory");
    let here = directory.path();
    fs::create_dir(here.join("aof")).expect("created");
    for (name, head) in [
        ("dump.rdb", "REDIS0010"),
        ("valkey.rdb", "VALKEY080"),
        ("old.aof", "*2\r\n$6\r\nSELECT"),
        ("aof/appendonly.aof.manifest", ""),
    ] {
        fs::write(here.join(name), head).expect("written");
    }
    for name in ["dump.rdb", "valkey.rdb", "old.aof", "aof"] {
        for command in ["restore", "backup verify"] {
            let run = run(here, &format!("{command} {name}"));
            let advice = format!("`quorate import {name}`");
            assert!(run.code == 1 && run.stderr.contains(&advice), "{run:?}");
        }
    }
}

#[test]
fn a_refused_backup_names_the_rights_that_it_needs() {
    let directory = tempfile::tempdir().expect("a directory");
    let (here, port) = (directory.path(), free_port());
    let _node = Running::start(&mut serve(here, port, &[]));
    let allow = |rules: &str| run(here, &format!("cli -p {port} acl setuser ann {rules}")).code;
    wait_until("the user exists", || allow("on >secret") == 0);
    let backup = format!("backup copy --cluster 127.0.0.1:{port} --user ann -a secret");
    let refused = run(here, &backup).stderr;
    let (_, rules) = refused.split_once("ACL SETUSER NAME ").expect(&refused);
    assert_eq!(allow(rules), 0);
    let taken = run(here, &backup);
    assert_eq!(taken.code, 0, "{taken:?}");
}

#[test]
fn the_command_of_add_node_joins_a_protected_cluster() {
    let directory = tempfile::tempdir().expect("a directory");
    let (here, port) = (directory.path(), free_port());
    assert_eq!(run(here, "cert --dir . --with-password").code, 0);
    let settings = format!(
        "bind = '127.0.0.1:{port}'\npeer-bind = '127.0.0.1:{}'\nrequirepass-file = 'password'\n\
         tls-cert = 'node.crt'\ntls-key = 'node.key'\ntls-ca = 'ca.crt'\n\
         tls-client-auth = 'required'\npeer-tls-cert = 'node.crt'\npeer-tls-key = 'node.key'\n\
         peer-tls-ca = 'ca.crt'",
        free_port()
    );
    fs::write(here.join("node.toml"), settings).expect("written");
    let _first = Running::start(&mut serve(here, port, &["--config", "node.toml"]));
    assert_eq!(run(here, "status --config node.toml --wait ready").code, 0);
    let add = format!(
        "add-node 127.0.0.1:{} --config node.toml --no-wait",
        free_port()
    );
    let said = run(here, &add).stderr;
    let (_, line) = said.split_once("  quorate ").expect(&said);
    let bind = format!("127.0.0.1:{}", free_port());
    let words = line.split_whitespace().filter(|word| *word != "\\");
    let words = words.map(|word| match word {
        "HOST:PORT" => &bind,
        "DIR" => "second",
        "PASSWORD_FILE" => "password",
        "CERT" => "node.crt",
        "KEY" => "node.key",
        "CA" => "ca.crt",
        word => word,
    });
    let mut second = Running::start(quorate().current_dir(here).args(words));
    second.wait_for("this is node 2");
    wait_until("the new node votes", || {
        let status = run(here, "status --config node.toml").stdout;
        status.contains("2 of 2 voters answer")
    });
}
