//! Sends commands to a cluster and prints the replies in order.
//!
//! When a connection breaks, unanswered commands are handled in three ways:
//!
//! - A command that changes nothing is sent again through another node.
//! - An open transaction is lost with the connection.
//! - Any other command is reported as having an unknown outcome. Resending could apply it twice.
//!
//! A node may also refuse a command without effect, because it is full, behind or cut off. Each other
//! node is then tried once, unless that would lose the connection's state or reorder commands.
//!
//! A direct port gets one command at a time, and the session follows each MOVED.

use std::{
    io::Write,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use kv::CommandFlags;
use resp::{Value, encode_request};
use server::config::Address;
use signal_hook::{consts::SIGINT, flag};

use super::{
    line::{self, Command},
    output::{Format, Style},
    text::Colours,
};
use crate::{
    client::{ClientError, Cluster, moved_to},
    failure::Failure,
};

/// The maximum bytes to send before reading replies. More could deadlock both ends.
pub(super) const PIPELINE_BYTES_MAX: usize = 64 << 10;
/// The timeout for finding another node. Any node will do, so it need not cover an election.
const PATIENCE: Duration = Duration::from_millis(1500);
/// Retrying stops after this many consecutive connections break without a reply.
const FRUITLESS_EXCHANGES_MAX: u32 = 10;
/// The most MOVED replies that one command follows.
const REDIRECTS_MAX: u32 = 16;
/// The delay before a repeated redirect, in which the shards learn of a move.
const REDIRECT_PAUSE: Duration = Duration::from_millis(20);
/// On a terminal, a reply this slow is followed by its duration.
const SLOW: Duration = Duration::from_millis(500);
/// Commands without the READONLY flag that change at most the connection's state.
const HARMLESS: &[&str] = &[
    "ping",
    "echo",
    "info",
    "time",
    "command",
    "role",
    "select",
    "hello",
    "auth",
    "cluster",
    "lolwut",
    "readonly",
    "readwrite",
];

/// The codes of errors that another node may not give.
const NODE_ERRORS: [&str; 3] = ["DISKFULL ", "NOQUORUM ", "LOADING "];

pub(super) struct Session {
    cluster: Cluster,
    /// True if the user named one node, and so wants that node's refusals.
    is_for_one_node: bool,
    style: Style,
    /// The time to wait for the reply of a command that does not wait itself. A node answers within its
    /// `request-timeout`, unless it is stopped or cut off.
    reply_timeout: Option<Duration>,
    /// Ctrl-C was pressed while a reply was awaited.
    was_interrupted: bool,
    /// True if any command got an error reply.
    has_failed: bool,
    was_connected: bool,
    /// The current timeout for finding a node. Zero, meaning one attempt, at the start and after a
    /// failed search.
    patience: Duration,
    /// True between MULTI and EXEC or DISCARD on the current connection.
    is_in_transaction: bool,
    /// True if the open transaction has a command, or has failed to queue one.
    has_queued: bool,
    /// The number of consecutive MOVED replies.
    redirect_count: u32,
    /// True if the current connection may have state that a login does not restore, as after WATCH.
    has_state: bool,
    /// Set by Ctrl-C inside `interruptible`. Elsewhere Ctrl-C ends the process.
    interrupted: Arc<AtomicBool>,
    dies_of_interrupt: Arc<AtomicBool>,
    /// The number of consecutive exchanges without a reply.
    fruitless_exchanges: u32,
}

/// The outcome of a command.
pub(super) enum Answer {
    Reply(Value),
    /// No reply arrived. The text explains why.
    Failed(String),
}

impl Session {
    /// Creates a session without connecting.
    pub(super) fn new(
        cluster: Cluster,
        is_for_one_node: bool,
        style: Style,
        reply_timeout: Option<Duration>,
    ) -> Self {
        let interrupted = Arc::new(AtomicBool::new(false));
        let dies_of_interrupt = Arc::new(AtomicBool::new(true));
        // If registration fails, Ctrl-C simply always ends the process.
        let _ = flag::register_conditional_default(SIGINT, Arc::clone(&dies_of_interrupt));
        let _ = flag::register(SIGINT, Arc::clone(&interrupted));
        Self {
            cluster,
            is_for_one_node,
            style,
            reply_timeout,
            was_interrupted: false,
            has_failed: false,
            was_connected: false,
            patience: Duration::ZERO,
            is_in_transaction: false,
            has_queued: false,
            redirect_count: 0,
            has_state: false,
            interrupted,
            dies_of_interrupt,
            fruitless_exchanges: 0,
        }
    }

    /// Returns true if any command got an error reply.
    pub(super) fn has_failed(&self) -> bool {
        self.has_failed
    }

    /// Makes the exit code 1.
    pub(super) fn note_failure(&mut self) {
        self.has_failed = true;
    }

    /// Returns true if Ctrl-C has stopped the last command, and forgets that.
    pub(super) fn take_interruption(&mut self) -> bool {
        std::mem::take(&mut self.was_interrupted)
    }

    /// Returns true if Ctrl-C was pressed, or no node could be reached.
    pub(super) fn has_ended(&self) -> bool {
        self.was_interrupted || self.interrupted.load(Ordering::Relaxed) || self.patience.is_zero()
    }

    pub(super) fn style(&self) -> &Style {
        &self.style
    }

    pub(super) fn colours(&self) -> Colours {
        Colours {
            is_on: self.style.has_colours,
        }
    }

    /// Returns the prompt, such as `127.0.0.1:7001[2](TX)> `.
    pub(super) fn prompt(&self) -> String {
        if self.was_connected && !self.cluster.is_connected() {
            return "not connected> ".to_owned();
        }
        let database = match self.cluster.login().database {
            0 => String::new(),
            number => format!("[{number}]"),
        };
        let transaction = if self.is_in_transaction { "(TX)" } else { "" };
        format!("{}{database}{transaction}> ", self.cluster.address())
    }

    pub(super) fn cluster_mut(&mut self) -> &mut Cluster {
        &mut self.cluster
    }

    /// Fails if no command has tried the node, and it cannot be reached.
    pub(super) fn check_reached(&mut self) -> Result<(), Failure> {
        match self.was_connected || self.has_failed {
            true => Ok(()),
            false => {
                (self.connect()).map_err(|error| Failure::running(self.unreachable_text(&error)))
            }
        }
    }

    /// Connects, and tells the user if the node has changed.
    pub(super) fn connect(&mut self) -> Result<(), ClientError> {
        let before = self.cluster.address().clone();
        if self.was_connected && self.cluster.connection().is_some_and(|one| one.is_closed()) {
            self.lose_connection(&format!("connection to {before} lost: closed by the node"));
        }
        let was_open = self.cluster.is_connected();
        let patience = std::mem::take(&mut self.patience);
        let now = self.cluster.connect(patience)?.address().clone();
        if self.was_connected && !was_open {
            self.notice(&format!("connected to {now}"));
        }
        self.has_state &= was_open;
        self.was_connected = true;
        self.patience = PATIENCE;
        Ok(())
    }

    /// Leaves the current node for `address`, even if that does not answer: later commands are
    /// meant for it. Only nodes of the current cluster get the password.
    pub(super) fn switch_to(&mut self, address: Address) -> Result<(), Failure> {
        if !self.cluster.addresses().contains(&address) {
            let login = self.cluster.login_mut();
            login.user = None;
            if login.password.take().is_some() {
                self.notice(&format!(
                    "{address} is not a known node, so it gets no password: log in with AUTH"
                ));
            }
        }
        if std::mem::take(&mut self.is_in_transaction) {
            self.notice("the transaction was discarded; begin again with MULTI");
        }
        self.cluster.start_over_at(address);
        (self.is_for_one_node, self.patience) = (true, Duration::ZERO);
        match self.connect() {
            Ok(()) => Ok(()),
            Err(error) => self.print_failure(&error.to_string()),
        }
    }

    /// Reports a lost connection and any state lost with it, then switches to another node.
    pub(super) fn lose_connection(&mut self, reason: &str) {
        self.notice(reason);
        if std::mem::take(&mut self.is_in_transaction) {
            self.notice("its transaction was discarded; begin again with MULTI");
        }
        self.cluster.abandon();
    }

    /// Runs `work` with Ctrl-C setting a flag instead of ending the process. Calls may be nested.
    pub(super) fn interruptible<T>(&mut self, work: impl FnOnce(&mut Self, &AtomicBool) -> T) -> T {
        let interrupted = Arc::clone(&self.interrupted);
        if !self.dies_of_interrupt.load(Ordering::Relaxed) {
            return work(self, &interrupted);
        }
        interrupted.store(false, Ordering::Relaxed);
        self.dies_of_interrupt.store(false, Ordering::Relaxed);
        let result = work(self, &interrupted);
        self.dies_of_interrupt.store(true, Ordering::Relaxed);
        self.was_interrupted |= interrupted.swap(false, Ordering::Relaxed);
        result
    }

    /// Sends one command for a tool. An error reply is an error here.
    pub(super) fn ask(&mut self, words: &[&[u8]]) -> Result<Value, String> {
        self.ask_all(&[line::command(words)]).swap_remove(0)
    }

    /// As [`Session::ask`], for commands that are sent together.
    pub(super) fn ask_all(&mut self, commands: &[Command]) -> Vec<Result<Value, String>> {
        let outcome = |answer| match answer {
            Answer::Reply(Value::Error(text)) => Err(String::from_utf8_lossy(&text).into_owned()),
            Answer::Reply(value) => Ok(value),
            Answer::Failed(reason) => Err(reason),
        };
        self.answers(commands).into_iter().map(outcome).collect()
    }

    /// Sends commands together and returns an answer for each. After Ctrl-C the last is a failure.
    pub(super) fn answers(&mut self, commands: &[Command]) -> Vec<Answer> {
        let mut answers: Vec<Option<Answer>> = Vec::new();
        answers.resize_with(commands.len(), || None);
        self.was_interrupted = false;
        let mut left = Vec::new();
        while answers.iter().any(Option::is_none) {
            self.exchange(commands, &mut answers);
            self.reopen_refused(commands, &mut answers, &mut left);
        }
        if self.was_interrupted
            && let Some(last) = answers.last_mut()
        {
            *last = Some(Answer::Failed(ClientError::Interrupted.to_string()));
        }
        answers.into_iter().flatten().collect()
    }

    /// Sends commands together and writes their replies as they come.
    pub(super) fn execute_all(&mut self, commands: Vec<Command>) -> Result<(), Failure> {
        if commands.is_empty() {
            return Ok(());
        }
        self.was_interrupted = false;
        let started = Instant::now();
        let mut answers: Vec<Option<Answer>> = Vec::new();
        answers.resize_with(commands.len(), || None);
        let (mut written, mut left) = (0, Vec::new());
        while written < commands.len() {
            // Never resend a command whose answer has been printed.
            self.exchange(&commands[written..], &mut answers[written..]);
            self.reopen_refused(&commands[written..], &mut answers[written..], &mut left);
            while let Some(Some(answer)) = answers.get_mut(written).map(Option::take) {
                self.print(&commands[written], answer)?;
                written += 1;
            }
        }
        let took = started.elapsed();
        if took >= SLOW && self.style.format == Format::Terminal {
            writeln!(std::io::stdout(), "({:.2}s)", took.as_secs_f64())?;
        }
        std::io::stdout().flush()?;
        Ok(())
    }

    /// Sends all unanswered commands over one connection and reads replies until it fails. The
    /// caller resends the rest. That loop ends when all are answered, no node is reachable, or too
    /// many connections have broken.
    fn exchange(&mut self, commands: &[Command], answers: &mut [Option<Answer>]) {
        let mut open: Vec<usize> = (0..commands.len())
            .filter(|at| answers[*at].is_none())
            .collect();
        if let Err(error) = self.connect() {
            for at in open {
                answers[at] = Some(Answer::Failed(self.unreachable_text(&error)));
            }
            return;
        }
        let open_count = open.len();
        if self.cluster.is_direct() {
            open.truncate(1);
        }
        let is_alone = open.len() == 1;
        let mut requests = Vec::new();
        for at in &open {
            encode_request(&mut requests, &commands[*at]);
        }
        let mut in_transaction = self.is_in_transaction;
        let Some(connection) = self.cluster.connection() else {
            return;
        };
        let mut failure = connection.send(&requests).err();
        let mut waiting = open.into_iter();
        for at in waiting.by_ref() {
            if failure.is_none() {
                match self.receive(&commands[at]) {
                    Ok(value) if is_alone && self.follow_redirect(&value) => return,
                    Ok(value) => {
                        self.note_effect(&commands[at], &value);
                        in_transaction = self.is_in_transaction;
                        answers[at] = Some(Answer::Reply(value));
                        continue;
                    }
                    Err(error) => failure = Some(error),
                }
            }
            if let Some(error) = &failure {
                answers[at] = unanswered(&commands[at], &mut in_transaction, error);
            }
        }
        let Some(error) = failure else { return };
        self.lose_connection(&error.to_string());
        let still_open = answers.iter().filter(|answer| answer.is_none()).count();
        if still_open < open_count {
            self.fruitless_exchanges = 0;
            return;
        }
        self.fruitless_exchanges += 1;
        if self.fruitless_exchanges >= FRUITLESS_EXCHANGES_MAX {
            self.fruitless_exchanges = 0;
            for answer in answers.iter_mut().filter(|answer| answer.is_none()) {
                *answer = Some(Answer::Failed(error.to_string()));
            }
        }
    }

    /// Goes to the node that a MOVED names, unless that would lose the connection's state. Returns true if
    /// the command should be sent again.
    fn follow_redirect(&mut self, reply: &Value) -> bool {
        let count = std::mem::take(&mut self.redirect_count);
        let must_stay = self.has_state || (self.is_in_transaction && self.has_queued);
        let Some(address) = moved_to(reply).filter(|_| !must_stay && count < REDIRECTS_MAX) else {
            return false;
        };
        std::thread::sleep(REDIRECT_PAUSE * count);
        // If the owner does not answer, the session stays where it is, and shows the reply.
        let mut cluster = self.cluster.at(address.clone());
        let is_ready = cluster.connect(PATIENCE).is_ok_and(|connection| {
            let mut begin = || connection.call(&["MULTI"], PATIENCE);
            !self.is_in_transaction || begin().is_ok_and(|reply| reply.is_ok())
        });
        if is_ready {
            (self.cluster, self.redirect_count) = (cluster, count + 1);
            if self.style.format == Format::Terminal {
                self.notice(&format!("redirected to {address}"));
            }
        }
        is_ready
    }

    /// Moves to a node outside of `left` if this one refused the last commands, and clears their
    /// answers so that they are sent again.
    fn reopen_refused(
        &mut self,
        commands: &[Command],
        answers: &mut [Option<Answer>],
        left: &mut Vec<Address>,
    ) {
        let must_stay = self.is_for_one_node || self.is_in_transaction || self.has_state;
        if must_stay || !self.cluster.is_connected() {
            return;
        }
        let Some((first, reason)) = refused_tail(commands, answers) else {
            return;
        };
        let before = self.cluster.address().clone();
        if self.cluster.switch(left) {
            let now = self.cluster.address();
            self.notice(&format!(
                "connected to {now}, because {before} answered {reason}"
            ));
            answers[first..].fill_with(|| None);
        }
    }

    /// Waits for the reply of a command, writing pushed messages that come before it.
    fn receive(&mut self, command: &Command) -> Result<Value, ClientError> {
        let timeout = self.reply_timeout.filter(|_| !is_blocking(command));
        self.interruptible(|session, interrupted| {
            loop {
                let address = session.cluster.address().clone();
                let Some(connection) = session.cluster.connection() else {
                    return Err(ClientError::Lost {
                        address,
                        reason: "closed".into(),
                    });
                };
                match connection.receive(timeout, Some(interrupted))? {
                    Value::Push(elements) if !expects_push(command) => {
                        if session.style.shows_pushes {
                            // A closed output ends the process when the reply itself is written.
                            let _ = session.print_value(&Value::Push(elements));
                        }
                    }
                    value => return Ok(value),
                }
            }
        })
    }

    /// Tracks changes that a command makes to the connection's state.
    fn note_effect(&mut self, command: &Command, reply: &Value) {
        self.has_queued = self.is_in_transaction;
        if reply.as_error().is_some() {
            // EXEC ends the transaction also when it fails.
            if name_of(command) == "exec" {
                self.is_in_transaction = false;
            }
            return;
        }
        let argument = |at: usize| command.get(at).map(|arg| String::from_utf8_lossy(arg));
        let login = self.cluster.login_mut();
        match name_of(command).as_str() {
            "multi" => self.is_in_transaction = true,
            "exec" | "discard" => self.is_in_transaction = false,
            "watch" | "client" => self.has_state = true,
            "select" => {
                login.database = argument(1)
                    .and_then(|number| number.parse().ok())
                    .unwrap_or(0);
            }
            "auth" => {
                login.password = command.last().cloned();
                login.user = (command.len() == 3).then(|| command[1].clone());
            }
            "hello" => {
                if let Some(version) = argument(1) {
                    login.is_resp3 = version == "3";
                }
                self.has_state |= command
                    .iter()
                    .any(|arg| arg.eq_ignore_ascii_case(b"setname"));
                let is_auth = |arg: &Vec<u8>| arg.eq_ignore_ascii_case(b"auth");
                if let Some(at) = command.iter().position(is_auth) {
                    login.user = command.get(at + 1).cloned();
                    login.password = command.get(at + 2).cloned();
                }
            }
            "reset" => {
                (self.is_in_transaction, self.has_state) = (false, false);
                login.is_resp3 = false;
                login.database = 0;
            }
            _ => {}
        }
    }

    fn print(&mut self, command: &Command, answer: Answer) -> Result<(), Failure> {
        let is_plain = matches!(self.style.format, Format::Terminal | Format::Raw);
        match answer {
            Answer::Reply(Value::Bulk(text)) if is_plain && replies_text(command) => {
                std::io::stdout().write_all(&text)?;
                Ok(())
            }
            Answer::Reply(value) => self.print_value(&value),
            Answer::Failed(reason) => self.print_failure(&reason),
        }
    }

    /// Writes a reply to standard output.
    pub(super) fn print_value(&mut self, value: &Value) -> Result<(), Failure> {
        self.has_failed |= value.as_error().is_some();
        let out = self.style.render(value);
        let colours = self.colours();
        let painted = match value {
            Value::Error(_) => colours.error(&out),
            Value::Null | Value::NullArray => colours.faint(&out),
            _ => out,
        };
        std::io::stdout().write_all(&painted)?;
        Ok(())
    }

    /// Prints the reason for a missing reply.
    pub(super) fn print_failure(&mut self, reason: &str) -> Result<(), Failure> {
        if self.style.has_failures_apart {
            self.has_failed = true;
            eprintln!("quorate: {reason}");
            return Ok(());
        }
        self.print_value(&Value::Error(reason.as_bytes().to_vec()))
    }

    /// Prints a notice to standard error.
    pub(super) fn notice(&self, line: &str) {
        std::io::stdout().flush().ok();
        eprintln!("{}", self.colours().notice(line));
    }

    /// Returns the message for an unreachable cluster. No command was sent.
    pub(super) fn unreachable_text(&self, error: &ClientError) -> String {
        let advice = match (error, self.was_connected, self.cluster.addresses().len()) {
            (ClientError::Unreachable { .. }, false, 1) => {
                "; name a node with --cluster HOST:PORT (`quorate dev` listens on 127.0.0.1:7001)"
            }
            (ClientError::Unreachable { .. }, _, 2..) => "; no other node can be reached",
            (ClientError::TimedOut { .. } | ClientError::Lost { .. }, _, 2..) => {
                "; no other node answers"
            }
            _ => "",
        };
        format!("{error}{advice}")
    }
}

/// Decides the outcome of an unanswered command. Returns `None` if it should be sent again.
fn unanswered(command: &Command, in_transaction: &mut bool, error: &ClientError) -> Option<Answer> {
    let name = name_of(command);
    let shown = name.to_ascii_uppercase();
    let was_in_transaction = *in_transaction;
    match name.as_str() {
        "multi" => *in_transaction = true,
        "exec" | "discard" => *in_transaction = false,
        _ => {}
    }
    if was_in_transaction || name == "multi" {
        return Some(Answer::Failed(match name.as_str() {
            "exec" => format!("UNCERTAIN {shown} may or may not have taken effect: {error}"),
            _ => format!("{shown} had no effect: the transaction ended with its connection"),
        }));
    }
    if matches!(error, ClientError::Interrupted) {
        return Some(Answer::Failed(match is_repeatable(command) {
            true => "interrupted".to_owned(),
            false => format!("UNCERTAIN {shown} may or may not take effect: interrupted"),
        }));
    }
    if is_repeatable(command) {
        return None;
    }
    Some(Answer::Failed(format!(
        "UNCERTAIN {shown} may or may not have taken effect: {error}"
    )))
}

/// Finds the first refused command from which all can be sent again in order. Returns its position
/// and the error's code.
fn refused_tail(commands: &[Command], answers: &[Option<Answer>]) -> Option<(usize, &'static str)> {
    let mut first = None;
    for (at, (command, answer)) in commands.iter().zip(answers).enumerate().rev() {
        match (name_of(command).as_str(), answer.as_ref().and_then(refusal)) {
            // EXEC needs its transaction. The others change the login of the commands before them.
            ("exec" | "select" | "auth" | "hello", _) => break,
            (_, Some(code)) => first = Some((at, code)),
            _ if is_repeatable(command) => {}
            _ => break,
        }
    }
    first
}

/// Returns the code of an error by which a node says that it did nothing.
fn refusal(answer: &Answer) -> Option<&'static str> {
    let Answer::Reply(Value::Error(text)) = answer else {
        return None;
    };
    let text = String::from_utf8_lossy(text);
    let code = NODE_ERRORS
        .into_iter()
        .find(|code| text.starts_with(code))?;
    // The code alone is not enough, because a script can return any code after it has written.
    text.contains(", nothing was ").then(|| code.trim_end())
}

