//! The filter and the output that `quorate wal dump` and `quorate archive find` share.

use std::ffi::OsString;
use std::fmt::Display;
use std::io::{self, Write};
use std::os::unix::ffi::OsStrExt as _;
use std::process::ExitCode;

use clap::Args;
use replica::inspect::{DecodedBatch, DecodedWrite, LoggedCommand};
use serde_json::{Value, json};
use server::inspect::{self, Place, time_text};

use crate::{failure::Failure, outcome::Format, point::TypedPoint, progress::Progress};

// The conditions that a write must meet. A doc comment here would become part of the help.
#[derive(Debug, Default, Clone, PartialEq, Args)]
pub(crate) struct Filter {
    /// Print one write per line, with its position, time and user. Each filter implies this.
    #[arg(long)]
    writes: bool,
    /// Only writes with this command, such as flushall or 'acl setuser'. Repeat it for several.
    #[arg(long, value_name = "NAME", value_parser = command_name)]
    command: Vec<String>,
    /// Only writes that name this key, or a key that matches this pattern. Repeat it for several.
    #[arg(long, value_name = "KEY")]
    key: Vec<OsString>,
    /// Only writes of this user.
    #[arg(long, value_name = "NAME")]
    user: Option<OsString>,
    /// Only writes from this position or time on.
    #[arg(long, value_name = "POINT", value_parser = TypedPoint::parse)]
    since: Option<TypedPoint>,
    /// Only writes up to this position or time.
    #[arg(long, value_name = "POINT", value_parser = TypedPoint::parse)]
    until: Option<TypedPoint>,
    /// An index near the end of the log, which decides between positions and seconds since 1970.
    #[arg(skip)]
    last_index: u64,
}

/// Refuses an unknown name, because an empty result would look like an answer.
fn command_name(text: &str) -> Result<String, String> {
    let name = text.trim().replace(' ', "|").to_ascii_lowercase();
    let is_known = gateway::COMMANDS
        .lookup_full_name(name.as_bytes())
        .is_some();
    match is_known || name == "wait-note" {
        true => Ok(name.replace('|', " ").to_ascii_uppercase()),
        false => Err("no such command".to_owned()),
    }
}

impl Filter {
    /// Returns the filter for a log that reaches about to an index, and says how it reads its range.
    pub(crate) fn for_log(&self, last_index: u64) -> Filter {
        for (flag, typed) in [("--since", &self.since), ("--until", &self.until)] {
            if let Some(typed) = typed {
                typed.announce(flag, last_index);
            }
        }
        Filter {
            last_index,
            ..self.clone()
        }
    }

    pub(crate) fn matches(&self, entry: Place, write: &DecodedWrite<'_>) -> bool {
        let is_user = |name: &OsString| {
            write.user.as_deref() == Some(&name.as_bytes().escape_ascii().to_string())
        };
        self.user.as_ref().is_none_or(is_user) && self.matches_for_any_user(entry, write)
    }

    pub(crate) fn matches_for_any_user(&self, entry: Place, write: &DecodedWrite<'_>) -> bool {
        let is_wanted = |command| self.found_keys(write, command).is_some();
        !self.begins_after(entry)
            && !self.ends_before(entry)
            && write.record.commands.iter().any(is_wanted)
    }

    /// Returns true if `--since` excludes this entry and all earlier ones.
    pub(crate) fn begins_after(&self, entry: Place) -> bool {
        let since = self.since.as_ref().map(|it| it.point(self.last_index));
        since.is_some_and(|it| it.compare(entry).is_gt())
    }

    /// Returns true if `--until` excludes this entry and all later ones.
    pub(crate) fn ends_before(&self, entry: Place) -> bool {
        let until = self.until.as_ref().map(|it| it.point(self.last_index));
        until.is_some_and(|it| it.compare(entry).is_lt())
    }

