//! Parses a line into a Redis command or a plain word.
//!
//! [`PLAIN_WORDS`] lists the plain words. Only `quit` is also a Redis command, with the same
//! meaning.

use std::io;

use server::config::{Address, text_file::MARK};

/// A word that is not a Redis command.
pub(super) struct PlainWord {
    pub(super) name: &'static str,
    pub(super) arguments: &'static str,
    pub(super) summary: &'static str,
}

/// The plain words, for completion, hints and help.
pub(super) const PLAIN_WORDS: &[PlainWord] = &[
    PlainWord {
        name: "put",
        arguments: "key value",
        summary: "Set a key (SET)",
    },
    PlainWord {
        name: "delete",
        arguments: "key [key ...]",
        summary: "Delete keys (DEL)",
    },
    PlainWord {
        name: "list",
        arguments: "[prefix]",
        summary: "List keys (SCAN)",
    },
    PlainWord {
        name: "connect",
        arguments: "host port",
        summary: "Switch to another node",
    },
    PlainWord {
        name: "clear",
        arguments: "",
        summary: "Clear the screen",
    },
    PlainWord {
        name: "help",
        arguments: "[command]",
        summary: "Explain a command",
    },
    PlainWord {
        name: "quit",
        arguments: "",
        summary: "Leave",
    },
];

/// A command with its arguments, the name first. Invariant: not empty.
pub(super) type Command = Vec<Vec<u8>>;

pub(super) fn command(words: &[&[u8]]) -> Command {
    words.iter().map(|word| word.to_vec()).collect()
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Line {
    Empty,
    /// An invalid line, with the reason.
    Wrong(String),
    /// A command for the cluster, answered by one reply.
    Command(Command),
    /// A command with the number of times to send it, which is at least 1.
    Repeated(i64, Command),
    /// A command that streams messages until it is interrupted.
    Subscription(Command),
    /// Lists the keys with a prefix.
    List(Vec<u8>),
    /// Shows help on a topic, or general help.
    Help(Vec<String>),
    Connect(Address),
    Clear,
    Quit,
}

impl Line {
    /// Reads a line as redis-cli does: with its quotes, and with a count before the command.
    pub(super) fn parse(line: &[u8]) -> Self {
        let Ok(mut args) = resp::split_args(line) else {
            return Self::Wrong("Invalid argument(s): quotes do not match".into());
        };
        let count = args.first().filter(|_| args.len() > 1);
        let Some(count) = count.and_then(|word| str::from_utf8(word).ok()?.parse().ok()) else {
            return Self::of_args(args);
        };
        match Self::of_args(args.split_off(1)) {
            _ if count < 1 => Self::Wrong("a repeat count is 1 or more: 5 INCR visits".into()),
            Self::Command(command) => Self::Repeated(count, command),
            once => once,
        }
    }

    /// Interprets arguments that are already split.
    pub(super) fn of_args(mut args: Vec<Vec<u8>>) -> Self {
        let Some(word) = args.first() else {
            return Self::Empty;
        };
        let word = String::from_utf8_lossy(word).to_ascii_lowercase();
        match (word.as_str(), args.len()) {
            ("quit" | "exit", 1) => Self::Quit,
            ("clear", 1) => Self::Clear,
            ("connect", _) => address_of(&args[1..]).map_or_else(
                || Self::Wrong("connect takes a host and a port: connect HOST PORT".into()),
                Self::Connect,
            ),
            ("put", 3) => Self::Command(renamed(args, "SET")),
            ("put", _) => Self::Wrong("put takes a key and a value: put KEY VALUE".into()),
            ("delete", 2..) => Self::Command(renamed(args, "DEL")),
            ("delete", _) => Self::Wrong("delete takes keys: delete KEY [KEY ...]".into()),
            ("list", 1) => Self::List(Vec::new()),
            ("list", 2) => Self::List(args.swap_remove(1)),
            ("list", _) => Self::Wrong("list takes one prefix at most: list [PREFIX]".into()),
            ("help" | "?", _) => Self::Help(
                args[1..]
                    .iter()
                    .map(|arg| String::from_utf8_lossy(arg).into_owned())
                    .collect(),
            ),
            ("subscribe" | "psubscribe" | "ssubscribe", 2..) | ("monitor", 1) => {
                Self::Subscription(args)
            }
            _ => Self::Command(args),
        }
    }
}

/// Removes the byte order mark before a line of input. Commands and scripts may hold any bytes, so
/// they need not be UTF-8.
///
/// # Errors
/// If the line is in UTF-16.
pub(super) fn without_mark(text: &[u8]) -> io::Result<&[u8]> {
    match text {
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] | [0, ..] | [_, 0, ..] => {
            Err(io::Error::other("the file is in UTF-16: save it as UTF-8"))
        }
        _ => Ok(text.strip_prefix(MARK.as_bytes()).unwrap_or(text)),
    }
}

