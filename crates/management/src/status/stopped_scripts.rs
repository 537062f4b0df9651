//! The scripts that the budget stops, in the node's log, its report, its metrics and the status.
//!
//! The name of a key can be a secret. So only the log and a user who may list all keys get it.

use std::collections::{BTreeMap, BTreeSet};

use gateway::record;
use kv::StoppedScript;
use replica::Replica;
use tracing::warn;

use super::Status;
use super::problems::{Problem, Severity};
use super::text::counted;

/// The bytes of a function's name that are shown.
const NAME_BYTES_MAX: usize = 64;

/// The most scripts in a status or a bulletin.
const SHOWN_MAX: usize = 8;

/// The log names each script once in this time, and at most [`LINES_MAX`] scripts.
const LOG_INTERVAL_US: u64 = StoppedScript::KEPT_MS * 1_000;
const LINES_MAX: usize = 16;

/// The most scripts that get a label of their own in the life of a process.
const LABELS_MAX: usize = 32;

/// The label of all further scripts.
const OTHER: &str = "other";

record! {
    /// See [`StoppedScript`].
    pub(super) struct StopReport;
    fn of(script: &StoppedScript, shard_number: Option<u64>);
    "kind" kind: String = if script.is_function { "function" } else { "script" }.into();
    "name" name: String = escaped(&script.name[..script.name.len().min(NAME_BYTES_MAX)]);
    "limit" limit: String = script.limit.into();
    "stops" count: u64 = script.count;
    "shard" shard: Option<u64> = shard_number;
    "db" database: u64 = script.database.into();
    /// True if the metrics have a series for this name.
    "labelled" has_label: bool = false;
    /// It must stay last, because INFO cuts it off for a client that may not list all keys.
    "first_key" first_key: Option<String> = script.first_key.as_deref().map(escaped);
}

impl StopReport {
    fn problem(&self, shows_key: bool) -> Problem {
        let (kind, name, limit) = (&self.kind, &self.name, self.limit.as_str());
        let shard = self.shard.map(|it| format!(" in shard {it}"));
        let key = match (&self.first_key, self.database) {
            (None, _) => String::new(),
            (Some(_), _) if !shows_key => "; the log has its first key".to_owned(),
            (Some(key), 0) => format!("; its first key is \"{key}\""),
            (Some(key), database) => format!("; its first key is \"{key}\" in database {database}"),
        };
        let text = format!(
            "the budget ({limit}) has stopped {} of the {kind} {name}{}{key}",
            counted(self.count, "call"),
            shard.unwrap_or_default()
        );
        let (advice, command) = match limit {
            "command-steps-max" | "script-steps-max" | "command-bytes-max" | "maxmemory" => (
                "Such a call has no effect, so a job queue can be stuck. Make it do less: trim a \
                 queue's history in small steps. Or raise the limit",
                format!("quorate cli config set {limit} VALUE"),
            ),
            "node-memory" => (
                "Such a call has no effect, so a job queue can be stuck. Make it do less: trim a \
                 queue's history in small steps. Or add memory. To find large keys",
                "quorate largest".to_owned(),
            ),
            "spill-disk" => (
                "Such a call has no effect, so a job queue can be stuck. Make it rewrite less, or \
                 enlarge the spill disk. On each machine",
                "df -h".to_owned(),
            ),
            _ => (
                "Such a call has no effect, so a job queue can be stuck. No setting raises this \
                 limit. Make it do less: trim a queue's history in small steps. To see its source",
                match kind.as_str() {
                    "function" => "quorate cli function list withcode".to_owned(),
                    _ => format!("quorate cli script show {name}"),
                },
            ),
        };
        Severity::Warning.problem(text, advice, command)
    }
}

/// Finds the scripts that fail now at this node, and logs them.
#[derive(Debug, Default)]
pub(super) struct StopWatch {
    /// The end of the log at the node's start. A stop up to this entry is only a replay.
    replayed_index: Option<u64>,
    /// The time at which the log has named each script.
    logged_us: BTreeMap<String, u64>,
    labelled: BTreeSet<String>,
    pub(super) reports: Vec<StopReport>,
}

impl StopWatch {
    pub(super) fn observe(&mut self, now_us: u64, replica: &Replica) {
        let group = replica.group();
        let replayed_index = *self.replayed_index.get_or_insert(group.consensus().last.0);
        let shard = replica.store().shards().number().map(|it| it.0.into());
        let shard = shard.filter(|_| replica.store().shards().is_sharded());
        let scripts = group.store().stopped_scripts(group.due_ms());
        let current = (scripts.iter()).filter(|it| it.index.is_none_or(|at| at > replayed_index));
        for line in self.take(
            now_us,
            current.map(|it| (StopReport::of(it, shard), !it.has_recovered)),
        ) {
            warn!("{line}");
        }
    }

