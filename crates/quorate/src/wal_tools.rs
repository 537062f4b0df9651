//! `quorate wal`: inspects or repairs a node's log.

mod repair;
mod returns;

use std::{
    borrow::Cow,
    io::{self, Write},
    path::{Path, PathBuf},
    process::ExitCode,
};

use clap::Subcommand;
use group::storage;
use raft::{EntryKind, LogIndex};
use replica::inspect::{BatchStart, DecodedBatch};
use serde_json::{Value, json};
use server::inspect::{self, Place, time_text, write_text};
use wal::{
    DumpLine, DumpRecord,
    format::{BASE_EMPTIES, DiskKind},
};

use self::returns::{Returned, Returns};
use crate::search::{self, Filter, Findings};
use crate::{dev::DEV_DATA_DIRECTORY, failure::Failure, outcome::Format, point};

/// Subcommands of `quorate wal`.
#[derive(Debug, Subcommand)]
pub(crate) enum WalCommand {
    /// Check every record, without changing anything.
    ///
    /// The exit code is 0 if a node would start on this log without its peers, else 1.
    Verify {
        /// A node's data directory, or a node directory of `quorate dev`.
        dir: PathBuf,
        #[command(flatten)]
        format: Format,
    },
    /// Print one record per line, continuing after damage, or find writes.
    ///
    /// With a filter, the exit code is 1 if no write matches. Long arguments are cut short, except
    /// with --json.
    #[command(after_help = point::HELP)]
    Dump {
        /// A node's data directory, or a node directory of `quorate dev`.
        dir: PathBuf,
        /// Only the writes that a failover has lost. The node must have been superseded.
        #[arg(long)]
        lost: bool,
        #[command(flatten)]
        filter: Filter,
        #[command(flatten)]
        format: Format,
    },
    /// Repair a stopped node's damaged data from another node's directory.
    ///
    /// This is the last resort when all nodes are damaged: a node that starts asks the running ones
    /// by itself. It copies damaged entries, and a snapshot if that is not enough. It never drops a
    /// vote or a committed entry. The exit code is 0 if the node can start now, else 1.
    Repair {
        /// The damaged node's data directory, or a node directory of `quorate dev`.
        dir: PathBuf,
        /// The directory of another stopped member of the same shard, or a copy. It is only read.
        #[arg(long, value_name = "DIRECTORY")]
        from: PathBuf,
        #[command(flatten)]
        format: Format,
    },
}

pub(crate) fn run(command: &WalCommand) -> Result<ExitCode, Failure> {
    match command {
        WalCommand::Verify { dir, format } => verify(&data_directory(dir), *format),
        WalCommand::Repair { dir, from, format } => {
            repair::run(&data_directory(dir), &data_directory(from), *format)
        }
        WalCommand::Dump {
            dir,
            lost,
            filter,
            format,
        } => match *filter == Filter::default() {
            _ if *lost => find_lost(&data_directory(dir), filter, *format),
            true => dump(&data_directory(dir), *format),
            false => {
                find(&data_directory(dir), 0, filter, *format)?.finish("the log holds no writes")
            }
        },
    }
}

/// Returns `dir`, or the data directory inside it if `dir` is a node directory of `quorate dev`.
fn data_directory(dir: &Path) -> Cow<'_, Path> {
    let below = dir.join(DEV_DATA_DIRECTORY);
    if !dir.join("wal").exists() && below.join("wal").is_dir() {
        return below.into();
    }
    dir.into()
}

