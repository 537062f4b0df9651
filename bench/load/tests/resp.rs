//! Tests the whole program against mock servers.

use std::{
    io::{Read, Write},
    net::{TcpListener, TcpStream},
    process::{Command, Output, Stdio},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
        mpsc,
    },
    thread,
    time::Duration,
};

use resp::{Limits, RequestParser};
use serde_json::Value;

/// How a server answers a request: the command's name, its number on the connection, and where the
/// reply goes. `false` closes the connection.
type Answer = fn(&[u8], usize, &mut TcpStream) -> bool;

/// A server on a free port. It counts the connections that it took.
struct Server {
    target: String,
    connections: Arc<AtomicUsize>,
}

fn server(answer: Answer) -> Server {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let target = listener.local_addr().unwrap().to_string();
    let connections = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&connections);
    thread::spawn(move || {
        for stream in listener.incoming() {
            counter.fetch_add(1, Ordering::Relaxed);
            thread::spawn(move || serve(stream.unwrap(), answer));
        }
    });
    Server {
        target,
        connections,
    }
}

fn serve(mut stream: TcpStream, answer: Answer) {
    stream.set_nodelay(true).unwrap();
    let mut parser = RequestParser::new();
    let (mut input, mut chunk) = (Vec::new(), [0; 4096]);
    let mut number = 0;
    while let Ok(bytes @ 1..) = stream.read(&mut chunk) {
        input.extend_from_slice(&chunk[..bytes]);
        while let Some(consumed) = parser.parse(&input, &Limits::AUTHENTICATED).unwrap() {
            let name = parser.source(&input)[parser.args()[0].clone()].to_vec();
            input.drain(..consumed);
            if !answer(&name, number, &mut stream) {
                return;
            }
            number += 1;
        }
    }
}

/// `+OK` to writes and a value to reads, a byte at a time.
fn bytewise(name: &[u8], _: usize, stream: &mut TcpStream) -> bool {
    let reply: &[u8] = match name {
        b"GET" => b"$3\r\na\rb\r\n",
        _ => b"+OK\r\n",
    };
    reply.iter().all(|byte| stream.write_all(&[*byte]).is_ok())
}

/// An error to every fifth command, nothing found otherwise.
fn failing(_: &[u8], number: usize, stream: &mut TcpStream) -> bool {
    let reply: &[u8] = match number % 5 {
        0 => b"-ERR not now\r\n",
        _ => b"$-1\r\n",
    };
    stream.write_all(reply).is_ok()
}

/// Closes the connection instead of the second reply.
fn closing(_: &[u8], number: usize, stream: &mut TcpStream) -> bool {
    number < 1 && stream.write_all(b"+OK\r\n").is_ok()
}

fn silent(_: &[u8], _: usize, _: &mut TcpStream) -> bool {
    true
}

/// Stands still for 200 ms at the tenth command.
fn pausing(_: &[u8], number: usize, stream: &mut TcpStream) -> bool {
    if number == 10 {
        let (_sender, receiver) = mpsc::channel::<()>();
        let _ = receiver.recv_timeout(Duration::from_millis(200));
    }
    stream.write_all(b"+OK\r\n").is_ok()
}

fn load(flags: &[&str]) -> Output {
    Command::new(harness::built("quorate-load"))
        .args(flags)
        .output()
        .unwrap()
}

fn json(output: &Output) -> Value {
    serde_json::from_slice(&output.stdout)
        .unwrap_or_else(|error| panic!("{error}: {}", String::from_utf8_lossy(&output.stderr)))
}

/// The report of a run that got something done. On a machine that is busy with other things a short run
/// may not: a longer one is tried then.
fn report_of_work(target: &str, more: &[&str]) -> Value {
    for duration in ["--duration=0.2", "--duration=1", "--duration=5"] {
        let mut flags = vec!["--json", "--warm-up=0.02", duration, "--target", target];
        flags.extend_from_slice(more);
        let report = json(&load(&flags));
        if report["completed"].as_u64().unwrap() > 0 {
            return report;
        }
    }
    panic!("nothing is done in 5 s");
}