/// Returns true if the command is safe to send twice.
fn is_repeatable(command: &Command) -> bool {
    let name = name_of(command);
    if HARMLESS.contains(&name.as_str()) {
        return true;
    }
    spec_of(command).is_some_and(|spec| spec.flags.contains(CommandFlags::READONLY))
}

fn is_blocking(command: &Command) -> bool {
    spec_of(command).is_some_and(|spec| spec.flags.contains(CommandFlags::BLOCKING))
        || matches!(name_of(command).as_str(), "wait" | "waitaof")
}

/// Returns true if the reply is multi-line text, which redis-cli prints unquoted.
fn replies_text(command: &Command) -> bool {
    let name = spec_of(command).map(kv::CommandSpec::full_name);
    matches!(
        name.as_deref(),
        Some(
            "info"
                | "lolwut"
                | "client|info"
                | "client|list"
                | "cluster|info"
                | "cluster|nodes"
                | "latency|doctor"
                | "latency|graph"
                | "memory|doctor"
                | "memory|malloc-stats"
        )
    )
}

/// Returns true if the command's reply is a push in RESP3.
fn expects_push(command: &Command) -> bool {
    name_of(command).ends_with("subscribe")
}

fn spec_of(command: &Command) -> Option<&'static kv::CommandSpec> {
    let spec = gateway::COMMANDS.lookup(&command[0])?;
    let subcommand = command.get(1).and_then(|name| spec.subcommand(name));
    Some(subcommand.unwrap_or(spec))
}

