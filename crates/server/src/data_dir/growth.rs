//! The *note of growth*, which says that a cluster of one has gained members.
//!
//! The settings of such a cluster's first node name no other node. On an empty data directory, they
//! look like those of a new cluster. So the note lies outside that directory, and outlives it.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::thread::{self, JoinHandle};

use tracing::info;

use super::identity::is_in_use;
use crate::config::Config;

const TEXT: &str = "The cluster of this Quorate node has other members.\n\
                    While this file exists, the node founds no new cluster on an empty data directory.\n";

/// Keeps the note beside a running node's data directory current.
#[derive(Debug)]
pub(crate) struct GrowthNote {
    /// `None` if the node's settings would found no cluster of one.
    data_dir: Option<PathBuf>,
    /// The state that was last recorded.
    has_others: Option<bool>,
    writer: Option<JoinHandle<()>>,
}

impl GrowthNote {
    pub(crate) fn new(config: &Config) -> GrowthNote {
        GrowthNote {
            data_dir: config.founds_alone().then(|| config.data_dir.clone()),
            has_others: None,
            writer: None,
        }
    }

    /// Writes a change on a thread, because the disk may hang. Call it only for a ready node, whose members are current.
    pub(crate) fn record(&mut self, has_others: bool) {
        let is_writing = self.writer.as_ref().is_some_and(|it| !it.is_finished());
        if is_writing || self.has_others == Some(has_others) {
            return;
        }
        let Some(data_dir) = self.data_dir.clone() else {
            return;
        };
        let write = move || {
            // A node with its data in memory has no directory.
            if !is_in_use(&data_dir).unwrap_or(false) {
                return;
            }
            let note = growth_note(&data_dir);
            if !has_others {
                // A note that stays only makes a later start ask for its deletion.
                let _ = fs::remove_file(&note);
            } else if let Err(error) = write_growth_note(&note) {
                info!(%error, "cannot note in {} that this cluster has grown", note.display());
            }
        };
        if let Ok(writer) = thread::Builder::new().name("growth".into()).spawn(write) {
            (self.has_others, self.writer) = (Some(has_others), Some(writer));
        }
    }
}

/// Returns the path of the note beside a data directory or a file of settings.
pub fn growth_note(beside: &Path) -> PathBuf {
    let beside = std::path::absolute(beside).unwrap_or_else(|_| beside.to_owned());
    let mut path = OsString::from(beside.components().as_path());
    path.push(".grown");
    path.into()
}

/// Durably writes a note.
///
/// # Errors
/// Fails on an I/O error.
pub fn write_growth_note(note: &Path) -> io::Result<()> {
    let mut file = File::create(note)?;
    file.write_all(TEXT.as_bytes())?;
    file.sync_all()?;
    note.parent()
        .map_or(Ok(()), |dir| File::open(dir)?.sync_all())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_note_lies_outside_the_directory() {
        for dir in ["/data/1", "/data/1/", "/data/1/."] {
            assert_eq!(growth_note(Path::new(dir)), Path::new("/data/1.grown"));
        }
    }
}