fn short<'a>(target: &'a str, more: &[&'a str]) -> Vec<&'a str> {
    let mut flags = vec!["--json", "--warm-up=0.02", "--duration=0.2"];
    flags.extend(["--target", target]);
    flags.extend_from_slice(more);
    flags
}

#[test]
fn closed_loop_counts_what_is_answered() {
    let server = server(bytewise);
    let flags = ["--connections=4", "--pipeline=3", "--read-share=0.5"];
    let report = report_of_work(&server.target, &flags);
    assert_eq!(
        (&report["errors"], &report["loop"]),
        (&0.into(), &"closed".into())
    );
    assert!(server.connections.load(Ordering::Relaxed) >= 4);
    let completed = report["completed"].as_u64().unwrap();
    assert!(completed > 0 && report["replies"].as_u64().unwrap() >= completed);
    assert_eq!(
        report["throughput"].as_f64().unwrap(),
        completed as f64 / report["measured_seconds"].as_f64().unwrap()
    );
    assert!(report["latency_us"]["p50"].as_f64().unwrap() > 0.0);
    assert!(report["read_latency_us"].is_object() && report["write_latency_us"].is_object());
    assert!(report["cpu_seconds"].as_f64().unwrap() > 0.0);
}

#[test]
fn commands_that_leave_together_count_as_one() {
    let server = server(failing);
    // The first of each five replies is an error, and the last is a miss.
    let command = format!("--command={}", ["GET {key}"; 5].join(" ; "));
    let report = report_of_work(&server.target, &[&command, "--connections=2"]);
    assert_eq!(report["errors"], report["replies"]);
    assert_eq!(report["misses"], report["replies"]);
}

#[test]
fn errors_and_misses_are_counted_and_shown() {
    let server = server(failing);
    // Both replies come to what is sent first, however slow the machine is.
    let flags = ["--read-share=1", "--pipeline=2"];
    let report = json(&load(&short(&server.target, &flags)));
    assert_eq!(report["first_error"], "ERR not now");
    let (errors, misses) = (&report["errors"], &report["misses"]);
    assert!(errors.as_u64().unwrap() > 0 && misses.as_u64().unwrap() > 0);

    let output = load(&["--target", &server.target, "--warm-up=0", "--duration=0.1"]);
    let table = String::from_utf8(output.stdout).unwrap();
    assert!(table.contains("the first: ERR not now"), "{table}");
}

#[test]
fn broken_connections_are_made_anew() {
    let server = server(closing);
    // The first connections close during the warm-up, so later work proves that it reconnected.
    let report = report_of_work(&server.target, &["--connections=2", "--pipeline=2"]);
    let error = report["first_error"].as_str().unwrap();
    assert!(error.starts_with(&server.target), "{error}");
    assert!(server.connections.load(Ordering::Relaxed) > 2);
}

/// Of 1,000 commands a second, those that are due while the server stands still wait, although only
/// one of them is on its way.
#[test]
fn open_loop_counts_from_when_a_command_was_due() {
    let server = server(pausing);
    let flags = ["--rate=1000", "--connections=1"];
    let report = json(&load(&short(&server.target, &flags)));
    assert_eq!(
        (&report["loop"], &report["unanswered"]),
        (&"open".into(), &0.into())
    );
    assert_eq!(report["errors"], 0);
    let p50 = report["latency_us"]["p50"].as_f64().unwrap();
    let p90 = report["latency_us"]["p90"].as_f64().unwrap();
    assert!(p90 > 100_000.0, "p50 {p50}, p90 {p90}");
}

#[test]
fn who_never_answers_is_no_success_and_no_good_latency() {
    let server = server(silent);
    for (flags, unanswered) in [(["--rate=100"], 22), (["--connections=3"], 3)] {
        let mut flags = short(&server.target, &flags);
        flags.push("--patience=0.1");
        let output = load(&flags);
        assert_eq!(output.status.code(), Some(1));
        let report = json(&output);
        assert_eq!(report["unanswered"], unanswered, "{flags:?}");
        assert_eq!(report["throughput"], 0.0);
    }
}

#[test]
fn fill_writes_every_key() {
    let server = server(bytewise);
    let flags = [
        "--fill",
        "--keys=101",
        "--pipeline=7",
        "--json",
        "--target",
        &server.target,
    ];
    let output = load(&flags);
    assert!(output.status.success(), "{output:?}");
    assert_eq!(json(&output)["replies"], 101);
}

/// Writes nine keys in pipelines of three, each followed by `WAITAOF`.
fn fill_with_wait_aof(answer: Answer, patience: &str) -> Value {
    let target = server(answer).target;
    let flags = ["--fill", "--keys=9", "--connections=1", "--pipeline=3"];
    let more = ["--wait-aof", "--json", patience, "--target", &target];
    json(&load(&[&flags[..], &more].concat()))
}

#[test]
fn one_wait_aof_follows_each_pipeline_and_is_not_counted() {
    let answer: Answer = |name, number, stream| {
        let reply: &[u8] = match (name, number % 4) {
            (b"SET", 0..3) => b"+OK\r\n",
            (b"WAITAOF", 3) => b"*2\r\n:1\r\n:1\r\n",
            _ => b"-ERR out of order\r\n",
        };
        stream.write_all(reply).is_ok()
    };
    let report = fill_with_wait_aof(answer, "--patience=60");
    assert_eq!(report["errors"], 0);
    assert_eq!(report["replies"], 9);
    assert_eq!(report["completed"], 9);
}

#[test]
fn writes_do_not_count_before_wait_aof_is_answered() {
    let answer: Answer =
        |name, _, stream| name == b"WAITAOF" || stream.write_all(b"+OK\r\n").is_ok();
    let report = fill_with_wait_aof(answer, "--patience=0.2");
    assert_eq!(report["completed"], 0);
    assert_eq!(report["unanswered"], 3);
}

#[test]
fn an_error_of_a_write_or_of_wait_aof_fails_its_pipeline() {
    // The first pipeline's second write fails, and so does the second pipeline's WAITAOF.
    let answer: Answer = |_, number, stream| {
        let reply: &[u8] = match number {
            1 | 7 => b"-ERR no\r\n",
            _ => b"+OK\r\n",
        };
        stream.write_all(reply).is_ok()
    };
    let report = fill_with_wait_aof(answer, "--patience=60");
    assert_eq!(report["errors"], 6);
    assert_eq!(report["completed"], 3);
    assert_eq!(report["first_error"], "ERR no");
}

#[test]
fn what_is_wrong_is_said_in_one_line() {
    let nobody = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = nobody.local_addr().unwrap().to_string();
    drop(nobody);
    let wrong: [(&[&str], i32, &str); 4] = [
        (&["--duration", "-3"], 2, "--duration must be"),
        (&["--speed", "9"], 2, "--speed"),
        (&["--protocol", "http"], 2, "possible values: resp, etcd"),
        (&["--target", &address], 1, &address),
    ];
    for (flags, code, part) in wrong {
        let output = load(flags);
        let text = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(code), "{text}");
        assert!(
            text.starts_with("quorate-load: ") && text.contains(part),
            "{text}"
        );
        assert_eq!(text.lines().count(), 1, "{text}");
        assert!(output.stdout.is_empty());
    }
}

