//! The start of a damaged node that needs a member's snapshot.
//!
//! [`wal::needed_snapshot`] holds the rule, as on a server. Each request is a start of its own here,
//! so the node has no process while it waits. The power often fails during the repair.

use std::path::Path;
use std::sync::Arc;

use group::SnapshotLoader;
use raft::{EntryId, LogIndex, Term};
use snapshot::{Directory, FileId, ReceiveError, Receiver};
use vfs::{Crash, MemVfs};
use wal::{Identity, NeededSnapshot};

use crate::report::TraceKind;
use crate::tape::{Site, SiteKind};
use crate::world::World;
use crate::world::node::{CLUSTER, DATA_DIR, GROUP, Node, StartFailure};
use crate::world::queue::Event;
use crate::world::snapshots::Snapshots;

const ASK_INTERVAL_US: u64 = 500_000;

/// About the number of disk operations that store a snapshot and heal a log.
const REPAIR_OPERATIONS: u64 = 30;

const CHUNK_BYTES: usize = 4096;

impl Node {
    /// Returns false if it runs on an old or foreign disk. The handshake keeps those from repairs.
    fn has_own_disk(&self) -> bool {
        self.rolled_back.is_none() && self.wrong_directory.is_none()
    }

    /// Returns the snapshot that its log needs, unless it has that already.
    fn lacking_snapshot(&self) -> Result<Option<NeededSnapshot>, StartFailure> {
        let identity = Identity {
            cluster: CLUSTER,
            node: self.id.0,
        };
        let dir = Path::new(DATA_DIR).join("wal");
        let needed = wal::needed_snapshot(&self.vfs, &dir, identity, GROUP)?;
        let own = Snapshots::newest(Arc::new(self.vfs.clone()))?.unwrap_or_default();
        Ok((!needed.is_met_by(own.term, own.index)).then_some(needed))
    }
}

impl World {
    /// Handles a node that cannot start on its data. It asks the members if a snapshot can help.
    pub(super) fn cover_or_refuse(&mut self, node: usize, text: String) {
        let place = &self.nodes[node];
        if !place.is_damaged || !place.has_own_disk() {
            return self.refused(node, text);
        }
        match place.lacking_snapshot() {
            Ok(Some(needed)) if !needed.ends_at_fork() => self.ask_for_snapshot(node, needed, text),
            Ok(_) | Err(StartFailure::Refused(_)) => self.refused(node, text),
            Err(StartFailure::Disk(text)) => self.start_failed(node, &text),
        }
    }

    /// `refusal` describes the damage, for which the node stops if only members of a later branch have a snapshot.
    fn ask_for_snapshot(&mut self, node: usize, needed: NeededSnapshot, refusal: String) {
        let (id, life, vfs) = (
            self.nodes[node].id,
            self.nodes[node].life,
            self.nodes[node].vfs.clone(),
        );
        vfs.crash(Crash::Process);
        self.show(|| TraceKind::Ended {
            node: id,
            text: format!("waits for a snapshot to {}", needed.index),
        });
        let mut is_forked = false;
        let supplied = (0..self.nodes.len())
            .filter_map(|member| self.supply(member, node, needed))
            .find(|(file, _)| {
                let is_across_fork = needed.is_across_fork(file.term);
                is_forked |= is_across_fork;
                !is_across_fork
            });
        let Some((file, bytes)) = supplied else {
            if is_forked {
                return self.refused(node, refusal);
            }
            self.queue
                .push(self.now_us + ASK_INTERVAL_US, Event::Start { node, life });
            return;
        };
        let site = Site::new(SiteKind::DiskFault, node);
        if !self.is_healing && self.tape.below(site, 2) == 1 {
            let after = 1 + self.tape.below(site, REPAIR_OPERATIONS);
            vfs.halt_at_operation(vfs.operations() + after);
        }
        if let Err(error) = store(vfs, file, &bytes) {
            return self.start_failed(node, &error.to_string());
        }
        self.report.fetched_snapshots += 1;
        self.snapshot_is_durable(node, EntryId::new(file.term, file.index), true);
        self.restart_later(node);
    }

    /// Returns a member's snapshot if it suffices. Otherwise the member takes one if that helps.
    fn supply(
        &mut self,
        member: usize,
        to: usize,
        needed: NeededSnapshot,
    ) -> Option<(FileId, Vec<u8>)> {
        let place = &self.nodes[member];
        let process = place.process.as_ref()?;
        let answers = place.is_awake(self.now_us)
            && place.hung_until_us <= self.now_us
            && place.has_own_disk()
            && process.membership.members.contains_key(&self.nodes[to].id);
        if !answers || self.network.is_cut(member, to) || self.network.is_cut(to, member) {
            return None;
        }
        let (applied, last) = (
            process.replica.raft().applied_index(),
            process.replica.raft().last(),
        );
        let era = process.replica.raft().committed().term.era();
        let Ok(files) = process.snapshots.directory.list() else {
            self.crashed_in_file(member);
            return None;
        };
        let newest = files
            .first()
            .filter(|(index, term, _)| needed.is_met_by(*term, *index));
        let Some(&(index, ..)) = newest else {
            let term = if applied == last.index {
                last.term.0
            } else {
                Term::first_of(era).0
            };
            if needed.is_met_by(term, applied.0) {
                self.input(member, |replica, now| {
                    replica.at(now).group_mut().request_snapshot();
                });
            }
            return None;
        };
        let source = self.choose_source(member, LogIndex(index)).ok()?;
        // The member does not learn the outcome here, so it checks its file before each transfer.
        source.failed();
        let Ok(bytes) = source.file().read(0, usize::MAX) else {
            self.crashed_in_file(member);
            return None;
        };
        Some((source.file().id(), bytes))
    }
}

/// Receives a file, or the rest of it, and gives it its name.
fn store(vfs: MemVfs, file: FileId, bytes: &[u8]) -> Result<(), ReceiveError> {
    let directory = Directory::open(Arc::new(vfs), &Path::new(DATA_DIR).join("snapshots"))?;
    let (mut receiver, offset) = Receiver::begin(&directory, file)?;
    for chunk in bytes[offset as usize..].chunks(CHUNK_BYTES) {
        receiver.chunk(receiver.received_bytes(), chunk)?;
    }
    let received = receiver.complete()?;
    received.load::<SnapshotLoader>(&mut |_, _| true).map(drop)
}
