//! The file `LAST-BACKUP`, which keeps the time of the cluster's last backup over restarts, for the status.
//!
//! Members repeat that time to each other, but a lone node or a quick restart of all would lose it. The file has one
//! line with the Unix time in seconds. It is never synced, because no decision depends on it.

use std::fs;
use std::path::{Path, PathBuf};
use std::thread;

const NAME: &str = "LAST-BACKUP";

#[derive(Debug)]
pub(crate) struct LastBackup {
    path: PathBuf,
    /// The time that was last read or written.
    seconds: Option<u64>,
}

impl LastBackup {
    pub(crate) fn read(data_dir: &Path) -> LastBackup {
        let path = data_dir.join(NAME);
        let line = fs::read_to_string(&path).unwrap_or_default();
        let seconds = line.strip_suffix('\n').and_then(|it| it.parse().ok());
        LastBackup { path, seconds }
    }

    /// Writes a later time on a thread, because the disk may hang.
    pub(crate) fn record(&mut self, seconds: Option<u64>) {
        let Some(later) = seconds.filter(|_| seconds > self.seconds) else {
            return;
        };
        self.seconds = seconds;
        let path = self.path.clone();
        // After a failure, only the status of a later run lacks the time.
        let _ = thread::Builder::new()
            .name("last-backup".into())
            .spawn(move || fs::write(path, format!("{later}\n")));
    }

    pub(crate) fn seconds(&self) -> Option<u64> {
        self.seconds
    }
}
