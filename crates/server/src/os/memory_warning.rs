//! Warns when `maxmemory` does not protect this node from running out of memory.

use gateway::Metrics;

/// Compares the cluster's `maxmemory` with this node's memory, at the start and after each change.
#[derive(Debug, Default)]
pub(crate) struct MemoryWarning {
    checked_bytes: Option<u64>,
}

impl MemoryWarning {
    pub(crate) fn check(&mut self, metrics: &Metrics) {
        let limit = metrics.max_memory_bytes;
        // A node that has just started may not have applied the limit yet.
        let is_known = limit != 0 || metrics.has_current_settings;
        if !is_known || self.checked_bytes.replace(limit) == Some(limit) {
            return;
        }
        if let Some(text) = warning(limit, platform::machine_bytes(), platform::cgroup_bytes()) {
            tracing::warn!("{text}");
        }
    }
}

fn warning(limit: u64, machine: u64, cgroup: Option<u64>) -> Option<String> {
    let cgroup = cgroup.filter(|bytes| *bytes < machine);
    let (owner, bytes) = cgroup.map_or(("machine", machine), |bytes| ("cgroup", bytes));
    let problem = match limit {
        0 if cgroup.is_some() => "maxmemory is not set".to_owned(),
        // Copies during a snapshot can add half of the data.
        _ if bytes != 0 && limit > bytes / 3 * 2 => format!("maxmemory is {} MiB", limit >> 20),
        _ => return None,
    };
    let mib = bytes >> 20;
    Some(format!(
        "{problem} and this {owner} has {mib} MiB, so the node may be killed for lack of memory: \
         add memory, or run CONFIG SET maxmemory {}mb",
        mib * 3 / 5
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_that_is_too_high_or_missing_in_a_container_gets_a_warning() {
        const GIB: u64 = 1 << 30;
        assert_eq!(warning(0, GIB, Some(u64::MAX)), None);
        assert_eq!(warning(3 * GIB, 8 * GIB, Some(5 * GIB)), None);
        assert!(warning(3 * GIB, 8 * GIB, Some(4 * GIB)).is_some());
        let text = warning(0, 8 * GIB, Some(GIB)).expect("a warning");
        assert!(text.contains("cgroup has 1024 MiB") && text.ends_with("614mb"));
        assert!(warning(GIB, GIB, None).is_some_and(|text| text.contains("machine")));
    }
}
