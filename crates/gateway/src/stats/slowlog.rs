//! The logs of slow commands, large requests and large replies: SLOWLOG and COMMANDLOG.
//!
//! As in Redis, only a command's execution counts. So neither the commands that wait behind a slow one,
//! nor slow disks and links, push it out.

use std::collections::VecDeque;
use std::ops::Range;

use bytes::Bytes;
use kv::number::parse_integer;
use kv::{CommandFlags, CommandTable};

use crate::connection::Connection;
use crate::settings::{LogLimits, Settings};

/// The most arguments kept of a command; Redis's SLOWLOG_ENTRY_MAX_ARGC.
pub(crate) const ARGUMENTS_MAX: usize = 32;

/// The most bytes kept of an argument; Redis's SLOWLOG_ENTRY_MAX_STRING.
const ARGUMENT_BYTES_MAX: usize = 128;
const NAME_BYTES_MAX: usize = 1 << 10;

/// The most bytes that RESP adds to an argument or to a request.
const FRAME_BYTES_MAX: usize = 16;

const SECRET_PARAMETERS: [&str; 3] = ["masterauth", "masteruser", "requirepass"];

/// The reason for which a command is logged. Each has its own log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LogKind {
    Slow,
    LargeRequest,
    LargeReply,
}

/// A command that has been answered.
pub(crate) struct Call<'a> {
    pub(crate) args: &'a [&'a [u8]],
    /// The time of its execution.
    pub(crate) duration_us: u64,
    pub(crate) reply_bytes: usize,
    pub(crate) has_failed: bool,
}

impl Call<'_> {
    /// Returns false if the command certainly belongs in no log.
    #[inline]
    pub(crate) fn may_be_logged(&self, settings: &Settings) -> bool {
        let framed = self.args.iter().map(|arg| arg.len() + FRAME_BYTES_MAX);
        let request_bytes_max = FRAME_BYTES_MAX + framed.sum::<usize>();
        settings.slow_log.is_reached_by(self.duration_us)
            | settings.request_log.is_reached_by(request_bytes_max as u64)
            | settings.reply_log.is_reached_by(self.reply_bytes as u64)
    }

    /// Returns the size of the request in RESP.
    fn request_bytes(&self) -> usize {
        let header =
            |number: usize| "*\r\n".len() + 1 + number.checked_ilog10().unwrap_or(0) as usize;
        let arguments = self
            .args
            .iter()
            .map(|arg| header(arg.len()) + arg.len() + "\r\n".len());
        header(self.args.len()) + arguments.sum::<usize>()
    }
}

/// The logs of this node, by [`LogKind`].
#[derive(Debug, Default)]
pub(crate) struct CommandLogs([Log; 3]);

#[derive(Debug, Default)]
struct Log {
    /// The latest is in front.
    entries: VecDeque<LogEntry>,
    next_id: i64,
}

/// A logged command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LogEntry {
    /// An increasing id, which a RESET does not reset.
    pub(crate) id: i64,
    /// The time of the reply, in Unix milliseconds.
    pub(crate) wall_ms: u64,
    /// Microseconds or bytes.
    pub(crate) amount: u64,
    /// The arguments, shortened and with secrets redacted.
    pub(crate) args: Vec<Bytes>,
    pub(crate) client_addr: String,
    pub(crate) client_name: Bytes,
}

impl CommandLogs {
    /// Adds a command to each log whose threshold it reaches.
    #[cold]
    pub(crate) fn record(
        &mut self,
        commands: &CommandTable,
        settings: &Settings,
        connection: &Connection,
        wall_ms: u64,
        call: &Call<'_>,
    ) {
        let spec = commands.lookup_request(call.args);
        if spec.is_some_and(|spec| spec.flags.contains(CommandFlags::SKIP_SLOWLOG)) {
            return;
        }
        let amounts = [
            call.duration_us,
            call.request_bytes() as u64,
            call.reply_bytes as u64,
        ];
        for ((log, limits), amount) in self.with_limits(settings).zip(amounts) {
            if limits.is_reached_by(amount) && limits.entries_max > 0 {
                log.push(
                    limits,
                    client_of(connection),
                    (wall_ms, amount),
                    shortened(call.args, call.has_failed),
                );
            }
        }
    }

