//! Process and machine statistics for INFO and /metrics.
//!
//! They are read from /proc about once a second. An unreadable value is reported as zero.

use std::fs;
use std::path::Path;

use replica::HostStats;

/// The unit of CPU times in /proc/self/stat: `USER_HZ`, which Linux fixes at 100 for user space on
/// every architecture, in microseconds.
const CPU_TICK_US: u64 = 10_000;

/// Reads the current statistics. The reactor fills in the remaining fields.
pub(crate) fn stats() -> HostStats {
    let mut stats = HostStats::default();
    if let Ok(status) = fs::read_to_string("/proc/self/status") {
        stats.rss_bytes = kib_field(&status, "VmRSS:");
        stats.rss_peak_bytes = kib_field(&status, "VmHWM:");
    }
    if let Ok(stat) = fs::read_to_string("/proc/self/stat") {
        (stats.cpu_user_us, stats.cpu_sys_us) = cpu_times(&stat);
    }
    stats
}

/// Memory of the machine in bytes. It does not change: read once.
pub(crate) fn system_memory_bytes() -> u64 {
    fs::read_to_string("/proc/meminfo").map_or(0, |text| kib_field(&text, "MemTotal:"))
}

/// Returns the memory of the machine, or the limit of this process's cgroup if that is less.
pub(crate) fn usable_memory_bytes() -> u64 {
    system_memory_bytes().min(cgroup_bytes().unwrap_or(u64::MAX))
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

/// Operating system, release and machine, as INFO's `os` shows them.
pub(crate) fn os_name() -> String {
    let release = fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    format!("Linux {} {}", release.trim(), std::env::consts::ARCH)
}

/// Parses a line such as `Name: 1234 kB` into bytes.
fn kib_field(text: &str, name: &str) -> u64 {
    text.lines()
        .find_map(|line| line.strip_prefix(name))
        .and_then(|rest| rest.split_whitespace().next())
        .and_then(|number| number.parse::<u64>().ok())
        .map_or(0, |kib| kib.saturating_mul(1024))
}

/// Parses user and system CPU time, fields 14 and 15 of /proc/self/stat. The program's name may
/// contain spaces, so counting starts after its closing parenthesis.
fn cpu_times(stat: &str) -> (u64, u64) {
    let Some((_, rest)) = stat.rsplit_once(')') else {
        return (0, 0);
    };
    let mut fields = rest.split_whitespace().skip(11);
    let mut next = || {
        let ticks = fields.next().and_then(|field| field.parse::<u64>().ok());
        ticks.unwrap_or(0).saturating_mul(CPU_TICK_US)
    };
    (next(), next())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_is_read_in_bytes() {
        let status = "Name:\tquorate\nVmHWM:\t   2048 kB\nVmRSS:\t   1024 kB\n";
        assert_eq!(kib_field(status, "VmRSS:"), 1024 * 1024);
        assert_eq!(kib_field(status, "VmHWM:"), 2048 * 1024);
        assert_eq!(kib_field(status, "VmSwap:"), 0);
    }

    #[test]
    fn cpu_times_are_found_behind_a_name_with_spaces() {
        let stat = "42 (a (b) c) S 1 2 3 4 5 6 7 8 9 10 150 25 0 0 20 0";
        assert_eq!(cpu_times(stat), (1_500_000, 250_000));
        assert_eq!(cpu_times("nonsense"), (0, 0));
    }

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
    fn this_process_has_memory() {
        assert!(stats().rss_bytes > 0);
        assert!(system_memory_bytes() > stats().rss_bytes);
    }
}
