//! The archive in the status: the times that can be restored, and the problems.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::archive_info::{ArchiveInfo, TimeRange};
use super::problems::{Problem, Severity};
use super::text::{duration_text, size_text};
use super::{NodeInfo, Status, node_list};

// The lag beyond `archive-lag`. These limits equal those of the alerts in packaging/monitoring.
const LAG_WARNING_MS: u64 = 60_000;
const LAG_ALARM_MS: u64 = 900_000;

/// A gap is a problem for this long.
const GAP_SHOWN_MS: u64 = 86_400_000;

/// An error is mentioned for this long after the recovery.
const ERROR_SHOWN_MS: u64 = 3_600_000;

/// The least time between two log lines about one delay.
const REMINDER_INTERVAL_US: u64 = 300_000_000;

/// Repeats a long delay in the log. The uploader logs only the first failure, and a store that hangs
/// may never fail.
#[derive(Debug, Default)]
pub(super) struct Reminder {
    next_us: u64,
}

impl Reminder {
    /// Returns the line that this node should log now, if any.
    pub(super) fn due(&mut self, now_us: u64, own: &NodeInfo) -> Option<String> {
        let archive = own.shell.archive.as_ref().filter(|_| own.is_leader())?;
        if now_us < self.next_us || excess_lag_ms(archive) <= LAG_WARNING_MS {
            return None;
        }
        self.next_us = now_us + REMINDER_INTERVAL_US;
        delay(archive).map(|problem| problem.text)
    }
}

impl Status {
    /// Returns the uploader's view of the archive, or else that of the most current node.
    fn archive(&self) -> Option<&ArchiveInfo> {
        let nodes = self.nodes().filter(|node| node.shell.archive.is_some());
        let best = nodes.max_by_key(|node| (node.term, node.is_leader(), node.raft.applied));
        best?.shell.archive.as_ref()
    }

    /// Returns the lines that describe the archive, if there is one.
    pub(super) fn archive_notes(&self) -> Vec<String> {
        let Some(archive) = self.archive() else {
            return Vec::new();
        };
        let uploader = match archive.uploader {
            Some(id) if archive.is_failing() => format!("node {id} tries to upload"),
            Some(id) => format!("node {id} uploads"),
            None => "no node uploads".to_owned(),
        };
        let (address, range) = (&archive.address, newest_range(archive));
        let mut notes = vec![format!("archive {address}: {range}; {uploader}")];
        if let [oldest, .., _] = archive.ranges[..] {
            notes.push(format!(
                "the archive also has earlier ranges, since {}",
                start_text(oldest)
            ));
        }
        if let Some((time_ms, text)) = archive.error()
            && !archive.is_failing()
            && self.now_ms.saturating_sub(time_ms) < ERROR_SHOWN_MS
        {
            let time = date_text(time_ms / 1_000);
            notes.push(format!("the archive's last error was at {time}: {text}"));
        }
        notes
    }

    pub(super) fn archive_problems(&self) -> Vec<Problem> {
        let Some(archive) = self.archive() else {
            return Vec::new();
        };
        let is_recent = |gap: &TimeRange| self.now_ms.saturating_sub(gap.to_ms) < GAP_SHOWN_MS;
        let gap = archive.gap.filter(is_recent).map(|gap| {
            let (from, to) = (
                date_text(gap.from_ms / 1_000),
                date_text(gap.to_ms.div_ceil(1_000)),
            );
            Severity::Warning.problem(
                format!("the archive has a gap: no time from {from} to {to} can be restored"),
                "The archive continues from a new snapshot, as after each failover. If the store was away, raise \
                 archive-log-max. To see all ranges",
                format!("quorate archive list {}", archive.address),
            )
        });
        let problems = [delay(archive), gap, self.different_archives()];
        problems.into_iter().flatten().collect()
    }

    /// Names the followers that could not write the archive. A store that fails for the leader too has its own problem.
    pub(super) fn unfit_uploaders(&self) -> impl Iterator<Item = Problem> {
        let is_failing = self.archive().is_some_and(|it| it.is_failing());
        self.nodes().filter(move |_| !is_failing).filter_map(|node| {
            let fault = node.shell.archive_fault.as_ref()?;
            Some(Severity::Warning.problem(
                format!("node {} could not write the archive if it led: {fault}", node.id),
                "Give it the leader's access to the store. It reads new credentials at its start. On its machine",
                "systemctl restart quorate",
            ))
        })
    }

