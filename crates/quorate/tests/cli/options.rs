//! The options that `quorate cli` shares with redis-cli.

use std::{net::TcpListener, process::Command};

use super::{cli, one_shot, scan_reply, store};
use harness::{FakeServer, Reply, Running, output, output_with_input, quorate};

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

/// A server with a reply of each shape, and with a string `s` and a list `l`.
fn shapes() -> FakeServer {
    FakeServer::start(|words| {
        Reply::text(
            match (
                &words[0].to_ascii_lowercase()[..],
                words.get(1).map(String::as_str),
            ) {
                ("scan", _) => return Reply::Bytes(scan_reply("0", &["s", "l"])),
                ("array", _) => "*4\r\n$5\r\né\"\n,\r\n:7\r\n$-1\r\n*2\r\n+a\r\n*0\r\n",
                ("map" | "hello", _) => "%2\r\n+k\r\n,1.5\r\n:2\r\n#t\r\n",
                ("text", _) => "$2\r\né\r\n",
                ("type", Some("s")) => "+string\r\n",
                ("type", _) => "+list\r\n",
                ("dbsize" | "llen", _) => ":2\r\n",
                ("strlen" | "memory", _) => ":56\r\n",
                ("info", _) => "$49\r\nconnected_clients:3\r\ndb0:keys=2,e=0\r\ndb1:keys=5\r\n\r\n",
                ("ping" | "readonly", _) => "+PONG\r\n",
                _ => "-ERR no\r\n",
            },
        )
    })
}

#[test]
fn output_is_that_of_redis_cli() {
    if harness::lacks(harness::Need::Program("redis-cli")) {
        return;
    }
    let server = shapes();
    let theirs = |line| {
        output(
            Command::new("redis-cli")
                .args(["-p", &server.port.to_string()])
                .args(words(line)),
        )
        .stdout
    };
    for line in [
        "array",
        "-3 map",
        "--csv array",
        "--csv -3 map",
        "--csv wrong",
        "--json array",
        "--json map",
        "--quoted-json text",
        "--csv --raw -d ; -D ! array",
        "-c -e -2 --no-auth-warning -r 3 -i 0.001 ping",
        "--scan --pattern *",
        "--scan --pattern -*",
        "--scan --quoted-pattern -*",
        "-d -- -D -end array",
    ] {
        assert_eq!(
            one_shot(&server, &words(line)).stdout,
            theirs(line),
            "{line}"
        );
    }
    // The introduction differs, and redis-cli lists the types in the order of a hash table.
    let findings = |text: String| {
        let lines = text
            .lines()
            .filter(|line| !line.is_empty() && !line.starts_with('#'));
        lines
            .map(String::from)
            .collect::<std::collections::BTreeSet<_>>()
    };
    for line in ["--bigkeys", "--memkeys"] {
        assert_eq!(
            findings(one_shot(&server, &[line]).stdout),
            findings(theirs(line))
        );
    }
}

#[test]
fn a_wrong_option_is_one_line_and_nothing_is_sent() {
    let server = store();
    for (line, said) in [
        ("--nonsense get k", "--nonsense"),
        ("-z", "-z"),
        ("--scan flushall", "--scan"),
        ("--scan --stat", "--stat"),
        ("-i soon ping", "write seconds"),
        ("-t 1e300 ping", "write seconds"),
        ("--rdb dump.rdb", "quorate export"),
        ("--cluster check", "quorate status"),
        ("--cluster call 127.0.0.1:1 ping", "quorate cli -h HOST"),
        ("--lru-test 100", "use redis-cli"),
        ("-X tag set k v", "no argument"),
    ] {
        let run = one_shot(&server, &words(line));
        assert_eq!((run.code, run.stderr.lines().count()), (2, 1), "{run:?}");
        assert!(run.stderr.contains(said), "{run:?}");
    }
    assert!(server.requests.lock().expect("not poisoned").is_empty());
}

#[test]
fn a_scan_with_pauses_takes_pages_as_small_as_those_of_redis_cli() {
    for (line, count) in [
        ("--bigkeys", "1000"),
        ("--bigkeys -i 0.001", "10"),
        ("--scan -i 0.001", "10"),
        ("--scan -i 0.001 --count 50", "50"),
    ] {
        let server = shapes();
        one_shot(&server, &words(line));
        assert_eq!(server.requests_named("scan")[0][5], count, "{line}");
    }
}

#[test]
fn the_options_of_a_url_give_the_login_and_the_database() {
    let (server, other) = (store(), store());
    let options = "username=ann&password=p%40ss&db=3&pool_size=9";
    let (first, second) = (server.port, other.port);
    let url = format!("valkey://127.0.0.1:{first}/?{options}");
    let quiet = output(quorate().args(["cli", "-u", &url, "get", "k"]));
    assert_eq!((quiet.code, quiet.stderr.as_str()), (0, ""));
    assert_eq!(server.requests_named("auth"), [["AUTH", "ann", "p@ss"]]);
    assert_eq!(server.requests_named("select"), [["SELECT", "3"]]);

    let url = format!("redis://127.0.0.1:{first}?keyPrefix=a&addr=127.0.0.1:{second}");
    let warned = output(quorate().args(["cli", "-u", &url, "get", "k"]));
    for part in ["ignoring the option keyPrefix", "ignoring the option addr"] {
        assert!(
            warned.code == 0 && warned.stderr.contains(part),
            "{warned:?}"
        );
    }
    assert_eq!(server.requests_named("get").len(), 2);
}

