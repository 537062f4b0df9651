//! Describes logged commands for people.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::fmt;

use gateway::COMMANDS;
use kv::users::CHANGE;
use kv::{CommandId, SHARD_COMMON, SHARD_LOAN, SessionNote, WAIT_NOTE, WaitNote};
use shards::common::Entry;
use shards::loans::{AnyEntry, Credit, Directive, Entry as LoanEntry};

use super::{BatchRecord, LoggedCommand, Remark};

/// The most arguments of a command, and the most commands of a transaction, that a line shows.
/// A search adds as many again.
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
            let text = match SessionNote::of_args(&self.args) {
                Some(SessionNote::Open { .. }) => "open a session".to_owned(),
                Some(SessionNote::Resume { session, .. }) => format!("resume session {session}"),
                Some(SessionNote::List { session, .. }) => {
                    format!("list a branch of session {session}")
                }
                Some(SessionNote::Fence { session, .. }) => format!("fence branch {session}"),
                Some(SessionNote::Renew(ids)) => format!("renew {} sessions", ids.len()),
                None => WaitNote::of_args(&self.args).map_or("unknown".to_owned(), note_text),
            };
            return Vec::from_iter(text.split(' ').map(|word| Cow::Owned(word.into())));
        }
        if self.id == SHARD_COMMON.id {
            let entry = self.args.last().and_then(|bytes| Entry::decode(bytes));
            return common_words(entry).into_iter().map(Cow::Owned).collect();
        }
        if self.id == SHARD_LOAN.id {
            let words = match self.args.last().and_then(|bytes| AnyEntry::decode(bytes)) {
                Some(AnyEntry::Entry(entry)) => loan_words(entry),
                Some(AnyEntry::Directive(directive)) => directive_words(directive),
                Some(AnyEntry::Credit(credit)) => credit_words(credit),
                None => Vec::new(),
            };
            return words.into_iter().map(Cow::Owned).collect();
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

/// Shows a step of a loan. It changes no key, so a search for a key does not find it.
fn loan_words(entry: LoanEntry) -> Vec<Vec<u8>> {
    let (text, keys) = match entry {
        LoanEntry::Lend { keys, .. } => ("lend".to_owned(), keys),
        LoanEntry::Return(keys) => ("return".to_owned(), keys),
        LoanEntry::Recall(slots) => (format!("recall slots {slots}"), Vec::new()),
        LoanEntry::Take(shipment) => {
            let last = shipment.pieces.last().map_or(0, |it| it.number);
            (
                format!("take up to piece {last} of shard {}", shipment.from),
                Vec::new(),
            )
        }
        LoanEntry::Confirm(peer, receipt) => (
            format!("drop up to piece {} for shard {peer}", receipt.number),
            Vec::new(),
        ),
        LoanEntry::Trust => ("trust the restored keys".to_owned(), Vec::new()),
        LoanEntry::Begin => ("begin".to_owned(), Vec::new()),
    };
    text.split(' ').map(Vec::from).chain(keys).collect()
}

fn directive_words(directive: Directive) -> Vec<Vec<u8>> {
    let (text, keys) = match directive {
        Directive::Gather(it) | Directive::Insist(it) => {
            let keys = it.keys.into_iter().map(|(key, _)| key);
            (format!("lend to shard {}", it.anchor.shard), keys.collect())
        }
        Directive::Release(keys) => ("return after a pipeline".to_owned(), keys),
        Directive::Reach(shard) => (format!("count the pieces of shard {shard}"), Vec::new()),
        Directive::Claim(turn, keys) => (format!("claim a turn for shard {}", turn.shard), keys),
        Directive::Trust(shard) => (format!("trust that shard {shard} has no keys"), Vec::new()),
        Directive::SetAside(shard) => (
            format!("set the pieces for shard {shard} aside"),
            Vec::new(),
        ),
        Directive::DropAside(shard, _) => (
            format!("drop the pieces aside for shard {shard}"),
            Vec::new(),
        ),
        _ => ("let any shard borrow".to_owned(), Vec::new()),
    };
    text.split(' ').map(Vec::from).chain(keys).collect()
}

fn credit_words(credit: Credit) -> Vec<Vec<u8>> {
    let text = match credit.is_suspended() {
        true => format!("suspend shard {}", credit.borrower),
        false => format!("allow shard {} {} bytes", credit.borrower, credit.bytes_max),
    };
    text.split(' ').map(Vec::from).collect()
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
        WaitNote::Remind(wait) => format!("defer the delivery of wait {}", wait.0),
        WaitNote::Withheld { .. } => "withhold a pop whose reply would not fit".to_owned(),
        WaitNote::Subscribers { counts, .. } => {
            format!("count the subscribers of {} channels", counts.len())
        }
    }
}