    pub(super) fn archive_json(&self) -> Option<Value> {
        let archive = self.archive()?;
        let range = |it: &TimeRange| json!({"from_ms": it.from_ms, "to_ms": it.to_ms});
        let error = archive.error();
        Some(json!({
            "address": archive.address,
            "state": archive.state,
            "uploader": archive.uploader,
            "timeline": archive.timeline,
            "restorable": archive.ranges.iter().map(range).collect::<Value>(),
            "lag_ms": archive.lag_ms,
            "held_bytes": archive.held_bytes,
            "gap": archive.gap.as_ref().map(range),
            "last_error": error.map(|(time_ms, text)| json!({"time_ms": time_ms, "text": text})),
        }))
    }

    /// Warns if the archive would stop or move when another node leads.
    fn different_archives(&self) -> Option<Problem> {
        let mut users: BTreeMap<Option<&str>, Vec<u64>> = BTreeMap::new();
        for node in self.nodes() {
            let address = node.shell.archive.as_ref().map(|it| it.address.as_str());
            users.entry(address).or_default().push(node.id);
        }
        let sides = users.iter().rev().filter_map(|(address, ids)| {
            let nodes = node_list(ids.iter().copied())?;
            Some(format!("{} on {nodes}", address.unwrap_or("none")))
        });
        (users.len() > 1).then(|| {
            Severity::Warning.problem(
                format!(
                    "the nodes have different archives: {}",
                    Vec::from_iter(sides).join("; ")
                ),
                "Only the leader uploads, so give all nodes the same setting. After each restart",
                "quorate status --wait caught-up",
            )
        })
    }
}

/// Reports an archive that fails, or that is far behind for another reason.
fn delay(archive: &ArchiveInfo) -> Option<Problem> {
    let severity = match excess_lag_ms(archive) {
        excess_ms if excess_ms > LAG_ALARM_MS => Severity::Alarm,
        excess_ms if excess_ms > LAG_WARNING_MS || archive.is_failing() => Severity::Warning,
        _ => return None,
    };
    let mut text = match archive.is_failing() {
        true => "the archive fails".to_owned(),
        false => "the archive is behind".to_owned(),
    };
    if archive.lag_ms > 0 {
        text += &format!(", and lacks the writes of the last {}", lag_text(archive));
    }
    if archive.held_bytes > 0 {
        text += &format!(
            " (the node holds {} of log for it, and archive-log-max is {})",
            size_text(archive.held_bytes),
            size_text(archive.held_bytes_max)
        );
    }
    if let Some((_, error)) = archive.error()
        && archive.is_failing()
    {
        text += &format!(": {error}");
    }
    Some(severity.problem(
        text,
        "Clients are not affected, and the archive catches up by itself. To try the store, on the \
         leader's machine and with its variables",
        format!("quorate archive list {}", archive.address),
    ))
}

fn excess_lag_ms(archive: &ArchiveInfo) -> u64 {
    archive.lag_ms.saturating_sub(archive.lag_target_ms)
}

/// Describes the newest range, rounded inwards so that a restore accepts both times.
fn newest_range(archive: &ArchiveInfo) -> String {
    let Some(&range) = archive.ranges.last() else {
        return "nothing can be restored yet".to_owned();
    };
    let (from, to) = (start_text(range), date_text(range.to_ms / 1_000));
    let lag = lag_text(archive);
    match archive.lag_ms {
        0 if archive.uploader.is_some() => format!("restorable from {from} to the last write"),
        _ if range.from_ms / 1_000 == range.to_ms / 1_000 => {
            format!("only the state of {to} is restorable, {lag} behind")
        }
        0 => format!("restorable from {from} to {to}"),
        _ => format!("restorable from {from} to {to}, {lag} behind"),
    }
}

/// Returns the first whole second after a range's snapshot. A restore takes the entries before its time.
fn start_text(range: TimeRange) -> String {
    date_text(range.from_ms / 1_000 + 1)
}

fn lag_text(archive: &ArchiveInfo) -> String {
    duration_text(archive.lag_ms.div_ceil(1_000))
}

/// Formats seconds since 1970 as `--time` reads them.
fn date_text(seconds: u64) -> String {
    let time = i64::try_from(seconds).ok();
    match time.and_then(|time| jiff::Timestamp::from_second(time).ok()) {
        Some(time) => time.strftime("%Y-%m-%d %H:%M:%S UTC").to_string(),
        None => format!("@{seconds}"),
    }
}

