//! Measures the memory that the machine, the cgroups and the resource limits leave to this process.

use std::fs;
use std::path::Path;

use rustix::process::{Resource, getrlimit};

use crate::Memory;

/// The files of one version of cgroups.
struct Version {
    root: &'static str,
    /// The kernel kills or throttles a process above these.
    limits: &'static [&'static str],
    usage: &'static str,
    /// The fields of `memory.stat` that the kernel reclaims before it kills a process. They exclude
    /// tmpfs and shared memory.
    reclaimable: &'static [&'static str],
}

const VERSION_1: Version = Version {
    root: "/sys/fs/cgroup/memory",
    limits: &["memory.limit_in_bytes"],
    usage: "memory.usage_in_bytes",
    reclaimable: &["total_active_file", "total_inactive_file"],
};

const VERSION_2: Version = Version {
    root: "/sys/fs/cgroup",
    limits: &["memory.max", "memory.high"],
    usage: "memory.current",
    reclaimable: &["active_file", "inactive_file", "slab_reclaimable"],
};

/// Writable memory that a node maps and does not fill: its stacks and the allocator's slack.
const UNFILLED_BYTES: u64 = 96 << 20;

/// A bound on this process's memory.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Limit {
    total_bytes: u64,
    free_bytes: u64,
}

impl Limit {
    /// Joins two limits. The size sets a node's reserve, so a small container must not get that of its busy machine.
    fn within(self, other: Limit) -> Limit {
        Limit {
            total_bytes: self.total_bytes.min(other.total_bytes),
            free_bytes: self.free_bytes.min(other.free_bytes),
        }
    }
}

/// Measures the smallest limit, and the least memory that any limit leaves.
pub fn memory() -> Memory {
    let status = read(Path::new("/proc/self/status")).unwrap_or_default();
    let resident_bytes = kib_field(&status, "VmRSS:");
    let machine = machine(&read);
    let cgroups = cgroups(machine.map_or(u64::MAX, |it| it.total_bytes), &read);
    // The allocator maps its memory in advance, so the size of its mappings says little.
    let data_bytes = resident_bytes + UNFILLED_BYTES;
    let other_bytes = kib_field(&status, "VmSize:").saturating_sub(kib_field(&status, "VmData:"));
    let resources = [
        (Resource::Data, data_bytes),
        (Resource::As, data_bytes + other_bytes),
    ];
    let resources = resources.into_iter().filter_map(|(resource, used_bytes)| {
        getrlimit(resource).current.map(|total_bytes| Limit {
            total_bytes,
            free_bytes: total_bytes.saturating_sub(used_bytes),
        })
    });
    let limits = machine.into_iter().chain(cgroups).chain(resources);
    let tightest = limits.reduce(Limit::within);
    Memory {
        total_bytes: tightest.map_or(0, |it| it.total_bytes),
        free_bytes: tightest.map_or(0, |it| it.free_bytes),
        resident_bytes,
    }
}

/// Returns the lowest memory limit of this process's cgroup and its parents.
pub fn cgroup_bytes() -> Option<u64> {
    let limits = cgroups(u64::MAX, &read).into_iter();
    limits.map(|limit| limit.total_bytes).min()
}

/// Returns the memory of the machine.
pub fn machine_bytes() -> u64 {
    read(Path::new("/proc/meminfo")).map_or(0, |text| kib_field(&text, "MemTotal:"))
}

/// Returns the memory of the machine, or this process's cgroup or resource limit if that is less.
pub fn usable_bytes() -> u64 {
    let resources = [Resource::As, Resource::Data].map(|it| getrlimit(it).current);
    let limits = resources.into_iter().chain([cgroup_bytes()]).flatten();
    limits.fold(machine_bytes(), u64::min)
}

/// Returns the resident memory that no file backs.
pub fn anonymous_bytes() -> Option<u64> {
    let status = read(Path::new("/proc/self/status"))?;
    Some(kib_field(&status, "RssAnon:")).filter(|bytes| *bytes > 0)
}

/// Keeps glibc from reserving 64 MiB for each thread's few blocks. Those count against `ulimit -v`.
/// Call this before any other thread starts.
pub fn share_libc_arena() {
    #[cfg(target_env = "gnu")]
    {
        use std::ffi::c_int;

        const M_ARENA_MAX: c_int = -8;
        unsafe extern "C" {
            // The call takes any numbers, and the lock of the main arena.
            safe fn mallopt(parameter: c_int, value: c_int) -> c_int;
        }
        mallopt(M_ARENA_MAX, 1);
    }
}

/// Parses a line such as `Name: 1234 kB` into bytes.
pub(super) fn kib_field(text: &str, name: &str) -> u64 {
    text.lines()
        .find_map(|line| line.strip_prefix(name))
        .and_then(|rest| rest.split_whitespace().next())
        .and_then(|number| number.parse::<u64>().ok())
        .map_or(0, |kib| kib.saturating_mul(1024))
}

fn read(path: &Path) -> Option<String> {
    fs::read_to_string(path).ok()
}

