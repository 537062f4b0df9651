//! Finds writes in a log, for `quorate wal dump` with a filter.

use std::ffi::OsString;
use std::io::{self, Write};
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;
use std::process::ExitCode;

use clap::Args;
use replica::inspect::{DecodedBatch, DecodedWrite, LoggedCommand};
use serde_json::{Value, json};
use server::inspect::{self, Point, time_text};
use wal::format::DiskKind;
use wal::{DumpLine, DumpRecord};

use crate::{failure::Failure, outcome::Format, point, progress::Progress};

// The conditions that a write must meet. A doc comment here would become part of the help.
#[derive(Debug, Default, PartialEq, Args)]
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
    #[arg(long, value_name = "POINT", value_parser = point::parse)]
    since: Option<Point>,
    /// Only writes up to this position or time.
    #[arg(long, value_name = "POINT", value_parser = point::parse)]
    until: Option<Point>,
}

/// Refuses an unknown name, because an empty result would look like an answer.
fn command_name(text: &str) -> Result<String, String> {
    let name = text.trim().replace(' ', "|").to_ascii_lowercase();
    let is_known = replica::COMMANDS
        .lookup_full_name(name.as_bytes())
        .is_some();
    match is_known || name == "wait-note" {
        true => Ok(name.replace('|', " ").to_ascii_uppercase()),
        false => Err("no such command".to_owned()),
    }
}

impl Filter {
    fn matches(&self, entry: &DumpRecord, write: &DecodedWrite<'_>) -> bool {
        let is_user = |name: &OsString| {
            write.user.as_deref() == Some(&name.as_bytes().escape_ascii().to_string())
        };
        let is_transaction = write.record.watches.is_some();
        let wants_transactions = self.command.iter().any(|it| it == "MULTI" || it == "EXEC");
        let is_wanted = |command: &LoggedCommand<'_>| {
            ((is_transaction && wants_transactions) || self.has_name(command))
                && self.has_key(command)
        };
        self.since.is_none_or(|since| since.compare(entry).is_le())
            && self.until.is_none_or(|until| until.compare(entry).is_ge())
            && self.user.as_ref().is_none_or(is_user)
            && write.record.commands.iter().any(is_wanted)
    }

    fn has_name(&self, command: &LoggedCommand<'_>) -> bool {
        let name = command.name();
        let container = name.split(' ').next().unwrap_or_default();
        let is_named = |wanted: &String| *wanted == name || wanted == container;
        self.command.is_empty() || self.command.iter().any(is_named)
    }

    fn has_key(&self, command: &LoggedCommand<'_>) -> bool {
        let is_wanted = |key: &&[u8]| {
            let mut patterns = self.key.iter().map(|pattern| pattern.as_bytes());
            patterns.any(|pattern| pattern == *key || kv::glob::matches(pattern, key))
        };
        self.key.is_empty() || command.keys().iter().any(is_wanted)
    }
}

/// Prints the writes that pass the filter. Fails if there is none.
pub(super) fn run(dir: &Path, filter: &Filter, format: Format) -> Result<ExitCode, Failure> {
    let mut output = io::stdout().lock();
    let mut progress = Progress::new();
    let (mut written, mut is_found) = (Ok(()), false);
    // The index and time of the first and the last entry.
    let mut searched: Option<[(u64, u64); 2]> = None;
    let mut visit = |line: &DumpLine, batch: Option<&DecodedBatch<'_>>| {
        let entry = match line {
            DumpLine::Record(it) if it.kind == DiskKind::Entry && !it.is_dropped => it,
            _ if line.is_damage() => return eprintln!("quorate: writes may be missing: {line}"),
            _ => return,
        };
        // The first entry of a cluster has no time, and no write.
        if entry.stamp > 0 {
            let place = (entry.index, entry.stamp);
            searched.get_or_insert([place; 2])[1] = place;
        }
        progress.show(|| format!("searching at entry {}", entry.index));
        let Some(batch) = batch else { return };
        for write in batch.writes.iter().filter(|it| filter.matches(entry, it)) {
            is_found = true;
            progress.clear();
            written = std::mem::replace(&mut written, Ok(())).and_then(|()| match format.json {
                true => writeln!(output, "{}", to_json(entry, batch, write)),
                false => writeln!(output, "{}", inspect::write_line(entry, batch, write)),
            });
        }
    };
    inspect::read_log(dir, &mut visit).map_err(Failure::usage)?;
    written?;
    match searched.map(|ends| ends.map(|(index, ms)| format!("{index} ({})", time_text(ms)))) {
        _ if is_found => Ok(ExitCode::SUCCESS),
        None => Err(Failure::running(
            "no write matches: the log holds no writes",
        )),
        Some([first, last]) => Err(Failure::running(format!(
            "no write matches in the entries {first} to {last}"
        ))),
    }
}

pub(super) fn to_json(
    entry: &DumpRecord,
    batch: &DecodedBatch<'_>,
    write: &DecodedWrite<'_>,
) -> Value {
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
        "time": time_text(entry.stamp),
        "time_ms": entry.stamp,
        "node": batch.gateway.0,
        "user": write.user,
        "transaction": write.record.watches.is_some(),
        "watches": watches.collect::<Value>(),
        "commands": commands.collect::<Value>(),
        "remark": batch.remark.map(|remark| remark.to_string()),
    })
}
