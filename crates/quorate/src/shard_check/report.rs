//! Counts the findings of a check, and prints them with advice.

use std::{cmp::Reverse, collections::BTreeMap, time::Duration};

use kv::routing::Refusal;
use serde_json::{Value, json};

use crate::progress::grouped;

/// The most findings that are listed. Further ones are only counted.
const FINDINGS_MAX: usize = 1_000;

/// The fate of a command in a sharded cluster, worst first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Verdict {
    Refused(Refusal),
    /// A transaction has a command that [needs all shards](kv::ShardRule::needs_all_shards).
    AllShards,
    /// A Redis replica is attached.
    Replica,
    /// The relay runs it once for each slot, so it is not atomic.
    Split,
}

/// A kind of command, transaction or script of one client.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Finding {
    pub(super) verdict: Verdict,
    pub(super) client: String,
    pub(super) database: u8,
    pub(super) subject: String,
}

/// The result of a check.
#[derive(Debug, Default)]
pub(super) struct Report {
    /// The count and the first example of each finding.
    findings: BTreeMap<Finding, (u64, String)>,
    /// The commands with keys, by database.
    commands: BTreeMap<u8, u64>,
    refused_count: u64,
    split_count: u64,
    unlisted_count: u64,
    /// The nodes that were not watched all the time, each with the reason.
    gaps: BTreeMap<String, String>,
    node_count: usize,
    duration: Duration,
}

impl Report {
    pub(super) fn count_command(&mut self, database: u8) {
        *self.commands.entry(database).or_default() += 1;
    }

    pub(super) fn add(&mut self, finding: Finding, example: impl FnOnce() -> String) {
        match finding.verdict {
            Verdict::Split => self.split_count += 1,
            _ => self.refused_count += 1,
        }
        if let Some((count, _)) = self.findings.get_mut(&finding) {
            *count += 1;
        } else if self.findings.len() < FINDINGS_MAX {
            self.findings.insert(finding, (1, example()));
        } else {
            self.unlisted_count += 1;
        }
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
            "{} commands with keys, {} refused, {} split",
            grouped(self.commands.values().sum()),
            grouped(self.refused_count),
            grouped(self.split_count)
        )
    }

    pub(super) fn to_text(&self) -> String {
        let mut lines = Vec::new();
        let findings = self.sorted();
        for group in findings.chunk_by(|a, b| a.0.verdict == b.0.verdict) {
            let (_, heading, advice) = group[0].0.verdict.words();
            lines.push(format!("{heading}:"));
            for (finding, count, example) in group {
                let (count, subject, client) = (grouped(*count), &finding.subject, &finding.client);
                let database = finding.database;
                lines.push(format!(
                    "{count:>9}  {subject}, from {client}, database {database}"
                ));
                if subject != *example {
                    lines.push(format!("{:9}  for example: {example}", ""));
                }
            }
            lines.push(format!("  What to do: {advice}\n"));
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
        lines.push(self.conclusion().to_owned());
        lines.join("\n")
    }

    pub(super) fn to_json(&self) -> Value {
        let findings = self.sorted().into_iter().map(|(finding, count, example)| {
            let (reason, _, advice) = finding.verdict.words();
            json!({
                "refused": finding.verdict != Verdict::Split,
                "reason": reason,
                "client": finding.client,
                "database": finding.database,
                "subject": finding.subject,
                "count": count,
                "example": example,
                "advice": advice,
            })
        });
        json!({
            "fit": self.is_fit(),
            "complete": self.is_complete(),
            "nodes": self.node_count,
            "seconds": self.duration.as_secs(),
            "commands": self.commands.values().sum::<u64>(),
            "commands_by_database": self.commands,
            "refused": self.refused_count,
            "split": self.split_count,
            "unlisted": self.unlisted_count,
            "findings": findings.collect::<Value>(),
            "gaps": self.gaps,
        })
    }

    /// Returns the findings by verdict, and the most frequent first.
    fn sorted(&self) -> Vec<(&Finding, u64, &String)> {
        let findings = self.findings.iter();
        let mut findings = Vec::from_iter(findings.map(|(it, (count, text))| (it, *count, text)));
        findings.sort_by_key(|(finding, count, _)| (finding.verdict, Reverse(*count)));
        findings
    }

    fn conclusion(&self) -> &'static str {
        match (self.is_fit(), self.commands.is_empty()) {
            (false, _) => {
                "Shards would break these clients. Change them before the first add-shard."
            }
            (true, true) => "The check saw nothing to judge. Run it while your applications work.",
            (true, false) => "A sharded cluster would serve all these commands.",
        }
    }
}

impl Verdict {
    /// Returns the name for programs, the heading and the advice.
    fn words(self) -> (&'static str, &'static str, &'static str) {
        match self {
            Verdict::Refused(Refusal::CrossSlot) => (
                "cross-slot",
                "Refused, because the keys are in several slots",
                "Give these keys one hash tag, as in {jobs}:wait and {jobs}:active. If the commands need \
                 not be atomic, send them without MULTI. Or move the application to one of the \
                 databases 1 to 15, which stay whole on the first shard.",
            ),
            Verdict::Refused(Refusal::UndeclaredKey) => (
                "undeclared-key",
                "Refused, because a script uses a key outside the slot of its declared keys",
                "Declare at least one key, and give all keys of the script its hash tag. Or move the \
                 application to one of the databases 1 to 15.",
            ),
            Verdict::Refused(Refusal::TwoDatabases) => (
                "two-databases",
                "Refused, because one operation uses database 0 and another",
                "Keep these keys in one database, or copy them with DUMP and RESTORE.",
            ),
            Verdict::Refused(Refusal::WholeKeyspace) => (
                "whole-keyspace",
                "Refused, because a script or transaction covers all keys of database 0",
                "Send that command by itself to every shard, or use one of the databases 1 to 15.",
            ),
            Verdict::Refused(Refusal::SortPattern) => (
                "sort-pattern",
                "Refused, because a pattern of SORT can name keys in other slots",
                "Put the hash tag of the sorted key before the * of each BY and GET pattern.",
            ),
            Verdict::Refused(Refusal::Following) => (
                "following",
                "Refused, because a sharded cluster cannot follow a Redis",
                "Finish the switch from Redis first.",
            ),
            Verdict::AllShards => (
                "all-shards",
                "Refused, because a transaction runs in one shard, and this command concerns all",
                "Send that command outside of MULTI.",
            ),
            Verdict::Replica => (
                "replica",
                "Refused, because a Redis replica would get only one shard",
                "Stop the replica, or plan one for the direct port of each shard.",
            ),
            Verdict::Split => (
                "split",
                "Served, but not atomically, because the keys are in several slots",
                "Nothing, unless these commands must be atomic. Then give their keys one hash tag.",
            ),
        }
    }
}
