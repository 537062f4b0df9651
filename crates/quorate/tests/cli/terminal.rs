//! The words of the prompt, and the output that only a terminal gets.

use std::{
    io::Write,
    process::{Command, Stdio},
    sync::Mutex,
};

use harness::{FakeServer, Running, output, output_with_input, program, quorate, wait_until};

use super::{cli, node, store};

/// Returns a command that runs the program on a terminal of 60 columns. `None` skips the test.
pub(super) fn on_terminal(arguments: &str) -> Option<Command> {
    if harness::lacks(harness::Need::Program("script")) {
        return None;
    }
    let line = format!("stty cols 60 rows 24; exec \"$PROGRAM\" {arguments}");
    let mut command = Command::new("script");
    command
        .env_clear()
        .envs(std::env::var("PATH").map(|path| ("PATH", path)));
    command.env("PROGRAM", program()).env("TERM", "xterm");
    command
        .args(["-qec", &line, "/dev/null"])
        .stdin(Stdio::piped());
    Some(command)
}

fn address(server: &FakeServer) -> String {
    format!("127.0.0.1:{}", server.port)
}

#[test]
fn a_count_repeats_a_command() {
    let server = store();
    let input = "3 put k v\n2 get k\nclear\n0 get k\n7\n";
    let run = output_with_input(&mut cli(&[&server], &[]), input);
    let lines = run.stdout.lines().filter(|line| !line.is_empty());
    let refusals = "a repeat count is 1 or more: 5 INCR visits|ERR unknown command";
    assert_eq!(
        Vec::from_iter(lines).join("|"),
        format!("OK|OK|OK|v|v|{refusals}")
    );
}

#[test]
fn connect_switches_for_good_and_shows_the_password_to_no_stranger() {
    let (first, second, stranger) = (store(), store(), store());
    let input = format!(
        "set a 1\nconnect 127.0.0.1 {}\nset b 1\nconnect {}\nset c 1\nconnect nowhere\n",
        second.port,
        address(&stranger)
    );
    let run = output_with_input(&mut cli(&[&first, &second], &["-a", "secret"]), &input);
    for (server, key, logins) in [(&first, "a", 1), (&second, "b", 1), (&stranger, "c", 0)] {
        assert_eq!(server.requests_named("set"), [["set", key, "1"]], "{run:?}");
        // A slow first node makes the tool greet the second one too.
        assert_eq!(server.requests_named("auth").len().min(1), logins);
    }
    assert!(run.stderr.contains("log in with AUTH"), "{run:?}");
    assert!(run.stdout.contains("connect HOST PORT"), "{run:?}");

    let dead = FakeServer::start(|_| harness::Reply::Close);
    let input = format!("connect {}\ndel a\n", address(&dead));
    assert_eq!(output_with_input(&mut cli(&[&first], &[]), &input).code, 1);
    assert!(first.requests_named("del").is_empty());
}

#[test]
fn the_prompt_clears_the_screen_and_outlives_an_interrupted_repetition() {
    let server = store();
    let Some(mut command) = on_terminal(&format!("cli --cluster {}", address(&server))) else {
        return;
    };
    let mut prompt = Running::start(&mut command);
    let mut keys = prompt.child.stdin.take().expect("a pipe");
    let mut press = |text: &str| keys.write_all(text.as_bytes()).expect("typed");
    press("clear\n");
    wait_until("the screen is cleared", || {
        press("\n");
        prompt.lines().concat().contains("\x1b[2J")
    });
    press("1000000000 get k\n");
    wait_until("it repeats", || server.requests_named("get").len() > 2);
    press("\x03");
    wait_until("the prompt is back", || {
        press("2 del k\n");
        server.requests_named("del").len() >= 2
    });
}

#[test]
fn status_fits_the_terminal_and_says_what_it_waits_for() {
    static PORTS: Mutex<Vec<u16>> = Mutex::new(Vec::new());
    let nodes = [(1, "leader"), (2, "follower"), (3, "follower")];
    let nodes = nodes.map(|(id, role)| node(id, role, 1, &PORTS));
    *PORTS.lock().expect("not poisoned") = nodes.iter().map(|node| node.port).collect();
    let line = format!("status --cluster {}", address(&nodes[0]));
    let Some(mut command) = on_terminal(&format!("{line} --wait caught-up --timeout 2s")) else {
        return;
    };
    let mut status = Running::start(&mut command);
    status.wait_for("gave up waiting");
    let text = status.lines().join("\n");
    let (progress, shown) = text.rsplit_once("\x1b[K").expect("a line of progress");
    assert!(
        progress.contains("s: node 1 has applied 19 of 20 entries"),
        "{text}"
    );
    let mut lines = shown.lines().take_while(|line| !line.contains("gave up"));
    assert!(lines.all(|line| line.trim_end().len() <= 60), "{shown}");
    assert!(shown.contains("LAG") && !shown.contains("TERM"), "{shown}");
    assert!(shown.trim_start().starts_with("Serving: node 1"), "{shown}");
    let mut all = Running::start(&mut on_terminal(&format!("{line} --all")).expect("a terminal"));
    all.wait_for("Serving: node 1");
    assert!(all.lines()[0].starts_with("NODE"), "{:?}", all.lines());
    assert!(
        output(quorate().args(line.split(' ')))
            .stdout
            .contains("TERM")
    );
}

#[test]
fn pipe_shows_its_progress() {
    let server = store();
    let mut file = tempfile::NamedTempFile::new().expect("a file");
    let request = format!("set k {}\n", "v".repeat(1017));
    file.write_all(request.repeat(100).as_bytes())
        .expect("written");
    // The pause after the first batch is longer than the interval of the progress line.
    let (node, file) = (address(&server), file.path().display());
    let Some(mut command) = on_terminal(&format!("cli --cluster {node} --pipe -i 0.25 <{file}"))
    else {
        return;
    };
    let line = Running::start(&mut command).wait_for("errors: 0, replies: 100");
    assert!(
        line.contains("100.0 KiB of 100.0 KiB, 100 replies"),
        "{line}"
    );
}
