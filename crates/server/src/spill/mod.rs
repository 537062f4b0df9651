//! Gives the stores of a node or a tool a disk for the data that exceeds their memory.

mod files;
mod threads;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use std::{env, fmt, fs, io, process, thread};

use kv::Spill;
use mio::Waker;
use vfs::{Lock, StdVfs, Vfs};

use self::files::Files;
use self::threads::{Settings, Threads};
use crate::config::Config;
use crate::data_dir::ownership::check_writable;
use crate::error::ServeError;
use crate::space::Space;

/// The folder in the data directory that is the default of `spill-dir`.
const DEFAULT_NAME: &str = "spill";

/// Keeps two nodes from sharing a `spill-dir`.
const LOCK_NAME: &str = "SPILL-LOCK";

/// The last space, which spilling leaves to the log. The room in the log keeps far more free. This must be less,
/// or a start could not spill the data that the node has accepted.
const LOG_KEPT_BYTES: u64 = 16 << 20;

/// A node stops when one call has hung for this many request timeouts, and for at least this long.
const PATIENCE_TIMEOUTS: u32 = 3;
const PATIENCE_MIN: Duration = Duration::from_secs(15);

/// The spill files of a node or a tool, with their threads.
pub struct SpillDirectory {
    threads: Arc<Threads>,
    spill: Arc<Spill>,
    _lock: Option<Box<dyn Lock>>,
}

impl SpillDirectory {
    /// Checks that a node can use its `spill-dir`, and creates nothing. The default lies in the data directory.
    pub(crate) fn check(config: &Config, needs_lock: bool) -> Result<(), ServeError> {
        let Some(path) = &config.spill_dir else {
            return Ok(());
        };
        check_writable(path).map_err(|error| unusable(path, &error))?;
        match needs_lock && platform::is_locked(&path.join(LOCK_NAME)) {
            true => Err(unusable(path, &io::ErrorKind::WouldBlock.into())),
            false => Ok(()),
        }
    }

    /// Empties a node's directory. The caller keeps other processes out of the data directory.
    pub fn open(config: &Config) -> Result<SpillDirectory, ServeError> {
        SpillDirectory::open_beside(config, &Space::of(&config.data_dir))
    }

    /// Like [`SpillDirectory::open`]. The default directory shares the data directory's space.
    pub(crate) fn open_beside(
        config: &Config,
        data_space: &Arc<Space>,
    ) -> Result<SpillDirectory, ServeError> {
        let files = Files {
            space: (config.spill_dir.as_deref()).map_or_else(|| Arc::clone(data_space), Space::of),
            directory: (config.spill_dir.clone())
                .unwrap_or_else(|| config.data_dir.join(DEFAULT_NAME)),
            kept_bytes: config.spill_dir.as_ref().map_or(LOG_KEPT_BYTES, |_| 0),
        };
        let explain = |error| unusable(&files.directory, &error);
        let lock = config.spill_dir.as_ref().map(|path| {
            StdVfs.create_dir_all(path)?;
            StdVfs.lock(&path.join(LOCK_NAME))
        });
        let _lock = lock.transpose().map_err(explain)?;
        let (threads, spill) = Threads::new(Settings {
            was_damaged: files.clear().map_err(explain)?,
            reserve_bytes: config.memory_reserve.map(|size| size.0),
            patience: Some(PATIENCE_MIN.max(config.request_timeout * PATIENCE_TIMEOUTS)),
            files,
        });
        Ok(SpillDirectory {
            threads,
            spill,
            _lock,
        })
    }

    /// Returns a directory for a tool, which exists from its first use until this is dropped. It avoids `/tmp`,
    /// which is often memory.
    pub fn temporary() -> SpillDirectory {
        let parent = env::var_os("TMPDIR").map_or("/var/tmp".into(), PathBuf::from);
        let time = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        let directory = parent.join(format!(
            "quorate-spill-{}-{:x}",
            process::id(),
            time.as_nanos()
        ));
        let (threads, spill) = Threads::new(Settings {
            files: Files {
                space: Space::of(&directory),
                directory,
                kept_bytes: 0,
            },
            reserve_bytes: None,
            patience: None,
            was_damaged: false,
        });
        SpillDirectory {
            threads,
            spill,
            _lock: None,
        }
    }

    pub fn spill(&self) -> &Arc<Spill> {
        &self.spill
    }

    /// Removes the files now, and the default directory too. Nothing may use the spill any more.
    pub fn clear(self) {
        let files = &self.threads.settings.files;
        if files.clear().is_ok() {
            // A `spill-dir` keeps its lock file, and so stays.
            let _ = fs::remove_dir(&files.directory);
        }
    }

    /// Names this thread as the reactor, which wakes after the reads that it waits for.
    pub(crate) fn serve(&self, waker: Arc<Waker>) {
        self.threads
            .reactor
            .get_or_init(|| (thread::current().id(), waker));
    }
}

fn unusable(path: &Path, error: &io::Error) -> ServeError {
    let reason = match error.kind() {
        io::ErrorKind::WouldBlock => "another node uses it".to_owned(),
        _ => error.to_string(),
    };
    ServeError::System {
        what: "use the spill directory",
        source: io::Error::other(format!(
            "{}: {reason}; set spill-dir to a directory of this node's own",
            path.display()
        )),
    }
}

impl Drop for SpillDirectory {
    fn drop(&mut self) {
        self.threads.close();
        let Settings {
            files, patience, ..
        } = &self.threads.settings;
        // A node leaves that to its next start, because its disk may hang.
        if patience.is_none() {
            let _ = fs::remove_dir_all(&files.directory);
        }
    }
}

impl fmt::Debug for SpillDirectory {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.threads.settings.files.fmt(formatter)
    }
}
