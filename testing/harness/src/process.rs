//! Runs the program under test and collects its output.

use std::{
    env,
    io::{BufRead, BufReader, Read, Write},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    sync::{Arc, Mutex},
    thread,
};

use rustix::process::{Pid, Signal, kill_process};

use crate::wait::try_poll;

/// The exit code and output of a process.
#[derive(Debug)]
pub struct Output {
    pub code: i32,
    pub stdout: String,
    pub stderr: String,
}

impl Output {
    /// Returns the standard output of `quorate cli --no-raw`, without the lines that give the seconds of a slow reply.
    pub fn replies(&self) -> String {
        let is_time = |line: &str| {
            let seconds = line
                .strip_prefix('(')
                .and_then(|it| it.strip_suffix("s)\n"));
            seconds.is_some_and(|it| it.parse::<f64>().is_ok())
        };
        let lines = self.stdout.split_inclusive('\n');
        lines.filter(|line| !is_time(line)).collect()
    }
}

impl From<std::process::Output> for Output {
    fn from(output: std::process::Output) -> Output {
        Output {
            code: output.status.code().unwrap_or(-1),
            stdout: String::from_utf8_lossy(&output.stdout).into_owned(),
            stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
        }
    }
}

/// Returns the path of the program under test: `$QUORATE` if set, or the build that Cargo made for
/// the tests of the `quorate` package.
pub fn program() -> PathBuf {
    env::var_os("QUORATE").map_or_else(|| built("quorate"), PathBuf::from)
}

/// Returns the path of a program that Cargo has built for the running test.
///
/// Cargo names it in a variable too, but the compiler's wrapper drops variables with a hyphen.
pub fn built(name: &str) -> PathBuf {
    profile_directory().join(name)
}

/// Returns Cargo's directory for the profile of the running test, such as `target/debug`.
pub(crate) fn profile_directory() -> PathBuf {
    // A test's program is PROFILE/build/PACKAGE/HASH/out/NAME.
    let test = env::current_exe().expect("the path of the test");
    let profile = test.ancestors().nth(5).expect("a target directory");
    profile.to_owned()
}

/// Runs a test that needs process-wide state in a new process. `name` must select only that test.
pub fn in_own_process(name: &str, test: fn()) {
    const MARK: &str = "QUORATE_TEST_IS_ALONE";
    if env::var_os(MARK).is_some() {
        return test();
    }
    let program = env::current_exe().expect("the path of the test");
    let run = Command::new(program).arg(name).env(MARK, "1").output();
    let run = run.expect("the test program starts");
    let report = String::from_utf8_lossy(&run.stdout);
    assert!(report.contains("test result: ok. 1 passed"), "{report}");
}

/// Returns a command for the program, without inherited Quorate settings.
pub fn quorate() -> Command {
    without_settings(&program())
}

pub(crate) fn without_settings(program: &Path) -> Command {
    let mut command = Command::new(program);
    for (name, _) in env::vars_os() {
        let name = name.to_string_lossy().into_owned();
        if name.starts_with("QUORATE_") || name == "REDISCLI_AUTH" {
            command.env_remove(name);
        }
    }
    if let Some(count) = io_threads() {
        command.env("QUORATE_IO_THREADS", count);
    }
    // Tests leave connections open, and a stop would wait for them.
    command.env("QUORATE_DRAIN_TIME", "0s");
    // The kernel zeroes a whole huge page at its first use, which is most of a short run.
    command.env("MIMALLOC_ALLOW_THP", "0");
    command.stdin(Stdio::null());
    command
}

/// Returns `QUORATE_TEST_IO_THREADS`: the `io-threads` of every node whose test does not set it.
pub fn io_threads() -> Option<String> {
    env::var("QUORATE_TEST_IO_THREADS").ok()
}

/// Runs a command to completion.
pub fn output(command: &mut Command) -> Output {
    command.output().expect("the binary runs").into()
}

/// Runs a command with `input` on its standard input.
pub fn output_with_input(command: &mut Command, input: &str) -> Output {
    command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let mut child = command.spawn().expect("the binary runs");
    let mut stdin = child.stdin.take().expect("a pipe");
    let input = input.to_owned();
    let writer = thread::spawn(move || stdin.write_all(input.as_bytes()));
    let output = child.wait_with_output().expect("it ends");
    // It may have ended without reading everything.
    let _ = writer.join().expect("the writer does not panic");
    output.into()
}

/// Sends a signal to a process that the test has started.
pub fn signal(process: u32, signal: Signal) {
    let id = i32::try_from(process).ok().and_then(Pid::from_raw);
    kill_process(id.expect("a process id"), signal).expect("the process exists");
}

/// A child process that is killed at the end of its test.
pub struct Running {
    pub child: Child,
    lines: Arc<Mutex<Vec<String>>>,
}

impl Running {
    /// Starts a command and collects its standard output and standard error.
    pub fn start(command: &mut Command) -> Self {
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().expect("the binary runs");
        let lines = Arc::new(Mutex::new(Vec::new()));
        let output = child.stdout.take().expect("a pipe");
        let errors = child.stderr.take().expect("a pipe");
        collect(output, Arc::clone(&lines));
        collect(errors, Arc::clone(&lines));
        Self { child, lines }
    }

    /// The lines written so far.
    pub fn lines(&self) -> Vec<String> {
        self.lines.lock().expect("not poisoned").clone()
    }

    /// Waits for a line containing `text`. A thread reads the lines, so one may arrive after the
    /// process exits.
    pub fn wait_for(&mut self, text: &str) -> String {
        let line = || self.lines().into_iter().find(|line| line.contains(text));
        try_poll(line).unwrap_or_else(|| panic!("no {text:?} in {:#?}", self.lines()))
    }

    /// Waits for the process to exit, and returns its code.
    pub fn wait(&mut self) -> i32 {
        let ended = try_poll(|| self.child.try_wait().expect("a child of ours"));
        let Some(status) = ended else {
            panic!("the process did not exit: {:#?}", self.lines());
        };
        status.code().unwrap_or(-1)
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn collect(source: impl Read + Send + 'static, lines: Arc<Mutex<Vec<String>>>) {
    thread::spawn(move || {
        for line in BufReader::new(source).lines().map_while(Result::ok) {
            lines.lock().expect("not poisoned").push(line);
        }
    });
}