fn verify(dir: &Path, format: Format) -> Result<ExitCode, Failure> {
    let report = inspect::verify_log(dir).map_err(Failure::usage)?;
    let text = report.to_string();
    let json = json!({
        "intact": report.is_intact(),
        "covered_damage": report.healed.is_some(),
        "torn_tail": report.torn.is_some(),
        "segments": report.segments.len(),
        "text": text,
    });
    _ = format.print(text.trim_end(), json)?;
    Ok(if report.is_intact() {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}

fn dump(dir: &Path, format: Format) -> Result<ExitCode, Failure> {
    let mut output = io::BufWriter::new(io::stdout().lock());
    let mut written = Ok(());
    let mut print = |line: &DumpLine, batch: Option<&DecodedBatch<'_>>| {
        if written.is_ok() {
            written = match format.json {
                true => writeln!(output, "{}", to_json(line, batch)),
                false => writeln!(output, "{}", to_text(line, batch)),
            };
        }
    };
    inspect::read_log(dir, &mut print).map_err(Failure::usage)?;
    written?;
    output.flush()?;
    Ok(ExitCode::SUCCESS)
}

/// Prints the writes after the last entry that a failover has kept. Fails if the log lacks some of them.
fn find_lost(dir: &Path, filter: &Filter, format: Format) -> Result<ExitCode, Failure> {
    // The log has all entries from `first` to `last`.
    let (mut kept, mut first, mut last) = (None, 1, 0);
    let mut visit = |line: &DumpLine, _: Option<&DecodedBatch<'_>>| match line {
        DumpLine::Record(it) if it.kind == DiskKind::Entry && !it.is_dropped => {
            if it.index != std::mem::replace(&mut last, it.index) + 1 {
                first = it.index;
            }
            kept = (it.tag == storage::MEMBERSHIP_TAG)
                .then(|| storage::last_kept(&it.body))
                .flatten();
        }
        _ => {}
    };
    inspect::read_log(dir, &mut visit).map_err(Failure::usage)?;
    let Some(LogIndex(kept)) = kept else {
        return Err(Failure::usage(format!(
            "{} was not superseded: let its node reach the other region first, name its folder superseded-ID if it has \
             rejoined, or use --since with the entry that `quorate failover` names",
            dir.display()
        )));
    };
    let mut findings = find(dir, kept, filter, format)?;
    if first > kept + 1 {
        return Err(Failure::running(format!(
            "the list lacks the lost entries {} to {}, which this log no longer has: try another node, or `quorate archive find`",
            kept + 1,
            first - 1
        )));
    }
    findings.remark(format!(
        "quorate: the failover kept the log up to entry {kept}, and this node has it up to entry {}; another node may have more",
        last - 1
    ));
    Ok(ExitCode::SUCCESS)
}

/// Prints the writes after an entry that pass the filter.
fn find(dir: &Path, after: u64, filter: &Filter, format: Format) -> Result<Findings, Failure> {
    let mut findings = Findings::new(format);
    let (mut written, mut for_log) = (Ok(()), None);
    let (mut returns, mut has_returns) = ((after > 0).then(Returns::default), false);
    let mut visit = |line: &DumpLine, batch: Option<&DecodedBatch<'_>>| {
        let entry: Place = match line {
            DumpLine::Record(it) if it.kind == DiskKind::Entry && !it.is_dropped => it.into(),
            _ if line.is_damage() => {
                return findings.remark(format!("quorate: writes may be missing: {line}"));
            }
            _ => return,
        };
        // A node keeps few entries, so its first one shows how long the cluster's log is.
        let filter = &*for_log.get_or_insert_with(|| filter.for_log(entry.index));
        findings.reach(entry);
        // A bundle can begin before the entries that are wanted.
        let returned = returns
            .as_mut()
            .zip(batch)
            .map(|(returns, it)| returns.read(it));
        let Some(batch) = batch.filter(|_| entry.index > after) else {
            return;
        };
        let returned = Vec::from_iter(returned.iter().flatten().map(Returned::to_write));
        if !returned.is_empty() && !std::mem::replace(&mut has_returns, true) {
            findings.remark(returns::REMARK);
        }
        let writes = batch.writes.iter().chain(&returned);
        for write in writes.filter(|it| filter.matches(entry, it)) {
            if written.is_ok() {
                written = findings.print(filter, entry, batch, write, ("", &[]));
            }
        }
    };
    inspect::read_log(dir, &mut visit).map_err(Failure::usage)?;
    written?;
    Ok(findings)
}