    /// Adds a [`shortened`] command to the slow log alone, if it reaches the threshold.
    pub(crate) fn record_slow(
        &mut self,
        settings: &Settings,
        client: (String, Bytes),
        (wall_ms, duration_us): (u64, u64),
        args: Vec<Bytes>,
    ) {
        if settings.slow_log.is_reached_by(duration_us) {
            self.0[LogKind::Slow as usize].push(
                settings.slow_log,
                client,
                (wall_ms, duration_us),
                args,
            );
        }
    }

    pub(crate) fn clear(&mut self, kind: LogKind) {
        self.0[kind as usize].entries.clear();
    }

    /// Forgets the oldest entries beyond new limits.
    pub(crate) fn truncate(&mut self, settings: &Settings) {
        for (log, limits) in self.with_limits(settings) {
            log.entries.truncate(limits.entries_max);
        }
    }

    /// Returns the entries of one log, the latest first.
    pub(crate) fn entries(&self, kind: LogKind) -> impl ExactSizeIterator<Item = &LogEntry> {
        self.0[kind as usize].entries.iter()
    }

    fn with_limits(&mut self, settings: &Settings) -> impl Iterator<Item = (&mut Log, LogLimits)> {
        let limits = [settings.slow_log, settings.request_log, settings.reply_log];
        self.0.iter_mut().zip(limits)
    }
}

impl Log {
    fn push(
        &mut self,
        limits: LogLimits,
        (client_addr, client_name): (String, Bytes),
        (wall_ms, amount): (u64, u64),
        args: Vec<Bytes>,
    ) {
        self.entries.push_front(LogEntry {
            id: self.next_id,
            wall_ms,
            amount,
            args,
            client_addr,
            client_name,
        });
        self.next_id += 1;
        self.entries.truncate(limits.entries_max);
    }
}

/// Returns the address and the name of a client. An entry outlives its client, so a long name is cut.
pub(crate) fn client_of(connection: &Connection) -> (String, Bytes) {
    let name = connection.name.bytes();
    let name = Bytes::copy_from_slice(&name[..name.len().min(NAME_BYTES_MAX)]);
    (connection.info.peer_addr.clone(), name)
}

/// Returns the argument that stands for the last `count` of a long command.
fn omission(count: usize) -> String {
    format!("... ({count} more arguments)")
}

/// Shortens a command to 32 arguments of 128 bytes, and notes how much was omitted.
pub(crate) fn shortened(args: &[&[u8]], has_failed: bool) -> Vec<Bytes> {
    let secrets = match has_failed && sets_parameters(args) {
        // Any word may be the value of a misspelt `requirepass`.
        true => 2..args.len(),
        false => secret_arguments(args),
    };
    let kept = if args.len() > ARGUMENTS_MAX {
        ARGUMENTS_MAX - 1
    } else {
        args.len()
    };
    let mut shortened: Vec<Bytes> = args[..kept]
        .iter()
        .enumerate()
        .map(|(place, arg)| match secrets.contains(&place) {
            true => Bytes::from_static(b"(redacted)"),
            false => shortened_argument(arg),
        })
        .collect();
    if kept < args.len() {
        shortened.push(omission(args.len() - kept).into());
    }
    shortened
}

fn shortened_argument(arg: &[u8]) -> Bytes {
    if arg.len() <= ARGUMENT_BYTES_MAX {
        return Bytes::copy_from_slice(arg);
    }
    let mut text = arg[..ARGUMENT_BYTES_MAX].to_vec();
    let more = format!("... ({} more bytes)", arg.len() - ARGUMENT_BYTES_MAX);
    text.extend_from_slice(more.as_bytes());
    Bytes::from(text)
}