fn name_of(command: &Command) -> String {
    String::from_utf8_lossy(&command[0]).to_ascii_lowercase()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn command(line: &str) -> Command {
        line.split(' ')
            .map(|word| word.as_bytes().to_vec())
            .collect()
    }

    fn lost() -> ClientError {
        ClientError::Lost {
            address: Address::new("127.0.0.1", 1),
            reason: "closed".into(),
        }
    }

    fn fate(line: &str, in_transaction: bool) -> Option<String> {
        let mut in_transaction = in_transaction;
        match unanswered(&command(line), &mut in_transaction, &lost()) {
            None => None,
            Some(Answer::Failed(text)) => Some(text),
            Some(Answer::Reply(_)) => panic!("a reply out of nowhere"),
        }
    }

    #[test]
    fn reads_are_repeated_and_writes_are_not() {
        assert_eq!(fate("GET k", false), None);
        assert_eq!(fate("ping", false), None);
        let text = fate("SET k v", false).expect("not repeated");
        assert_eq!(
            text,
            "UNCERTAIN SET may or may not have taken effect: connection to 127.0.0.1:1 lost: closed"
        );
        assert!(fate("no-such-command", false).is_some());
    }

    #[test]
    fn a_transaction_ends_with_its_connection() {
        let text = fate("GET k", true).expect("not repeated");
        assert_eq!(
            text,
            "GET had no effect: the transaction ended with its connection"
        );
        assert!(
            fate("EXEC", true)
                .expect("unknown")
                .starts_with("UNCERTAIN EXEC")
        );
    }
}
