//! The clock, the statistics, the priorities and the errors of this process.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::time::Duration;

use rustix::io::Errno;
use rustix::time::{ClockId, clock_gettime};

use super::memory::kib_field;
use crate::{BOOT_ID_BYTES, Usage};

/// The unit of CPU times in /proc/self/stat: `USER_HZ`, which Linux fixes at 100 for user space on
/// every architecture, in microseconds.
const CPU_TICK_US: u64 = 10_000;

/// The nice(1) value of background threads.
const NICENESS: i32 = 10;

const BOOT_ID_PATH: &str = "/proc/sys/kernel/random/boot_id";

/// Reads a clock that never jumps. It includes suspension, during which keys age and leases end.
#[inline]
pub fn monotonic() -> Duration {
    let now = clock_gettime(ClockId::Boottime);
    Duration::new(now.tv_sec as u64, now.tv_nsec as u32)
}

/// Measures this process.
pub fn usage() -> Usage {
    let read = |path| fs::read_to_string(path).unwrap_or_default();
    let status = read("/proc/self/status");
    let (cpu_user_us, cpu_system_us) = cpu_times(&read("/proc/self/stat"));
    Usage {
        resident_bytes: kib_field(&status, "VmRSS:"),
        resident_peak_bytes: kib_field(&status, "VmHWM:"),
        cpu_user_us,
        cpu_system_us,
    }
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

/// Counts the open file descriptors.
pub fn descriptor_count() -> Option<usize> {
    Some(fs::read_dir("/proc/self/fd").ok()?.count())
}

/// Returns an id that changes with each boot of the machine.
pub fn boot_id() -> io::Result<[u8; BOOT_ID_BYTES]> {
    let mut id = [0; BOOT_ID_BYTES];
    File::open(BOOT_ID_PATH)
        .and_then(|file| file.read_exact_at(&mut id, 0))
        .map_err(|error| io::Error::other(format!("{BOOT_ID_PATH}: {error}")))?;
    Ok(id)
}

/// Returns true for `ENONET`, which `accept` passes on from a single connection.
pub fn is_off_network(error: &io::Error) -> bool {
    Errno::from_io_error(error) == Some(Errno::NONET)
}

/// Gives all other threads priority over the calling one.
pub fn lower_thread_priority() -> io::Result<()> {
    let thread = rustix::thread::gettid();
    Ok(rustix::process::setpriority_process(
        Some(thread),
        NICENESS,
    )?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpu_times_are_found_behind_a_name_with_spaces() {
        let stat = "42 (a (b) c) S 1 2 3 4 5 6 7 8 9 10 150 25 0 0 20 0";
        assert_eq!(cpu_times(stat), (1_500_000, 250_000));
        assert_eq!(cpu_times("nonsense"), (0, 0));
    }
}
