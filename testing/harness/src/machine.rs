//! The disk and the memory of one process, under a test's control.
//!
//! The launcher in `machine.c` runs any program, and obeys a small file that both sides share. It
//! needs `cc` and Linux 5.19, and no root. A test first asks for [`Need::Bed`](crate::Need::Bed).

use std::{
    env,
    ffi::OsString,
    fs,
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher},
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    process::{self, Command},
    sync::LazyLock,
    time::Duration,
};

use tempfile::NamedTempFile;

use crate::{output, output_with_input};

/// The launcher's path, or the reason why this machine cannot run it.
pub(crate) static LAUNCHER: LazyLock<Result<PathBuf, String>> = LazyLock::new(probe_launcher);

/// The first release of Linux whose seccomp filter can hold a call against signals.
const LINUX_MIN: [u32; 2] = [5, 19];

/// A machine for one process at a time. Its state outlasts restarts.
pub struct Machine {
    control: NamedTempFile,
    detour: Detour,
}

/// The calls that pass the launcher's supervisor. Each set includes the one before it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Detour {
    Syncs,
    Reads,
    All,
}

/// The state of a machine's disk. A change also applies to the calls that wait.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Disk {
    Healthy,
    /// Each sync takes this much longer.
    Slow(Duration),
    /// Syncs wait.
    Hung,
    /// Syncs wait, and so do opens, writes, `pread`, renames and `stat` in the data directory.
    Frozen,
}

/// The speed of `pread` in some files. A change also applies to the calls that wait.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reads {
    Healthy,
    /// Each read takes this much longer. The reads of different threads wait side by side.
    Slow(Duration),
    Hung,
}

/// The 64-bit words of the control file.
enum Word {
    SyncMicros,
    MemoryBytes,
    WaitingCalls,
    SyncCount,
    ReadMicros,
    ReadEnding,
    ReadCount,
    MemoryKills,
}

impl Machine {
    pub fn healthy() -> Machine {
        let control = NamedTempFile::with_prefix("quorate-machine-").expect("a temporary file");
        let machine = Machine {
            control,
            detour: Detour::All,
        };
        // The last word gives the file its length.
        machine.write(Word::MemoryKills, 0);
        machine
    }

    /// A machine whose reads and writes take no detour. So its disk cannot be [`Disk::Frozen`].
    pub fn for_benchmarks() -> Machine {
        Machine {
            detour: Detour::Syncs,
            ..Machine::healthy()
        }
    }

    /// A machine for benchmarks that also obeys [`Machine::set_reads`].
    pub fn for_benchmarks_of_reads() -> Machine {
        Machine {
            detour: Detour::Reads,
            ..Machine::healthy()
        }
    }

    /// Returns the words to put before a command. The command keeps the process id.
    pub fn launcher(&self, data_dir: &Path) -> [OsString; 4] {
        assert!(data_dir.is_absolute(), "{data_dir:?} must be absolute");
        let calls = match self.detour {
            Detour::Syncs => "syncs",
            Detour::Reads => "reads",
            Detour::All => "all",
        };
        let launcher = LAUNCHER
            .as_ref()
            .unwrap_or_else(|reason| panic!("{reason}; a test must return if `lacks(Need::Bed)`"));
        [
            launcher.into(),
            self.control.path().into(),
            data_dir.into(),
            calls.into(),
        ]
    }

    pub fn set_disk(&self, disk: Disk) {
        assert!(
            self.detour == Detour::All || disk != Disk::Frozen,
            "a machine for benchmarks cannot freeze"
        );
        let micros = match disk {
            Disk::Healthy => 0,
            Disk::Slow(delay) => delay.as_micros() as i64,
            Disk::Hung => -1,
            Disk::Frozen => -2,
        };
        self.write(Word::SyncMicros, micros);
    }

