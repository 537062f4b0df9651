//! Process and machine statistics for INFO and /metrics.
//!
//! They are read from /proc about once a second. An unreadable value is reported as zero.

pub(crate) mod memory;

use std::fs;

use replica::HostStats;

pub(crate) use memory::cgroup_bytes;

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

/// Returns the memory of the machine, or this process's cgroup or resource limit if that is less.
pub(crate) fn usable_memory_bytes() -> u64 {
    let limits = cgroup_bytes().into_iter().chain(memory::resource_bytes());
    limits.fold(system_memory_bytes(), u64::min)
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
    fn this_process_has_memory() {
        assert!(stats().rss_bytes > 0);
        assert!(system_memory_bytes() > stats().rss_bytes);
    }
}
