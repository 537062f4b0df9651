//! Measures the memory that the machine, the cgroups and the resource limits leave to this process.

use std::cell::LazyCell;
use std::fs;
use std::path::{Path, PathBuf};

use rustix::process::{Resource, getrlimit};

use crate::Memory;

/// The files of one version of cgroups.
struct Version {
    root: &'static str,
    /// The kernel kills or throttles a process above these.
    limits: &'static [&'static str],
    /// The field of `memory.stat` with the lowest limit of a cgroup and all its parents, including
    /// those that a container cannot see. Version 2 has no such field.
    inherited_limit: Option<&'static str>,
    usage: &'static str,
    /// The fields of `memory.stat` that the kernel reclaims before it kills a process. They exclude
    /// tmpfs and shared memory.
    reclaimable: &'static [&'static str],
}

const VERSION_1: Version = Version {
    root: "/sys/fs/cgroup/memory",
    limits: &["memory.limit_in_bytes"],
    inherited_limit: Some("hierarchical_memory_limit"),
    usage: "memory.usage_in_bytes",
    reclaimable: &["total_active_file", "total_inactive_file"],
};

const VERSION_2: Version = Version {
    root: "/sys/fs/cgroup",
    limits: &["memory.max", "memory.high"],
    inherited_limit: None,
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
        let group = version.locate(Path::new(group), read);
        let parents = group.ancestors();
        limits.extend(parents.filter_map(|it| version.limit(it, bytes_max, read)));
    }
    limits
}

impl Version {
    /// Returns the path of a cgroup below the mount. A container's mount may begin at any parent,
    /// so the path is the longest end of the full path that exists.
    fn locate(&self, group: &Path, read: &impl Fn(&Path) -> Option<String>) -> PathBuf {
        let mut ends =
            (0..group.iter().count()).map(|at| PathBuf::from_iter(group.iter().skip(at)));
        // A cgroup without the memory controller has only the second file.
        let exists = |end: &PathBuf| {
            let folder = Path::new(self.root).join(end);
            let mut files = [self.limits[0], "cgroup.controllers"].into_iter();
            files.any(|name| read(&folder.join(name)).is_some())
        };
        ends.find(exists).unwrap_or_else(|| group.to_owned())
    }

    /// Returns a cgroup's limit if it is below `bytes_max`.
    ///
    /// The top of a container's mount also stands for the hidden parents. Their use of memory is
    /// hidden too, so only the use of that top counts against their limit.
    fn limit(
        &self,
        group: &Path,
        bytes_max: u64,
        read: &impl Fn(&Path) -> Option<String>,
    ) -> Option<Limit> {
        let file = |name: &str| read(&Path::new(self.root).join(group).join(name));
        let number = |name: &str| file(name)?.trim().parse::<u64>().ok();
        let statistics = LazyCell::new(|| file("memory.stat").unwrap_or_default());
        let field = |name: &str| {
            let mut fields = statistics.lines().filter_map(|line| line.split_once(' '));
            fields.find(|it| it.0 == name)?.1.parse::<u64>().ok()
        };
        // Only the machine's root has `release_agent`. Its statistics can be slow to read.
        let hides_parents = || group.as_os_str().is_empty() && file("release_agent").is_none();
        let inherited = self.inherited_limit.filter(|_| hides_parents());
        let own = self.limits.iter().filter_map(|name| number(name));
        let lowest = own.chain(inherited.and_then(field)).min();
        let total_bytes = lowest.filter(|it| *it < bytes_max)?;
        let reclaimable: u64 = self.reclaimable.iter().filter_map(|name| field(name)).sum();
        let used_bytes = number(self.usage).unwrap_or(0);
        Some(Limit {
            total_bytes,
            free_bytes: total_bytes.saturating_sub(used_bytes.saturating_sub(reclaimable)),
        })
    }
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

    /// Returns the total and free bytes that a process in `group` finds with these files.
    fn tightest(group: &str, files: &[(&str, &str)]) -> Option<(u64, u64)> {
        let read = |path: &Path| match path.strip_prefix("/sys/fs/cgroup") {
            Ok(name) => Some(
                files
                    .iter()
                    .find(|it| name == Path::new(it.0))?
                    .1
                    .to_owned(),
            ),
            Err(_) => Some(group.to_owned()),
        };
        let limit = cgroups(1 << 40, &read).into_iter().reduce(Limit::within)?;
        Some((limit.total_bytes, limit.free_bytes))
    }

    const UNLIMITED: &str = "9223372036854771712\n";

    #[test]
    fn a_container_of_version_1_finds_the_limit_of_a_hidden_parent() {
        for (own, inherited, expected) in [
            (UNLIMITED, "1000", Some((1000, 750))),
            ("2000\n", "1000", Some((1000, 750))),
            ("600\n", "600", Some((600, 350))),
            (UNLIMITED, UNLIMITED.trim(), None),
        ] {
            let statistics = format!(
                "hierarchical_memsw_limit 1\nhierarchical_memory_limit {inherited}\n\
                 total_inactive_file 50\n"
            );
            let files = [
                ("memory/memory.limit_in_bytes", own),
                ("memory/memory.usage_in_bytes", "300\n"),
                ("memory/memory.stat", &statistics),
            ];
            for group in ["4:memory:/ecs/task/container\n", "4:memory:/\n"] {
                assert_eq!(tightest(group, &files), expected, "{group} {own}");
            }
        }
    }

    #[test]
    fn the_siblings_in_a_visible_parent_reduce_the_free_memory() {
        let inherited = "hierarchical_memory_limit 1000\n";
        let files = [
            ("memory/task/own/memory.limit_in_bytes", UNLIMITED),
            ("memory/task/own/memory.usage_in_bytes", "100\n"),
            ("memory/task/own/memory.stat", inherited),
            ("memory/task/memory.limit_in_bytes", "1000\n"),
            ("memory/task/memory.usage_in_bytes", "900\n"),
            ("task/own/memory.max", "500\n"),
            ("task/own/memory.current", "100\n"),
            ("task/memory.max", "1000\n"),
            ("task/memory.current", "900\n"),
        ];
        assert_eq!(tightest("4:memory:/task/own\n", &files), Some((1000, 100)));
        assert_eq!(tightest("0::/task/own\n", &files), Some((500, 100)));
    }

    #[test]
    fn a_mount_that_begins_at_a_parent_shows_the_limits_below_it() {
        let files = [
            ("memory/slice/unit/memory.limit_in_bytes", UNLIMITED),
            ("memory/slice/memory.limit_in_bytes", "400\n"),
            ("memory/slice/memory.usage_in_bytes", "100\n"),
            ("memory/memory.limit_in_bytes", "1000\n"),
            ("slice/unit/cgroup.controllers", "\n"),
            ("slice/memory.max", "400\n"),
            ("slice/memory.current", "100\n"),
            ("memory.max", "1000\n"),
        ];
        for version in ["4:memory", "0:"] {
            let group = format!("{version}:/docker/id/slice/unit\n");
            assert_eq!(tightest(&group, &files), Some((400, 300)), "{group}");
        }
    }

    #[test]
    fn a_machine_without_limits_reads_no_statistics() {
        let read = |path: &Path| {
            assert!(!path.ends_with("memory.stat"), "{path:?}");
            let is_list = path.starts_with("/proc");
            Some(if is_list { "4:memory:/a\n" } else { UNLIMITED }.to_owned())
        };
        assert_eq!(cgroups(1 << 40, &read), []);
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