/// Returns the indexes of the user names and passwords that must be redacted. In a malformed request, they
/// include every word that may be a misplaced password.
pub(crate) fn secret_arguments(args: &[&[u8]]) -> Range<usize> {
    let is = |place: usize, word: &str| is_word(args, place, word);
    let is_number = |place: usize| args.get(place).is_none_or(|it| parse_integer(it).is_some());
    let has_plain_host = || args.get(1).is_none_or(|host| !host.contains(&b'@'));
    match () {
        () if is(0, "hello") && is_number(1) => secret_options(args, 2, 2),
        () if is(0, "migrate") && [2, 4, 5].into_iter().all(is_number) && has_plain_host() => {
            secret_options(args, 6, 1)
        }
        () if is(0, "auth") || is(0, "hello") || is(0, "migrate") => 1..args.len(),
        () if sets_parameters(args) => secret_parameters(args),
        () if is(0, "acl") && is(1, "setuser") => 2..args.len(),
        () => 0..0,
    }
}

/// Walks the options of HELLO or MIGRATE from `place` on. Their option AUTH has `login_count` values.
fn secret_options(args: &[&[u8]], mut place: usize, login_count: usize) -> Range<usize> {
    let (mut start, mut end, mut has_keys) = (None, 0, false);
    while place < args.len() {
        let is = |word: &str| is_word(args, place, word);
        has_keys |= is("keys");
        let value_count = match () {
            () if is("auth") && !has_keys => login_count,
            () if is("auth") || is("auth2") => 2,
            () if has_keys || is("copy") || is("replace") => 0,
            () if is("setname") => 1,
            () => return start.unwrap_or(place)..args.len(),
        };
        if is("auth") || is("auth2") {
            (start, end) = (start.or(Some(place + 1)), place + 1 + value_count);
        }
        place += 1 + value_count;
    }
    start.unwrap_or(0)..end
}

fn sets_parameters(args: &[&[u8]]) -> bool {
    (is_word(args, 0, "config") || is_word(args, 0, "quorate")) && is_word(args, 1, "set")
}

/// Returns the range from the first secret value of CONFIG SET to the last.
fn secret_parameters(args: &[&[u8]]) -> Range<usize> {
    let is_secret = |place: &usize| SECRET_PARAMETERS.iter().any(|it| is_word(args, *place, it));
    let names = (2..args.len()).step_by(2).filter(is_secret);
    let values = names.map(|place| place + 1..place + 2);
    let all = values.reduce(|all, next| all.start..next.end);
    all.unwrap_or_default()
}

fn is_word(args: &[&[u8]], place: usize, word: &str) -> bool {
    let arg = args.get(place);
    arg.is_some_and(|arg| arg.eq_ignore_ascii_case(word.as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(args: &[&str]) -> Vec<String> {
        let args: Vec<&[u8]> = args.iter().map(|arg| arg.as_bytes()).collect();
        shortened(&args, false)
            .iter()
            .map(|arg| String::from_utf8_lossy(arg).into_owned())
            .collect()
    }

    #[test]
    fn long_commands_are_cut_as_redis_does() {
        let long = "a".repeat(159);
        let expected = format!("{}... (31 more bytes)", "a".repeat(128));
        assert_eq!(texts(&["PING", &long]), ["PING", &expected]);
        let many = vec!["x"; 41];
        let kept = texts(&many);
        assert_eq!(kept.len(), 32);
        assert_eq!(kept[31], "... (10 more arguments)");
        assert_eq!(texts(&["x"; 32]).len(), 32);
    }

    #[test]
    fn secrets_are_not_kept() {
        assert_eq!(
            texts(&["AUTH", "a", "b"]),
            ["AUTH", "(redacted)", "(redacted)"]
        );
        assert_eq!(
            texts(&["hello", "3", "AUTH", "a", "b", "SETNAME", "c"]),
            [
                "hello",
                "3",
                "AUTH",
                "(redacted)",
                "(redacted)",
                "SETNAME",
                "c"
            ]
        );
        assert_eq!(
            texts(&["CONFIG", "SET", "timeout", "1", "requirepass", "x"]),
            ["CONFIG", "SET", "timeout", "1", "requirepass", "(redacted)"]
        );
        assert_eq!(texts(&["GET", "auth"]), ["GET", "auth"]);
    }
}
