//! Shows where the memory of each node is. A node before release 0.5.0 reports no accounts.

use std::collections::BTreeSet;

use gateway::MemoryReport;
use serde_json::{Value, json};

use super::Status;
use super::text::size_text;

/// Three columns have clearer names than their accounts `data`, `waste` and `limit`. The status has another figure
/// for the data, and another limit, and the "waste" of an empty node is the program itself.
pub(super) const COLUMNS: [&str; 10] = [
    "Node", "Keyspace", "Indexes", "Log", "Clients", "Scripts", "Other", "Overhead", "RAM",
    "Pressure",
];

/// Scripts find the columns of piped output by these names.
pub(super) const PIPED_COLUMNS: [&str; 10] = [
    "Node", "Data", "Indexes", "Log", "Clients", "Scripts", "Other", "Waste", "Limit", "Pressure",
];

impl Status {
    /// Returns the accounts of the node under the most pressure, or else of the largest.
    pub(super) fn fullest_memory(&self) -> Option<&MemoryReport> {
        let reports = self.nodes().filter_map(|it| it.status.memory.as_ref());
        reports.max_by_key(|it| (it.pressure_step, it.total_bytes()))
    }

    /// Explains the columns, and names the limit of the data.
    pub(super) fn memory_note(&self) -> String {
        let limit = self.authority().and_then(|it| it.shell.memory_limit());
        format!(
            "Keyspace is the memory that holds the data. Overhead is the program itself and its free pages. RAM is the \
             memory of the machine or container. maxmemory {}.",
            limit.map_or("is not set".to_owned(), |it| format!(
                "limits the data to {}",
                size_text(it)
            ))
        )
    }

    /// Returns the nodes' sentences about a `maxmemory` that is a share, and about removed lines, without repetitions.
    pub(super) fn setting_notes(&self) -> BTreeSet<String> {
        let reports = self.nodes().map(|it| &it.status);
        let notes = reports.flat_map(|it| it.share_notes.values().chain(it.line_notes.values()));
        notes.cloned().collect()
    }

    pub(super) fn memory_rows(&self) -> Vec<Vec<String>> {
        self.memory_reports()
            .map(|(name, it)| cells(name, it))
            .collect()
    }

    /// Returns the name and the report of each of these nodes, and of the fullest node of each other shard.
    pub(super) fn memory_reports(&self) -> impl Iterator<Item = (String, &MemoryReport)> {
        let own = self
            .nodes()
            .filter_map(|it| Some((it.id.to_string(), it.status.memory.as_ref()?)));
        let others = self.other_shards().filter_map(|it| {
            let report = it.current_vitals()?.accounts.as_ref()?;
            Some((format!("shard {}", it.number), report))
        });
        own.chain(others)
    }
}

fn cells(name: String, report: &MemoryReport) -> Vec<String> {
    let mut cells = vec![name];
    cells.extend(report.accounts().map(|(_, bytes)| size_text(bytes)));
    cells.push(limit_bytes(report).map_or("-".to_owned(), size_text));
    cells.push(report.pressure.clone());
    cells
}

pub(super) fn to_json(report: &MemoryReport) -> Value {
    let mut json = json!({"limit_bytes": limit_bytes(report), "pressure": report.pressure});
    for (name, bytes) in report.accounts() {
        json[format!("{name}_bytes")] = bytes.into();
    }
    if report.spill.is_on() {
        json["spill"] = super::spill::to_json(&report.spill);
    }
    json
}

fn limit_bytes(report: &MemoryReport) -> Option<u64> {
    Some(report.limit_bytes).filter(|bytes| *bytes > 0)
}
