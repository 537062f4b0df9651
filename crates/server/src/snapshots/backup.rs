//! Reads snapshot files for QUORATE BACKUP.
//!
//! Each client's file stays open, so it remains readable after a newer snapshot replaces it. A
//! replaced file occupies space while it is open. So it is closed if its client is idle, or if the
//! log and the next snapshot need that space.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

use gateway::{BackupAnswer, BackupRequest, BackupStep, ClientId};
use snapshot::{Directory, SnapshotError, Source, identify};
use tracing::warn;

use super::{Completion, Outbox};
use crate::space::{ReaderSpace, Space};

/// A file is closed after this long without a read.
const IDLE_MAX: Duration = Duration::from_secs(60);

/// The most open files. The least recently used one is closed first.
const OPEN_MAX: usize = 8;

/// The interval at which the thread looks for replaced files, while any file is open.
const LOOK_INTERVAL: Duration = Duration::from_millis(250);

const GAVE_WAY: &str = "the backup is incomplete: a newer snapshot has replaced its file, whose \
    space the node needs; free some disk space at the node, or use a faster link, and try again";

/// The state of the backup thread.
pub(super) struct Reading {
    directory: Directory,
    outbox: Arc<Outbox>,
    space: Arc<Space>,
    open: BTreeMap<ClientId, Chosen>,
}

/// The snapshot that a client has chosen.
struct Chosen {
    /// `None` after the file has given way.
    source: Option<Source>,
    path: PathBuf,
    used: Instant,
    /// The file's space, once the file has lost its name.
    counted: ReaderSpace,
}

impl Reading {
    pub(super) fn new(directory: Directory, outbox: Arc<Outbox>, space: &Arc<Space>) -> Reading {
        Reading {
            directory,
            outbox,
            space: Arc::clone(space),
            open: BTreeMap::new(),
        }
    }

    /// Answers requests until the channel closes.
    pub(super) fn serve(&mut self, requests: &Receiver<BackupRequest>) {
        let mut looked = Instant::now();
        loop {
            let patience = if self.open.is_empty() {
                IDLE_MAX
            } else {
                LOOK_INTERVAL
            };
            match requests.recv_timeout(patience) {
                Ok(BackupRequest { client, step }) => {
                    let answer = match step {
                        BackupStep::Begin => self.begin(client),
                        BackupStep::Read { offset, count } => self.read(client, offset, count),
                    };
                    self.outbox.complete(Completion::Backup { client, answer });
                }
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return,
            }
            if looked.elapsed() >= LOOK_INTERVAL {
                looked = Instant::now();
                self.open.retain(|_, it| it.used.elapsed() < IDLE_MAX);
                self.count_replaced();
            }
        }
    }

    /// Counts the space of replaced files, or closes them if the disk is short.
    fn count_replaced(&mut self) {
        let mut seen = Vec::new();
        for chosen in self.open.values_mut() {
            let is_replaced = || (self.directory.vfs().exists(&chosen.path)).is_ok_and(|it| !it);
            let mut bytes = (chosen.source.as_ref())
                .filter(|_| is_replaced())
                .map(|it| it.id().bytes);
            if bytes.is_some() && self.space.is_short() {
                warn!("{GAVE_WAY}");
                (chosen.source, bytes) = (None, None);
            }
            // Several clients may read one file.
            let bytes = bytes.filter(|_| !seen.contains(&&chosen.path));
            chosen.counted.set(bytes.unwrap_or(0));
            seen.push(&chosen.path);
        }
    }

    fn begin(&mut self, client: ClientId) -> Result<BackupAnswer, String> {
        let source = self.newest().map_err(|error| error.to_string())?;
        let (source, path) = source.ok_or("there is no snapshot yet: BGSAVE writes one")?;
        let id = source.id();
        self.open.remove(&client);
        if self.open.len() >= OPEN_MAX {
            let oldest = self.open.iter().min_by_key(|(_, it)| it.used);
            if let Some(oldest) = oldest.map(|(client, _)| *client) {
                self.open.remove(&oldest);
            }
        }
        let chosen = Chosen {
            source: Some(source),
            path,
            used: Instant::now(),
            counted: ReaderSpace::new(&self.space),
        };
        self.open.insert(client, chosen);
        Ok(BackupAnswer::File {
            index: id.index,
            term: id.term,
            bytes: id.bytes,
            checksum: id.checksum,
        })
    }

    fn newest(&self) -> Result<Option<(Source, PathBuf)>, SnapshotError> {
        let vfs = self.directory.vfs().as_ref();
        let Some((_, _, path)) = self.directory.list()?.into_iter().next() else {
            return Ok(None);
        };
        let id = identify(vfs, &path)?;
        Ok(Some((Source::open_as(vfs, &path, id)?, path)))
    }

    fn read(
        &mut self,
        client: ClientId,
        offset: u64,
        count: usize,
    ) -> Result<BackupAnswer, String> {
        let open = self.open.get_mut(&client);
        let chosen = open.ok_or("no snapshot is chosen: QUORATE BACKUP BEGIN does")?;
        chosen.used = Instant::now();
        let piece = chosen.source.as_ref().ok_or(GAVE_WAY)?.read(offset, count);
        piece
            .map(BackupAnswer::Piece)
            .map_err(|error| error.to_string())
    }
}