fn machine(read: &impl Fn(&Path) -> Option<String>) -> Option<Limit> {
    let text = read(Path::new("/proc/meminfo")).filter(|text| text.contains("MemAvailable:"))?;
    Some(Limit {
        total_bytes: kib_field(&text, "MemTotal:"),
        free_bytes: kib_field(&text, "MemAvailable:"),
    })
}

/// Returns the limits below `bytes_max` of this process's cgroup and its parents.
fn cgroups(bytes_max: u64, read: &impl Fn(&Path) -> Option<String>) -> Vec<Limit> {
    let mut limits = Vec::new();
    let groups = read(Path::new("/proc/self/cgroup")).unwrap_or_default();
    for line in groups.lines() {
        let (version, group) = match line.split_once(':').and_then(|it| it.1.split_once(":/")) {
            Some(("", group)) => (&VERSION_2, group),
            Some((names, group)) if names.split(',').any(|it| it == "memory") => {
                (&VERSION_1, group)
            }
            _ => continue,
        };
        for group in Path::new(group).ancestors() {
            let file = |name: &str| read(&Path::new(version.root).join(group).join(name));
            let number = |name: &str| file(name)?.trim().parse::<u64>().ok();
            let lowest = version.limits.iter().filter_map(|name| number(name)).min();
            let Some(total_bytes) = lowest.filter(|it| *it < bytes_max) else {
                continue;
            };
            let statistics = file("memory.stat").unwrap_or_default();
            let fields = statistics.lines().filter_map(|line| line.split_once(' '));
            let reclaimable: u64 = fields
                .filter(|(name, _)| version.reclaimable.contains(name))
                .filter_map(|(_, bytes)| bytes.parse::<u64>().ok())
                .sum();
            let used_bytes = number(version.usage).unwrap_or(0);
            limits.push(Limit {
                total_bytes,
                free_bytes: total_bytes.saturating_sub(used_bytes.saturating_sub(reclaimable)),
            });
        }
    }
    limits
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limits(groups: &str) -> Vec<(u64, u64)> {
        let read = |path: &Path| {
            let text = match path.to_str()? {
                "/proc/self/cgroup" => groups,
                "/sys/fs/cgroup/a/b/memory.max" => "max\n",
                "/sys/fs/cgroup/a/memory.max" => "500\n",
                "/sys/fs/cgroup/c/memory.max" => "900\n",
                "/sys/fs/cgroup/c/memory.high" | "/sys/fs/cgroup/d/memory.high" => "600\n",
                "/sys/fs/cgroup/a/memory.current" => "490\n",
                "/sys/fs/cgroup/a/memory.stat" => {
                    "anon 300\nfile 180\nshmem 60\ninactive_file 100\nactive_file 20\nslab_reclaimable 5\n"
                }
                "/sys/fs/cgroup/memory/x/memory.limit_in_bytes" => "9223372036854771712\n",
                "/sys/fs/cgroup/memory/memory.limit_in_bytes" => "700\n",
                "/sys/fs/cgroup/memory/memory.usage_in_bytes" => "700\n",
                "/sys/fs/cgroup/memory/memory.stat" => {
                    "inactive_file 1\ntotal_cache 90\ntotal_inactive_file 50\ntotal_active_file 30\n"
                }
                _ => return None,
            };
            Some(text.to_owned())
        };
        let limits = cgroups(1 << 40, &read).into_iter();
        limits.map(|it| (it.total_bytes, it.free_bytes)).collect()
    }

    #[test]
    fn memory_is_read_in_bytes() {
        let status = "Name:\tquorate\nVmHWM:\t   2048 kB\nVmRSS:\t   1024 kB\n";
        assert_eq!(kib_field(status, "VmRSS:"), 1024 * 1024);
        assert_eq!(kib_field(status, "VmHWM:"), 2048 * 1024);
        assert_eq!(kib_field(status, "VmSwap:"), 0);
    }

    #[test]
    fn a_parent_cgroup_counts_and_its_page_cache_is_free() {
        assert_eq!(limits("0::/a/b\n"), [(500, 135)]);
        assert_eq!(limits("3:cpu:/a\n2:memory:/x\n"), [(700, 80)]);
        assert_eq!(limits("2:cpu,memory:/x\n"), [(700, 80)]);
        assert_eq!(limits("0::/\n"), []);
    }

    #[test]
    fn the_size_at_which_the_kernel_throttles_is_a_limit() {
        assert_eq!(limits("0::/c\n"), [(600, 600)]);
        assert_eq!(limits("0::/d\n"), [(600, 600)]);
    }

    #[test]
    fn a_small_container_on_a_busy_machine_keeps_its_own_size() {
        let [host, container, both] =
            [(16_000, 1_100), (2_000, 1_960), (2_000, 1_100)].map(|(total_bytes, free_bytes)| {
                Limit {
                    total_bytes,
                    free_bytes,
                }
            });
        assert_eq!(host.within(container), both);
    }

    #[test]
    fn a_kernel_that_does_not_tell_the_available_memory_sets_no_limit() {
        assert_eq!(machine(&|_| Some("MemTotal: 8 kB\n".into())), None);
    }

    #[test]
    fn this_process_has_free_memory() {
        let sample = memory();
        assert!((1..sample.total_bytes).contains(&sample.free_bytes));
        assert!((1..sample.total_bytes).contains(&sample.resident_bytes));
    }
}