    /// Sets the speed of the files whose names have this ending, such as `.spill`, in any directory.
    pub fn set_reads(&self, ending: &str, reads: Reads) {
        assert!(self.detour != Detour::Syncs, "this machine sees no reads");
        assert!(
            (1..=8).contains(&ending.len()),
            "{ending:?} must have 1 to 8 bytes"
        );
        let micros = match reads {
            Reads::Healthy => 0,
            Reads::Slow(delay) => delay.as_micros() as i64,
            Reads::Hung => -1,
        };
        let mut word = [0; 8];
        word[..ending.len()].copy_from_slice(ending.as_bytes());
        self.write(Word::ReadEnding, i64::from_ne_bytes(word));
        self.write(Word::ReadMicros, micros);
    }

    /// Shows this size in `/proc/meminfo`, and kills a process that exceeds it. 0 lifts the limit.
    ///
    /// The watchdog looks every 20 ms, so it can miss a shorter peak.
    pub fn limit_memory(&self, bytes: u64) {
        self.write(Word::MemoryBytes, bytes as i64);
    }

    /// Returns the number of calls that wait for the disk now.
    pub fn waiting_calls(&self) -> u64 {
        self.read(Word::WaitingCalls)
    }

    /// Returns the number of syncs that have begun.
    pub fn sync_count(&self) -> u64 {
        self.read(Word::SyncCount)
    }

    /// Returns the number of reads that have begun in the files of [`Machine::set_reads`].
    pub fn read_count(&self) -> u64 {
        self.read(Word::ReadCount)
    }

    /// Returns the number of processes that were killed for their memory.
    pub fn memory_kills(&self) -> u64 {
        self.read(Word::MemoryKills)
    }

    fn write(&self, word: Word, value: i64) {
        let written = self
            .control
            .as_file()
            .write_all_at(&value.to_ne_bytes(), word as u64 * 8);
        written.expect("the control file can be written");
    }

    fn read(&self, word: Word) -> u64 {
        let mut bytes = [0; 8];
        let read = self
            .control
            .as_file()
            .read_exact_at(&mut bytes, word as u64 * 8);
        read.expect("the control file can be read");
        u64::from_ne_bytes(bytes)
    }
}

fn probe_launcher() -> Result<PathBuf, String> {
    let system = output(Command::new("uname").arg("-sr")).stdout;
    let release = system.strip_prefix("Linux ").unwrap_or_default();
    let numbers = release.split(|it: char| !it.is_ascii_digit());
    if numbers.map_while(|it| it.parse::<u32>().ok()).lt(LINUX_MIN) {
        return Err("the bed needs Linux 5.19 or later".into());
    }
    let launcher = build_launcher()?;
    // A sandbox may refuse the filter.
    let machine = Machine::healthy();
    let mut trial = Command::new(&launcher);
    trial.arg(machine.control.path());
    match output(trial.args(["/", "syncs", "true"])) {
        ended if ended.code == 0 => Ok(launcher),
        ended => Err(format!(
            "the bed does not start: {}",
            ended.stderr.lines().next().unwrap_or_default()
        )),
    }
}

/// Compiles the launcher beside the running program, once for each version of its source.
fn build_launcher() -> Result<PathBuf, String> {
    let source = include_str!("machine.c");
    let version = BuildHasherDefault::<DefaultHasher>::new().hash_one(source);
    let program = env::current_exe().expect("the path of the test");
    let path = program.with_file_name(format!("quorate-machine-{version:x}"));
    if !path.exists() {
        if Command::new("cc").arg("--version").output().is_err() {
            return Err("cc is not installed".into());
        }
        // Other tests may build it at the same time.
        let own = path.with_extension(process::id().to_string());
        let mut compiler = Command::new("cc");
        compiler.args(["-O", "-x", "c", "-", "-o"]).arg(&own);
        let output = output_with_input(&mut compiler, source);
        if output.code != 0 && output.stderr.contains("SECCOMP_") {
            return Err("the bed needs the headers of Linux 5.19 or later".into());
        }
        assert_eq!(output.code, 0, "cc machine.c: {}", output.stderr);
        fs::rename(own, &path).expect("the launcher can be renamed");
    }
    Ok(path)
}