fn to_text(line: &DumpLine, batch: Option<&DecodedBatch<'_>>) -> String {
    let DumpLine::Record(record) = line else {
        return line.to_string();
    };
    let Some(meaning) = meaning(record) else {
        return line.to_string();
    };
    let mut parts = vec![format!("{line} # {meaning}")];
    parts.extend(record.is_dropped.then(|| "dropped later".to_owned()));
    if let Some(batch) = batch {
        parts.push(time_text(record.stamp));
        parts.extend(batch.writes.iter().map(|write| write_text(batch, write)));
        parts.extend(batch.remark.map(|remark| remark.to_string()));
    }
    parts.join(" | ")
}

fn to_json(line: &DumpLine, batch: Option<&DecodedBatch<'_>>) -> Value {
    let DumpLine::Record(record) = line else {
        return json!({"text": line.to_string()});
    };
    let writes = batch.map(|batch| {
        let writes = batch.writes.iter();
        Value::from_iter(writes.map(|write| search::to_json(record.into(), batch, write)))
    });
    json!({
        "text": line.to_string(),
        "segment": record.segment,
        "offset": record.offset,
        "term": record.term,
        "index": record.index,
        "bytes": record.body_bytes,
        "meaning": meaning(record),
        "dropped": record.is_dropped,
        "writes": writes,
    })
}

/// Describes an entry or base record. Returns `None` for other records.
fn meaning(record: &DumpRecord) -> Option<String> {
    match record.kind {
        DiskKind::Entry => {}
        DiskKind::Base if record.tag == BASE_EMPTIES => {
            return Some("a snapshot replaces the log".to_owned());
        }
        DiskKind::Base => return Some("a snapshot replaces the log up to here".to_owned()),
        DiskKind::Truncate | DiskKind::State | DiskKind::Carry => return None,
    }
    Some(match EntryKind::try_from(record.tag) {
        Ok(EntryKind::Noop) if !record.preview.is_empty() => "skew of the clocks".to_owned(),
        Ok(EntryKind::Noop) => "noop".to_owned(),
        Ok(EntryKind::Bootstrap) => "bootstrap".to_owned(),
        Ok(EntryKind::Membership) => "membership".to_owned(),
        Ok(EntryKind::ScriptVerdict) => "script verdict".to_owned(),
        Ok(EntryKind::FeatureLevel) => "feature level".to_owned(),
        Ok(EntryKind::Batch) => {
            batch_meaning(&record.preview).unwrap_or_else(|| "batch, not readable".to_owned())
        }
        Err(unknown) => unknown.to_string(),
    })
}

/// Describes a batch from its first bytes.
fn batch_meaning(preview: &[u8]) -> Option<String> {
    let BatchStart {
        gateway,
        incarnation,
        sequence,
        first,
    } = BatchStart::decode(preview).ok()?;
    let gateway = gateway.0;
    let first = match first.map(|id| gateway::COMMANDS.by_id(id).ok_or(id.0)) {
        None => "a transaction".to_owned(),
        Some(Ok(spec)) => spec.full_name().replace('|', " ").to_ascii_uppercase(),
        Some(Err(id)) if id == group::entry::parts::PART.0 => "a part of a bulk write".to_owned(),
        Some(Err(id)) if id == group::entry::relayed::RELAYED.0 => "a batch of a relay".to_owned(),
        Some(Err(id)) if id == kv::WAIT_NOTE.0 => "a note about a waiting client".to_owned(),
        Some(Err(id)) => format!("command {id}, which this release does not know"),
    };
    Some(format!(
        "batch {sequence} of node {gateway}, start {incarnation}: first {first}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_says_whose_it_is_and_how_it_begins() {
        let set = gateway::COMMANDS.lookup(b"set").expect("a command");
        let mut payload = vec![1];
        for number in [2_u64, 3, 4] {
            payload.extend(number.to_le_bytes());
        }
        payload.extend(set.id.0.to_le_bytes());
        let expected = "batch 4 of node 2, start 3: first SET";
        assert_eq!(batch_meaning(&payload).as_deref(), Some(expected));
        payload[25..27].copy_from_slice(&[0xFF, 0xFF]);
        let expected = "batch 4 of node 2, start 3: first a transaction";
        assert_eq!(batch_meaning(&payload).as_deref(), Some(expected));
        assert_eq!(batch_meaning(&payload[..26]), None);
        assert_eq!(batch_meaning(b""), None);
    }
}