#[cfg(test)]
mod tests {
    use super::super::page;
    use super::super::tests::node;
    use super::*;

    const NOW_MS: u64 = 200_000_000;

    const HEALTHY: &str = "archive_address:s3://b/p\narchive_state:running\narchive_uploader:1\n\
        archive_restorable_ms:60500-120900\narchive_lag_target_ms:5000\n\
        archive_held_bytes:2097152\narchive_held_bytes_max:1073741824\n";

    /// Returns the status of three nodes. `leader` overrides fields of the leader.
    fn status(leader: &str) -> Status {
        let leader = node(1, &format!("{HEALTHY}{leader}"));
        Status {
            now_ms: NOW_MS,
            ..Status::new(vec![leader, node(2, HEALTHY), node(3, HEALTHY)])
        }
    }

    #[test]
    fn the_range_is_rounded_inwards() {
        let from = "archive s3://b/p: restorable from 1970-01-01 00:01:01 UTC to";
        for (fields, note) in [
            ("", format!("{from} the last write; node 1 uploads")),
            (
                "archive_lag_ms:1200",
                format!("{from} 1970-01-01 00:02:00 UTC, 2s behind; node 1 uploads"),
            ),
            (
                "archive_uploader:",
                format!("{from} 1970-01-01 00:02:00 UTC; no node uploads"),
            ),
            (
                "archive_restorable_ms:",
                "nothing can be restored yet".into(),
            ),
            (
                "archive_restorable_ms:1000-2000,60500-120900",
                "earlier ranges, since 1970-01-01 00:00:02 UTC".into(),
            ),
            (
                "archive_last_error_ms:199000000\narchive_last_error:full",
                "last error was at 1970-01-03 07:16:40 UTC: full".into(),
            ),
        ] {
            let status = status(fields);
            assert!(status.problems().is_empty(), "{fields}");
            for face in [
                status.to_text(),
                page::render(&status, None, page::View::default()),
            ] {
                assert!(face.contains(&note), "{note:?} is not in {face}");
            }
        }
    }

    #[test]
    fn a_failure_a_long_lag_and_a_recent_gap_are_problems() {
        for (fields, headline) in [
            (
                "archive_state:failing\narchive_held_bytes:0\n\
                 archive_last_error_ms:1\narchive_last_error:no bucket",
                Some("WARNING: the archive fails: no bucket"),
            ),
            ("archive_lag_ms:65000", None),
            (
                "archive_lag_ms:66000",
                Some(
                    "WARNING: the archive is behind, and lacks the writes of the last 1m06s \
                     (the node holds 2.0MiB of log for it, and archive-log-max is 1.0GiB)",
                ),
            ),
            (
                "archive_lag_ms:905001",
                Some("ALARM: the archive is behind"),
            ),
            ("archive_gap_ms:1000-2000", None),
            (
                "archive_gap_ms:1900-172800001",
                Some(
                    "WARNING: the archive has a gap: no time from 1970-01-01 00:00:01 UTC to \
                     1970-01-03 00:00:01 UTC",
                ),
            ),
            (
                "archive_address:/mnt",
                Some(
                    "WARNING: the nodes have different archives: s3://b/p on nodes 2, 3; /mnt on node 1",
                ),
            ),
        ] {
            let found = Vec::from_iter(status(fields).problems().iter().map(Problem::headline));
            assert_eq!(found.len(), usize::from(headline.is_some()), "{found:?}");
            assert!(
                headline.is_none_or(|it| found[0].starts_with(it)),
                "{found:?}"
            );
        }
    }

    #[test]
    fn the_leader_logs_a_long_delay_every_five_minutes() {
        let mut reminder = Reminder::default();
        for (seconds, id, lag_ms, is_due) in [
            (10, 1, 6_000, false),
            (70, 2, 66_000, false),
            (70, 1, 66_000, true),
            (369, 1, 365_000, false),
            (370, 1, 366_000, true),
        ] {
            let own = node(id, &format!("{HEALTHY}archive_lag_ms:{lag_ms}")).node;
            let line = reminder.due(seconds * 1_000_000, &own.expect("a node"));
            assert_eq!(line.is_some(), is_due, "after {seconds} s");
        }
    }

    #[test]
    fn a_node_without_the_setting_is_named() {
        let status = Status::new(vec![node(1, ""), node(2, HEALTHY), node(3, HEALTHY)]);
        assert!(
            status
                .to_text()
                .contains("s3://b/p on nodes 2, 3; none on node 1")
        );
    }
}