/// A master that serves the keys for which `route` returns `None`, and gives that reply for the others. It
/// tells clients that it owns all slots, and sends each key that it has served to `served`.
fn master(
    served: mpsc::Sender<Vec<u8>>,
    route: impl Fn(&[u8]) -> Option<String> + Clone + Send + 'static,
) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let serve = move |mut stream: TcpStream| {
        let (mut parser, mut input, mut chunk) = (RequestParser::new(), Vec::new(), [0; 4096]);
        while let Ok(bytes @ 1..) = stream.read(&mut chunk) {
            input.extend_from_slice(&chunk[..bytes]);
            while let Some(consumed) = parser.parse(&input, &Limits::AUTHENTICATED).unwrap() {
                let key = parser.source(&input)[parser.args()[1].clone()].to_vec();
                input.drain(..consumed);
                let reply = match &key[..] {
                    b"SLOTS" => format!(
                        "*1\r\n*3\r\n:0\r\n:16383\r\n*2\r\n$9\r\n127.0.0.1\r\n:{}\r\n",
                        address.port()
                    ),
                    _ => route(&key).unwrap_or_else(|| {
                        served.send(key).unwrap();
                        "+OK\r\n".to_owned()
                    }),
                };
                stream.write_all(reply.as_bytes()).unwrap();
            }
        }
    };
    thread::spawn(move || {
        for stream in listener.incoming() {
            let serve = serve.clone();
            thread::spawn(move || serve(stream.unwrap()));
        }
    });
    address.to_string()
}