    /// Returns the keys of a command that `--key` names, or `None` if the command does not match.
    fn found_keys<'a>(
        &self,
        write: &DecodedWrite<'_>,
        command: &LoggedCommand<'a>,
    ) -> Option<Vec<&'a [u8]>> {
        let is_transaction = write.record.watches.is_some();
        let wants_transactions = self.command.iter().any(|it| it == "MULTI" || it == "EXEC");
        ((is_transaction && wants_transactions) || self.has_name(command)).then_some(())?;
        if self.key.is_empty() {
            return Some(Vec::new());
        }
        let mut keys = command.keys();
        keys.retain(|key| {
            let mut patterns = self.key.iter().map(|pattern| pattern.as_bytes());
            patterns.any(|pattern| pattern == *key || kv::glob::matches(pattern, key))
        });
        (!keys.is_empty()).then_some(keys)
    }

    /// Returns the commands of a write on one line, which shows those that match.
    fn text_of(&self, write: &DecodedWrite<'_>) -> String {
        if self.command.is_empty() && self.key.is_empty() {
            return write.record.to_string();
        }
        write
            .record
            .text_with(|command| self.found_keys(write, command))
    }

    fn has_name(&self, command: &LoggedCommand<'_>) -> bool {
        let name = command.name();
        let container = name.split(' ').next().unwrap_or_default();
        let is_named = |wanted: &String| *wanted == name || wanted == container;
        self.command.is_empty() || self.command.iter().any(is_named)
    }
}

/// The output of a search: a line for each write that was found, and the progress.
pub(crate) struct Findings {
    format: Format,
    progress: Progress,
    is_empty: bool,
    /// The first and the last entry that were searched.
    searched: Option<[Place; 2]>,
}

impl Findings {
    pub(crate) fn new(format: Format) -> Findings {
        Findings {
            format,
            progress: Progress::new(),
            is_empty: true,
            searched: None,
        }
    }

    /// Notes that the search has reached an entry.
    pub(crate) fn reach(&mut self, entry: Place) {
        // The first entry of a cluster has no time, and no write.
        if entry.time_ms > 0 {
            self.searched.get_or_insert([entry; 2])[1] = entry;
        }
        let line = || format!("searching at entry {}", place_text(entry));
        self.progress.show(line);
    }

    /// Prints a write that the filter has found. In JSON, it also gets the `fields`.
    pub(crate) fn print(
        &mut self,
        filter: &Filter,
        entry: Place,
        batch: &DecodedBatch<'_>,
        write: &DecodedWrite<'_>,
        (prefix, fields): (&str, &[(&str, Value)]),
    ) -> io::Result<()> {
        self.is_empty = false;
        self.progress.clear();
        if !self.format.json {
            let heading = inspect::write_heading(entry, batch, write);
            return writeln!(io::stdout(), "{prefix}{heading}: {}", filter.text_of(write));
        }
        let mut object = to_json(entry, batch, write);
        for (name, value) in fields {
            object[*name] = value.clone();
        }
        writeln!(io::stdout(), "{object}")
    }

    /// Prints a line on standard error, so that standard output holds only writes.
    pub(crate) fn remark(&mut self, line: impl Display) {
        self.progress.clear();
        // Both outputs may be the same closed pipe.
        let _ = writeln!(io::stderr(), "{line}");
    }

    /// Fails if no write was found. The error is `unsearched` if there was no entry to search.
    pub(crate) fn finish(self, unsearched: &str) -> Result<ExitCode, Failure> {
        match self.searched.map(|ends| ends.map(place_text)) {
            _ if !self.is_empty => Ok(ExitCode::SUCCESS),
            None => Err(Failure::running(format!("no write matches: {unsearched}"))),
            Some([first, last]) => Err(Failure::running(format!(
                "no write matches in the entries {first} to {last}"
            ))),
        }
    }
}

fn place_text(entry: Place) -> String {
    format!("{} ({})", entry.index, time_text(entry.time_ms))
}

pub(crate) fn to_json(entry: Place, batch: &DecodedBatch<'_>, write: &DecodedWrite<'_>) -> Value {
    let escaped = |bytes: &[u8]| bytes.escape_ascii().to_string();
    let commands = write.record.commands.iter().map(|command| {
        json!({
            "name": command.name(),
            "db": command.db,
            "arguments": command.arguments().iter().map(|it| escaped(it)).collect::<Value>(),
        })
    });
    let watches = write.record.watches.iter().flatten();
    let watches = watches.map(|watch| json!({"db": watch.db, "key": escaped(watch.key)}));
    json!({
        "index": entry.index,
        "time": time_text(entry.time_ms),
        "time_ms": entry.time_ms,
        "node": batch.gateway.0,
        "user": write.user,
        "transaction": write.record.watches.is_some(),
        "watches": watches.collect::<Value>(),
        "commands": commands.collect::<Value>(),
        "remark": batch.remark.map(|remark| remark.to_string()),
    })
}
