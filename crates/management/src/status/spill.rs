//! Shows the data that nodes have on their spill disks, and the faults of those disks.

use gateway::SpillReport;
use serde_json::{Value, json};

use super::problems::{Problem, Severity};
use super::text::size_text;
use super::{NodeInfo, Status};

pub(super) const COLUMNS: [&str; 8] = [
    "Node",
    "Data",
    "In memory",
    "On disk",
    "Reads",
    "Waits",
    "Read time",
    "State",
];

impl Status {
    pub(super) fn spill_rows(&self) -> Vec<Vec<String>> {
        let reports = self.memory_reports().filter(|(_, it)| it.spill.is_on());
        reports.map(|(name, it)| cells(name, &it.spill)).collect()
    }
}

fn cells(name: String, report: &SpillReport) -> Vec<String> {
    let mut cells = vec![name];
    cells.extend([report.data_bytes, report.memory_bytes, report.disk_bytes].map(size_text));
    cells.push(report.read_count.to_string());
    cells.push((report.wait_count.saturating_add(report.stall_count)).to_string());
    cells.push(format!("{:.1}ms", report.read_us as f64 / 1_000.0));
    cells.push(report.state.clone());
    cells
}

pub(super) fn to_json(report: &SpillReport) -> Value {
    json!({
        "state": report.state,
        "data_bytes": report.data_bytes,
        "memory_bytes": report.memory_bytes,
        "disk_bytes": report.disk_bytes,
        "reads": report.read_count,
        "waits": report.wait_count,
        "stalls": report.stall_count,
        "read_us": report.read_us,
        "aside": report.is_aside,
        "data_disk_full": report.lacks_snapshot_space,
    })
}

impl NodeInfo {
    pub(super) fn lacks_snapshot_space(&self) -> bool {
        self.status
            .memory
            .iter()
            .any(|it| it.spill.lacks_snapshot_space)
    }
}

pub(super) fn full_data_disk(node: &NodeInfo) -> Option<Problem> {
    node.lacks_snapshot_space().then(|| {
        Severity::Alarm.problem(
            format!("the data disk of node {} has no room for larger snapshots, so the cluster refuses new data", node.id),
            "Drain a queue, delete keys, or add space. Writes resume by themselves. On its machine",
            "df -h",
        )
    })
}

pub(super) fn problem(node: &NodeInfo) -> Option<Problem> {
    let report = &node.status.memory.as_ref()?.spill;
    let (severity, fault, advice, command) = match &*report.state {
        _ if report.is_aside => (
            Severity::Alarm,
            "takes no writes, so that node serves no clients",
            "Add space, or repair that disk. The node resumes by itself, and loses no data. On its machine",
            "df -h",
        ),
        "full" => (
            Severity::Alarm,
            "is full, so new data stays in memory",
            "Add space, or delete keys. Delete no spill file. On its machine",
            "df -h",
        ),
        "failing" => (
            Severity::Alarm,
            "takes no writes, so new data stays in memory",
            "The node's log has the reason. On its machine",
            "journalctl -u quorate",
        ),
        "hung" => (
            Severity::Alarm,
            "does not answer",
            "The node stops if this lasts, and loses no data. On its machine",
            "dmesg",
        ),
        "damaged" => (
            Severity::Alarm,
            "has lost a block, which the node has rebuilt at its start",
            "Replace that disk, or set another spill-dir. On its machine",
            "dmesg",
        ),
        "slow" => (
            Severity::Warning,
            "reads slowly",
            "Set spill-dir to a local SSD, or add memory. On its machine",
            "iostat -x 1",
        ),
        _ => return None,
    };
    Some(severity.problem(
        format!("the spill disk of node {} {fault}", node.id),
        advice,
        command,
    ))
}