impl LoggedCommand<'_> {
    /// Returns the command on one line. The `wanted` keys are whole, wherever they stand.
    fn text(&self, wanted: &[&[u8]]) -> String {
        let wanted = BTreeSet::from_iter(wanted.iter().copied());
        let arguments = self.arguments();
        let is_wanted = |at: usize| wanted.contains(&*arguments[at]);
        // The argument after a key is often its value.
        let matters = |at: usize| is_wanted(at) || (at > 0 && is_wanted(at - 1));
        let words = excerpt(arguments.len(), "arguments", matters, |at| {
            let bytes_max = if is_wanted(at) {
                usize::MAX
            } else {
                BYTES_SHOWN
            };
            Word(&arguments[at], bytes_max).to_string()
        });
        [vec![self.name()], words].concat().join(" ")
    }
}

impl<'a> BatchRecord<'a> {
    /// Returns a write or a transaction on one line, as commands that a new connection could send.
    /// The line is cut short, but shows the commands that a search has found. `found` returns the
    /// keys that the search has found in a command, or `None` for any other command.
    pub fn text_with(&self, found: impl Fn(&LoggedCommand<'a>) -> Option<Vec<&'a [u8]>>) -> String {
        let mut selected = 0;
        let mut after_select = |db: u8, step| match std::mem::replace(&mut selected, db) == db {
            true => step,
            false => format!("SELECT {db}; {step}"),
        };
        let mut steps = Vec::new();
        for watch in self.watches.iter().flatten() {
            let step = format!("WATCH {}", Word(watch.key, BYTES_SHOWN));
            steps.push(after_select(watch.db, step));
        }
        steps.extend(self.watches.as_ref().map(|_| "MULTI".to_owned()));
        let is_found = |at: usize| found(&self.commands[at]).is_some();
        steps.extend(excerpt(self.commands.len(), "commands", is_found, |at| {
            let command = &self.commands[at];
            after_select(
                command.db,
                command.text(&found(command).unwrap_or_default()),
            )
        }));
        steps.extend(self.watches.as_ref().map(|_| "EXEC".to_owned()));
        steps.join("; ")
    }
}

/// Returns the texts of the first items and of the first that matter. A count stands for each run of others.
fn excerpt(
    count: usize,
    noun: &str,
    matters: impl Fn(usize) -> bool,
    mut text: impl FnMut(usize) -> String,
) -> Vec<String> {
    let later = (ITEMS_SHOWN..count).filter(|at| matters(*at));
    let shown = (0..count.min(ITEMS_SHOWN)).chain(later.take(ITEMS_SHOWN));
    let (mut texts, mut next) = (Vec::new(), 0);
    for at in shown.chain([count]) {
        texts.extend((at > next).then(|| format!("...({} more {noun})", at - next)));
        texts.extend((at < count).then(|| text(at)));
        next = at + 1;
    }
    texts
}

/// Shows a command on one line, with long arguments and long lists of them cut short.
impl fmt::Display for LoggedCommand<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.text(&[]))
    }
}

/// Shows a write or a transaction on one line, cut short.
impl fmt::Display for BatchRecord<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.text_with(|_| None))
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

/// An argument, in quotes unless it is a plain word, and the most bytes of it to show.
struct Word<'a>(&'a [u8], usize);

impl fmt::Display for Word<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Word(bytes, bytes_max) = *self;
        let is_plain = |byte: &u8| byte.is_ascii_graphic() && !b"\"'\\;|".contains(byte);
        let shown = bytes[..bytes.len().min(bytes_max)].escape_ascii();
        // Scripts are full of single quotes, which need no escape between double ones.
        let shown = shown.to_string().replace("\\'", "'");
        if bytes.len() > bytes_max {
            write!(formatter, "\"{shown}\"...({} bytes)", bytes.len())
        } else if !bytes.is_empty() && bytes.iter().all(is_plain) {
            formatter.write_str(&shown)
        } else {
            write!(formatter, "\"{shown}\"")
        }
    }
}
