//! The reasons why a cluster with a leader does not take every write.

use std::collections::BTreeSet;

use gateway::{Traffic, record};

use super::problems::{Problem, Severity};
use super::text::duration_text;
use super::{Absence, Row, Status, node_list};

const NO_DISK_SPACE: &str = "for lack of disk space";

record! {
    /// The commands that a node has refused for the state of the cluster, since its start.
    #[derive(Copy, Default)]
    pub(super) struct Refusals;
    pub(super) fn of(traffic: &Traffic);
    "oom" oom: u64 = error_count(traffic, "OOM");
    "diskfull" disk_full: u64 = error_count(traffic, "DISKFULL");
    "readonly" read_only: u64 = error_count(traffic, "READONLY");
    "noquorum" no_quorum: u64 = error_count(traffic, "NOQUORUM");
    "clusterdown" cluster_down: u64 = error_count(traffic, "CLUSTERDOWN");
    "busy" busy: u64 = error_count(traffic, "BUSY");
    "uncertain" uncertain: u64 = error_count(traffic, "UNCERTAIN");
}

impl Refusals {
    /// Returns each count with the noun that it counts, and the rest of its sentence.
    pub(super) fn counts(&self) -> [(u64, &'static str, &'static str); 7] {
        [
            (self.oom, "write", "refused for lack of memory (OOM)"),
            (
                self.disk_full,
                "write",
                "refused for lack of disk space (DISKFULL)",
            ),
            (
                self.read_only,
                "write",
                "refused while following (READONLY)",
            ),
            (
                self.no_quorum,
                "command",
                "refused without a majority (NOQUORUM)",
            ),
            (
                self.cluster_down,
                "command",
                "refused for a shard that was down (CLUSTERDOWN)",
            ),
            (self.busy, "command", "refused during a long script (BUSY)"),
            (
                self.uncertain,
                "write",
                "left with an unknown outcome (UNCERTAIN)",
            ),
        ]
    }
}

fn error_count(traffic: &Traffic, code: &str) -> u64 {
    let errors = traffic.errors.iter();
    errors
        .filter(|(known, _)| known == code)
        .map(|(_, count)| count)
        .sum()
}

impl Status {
    /// Returns true if every shard takes all writes.
    pub(super) fn is_writable(&self) -> bool {
        self.serves_all_slots()
            && self.hindrance().is_none()
            && self.hindered_shards().next().is_none()
    }

    /// Returns true if some shard refuses writes or new data because disks are full.
    pub fn lacks_disk_space(&self) -> bool {
        // Other shards send only the text.
        let own = self.hindrance();
        let others = self.hindered_shards().map(|it| it.1);
        others
            .chain(own.as_deref())
            .any(|it| it.ends_with(NO_DISK_SPACE))
    }

    /// Returns the beginning of the verdict, if these nodes refuse or hold writes although one of them leads.
    pub(super) fn hindrance(&self) -> Option<String> {
        let authority = self.authority().filter(|_| self.is_healthy())?;
        if !self.takes_writes() {
            return Some(format!("Refusing writes {NO_DISK_SPACE}"));
        }
        if self.nodes().all(|node| node.script.is_some()) {
            return Some("Busy with a script".to_owned());
        }
        if let Some(source) = &authority.status.follows {
            return Some(format!(
                "Refusing writes while the cluster follows {source}"
            ));
        }
        if self.nodes().any(super::NodeInfo::lacks_snapshot_space) {
            return Some(format!("Refusing new data {NO_DISK_SPACE}"));
        }
        if authority.status.refuses_data || self.nodes().any(super::NodeInfo::limits_memory) {
            return Some("Refusing new data for lack of memory".to_owned());
        }
        let paused = node_list(self.paused_rows().filter_map(|row| row.id))?;
        Some(format!("Writes are paused on {paused}"))
    }

    /// Returns a problem for each node under CLIENT PAUSE.
    pub(super) fn pauses(&self) -> impl Iterator<Item = Problem> {
        self.paused_rows().filter_map(|row| {
            let (id, pause) = (
                row.id?,
                row.node.as_ref().ok().and_then(|it| it.status.pause),
            );
            let left = pause
                .map(|it| format!(" for another {}", duration_text(it.left_ms.div_ceil(1_000))));
            let left = left.unwrap_or_default();
            let node = row.address.as_ref().map(|it| format!(" --cluster {it}"));
            Some(match pause.is_some_and(|it| it.writes_only) {
                true => Severity::Warning.problem(
                    format!("CLIENT PAUSE holds the writes of node {id}{left}"),
                    "Unless a switch to another server needs the pause, end it",
                    format!("quorate cli{} client unpause", node.unwrap_or_default()),
                ),
                false => Severity::Warning.problem(
                    format!("CLIENT PAUSE holds all commands of node {id}{left}"),
                    "No command ends such a pause. Wait, or restart the node. On its machine",
                    "systemctl restart quorate",
                ),
            })
        })
    }

    fn paused_rows(&self) -> impl Iterator<Item = &Row> {
        let named = named_as_paused(&self.rows);
        self.rows.iter().filter(move |row| match &row.node {
            Ok(node) => node.status.pause.is_some(),
            Err(absence) => {
                *absence == Absence::Unreported && row.id.is_some_and(|id| named.contains(&id))
            }
        })
    }
}

/// Counts a silent node as present if its peers know that it is paused: a pause of all commands holds INFO too.
pub(super) fn excuse_paused(rows: &mut [Row]) {
    let named = named_as_paused(rows);
    for row in rows {
        if matches!(row.node, Err(Absence::Unreachable(_)))
            && row.id.is_some_and(|id| named.contains(&id))
        {
            row.node = Err(Absence::Unreported);
        }
    }
}

fn named_as_paused(rows: &[Row]) -> BTreeSet<u64> {
    let nodes = rows.iter().filter_map(|row| row.node.as_ref().ok());
    nodes
        .flat_map(|node| node.shell.paused_peers.iter().flatten())
        .copied()
        .collect()
}