/// Like [`without_mark`], for a text that begins with a command.
///
/// # Errors
/// Also if a bare carriage return ends the command, because the next one would become its arguments.
/// One between quotes is data, and one at the end of the text may be the half of a CRLF.
pub(super) fn check_command(text: &[u8]) -> io::Result<&[u8]> {
    let text = without_mark(text)?;
    let mut line = with_quoting(text).take_while(|(at, _)| text[*at] != b'\n');
    let is_bare =
        |at: usize| text[at] == b'\r' && !matches!(text.get(at + 1), None | Some(b'\r' | b'\n'));
    match !text.starts_with(b"*") && line.any(|(at, is_quoted)| !is_quoted && is_bare(at)) {
        true => Err(io::Error::other(
            "a line has a carriage return in it: end all lines with LF or CRLF",
        )),
        false => Ok(text),
    }
}

/// Splits a pasted text into its lines. A line break between quotes is data, as in a script.
pub(super) fn split_pasted(text: &str) -> impl Iterator<Item = &str> {
    let bytes = text.as_bytes();
    let breaks = with_quoting(bytes).filter(|(at, is_quoted)| !is_quoted && bytes[*at] == b'\n');
    let ends = breaks.map(|(at, _)| at).chain([text.len()]);
    let mut start = 0;
    ends.map(move |end| &text[std::mem::replace(&mut start, end + 1)..end])
}

/// Returns the place of each byte, and true if a quote is open after it.
fn with_quoting(text: &[u8]) -> impl Iterator<Item = (usize, bool)> {
    let (mut quote, mut is_escaped, mut is_within_word) = (None, false, false);
    text.iter().enumerate().map(move |(at, &byte)| {
        match (byte, quote) {
            _ if std::mem::take(&mut is_escaped) => {}
            (b'\\', Some(open)) => is_escaped = open == b'"' || text.get(at + 1) == Some(&open),
            (b'"' | b'\'', None) => {
                quote = Some(byte);
                is_within_word = text[..at]
                    .last()
                    .is_some_and(|it| !it.is_ascii_whitespace());
            }
            // An apostrophe, as in "it's", must not swallow the next lines.
            (b'\n', _) if is_within_word => quote = None,
            (_, Some(open)) if byte == open => quote = None,
            _ => {}
        }
        (at, quote.is_some())
    })
}

/// Reads `HOST PORT` or `HOST:PORT`.
fn address_of(words: &[Vec<u8>]) -> Option<Address> {
    let text = |word| str::from_utf8(word).ok();
    match words {
        [address] => text(address)?.parse().ok(),
        [host, port] => {
            // Parsing checks the host.
            let address = Address::new(text(host)?, text(port)?.parse().ok()?);
            address.to_string().parse().ok()
        }
        _ => None,
    }
}

fn renamed(mut args: Vec<Vec<u8>>, name: &str) -> Command {
    args[0] = name.as_bytes().to_vec();
    args
}

/// The SCAN pattern of keys that begin with `prefix`.
pub(super) fn prefix_pattern(prefix: &[u8]) -> Vec<u8> {
    let mut pattern = Vec::with_capacity(prefix.len() + 1);
    for byte in prefix {
        if b"*?[]\\^-".contains(byte) {
            pattern.push(b'\\');
        }
        pattern.push(*byte);
    }
    pattern.push(b'*');
    pattern
}

#[cfg(test)]
mod tests {
    use super::*;

    fn command(words: &[&str]) -> Line {
        Line::Command(words.iter().map(|word| word.as_bytes().to_vec()).collect())
    }

    #[test]
    fn only_a_quote_that_begins_a_word_joins_pasted_lines() {
        let lines = ["# it's time", "EVAL 'return\n1' 0", "DEL a", "# that's all"];
        assert_eq!(Vec::from_iter(split_pasted(&lines.join("\n"))), lines);
    }

    #[test]
    fn plain_words_become_commands() {
        assert_eq!(Line::parse(b"put k \"a b\""), command(&["SET", "k", "a b"]));
        assert_eq!(Line::parse(b"DELETE a b"), command(&["DEL", "a", "b"]));
        assert_eq!(Line::parse(b"list user:"), Line::List(b"user:".to_vec()));
        assert_eq!(Line::parse(b"help set"), Line::Help(vec!["set".into()]));
        assert_eq!(Line::parse(b"quit"), Line::Quit);
        assert!(matches!(Line::parse(b"put k"), Line::Wrong(_)));
    }

    #[test]
    fn everything_else_is_left_as_it_was_typed() {
        assert_eq!(Line::parse(b"  "), Line::Empty);
        assert_eq!(Line::parse(b"GeT k"), command(&["GeT", "k"]));
        assert_eq!(Line::parse(b"quit now"), command(&["quit", "now"]));
        assert!(matches!(Line::parse(b"subscribe c"), Line::Subscription(_)));
        assert!(matches!(Line::parse(b"get \"x"), Line::Wrong(_)));
    }

    #[test]
    fn a_prefix_matches_only_itself() {
        assert_eq!(prefix_pattern(b"a*b["), b"a\\*b\\[*");
        assert_eq!(prefix_pattern(b""), b"*");
    }
}
