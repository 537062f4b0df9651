//! The statistics of the process and its machine, in the form that the replica takes. An unknown value is zero.

use gateway::HostStats;
use group::MemorySample;

/// Reads the current statistics. The reactor fills in the remaining fields.
pub(crate) fn stats() -> HostStats {
    let usage = platform::usage();
    HostStats {
        rss_bytes: usage.resident_bytes,
        rss_peak_bytes: usage.resident_peak_bytes,
        cpu_user_us: usage.cpu_user_us,
        cpu_sys_us: usage.cpu_system_us,
        ..HostStats::default()
    }
}

/// Measures the memory that all limits leave. `reserve_bytes` is `memory-reserve`.
pub(crate) fn memory_sample(reserve_bytes: Option<u64>) -> MemorySample {
    let memory = platform::memory();
    MemorySample {
        total_bytes: memory.total_bytes,
        free_bytes: memory.free_bytes,
        resident_bytes: memory.resident_bytes,
        reserve_bytes,
    }
}

/// Returns the operating system, its release and the machine, as INFO's `os` shows them.
pub(crate) fn os_name() -> String {
    let system = rustix::system::uname();
    let [name, release] = [system.sysname(), system.release()].map(|it| it.to_string_lossy());
    format!("{name} {release} {}", std::env::consts::ARCH)
}
