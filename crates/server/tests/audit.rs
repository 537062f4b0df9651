//! The file of the audit log. The tests of `replica` cover its events.

use std::fs::{self, File};
use std::io::{BufRead as _, BufReader};
use std::process::Command;

use harness::poll;
use serde_json::{Value, json};

use crate::common::{Node, config, http_get, ok, options};
use crate::tls::text;

#[test]
fn a_clients_text_stays_in_its_field_and_the_file_can_be_rotated() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("audit.log");
    let node = Node::start(
        &config(&dir.path().join("data"), &[("audit-log", text(&path))]),
        options(),
    );
    let mut client = node.client();
    assert_eq!(client.call(&["CLIENT", "SETNAME", "\"}\\"]), ok());
    for name in [
        "\"]}\r\n{\"event\":\"login\"}",
        "\u{2028}\u{85}\u{1b}\u{1f600}",
    ] {
        client.call(&["ACL", "DELUSER", name]);
        let text = poll("a line", || {
            fs::read_to_string(&path)
                .ok()
                .filter(|it| it.ends_with('\n'))
        });
        assert!(text.is_ascii() && text.lines().count() == 1, "{text}");
        let line: Value = serde_json::from_str(&text).expect("JSON");
        let address = client.stream.local_addr().expect("an address").to_string();
        let fields = ["event", "user", "address", "client", "args", "outcome"].map(|it| &line[it]);
        assert_eq!(
            json!(fields),
            json!(["users", "default", address, "\"}\\", [name], "ok"])
        );
        assert!(
            line["time"]
                .as_str()
                .is_some_and(|it| it.parse::<jiff::Timestamp>().is_ok())
        );
        fs::rename(&path, dir.path().join("audit.log.1")).expect("renamed");
    }
}

#[test]
fn a_hung_sink_stalls_nothing_and_each_line_is_written_or_counted() {
    const LOGIN_COUNT: u64 = 10_000;
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("pipe");
    assert!(
        Command::new("mkfifo")
            .arg(&path)
            .status()
            .is_ok_and(|it| it.success())
    );
    let node = Node::start(
        &config(
            &dir.path().join("data"),
            &[("audit-log", text(&path)), ("admin-bind", "127.0.0.1:0")],
        ),
        options(),
    );
    let mut client = node.client();
    assert_eq!(client.call(&["CLIENT", "SETNAME", &"n".repeat(250)]), ok());
    (0..LOGIN_COUNT).for_each(|_| client.send(&["AUTH", "default", "any"]));
    (0..LOGIN_COUNT).for_each(|_| assert_eq!(client.receive(), ok()));
    assert_eq!(client.call(&["FLUSHALL"]), ok());
    poll("the warning", || {
        http_get(node.admin_addr?, "/")
            .1
            .contains("the audit log of node 1 loses lines")
            .then_some(())
    });
    let (mut written_count, mut lost_count, mut has_flush) = (0, 0, false);
    let mut lines = BufReader::new(File::open(&path).expect("the pipe")).lines();
    while written_count + lost_count <= LOGIN_COUNT {
        let line: Value =
            serde_json::from_str(&lines.next().expect("a line").expect("text")).expect("JSON");
        has_flush |= line["event"] == "flush";
        match line["count"].as_u64() {
            Some(count) => lost_count += count,
            None => written_count += 1,
        }
    }
    assert!(has_flush && lost_count > 0 && written_count + lost_count == LOGIN_COUNT + 1);
    let metric = format!("quorate_audit_lost_lines_total {lost_count}\n");
    poll("the metric", || {
        http_get(node.admin_addr?, "/metrics")
            .1
            .contains(&metric)
            .then_some(())
    });
}
