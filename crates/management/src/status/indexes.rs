//! The search indexes that a node cannot use yet.

use super::NodeInfo;
use super::problems::{Problem, Severity};

/// Returns a warning if a node builds indexes, and one if it lacks the memory for some.
pub(super) fn problems(node: &NodeInfo) -> impl Iterator<Item = Problem> {
    let (id, report) = (node.id, node.status.indexes.unwrap_or_default());
    let of_all = |count| format!("{count} of its {} search indexes", report.count);
    let building = (report.building_count > 0).then(|| {
        let (some, percent) = (of_all(report.building_count), report.built_percent);
        Severity::Warning.problem(
            format!("node {id} is building {some}, and has done {percent} %"),
            "Their queries wait, or get LOADING. For the progress of one index",
            "quorate cli ft.info INDEX",
        )
    });
    let unloaded = (report.unloaded_count > 0).then(|| {
        Severity::Alarm.problem(
            format!(
                "node {id} lacks the memory for {}",
                of_all(report.unloaded_count)
            ),
            "Their queries get OOM there. Add memory, delete keys, or drop an index",
            "quorate cli ft.dropindex INDEX",
        )
    });
    building.into_iter().chain(unloaded)
}
