//! Warns when `maxmemory` does not protect this node from running out of memory.

use std::fs;
use std::path::Path;

use replica::Metrics;

use crate::host;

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
        if let Some(text) = warning(limit, host::system_memory_bytes(), cgroup_bytes()) {
            tracing::warn!("{text}");
        }
    }
}

fn warning(limit: u64, machine: u64, cgroup: Option<u64>) -> Option<String> {
    let cgroup = cgroup.filter(|bytes| *bytes < machine);
    let (owner, bytes) = cgroup.map_or(("machine", machine), |bytes| ("cgroup", bytes));
    let problem = match limit {
        0 if cgroup.is_some() => "maxmemory is not set".to_owned(),
        // A node that installs a snapshot holds the data twice.
        _ if bytes != 0 && limit > bytes / 2 => format!("maxmemory is {} MiB", limit >> 20),
        _ => return None,
    };
    let mib = bytes >> 20;
    Some(format!(
        "{problem} and this {owner} has {mib} MiB, so the node may be killed for lack of memory: \
         add memory, or run CONFIG SET maxmemory {}mb",
        mib * 2 / 5
    ))
}

/// Reads the memory limit of this process's cgroup.
pub(crate) fn cgroup_bytes() -> Option<u64> {
    let groups = fs::read_to_string("/proc/self/cgroup").ok()?;
    cgroup_limit(&groups, |path| fs::read_to_string(path).ok())
}

/// Returns the lowest memory limit of this process's cgroup and its parents, in version 1 or 2.
/// `groups` is the text of /proc/self/cgroup.
fn cgroup_limit(groups: &str, read: impl Fn(&Path) -> Option<String>) -> Option<u64> {
    let limit_of = |line: &str| {
        let (controllers, group) = line.split_once(':')?.1.split_once(":/")?;
        let (root, file) = match controllers {
            "" => ("/sys/fs/cgroup", "memory.max"),
            "memory" => ("/sys/fs/cgroup/memory", "memory.limit_in_bytes"),
            _ => return None,
        };
        let paths = Path::new(group)
            .ancestors()
            .map(|group| Path::new(root).join(group).join(file));
        paths
            .filter_map(|path| read(&path)?.trim().parse::<u64>().ok())
            .min()
    };
    groups.lines().filter_map(limit_of).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_of_a_parent_cgroup_counts() {
        let read = |path: &Path| match path.to_str()? {
            "/sys/fs/cgroup/a/b/memory.max" => Some("max\n".to_owned()),
            "/sys/fs/cgroup/a/memory.max" => Some("500\n".to_owned()),
            "/sys/fs/cgroup/memory/memory.limit_in_bytes" => Some("700\n".to_owned()),
            _ => None,
        };
        assert_eq!(cgroup_limit("0::/a/b\n", read), Some(500));
        assert_eq!(cgroup_limit("3:cpu:/a\n2:memory:/x\n", read), Some(700));
        assert_eq!(cgroup_limit("0::/\n", read), None);
    }

    #[test]
    fn a_limit_that_is_too_high_or_missing_in_a_container_gets_a_warning() {
        const GIB: u64 = 1 << 30;
        assert_eq!(warning(0, GIB, Some(u64::MAX)), None);
        assert_eq!(warning(GIB, 8 * GIB, Some(2 * GIB)), None);
        let text = warning(0, 8 * GIB, Some(GIB)).expect("a warning");
        assert!(text.contains("cgroup has 1024 MiB") && text.ends_with("409mb"));
        assert!(warning(GIB, GIB, None).is_some_and(|text| text.contains("machine")));
    }
}