    /// Takes the recent scripts, each with true if it still fails. Returns the lines that are due for
    /// the log, which also names a script that has recovered since the last look.
    fn take(
        &mut self,
        now_us: u64,
        recent: impl Iterator<Item = (StopReport, bool)>,
    ) -> Vec<String> {
        self.reports.clear();
        (self.logged_us).retain(|_, at_us| now_us < *at_us + LOG_INTERVAL_US);
        let mut lines = Vec::new();
        for (mut report, is_failing) in recent {
            if self.labelled.len() < LABELS_MAX {
                self.labelled.insert(report.name.clone());
            }
            report.has_label = self.labelled.contains(&report.name);
            if self.logged_us.len() < LINES_MAX && !self.logged_us.contains_key(&report.name) {
                self.logged_us.insert(report.name.clone(), now_us);
                let it = report.problem(true);
                lines.push(format!("{}. {}: {}", it.text, it.advice, it.command));
            }
            self.reports.extend(is_failing.then_some(report));
        }
        lines
    }
}

impl super::NodeInfo {
    /// Returns the recent stops by script and limit, for the metrics. The last item counts the
    /// scripts without a label, and is always there.
    pub fn script_stops(&self) -> Vec<(&str, &str, u64)> {
        let reports = || self.shell.stopped_scripts.values();
        let others = reports().filter(|it| !it.has_label).map(|it| it.count);
        let labelled = reports().filter(|it| it.has_label);
        let labelled = labelled.map(|it| (it.name.as_str(), it.limit.as_str(), it.count));
        labelled.chain([(OTHER, OTHER, others.sum())]).collect()
    }
}

impl Status {
    /// Returns each stopped script of this shard once, although every replica stops it.
    pub(super) fn own_stopped_scripts(&self) -> impl Iterator<Item = &StopReport> {
        let mut by_name: BTreeMap<&str, &StopReport> = BTreeMap::new();
        for report in self
            .nodes()
            .flat_map(|it| it.shell.stopped_scripts.values())
        {
            let known = by_name.entry(&report.name).or_insert(report);
            if report.count > known.count {
                *known = report;
            }
        }
        most_stopped(by_name.into_values())
    }

    pub(super) fn stopped_script_problems(&self) -> impl Iterator<Item = Problem> {
        let others = self.shard_table().into_iter();
        let others = others.flat_map(|it| it.stopped_scripts.values());
        most_stopped(self.own_stopped_scripts().chain(others)).map(|it| it.problem(self.shows_keys))
    }
}

/// Returns the few scripts with the most stops.
pub(super) fn most_stopped<'a>(
    reports: impl Iterator<Item = &'a StopReport>,
) -> std::vec::IntoIter<&'a StopReport> {
    let mut reports = Vec::from_iter(reports);
    reports.sort_by_key(|it| std::cmp::Reverse(it.count));
    reports.truncate(SHOWN_MAX);
    reports.into_iter()
}

/// Escapes the bytes that mean something to a terminal, to a reader of INFO, or between quotes.
fn escaped(name: &[u8]) -> String {
    let escape = |byte: &u8| match byte.is_ascii_graphic() && !br#"\,=""#.contains(byte) {
        true => char::from(*byte).to_string(),
        false => format!("\\x{byte:02x}"),
    };
    name.iter().map(escape).collect()
}

#[cfg(test)]
mod tests {
    use gateway::report::Field;

    use super::*;
    use crate::status::page::{View, render};
    use crate::status::tests::three;

    fn report(name: &str) -> (StopReport, bool) {
        let value = format!("kind=script,name={name},limit=maxmemory,stops=1");
        let report = StopReport::read("it", &[("it", &value)]);
        (report.expect("a report"), true)
    }

    #[test]
    fn the_log_and_the_labels_are_bounded() {
        let mut watch = StopWatch::default();
        let mut count = |now_us, name: &str| watch.take(now_us, [report(name)].into_iter()).len();
        assert_eq!([0, 1, 2].map(|now_us| count(now_us, "a")), [1, 0, 0]);
        assert_eq!(count(LOG_INTERVAL_US, "a"), 1);
        let line_count: usize = (0..99)
            .map(|it| count(LOG_INTERVAL_US, &it.to_string()))
            .sum();
        assert_eq!(line_count, LINES_MAX - 1);
        watch.take(0, [report("a"), report("new")].into_iter());
        assert!(watch.reports[0].has_label && !watch.reports[1].has_label);
    }

    #[test]
    fn a_script_is_one_problem_and_its_key_is_shown_only_on_request() {
        let field = |count| {
            let name = "kind=function,name=finish,limit=script-steps-max";
            format!("stopped_script_0:{name},stops={count},db=2,first_key=secret")
        };
        let status = three(&field(3), &field(4));
        let page = render(&status, None, View::default());
        for face in [status.to_text(), status.to_json().to_string(), page] {
            assert_eq!(face.matches("4 calls of the function finish").count(), 1);
            assert!(face.contains("config set script-steps-max"), "{face}");
            assert!(!face.contains("secret") && !face.contains("3 calls"));
        }
        let text = status.showing_keys().to_text();
        assert!(text.contains("\"secret\" in database 2"), "{text}");
    }
}