#[test]
fn a_uri_or_the_environment_names_the_node() {
    let server = store();
    let uri = format!("redis://ann:p%40ss@127.0.0.1:{}/3", server.port);
    assert_eq!(
        output(quorate().args(["cli", "-u", &uri, "get", "k"])).code,
        0
    );
    assert_eq!(server.requests_named("auth"), [["AUTH", "ann", "p@ss"]]);
    assert_eq!(server.requests_named("select"), [["SELECT", "3"]]);
    let wrong = output(quorate().args(["cli", "-u", &format!("{uri}x"), "get", "k"]));
    assert!(
        wrong.code == 2 && !wrong.stderr.contains("p%40ss"),
        "{wrong:?}"
    );
    let listed = format!("127.0.0.1:{}", server.port);
    output(
        quorate()
            .env("QUORATE_CLUSTER_ADDRESSES", listed)
            .args(["cli", "get", "k"]),
    );
    assert_eq!(server.requests_named("get").len(), 2);
}

#[test]
fn standard_input_gives_arguments_scripts_and_passwords() {
    let server = store();
    for (line, input) in [
        ("--askpass -x set a", "secret\n1\n"),
        ("-X v set b v --raw", "2"),
        ("--eval /dev/stdin k , x", "return 1"),
    ] {
        output_with_input(&mut cli(&[&server], &words(line)), input);
    }
    assert_eq!(server.requests_named("auth"), [["AUTH", "secret"]]);
    assert_eq!(
        server.requests_named("set"),
        [words("set a 1\n"), words("set b 2 --raw")]
    );
    assert_eq!(
        server.requests_named("eval"),
        [["EVAL", "return 1", "1", "k", "x"]]
    );
}

#[test]
fn pipe_counts_replies_and_stops_at_a_broken_request() {
    let server = store();
    let pipe = |input: &str| output_with_input(&mut cli(&[&server], &["--pipe"]), input);
    let run =
        pipe(&("*3\r\n$3\r\nset\r\n$1\r\nk\r\n$1\r\nv\r\n".repeat(3000) + "\r\nwrong\nget k"));
    assert_eq!(
        (run.code, &run.stdout[..]),
        (1, "errors: 1, replies: 3002\n")
    );
    assert_eq!(run.stderr, "line 21002, wrong: ERR unknown command\n");
    let run = pipe("get k\r\n\r\nset k \"v\r\ndel k\r\n");
    let said = "at line 3, after 1 replies: Protocol error: unbalanced quotes";
    assert!(run.code == 1 && run.stderr.contains(said), "{run:?}");
    assert_eq!(pipe("get k\n").code, 0);
    let run = pipe("get k\n*2\r\n$3\r\ndel\r\n$1\r\n");
    assert!(
        run.code == 1
            && run
                .stderr
                .contains("at line 2, after 1 replies: the request is cut off"),
        "{run:?}"
    );
    assert!(server.requests_named("del").is_empty());
}

#[test]
fn figures_and_errors_can_be_parsed() {
    let server = shapes();
    let json = |line| -> serde_json::Value {
        serde_json::from_str(&one_shot(&server, &words(line)).stdout).expect("JSON")
    };
    // redis-cli 7.0 writes invalid JSON for a quotation mark, and for an error.
    assert_eq!(json("--quoted-json array")[0], r#"\xc3\xa9\"\n,"#);
    assert_eq!(json("--json wrong")["error"], "ERR no");
    assert_eq!(json("--json --latency -i 0")["count"], 1);
    let line = Running::start(&mut cli(&[&server], &["--stat"])).wait_for("(+0)");
    assert_eq!(
        Vec::from_iter(line.split_whitespace())[..3],
        ["7", "-", "3"]
    );
}

#[test]
fn tools_give_a_dead_cluster_one_deadline() {
    // Never accept. The kernel completes the connections, but no reply comes.
    let silent = [(); 3].map(|()| TcpListener::bind("127.0.0.1:0").expect("a free port"));
    let addresses = silent
        .each_ref()
        .map(|one| one.local_addr().expect("bound").to_string());
    let directory = tempfile::tempdir().expect("a directory");
    let tools = [
        "cli --cluster @ -r -1 ping",
        "remove-node 2 --cluster @",
        "backup . --cluster @",
    ]
    .map(|line| {
        let line = line.replace('@', &addresses.join(","));
        Running::start(quorate().current_dir(directory.path()).args(words(&line)))
    });
    for mut tool in tools {
        tool.wait_for(&format!("no answer from {} within 1.8 s", addresses[0]));
        assert_eq!(tool.wait(), 1);
    }
}

#[test]
fn an_option_after_the_command_is_sent_with_a_warning() {
    let server = store();
    for (line, value, warned) in [
        ("set k --cluster", "--cluster", Some("--cluster")),
        ("set k -p", "-p", Some("-p")),
        ("set k --pass=secret", "--pass=secret", Some("--pass")),
        ("set k -- --json", "--", Some("--json")),
        ("-- set k --cluster", "--cluster", None),
        ("set k -2", "-2", None),
        ("set k --other", "--other", None),
    ] {
        let set = one_shot(&server, &words(line));
        let warning = set.stderr.strip_prefix("quorate: warning: ");
        let option = warning.and_then(|it| Some(it.split_once(" follows the command")?.0));
        assert_eq!((set.code, option), (0, warned), "{line}: {set:?}");
        assert_eq!(one_shot(&server, &["get", "k"]).stdout.trim_end(), value);
    }
}
