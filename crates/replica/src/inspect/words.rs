//! Describes logged commands for people.

use std::borrow::Cow;
use std::fmt;

use gateway::COMMANDS;
use kv::users::CHANGE;
use kv::{CommandId, SHARD_COMMON, WAIT_NOTE, WaitNote};
use shards::common::Entry;

use super::{BatchRecord, LoggedCommand, Remark};

/// The most arguments of a command, and the most commands of a transaction, that a line shows.
const ITEMS_SHOWN: usize = 16;
/// The most bytes of an argument that a line shows.
const BYTES_SHOWN: usize = 80;

impl<'a> LoggedCommand<'a> {
    /// Returns the name in upper case, such as `SET` or `ACL SETUSER`.
    pub fn name(&self) -> String {
        if self.id == WAIT_NOTE {
            return "WAIT-NOTE".to_owned();
        }
        let spec = match self.id == CHANGE.id {
            true => COMMANDS.lookup_request(&self.args).or(Some(&CHANGE)),
            false => COMMANDS.by_id(self.id),
        };
        match spec {
            Some(spec) => spec.full_name().replace('|', " ").to_ascii_uppercase(),
            None => format!("UNKNOWN-{}", self.id.0),
        }
    }

    /// Returns the keys that the arguments name.
    pub fn keys(&self) -> Vec<&'a [u8]> {
        let spec = COMMANDS.by_id(self.id);
        let places = spec.and_then(|spec| kv::command_keys(spec, &self.args).ok());
        let places = places.unwrap_or_default().into_iter();
        places.filter_map(|at| self.args.get(at).copied()).collect()
    }

    /// Returns the arguments after the name. Digests of passwords are left out.
    pub fn arguments(&self) -> Vec<Cow<'a, [u8]>> {
        let name = self.name();
        let words = self.args.iter().map(|arg| Cow::Borrowed(*arg));
        if self.id == WAIT_NOTE {
            let text = WaitNote::of_args(&self.args).map_or("unknown".to_owned(), note_text);
            return Vec::from_iter(text.split(' ').map(|word| Cow::Owned(word.into())));
        }
        if self.id == SHARD_COMMON.id {
            let entry = self.args.last().and_then(|bytes| Entry::decode(bytes));
            return common_words(entry).into_iter().map(Cow::Owned).collect();
        }
        let words = words.skip(name.split(' ').count());
        let is_password = |word: &&[u8]| word.eq_ignore_ascii_case(b"masterauth");
        if name == "QUORATE SET" && self.args.iter().any(is_password) {
            return vec![Cow::Borrowed(b"masterauth"), Cow::Borrowed(b"(redacted)")];
        }
        if self.id != CHANGE.id || name == "ACL DELUSER" {
            return words.collect();
        }
        let shown = usize::from(!self.is_of_node() && name != "ACL LOAD");
        let hidden = Cow::Borrowed(&b"(redacted)"[..]);
        words.take(shown).chain([hidden]).collect()
    }

    /// Returns true if a node wrote the command by itself: about waits, its files or its settings.
    pub fn is_of_node(&self) -> bool {
        let name = self.args.first().copied().unwrap_or_default();
        self.id == WAIT_NOTE || name.is_empty() || (self.id == CHANGE.id && name == b"node")
    }
}

/// Shows a client's change of a sharded cluster as its command. A copy holds digests of passwords.
fn common_words(entry: Option<Entry>) -> Vec<Vec<u8>> {
    let Some(Entry::Change(_, change)) = entry else {
        return Vec::new();
    };
    let command = LoggedCommand {
        id: CommandId(change.command),
        db: 0,
        args: change.args.iter().map(Vec::as_slice).collect(),
    };
    let mut words = Vec::from_iter(command.name().split(' ').map(Vec::from));
    if command.id != SHARD_COMMON.id {
        words.extend(command.arguments().into_iter().map(Cow::into_owned));
    }
    words
}

fn note_text(note: WaitNote) -> String {
    match note {
        WaitNote::Take(wait) => format!("deliver wait {}", wait.0),
        WaitNote::Forget(wait) => format!("forget wait {}", wait.0),
        WaitNote::Unblock(wait, _) => format!("unblock wait {}", wait.0),
        WaitNote::Return(..) => "return undelivered elements".to_owned(),
        WaitNote::Renew(wait, _) => format!("renew wait {}", wait.0),
        WaitNote::Gone(node, _) => format!("drop the waits of silent node {node}"),
        WaitNote::Discard(wait) => format!("discard wait {}", wait.0),
        WaitNote::Removed(node) => format!("discard the waits of removed node {node}"),
        WaitNote::Subscribers { counts, .. } => {
            format!("count the subscribers of {} channels", counts.len())
        }
    }
}

/// Shows a command on one line, with long arguments and long lists of them cut short.
impl fmt::Display for LoggedCommand<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.name())?;
        let arguments = self.arguments();
        for argument in arguments.iter().take(ITEMS_SHOWN) {
            write!(formatter, " {}", Word(argument))?;
        }
        match arguments.len().saturating_sub(ITEMS_SHOWN) {
            0 => Ok(()),
            more => write!(formatter, " ...({more} more arguments)"),
        }
    }
}

/// Shows a write or a transaction on one line, as commands that a new connection could send.
impl fmt::Display for BatchRecord<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut steps = Vec::new();
        let mut selected = 0;
        let mut select = |db: u8, steps: &mut Vec<String>| {
            if std::mem::replace(&mut selected, db) != db {
                steps.push(format!("SELECT {db}"));
            }
        };
        for watch in self.watches.iter().flatten() {
            select(watch.db, &mut steps);
            steps.push(format!("WATCH {}", Word(watch.key)));
        }
        steps.extend(self.watches.as_ref().map(|_| "MULTI".to_owned()));
        for command in self.commands.iter().take(ITEMS_SHOWN) {
            select(command.db, &mut steps);
            steps.push(command.to_string());
        }
        let more = self.commands.len().saturating_sub(ITEMS_SHOWN);
        steps.extend((more > 0).then(|| format!("...({more} more commands)")));
        steps.extend(self.watches.as_ref().map(|_| "EXEC".to_owned()));
        formatter.write_str(&steps.join("; "))
    }
}

impl fmt::Display for Remark {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Remark::Skipped => "no effect: the batch is repeated or out of order",
            Remark::Part => "a part of a write that takes effect with its last part",
            Remark::PartsMissing => "the last part of a write whose earlier parts are gone",
            Remark::Malformed => "the rest of the batch is malformed",
        })
    }
}

/// An argument, in quotes unless it is a plain word.
struct Word<'a>(&'a [u8]);

impl fmt::Display for Word<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Word(bytes) = *self;
        let is_plain = |byte: &u8| byte.is_ascii_graphic() && !b"\"'\\;|".contains(byte);
        let shown = bytes[..bytes.len().min(BYTES_SHOWN)].escape_ascii();
        // Scripts are full of single quotes, which need no escape between double ones.
        let shown = shown.to_string().replace("\\'", "'");
        if bytes.len() > BYTES_SHOWN {
            write!(formatter, "\"{shown}\"...({} bytes)", bytes.len())
        } else if !bytes.is_empty() && bytes.iter().all(is_plain) {
            formatter.write_str(&shown)
        } else {
            write!(formatter, "\"{shown}\"")
        }
    }
}
