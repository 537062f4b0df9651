//! Counts the findings of a check, and prints them with advice.

use std::collections::{BTreeMap, BTreeSet};
use std::{cmp::Reverse, fmt, time::Duration};

use serde_json::{Value, json};
use server::status::DatabaseSizes;

use super::example::Excerpt;
use super::verdict::Verdict;
use crate::progress::grouped;

/// The most findings that are listed. Further ones are only counted.
const FINDINGS_MAX: usize = 1_000;

/// The most prefixes of one finding.
const PREFIXES_MAX: usize = 6;

/// The most senders in the text. The JSON has all.
const SENDERS_SHOWN: usize = 10;

/// The connections of one host that have the same names.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Sender {
    /// The host, with the connection's name or else that of its library.
    pub(super) client: String,
    pub(super) library: Option<String>,
    pub(super) user: Option<String>,
}

/// One command, transaction or script with its verdict.
#[derive(Debug)]
pub(super) struct Case {
    pub(super) verdict: Verdict,
    pub(super) database: u8,
    pub(super) subject: String,
    pub(super) example: String,
    pub(super) prefixes: Vec<String>,
}

/// A kind of case of one sender.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Finding {
    verdict: Verdict,
    sender: Sender,
    database: u8,
    subject: String,
}

/// The cases of one finding.
#[derive(Debug, Default)]
struct Tally {
    count: u64,
    /// Their commands with keys.
    command_count: u64,
    /// The first example, and the first prefixes.
    example: String,
    prefixes: BTreeSet<String>,
}

/// The result of a check.
#[derive(Debug, Default)]
pub(super) struct Report {
    feature_level: u64,
    sizes: DatabaseSizes,
    findings: BTreeMap<Finding, Tally>,
    /// The commands with keys, by database.
    commands: BTreeMap<u8, u64>,
    refused_count: u64,
    split_count: u64,
    /// The commands with keys that would cross shards, alone or in their transactions.
    crossing_count: u64,
    unlisted_count: u64,
    /// The nodes that were not watched all the time, each with the reason.
    gaps: BTreeMap<String, String>,
    node_count: usize,
    duration: Duration,
}

impl Report {
    pub(super) fn new(feature_level: u64) -> Report {
        Report {
            feature_level,
            ..Report::default()
        }
    }

    pub(super) fn with_sizes(self, sizes: &DatabaseSizes) -> Report {
        Report {
            sizes: sizes.clone(),
            ..self
        }
    }

    pub(super) fn count_command(&mut self, database: u8) {
        *self.commands.entry(database).or_default() += 1;
    }

    /// Adds a case that has `command_count` commands with keys.
    pub(super) fn add(&mut self, sender: Sender, case: Case, command_count: u64) {
        match case.verdict {
            Verdict::Crossing(_) => self.crossing_count += command_count,
            Verdict::Split => self.split_count += 1,
            verdict => self.refused_count += u64::from(verdict.is_refused()),
        }
        let finding = Finding {
            verdict: case.verdict,
            sender,
            database: case.database,
            subject: case.subject,
        };
        if self.findings.len() >= FINDINGS_MAX && !self.findings.contains_key(&finding) {
            return self.unlisted_count += 1;
        }
        let tally = self.findings.entry(finding).or_insert_with(|| Tally {
            example: case.example,
            ..Tally::default()
        });
        (tally.count, tally.command_count) = (tally.count + 1, tally.command_count + command_count);
        let room = PREFIXES_MAX - tally.prefixes.len();
        tally.prefixes.extend(case.prefixes.into_iter().take(room));
    }

    pub(super) fn add_gap(&mut self, node: &str, reason: String) {
        self.gaps.insert(node.to_owned(), reason);
    }

    pub(super) fn finish(&mut self, node_count: usize, duration: Duration) {
        (self.node_count, self.duration) = (node_count, duration);
    }

    /// Returns true if no command would be refused.
    pub(super) fn is_fit(&self) -> bool {
        self.refused_count == 0
    }

    pub(super) fn is_complete(&self) -> bool {
        self.gaps.is_empty()
    }

    pub(super) fn counts(&self) -> String {
        format!(
            "{} commands with keys, {} refused, {} crossing, {} split",
            grouped(self.command_count()),
            grouped(self.refused_count),
            grouped(self.crossing_count),
            grouped(self.split_count)
        )
    }

    /// Returns a sentence about the crossing commands, if there are any. The keys of some share a shard by chance.
    pub(super) fn crossing_share(&self) -> Option<String> {
        (self.crossing_count > 0).then(|| {
            let share = self.percent(self.crossing_count);
            format!(
                "{share:.1} % of the commands with keys can cross shards; those work, but cost more"
            )
        })
    }

