//! The status for programs. Fields may be added, but are never renamed or removed.

use serde_json::{Value, json};

use super::load::SAMPLE_SECONDS;
use super::problems::{Problem, Severity};
use super::{Absence, Row, Status};

impl Status {
    /// Returns the document of `quorate status --json` and `/status.json`.
    pub fn to_json(&self) -> Value {
        let problems = self.problems();
        let alarms = problems.iter().filter(|it| it.severity == Severity::Alarm);
        let events = self.events().into_iter();
        let events = events.map(|event| json!({"time_ms": event.wall_ms, "text": event.text}));
        let load = self.load();
        let mut document = json!({
            "time_ms": self.now_ms,
            "cluster": self.authority().map(|node| &node.status.cluster_name),
            "summary": self.sentence(),
            "healthy": self.serves_all_slots(),
            "conflict": self.conflict(),
            "leader": self.leader(),
            "voters": self.voters().len(),
            "voters_up": self.voters_up(),
            "failures_tolerated": self.failures_tolerated(),
            "feature_level": self.level(),
            "changes": self.changes(),
            "archive": self.archive_json(),
            "alarms": alarms.map(Problem::headline).collect::<Value>(),
            "problems": problems.iter().map(problem_json).collect::<Value>(),
            "nodes": self.rows.iter().map(|row| self.row_json(row)).collect::<Value>(),
            "events": events.collect::<Value>(),
            "load": {
                "sample_seconds": SAMPLE_SECONDS,
                "commands_per_second": load.commands,
                "errors_per_second": load.errors,
                "p99_microseconds": load.p99_us,
            },
        });
        if let Some(sharding) = self.shards_json() {
            document["sharding"] = sharding;
        }
        document
    }

    fn row_json(&self, row: &Row) -> Value {
        let address = row.address.as_ref().map(ToString::to_string);
        match &row.node {
            Ok(node) => json!({
                "node": node.id,
                "address": address,
                "reachable": true,
                "role": node.role,
                "state": node.state(),
                "script": node.script.as_ref().map(|script| json!({
                    "name": script.name,
                    "function": script.is_function,
                    "seconds": script.seconds,
                    "killable": script.is_killable,
                })),
                "term": node.term,
                "commit": node.raft.commit,
                "applied": node.raft.applied,
                "lag": self.lag(node),
                "uptime_seconds": node.server.uptime_seconds,
                "version": node.server.version,
                "feature_level": node.raft.level,
                "feature_level_known": node.raft.level_known,
                "clock_off_ms": node.raft.clock_off_ms,
                "disk_free_bytes": node.shell.disk_free_bytes,
                "memory_bytes": node.shell.memory_bytes,
                "memory_full": node.shell.is_memory_full,
                "keys": node.shell.key_count,
                "clients": node.shell.client_count,
                "data_bytes": node.shell.data_bytes,
                "max_memory_bytes": node.shell.memory_limit(),
                "certificate_expiry_timestamp_seconds": node.shell.certificate_expiry_seconds,
                "last_backup_timestamp_seconds": node.shell.last_backup_seconds,
            }),
            Err(Absence::Unreachable(reason)) => {
                json!({"node": row.id, "address": address, "reachable": false, "reason": reason})
            }
            Err(absence) => {
                let reason = absence.to_string();
                json!({"node": row.id, "address": address, "reachable": true, "reason": reason})
            }
        }
    }
}

fn problem_json(problem: &Problem) -> Value {
    json!({
        "severity": problem.severity.name(),
        "text": problem.text,
        "advice": problem.advice,
        "command": problem.command,
    })
}
