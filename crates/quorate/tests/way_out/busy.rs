//! The status, backups and `quorate save` during a long script.

use std::io::{Read, Write};
use std::net::TcpStream;

use harness::{Cluster, Running, free_ports, output, poll, quorate, text, wait_until};

use super::{plan, start_endless_script};

/// The digest of the endless script.
const NAME: &str = "script 694a5fe1ddb97a4c6a1bf299d9537c7d3d0f84e7";

#[test]
fn the_status_names_a_long_script_and_a_backup_waits_for_it() {
    let port = free_ports(1)[0];
    let admin = format!("127.0.0.1:{port}");
    let cluster = Cluster::start(&plan(1).set("admin-bind", &admin));
    let node = cluster.node(1);
    node.ask(&["CONFIG", "SET", "busy-reply-threshold", "100"]);
    node.ask(&["SET", "key", "value"]);
    let answers = |path, code| {
        let reply = crate::one_history::http_get(port, path);
        reply.is_some_and(|it| it.starts_with(&format!("HTTP/1.1 {code}")))
    };
    // A node serves a moment before its first probe ends.
    wait_until("the node is ready", || answers("/readyz", 200));
    let _client = start_endless_script(node);
    wait_until("clients get BUSY", || {
        text(&node.ask(&["PING"])).starts_with("BUSY")
    });

    let address = format!("127.0.0.1:{}", node.port);
    let status = poll("the status names the script", || {
        let status = output(quorate().args(["status", "--cluster", &address]));
        assert!(status.stdout.contains("node 1 leads"), "{status:?}");
        status.stdout.contains(NAME).then_some(status.stdout)
    });
    for part in [
        "Busy with a script",
        "running a script",
        &format!("quorate cli --cluster {address} script kill"),
    ] {
        assert!(status.contains(part), "no {part:?} in {status}");
    }
    for path in ["/", "/status.json", "/readyz"] {
        wait_until("the admin port names the script", || {
            let mut stream = TcpStream::connect(&admin).expect("the admin port");
            write!(stream, "GET {path} HTTP/1.0\r\n\r\n").expect("sent");
            let mut page = String::new();
            stream.read_to_string(&mut page).expect("a page");
            page.contains(NAME)
        });
    }

    assert!(answers("/readyz", 503) && answers("/readyz?busy=ok", 200));

    let file = cluster.directory().join("backup");
    let mut backup = Running::start(quorate().args(["backup", "--cluster", &address]).arg(&file));
    let mut save = Running::start(quorate().args(["save", "--cluster", &address]));
    backup.wait_for(NAME);
    save.wait_for("runs a script");
    assert!(!file.exists());
    node.connect().call(&["SCRIPT", "KILL"]);
    assert_eq!(backup.wait(), 0, "{:#?}", backup.lines());
    assert_eq!(save.wait(), 0, "{:#?}", save.lines());
    assert_eq!(
        output(quorate().args(["backup", "verify"]).arg(&file)).code,
        0
    );
}