    pub(super) fn to_text(&self) -> String {
        let mut lines = Vec::new();
        for group in self.sorted().chunk_by(|a, b| a.0.verdict == b.0.verdict) {
            let (_, heading, advice) = group[0].0.verdict.words();
            lines.push(format!("{heading}:"));
            lines.extend(
                group
                    .iter()
                    .flat_map(|(finding, tally)| finding.lines(tally)),
            );
            lines.push(format!("  What to do: {advice}\n"));
        }
        let senders = self.senders();
        if !senders.is_empty() {
            lines.push(
                "Senders of crossing commands, with their share of all commands with keys:"
                    .to_owned(),
            );
            let shown = senders.iter().take(SENDERS_SHOWN);
            lines.extend(
                shown.map(|(sender, count)| format!("{:>7.1} %  {sender}", self.percent(*count))),
            );
            lines.push(String::new());
        }
        if self.unlisted_count > 0 {
            let count = grouped(self.unlisted_count);
            lines.push(format!(
                "The list is full, and lacks {count} more commands."
            ));
        }
        for (node, reason) in &self.gaps {
            lines.push(format!(
                "WARNING: {node} was not watched all the time: {reason}"
            ));
        }
        let (nodes, seconds) = (self.node_count, self.duration.as_secs());
        let noun = if nodes == 1 { "node" } else { "nodes" };
        lines.push(format!(
            "Watched {nodes} {noun} for {seconds} s: {}.",
            self.counts()
        ));
        lines.extend(self.crossing_share().map(|it| it + "."));
        lines.extend(self.sizes.movable_text().map(|it| format!("Data: {it}.")));
        lines.push(self.conclusion().to_owned());
        lines.join("\n")
    }

    pub(super) fn to_json(&self) -> Value {
        let findings = self.sorted().into_iter().map(|(finding, tally)| {
            let (reason, _, advice) = finding.verdict.words();
            json!({
                "refused": finding.verdict.is_refused(),
                "crossing": matches!(finding.verdict, Verdict::Crossing(_)),
                "reason": reason,
                "client": finding.sender.client,
                "library": finding.sender.library,
                "user": finding.sender.user,
                "database": finding.database,
                "subject": finding.subject,
                "count": tally.count,
                "example": tally.example,
                "prefixes": tally.prefixes,
                "advice": advice,
            })
        });
        let senders = self.senders().into_iter().map(|(sender, count)| {
            json!({
                "client": sender.client,
                "library": sender.library,
                "user": sender.user,
                "crossing": count,
                "crossing_percent": self.percent(count),
            })
        });
        json!({
            "fit": self.is_fit(),
            "complete": self.is_complete(),
            "feature_level": self.feature_level,
            "nodes": self.node_count,
            "seconds": self.duration.as_secs(),
            "commands": self.command_count(),
            "commands_by_database": self.commands,
            "bytes_by_database": self.sizes.0,
            "refused": self.refused_count,
            "split": self.split_count,
            "crossing": self.crossing_count,
            "crossing_percent": self.percent(self.crossing_count),
            "unlisted": self.unlisted_count,
            "findings": findings.collect::<Value>(),
            "senders": senders.collect::<Value>(),
            "gaps": self.gaps,
        })
    }

    fn command_count(&self) -> u64 {
        self.commands.values().sum()
    }

    /// Returns the share of some commands. It is rounded up to a tenth, so that a few do not look like none.
    fn percent(&self, count: u64) -> f64 {
        (count * 1_000).div_ceil(self.command_count().max(1)) as f64 / 10.0
    }

    /// Returns the findings by verdict, and the most frequent first.
    fn sorted(&self) -> Vec<(&Finding, &Tally)> {
        let mut findings = Vec::from_iter(&self.findings);
        findings.sort_by_key(|(finding, tally)| (finding.verdict, Reverse(tally.count)));
        findings
    }

    /// Returns the senders of crossing commands with their number, the busiest first.
    fn senders(&self) -> Vec<(&Sender, u64)> {
        let mut counts = BTreeMap::new();
        for (finding, tally) in &self.findings {
            if matches!(finding.verdict, Verdict::Crossing(_)) {
                *counts.entry(&finding.sender).or_default() += tally.command_count;
            }
        }
        let mut counts = Vec::from_iter(counts);
        counts.sort_by_key(|(_, count)| Reverse(*count));
        counts
    }

    fn conclusion(&self) -> &'static str {
        match (self.is_fit(), self.commands.is_empty()) {
            (false, _) => {
                "Shards would break the clients whose commands are refused. Change them before the first add-shard."
            }
            (true, true) => "The check saw nothing to judge. Run it while your applications work.",
            (true, false) => "A sharded cluster would serve all these commands.",
        }
    }
}

impl Case {
    /// Describes a case by the commands that cause it.
    pub(super) fn of(verdict: Verdict, database: u8, steps: &[&Excerpt]) -> Case {
        Case {
            verdict,
            database,
            subject: Vec::from_iter(steps.iter().map(|it| it.name())).join(" and "),
            example: Vec::from_iter(steps.iter().map(ToString::to_string)).join("; "),
            prefixes: steps.iter().flat_map(|it| it.prefixes.clone()).collect(),
        }
    }
}

impl Finding {
    fn lines(&self, tally: &Tally) -> Vec<String> {
        let (count, subject, sender) = (grouped(tally.count), &self.subject, &self.sender);
        let mut lines = vec![format!(
            "{count:>9}  {subject}, from {sender}, database {}",
            self.database
        )];
        if *subject != tally.example {
            lines.push(format!("{:9}  for example: {}", "", tally.example));
        }
        if !tally.prefixes.is_empty() {
            let prefixes = Vec::from_iter(tally.prefixes.iter().map(String::as_str));
            lines.push(format!("{:9}  keys: {}", "", prefixes.join(" ")));
        }
        lines
    }
}

impl fmt::Display for Sender {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.client)?;
        let is_new = |name: &&String| !self.client.ends_with(&format!("({name})"));
        if let Some(library) = self.library.as_ref().filter(is_new) {
            write!(formatter, ", library {library}")?;
        }
        match self.user.as_ref().filter(|name| *name != "default") {
            Some(user) => write!(formatter, ", user {user}"),
            None => Ok(()),
        }
    }
}