#[test]
fn a_cluster_client_sends_all_that_a_rate_asks_for() {
    let (at_master, keys) = mpsc::channel();
    let master = master(at_master, |_| None);
    let flags = ["--cluster", "--rate=500", "--pipeline=7", "--patience=60"];
    let report = json(&load(&short(&master, &flags)));
    assert_eq!(report["replies"], 110, "{report}");
    assert_eq!(keys.try_iter().count(), 110);
}

#[test]
fn a_cluster_client_follows_moved() {
    const MOVED: (&[u8], u16) = (b"key:000000000000", 13_053);
    let ((at_source, source_keys), (at_target, target_keys)) = (mpsc::channel(), mpsc::channel());
    let target = master(at_target, |_| None);
    let redirect = format!("-MOVED {} {target}\r\n", MOVED.1);
    let redirects = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&redirects);
    let source = master(at_source, move |key| {
        (key == MOVED.0).then(|| {
            counter.fetch_add(1, Ordering::Relaxed);
            redirect.clone()
        })
    });
    let flags = ["--json", "--cluster", "--fill", "--target", &source];
    let more = ["--keys=100", "--connections=2", "--pipeline=7"];
    let report = json(&load(&[&flags[..], &more, &["--patience=60"]].concat()));
    assert_eq!(report["completed"], 100, "{report}");
    assert_eq!(source_keys.try_iter().count(), 99);
    assert_eq!(target_keys.try_iter().collect::<Vec<_>>(), [MOVED.0]);
    assert_eq!(redirects.load(Ordering::Relaxed), 1);
    assert!(report["longest_us"][&target].as_u64().unwrap() > 0);
}

#[test]
fn a_run_that_ends_with_its_input_has_a_sample_of_each_due_command() {
    static REQUESTS: AtomicUsize = AtomicUsize::new(0);
    let server = server(|name, number, stream| {
        REQUESTS.fetch_add(1, Ordering::Relaxed);
        pausing(name, number, stream)
    });
    let mut child = Command::new(harness::built("quorate-load"))
        .args(["--json", "--samples", "--until-eof", "--connections=1"])
        .args(["--rate=1000", "--warm-up=0", "--duration=60"])
        .args(["--target", &server.target])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    while REQUESTS.load(Ordering::Relaxed) <= 10 && child.try_wait().unwrap().is_none() {
        thread::yield_now();
    }
    // This closes the input, while the server stands still.
    let report = json(&child.wait_with_output().unwrap());
    let seconds = report["measured_seconds"].as_f64().unwrap();
    let samples: Vec<(u64, u64, bool)> =
        serde_json::from_value(report["samples_us"].clone()).unwrap();
    assert!(seconds < 60.0);
    assert!((samples.len() as f64 - seconds * 1000.0).abs() <= 1.0);
    assert_eq!(samples[10].0 - samples[0].0, 10_000);
    assert!(samples[10].1 >= 200_000);
}
