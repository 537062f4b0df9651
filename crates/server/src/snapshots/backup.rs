//! Reads snapshot files for QUORATE BACKUP.
//!
//! Each client's file stays open, so it remains readable after a newer snapshot replaces it. Idle
//! files are closed, because a deleted file occupies space while it is open.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

use replica::{BackupAnswer, BackupRequest, BackupStep, ClientId};
use snapshot::{Directory, SnapshotError, Source, identify};

use super::{Completion, Outbox};

/// A file is closed after this long without a read.
const IDLE_MAX: Duration = Duration::from_secs(60);

/// The most open files. The least recently used one is closed first.
const OPEN_MAX: usize = 8;

/// The state of the backup thread.
pub(super) struct Reading {
    directory: Directory,
    outbox: Arc<Outbox>,
    open: BTreeMap<ClientId, (Source, Instant)>,
}

impl Reading {
    pub(super) fn new(directory: Directory, outbox: Arc<Outbox>) -> Reading {
        Reading {
            directory,
            outbox,
            open: BTreeMap::new(),
        }
    }

    /// Answers requests until the channel closes.
    pub(super) fn serve(&mut self, requests: &Receiver<BackupRequest>) {
        loop {
            match requests.recv_timeout(IDLE_MAX) {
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
            self.open.retain(|_, (_, used)| used.elapsed() < IDLE_MAX);
        }
    }

    fn begin(&mut self, client: ClientId) -> Result<BackupAnswer, String> {
        let source = self.newest().map_err(|error| error.to_string())?;
        let source = source.ok_or("there is no snapshot yet: BGSAVE writes one")?;
        let id = source.id();
        self.open.remove(&client);
        if self.open.len() >= OPEN_MAX {
            let oldest = self.open.iter().min_by_key(|(_, (_, used))| *used);
            if let Some(oldest) = oldest.map(|(client, _)| *client) {
                self.open.remove(&oldest);
            }
        }
        self.open.insert(client, (source, Instant::now()));
        Ok(BackupAnswer::File {
            index: id.index,
            term: id.term,
            bytes: id.bytes,
            checksum: id.checksum,
        })
    }

    fn newest(&self) -> Result<Option<Source>, SnapshotError> {
        let vfs = self.directory.vfs().as_ref();
        let Some((_, _, path)) = self.directory.list()?.into_iter().next() else {
            return Ok(None);
        };
        let id = identify(vfs, &path)?;
        Source::open_as(vfs, &path, id).map(Some)
    }

    fn read(
        &mut self,
        client: ClientId,
        offset: u64,
        count: usize,
    ) -> Result<BackupAnswer, String> {
        let open = self.open.get_mut(&client);
        let (source, used) = open.ok_or("no snapshot is chosen: QUORATE BACKUP BEGIN does")?;
        *used = Instant::now();
        let piece = source.read(offset, count);
        piece
            .map(BackupAnswer::Piece)
            .map_err(|error| error.to_string())
    }
}
