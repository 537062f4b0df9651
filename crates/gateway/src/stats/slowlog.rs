//! The slow log.
//!
//! Redis measures only a command's execution. Quorate measures from arrival to reply, because
//! waiting for a majority's disks is the usual cause of delay.

use std::collections::VecDeque;

use bytes::Bytes;
use kv::{CommandFlags, CommandTable};

use crate::session::Session;
use crate::settings::Settings;

/// The most arguments kept of a command; Redis's SLOWLOG_ENTRY_MAX_ARGC.
pub(crate) const ARGUMENTS_MAX: usize = 32;

/// The most bytes kept of an argument; Redis's SLOWLOG_ENTRY_MAX_STRING.
const ARGUMENT_BYTES_MAX: usize = 128;

/// The latest slow commands of this node, the latest in front.
#[derive(Debug, Default)]
pub(crate) struct Slowlog {
    entries: VecDeque<SlowEntry>,
    next_id: i64,
}

/// A slow command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SlowEntry {
    /// An increasing id, which SLOWLOG RESET does not reset.
    pub(crate) id: i64,
    /// The time of the reply, in Unix milliseconds.
    pub(crate) wall_ms: u64,
    pub(crate) duration_us: u64,
    /// The arguments, shortened and with secrets redacted.
    pub(crate) args: Vec<Bytes>,
    pub(crate) client_addr: String,
    pub(crate) client_name: Bytes,
}

impl Slowlog {
    /// Adds a command if it was slow.
    pub(crate) fn record(
        &mut self,
        commands: &CommandTable,
        settings: &Settings,
        session: &Session,
        wall_ms: u64,
        duration_us: u64,
        args: &[&[u8]],
    ) {
        let threshold = settings.slowlog_slower_than_us;
        if threshold < 0 || duration_us < threshold as u64 || settings.slowlog_entries_max == 0 {
            return;
        }
        let spec = commands.lookup_request(args);
        if spec.is_some_and(|spec| spec.flags.contains(CommandFlags::SKIP_SLOWLOG)) {
            return;
        }
        self.entries.push_front(SlowEntry {
            id: self.next_id,
            wall_ms,
            duration_us,
            args: shortened(args),
            client_addr: session.info.peer_addr.clone(),
            client_name: session.name.bytes().clone(),
        });
        self.next_id += 1;
        self.entries.truncate(settings.slowlog_entries_max);
    }

    /// The entries, the latest first.
    pub(crate) fn entries(&self) -> impl ExactSizeIterator<Item = &SlowEntry> {
        self.entries.iter()
    }

    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(crate) fn clear(&mut self) {
        self.entries.clear();
    }

    /// Forgets the oldest beyond a new limit.
    pub(crate) fn truncate(&mut self, entries_max: usize) {
        self.entries.truncate(entries_max);
    }
}

/// Returns the argument that stands for the last `count` of a long command.
fn omission(count: usize) -> String {
    format!("... ({count} more arguments)")
}

/// Shortens a command to 32 arguments of 128 bytes, and notes how much was omitted.
fn shortened(args: &[&[u8]]) -> Vec<Bytes> {
    let secrets = secret_arguments(args);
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

/// Returns the indexes of the user names and passwords that must be redacted.
pub(crate) fn secret_arguments(args: &[&[u8]]) -> std::ops::Range<usize> {
    let is = |place: usize, word: &str| {
        args.get(place)
            .is_some_and(|arg| arg.eq_ignore_ascii_case(word.as_bytes()))
    };
    if is(0, "auth") {
        return 1..args.len();
    }
    if is(0, "migrate") {
        let mut logins = (6..args.len()).filter(|&place| is(place, "auth") || is(place, "auth2"));
        return logins.next().map_or(0..0, |first| {
            let last = logins.next_back().unwrap_or(first);
            first + 1..(last + 2 + usize::from(is(last, "auth2"))).min(args.len())
        });
    }
    if is(0, "hello") {
        let auth = (2..args.len()).find(|&place| is(place, "auth"));
        return auth.map_or(0..0, |place| place + 1..(place + 3).min(args.len()));
    }
    if (is(0, "config") || is(0, "quorate")) && is(1, "set") {
        if (2..args.len()).any(|place| is(place, "masterauth")) {
            return 3..args.len();
        }
        let name = (2..args.len())
            .step_by(2)
            .find(|&place| is(place, "requirepass"));
        return name.map_or(0..0, |place| place + 1..(place + 2).min(args.len()));
    }
    if is(0, "acl") && is(1, "setuser") {
        return 2..args.len();
    }
    0..0
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(args: &[&str]) -> Vec<String> {
        let args: Vec<&[u8]> = args.iter().map(|arg| arg.as_bytes()).collect();
        shortened(&args)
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
