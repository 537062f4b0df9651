//! The PEERS file, which records the newest known run of each other member.
//!
//! A member with a lost or outdated data directory has forgotten votes and acknowledged entries. If
//! it returned under its old id, a majority could form that lacks an acknowledged write. The member
//! cannot detect this, because an empty directory looks like a first start. Its peers detect it
//! with this file (see `group::admission`).
//!
//! The file changes atomically, and is durable when [`KnownPeers::record`] returns.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use vfs::{SECTOR_BYTES, Vfs};

use crate::data_dir::{DataDirError, failed, update_file};
use crate::format::{u32_at, u64_at};

const PEERS_NAME: &str = "PEERS";
const PEERS_NEW_NAME: &str = "PEERS.new";

/// The first bytes of PEERS.
pub const PEERS_MAGIC: [u8; 8] = *b"QUORATPR";
/// The version of PEERS that this code writes, and the newest that it knows.
pub const PEERS_VERSION: u32 = 1;
/// The length of PEERS before its runs.
pub const PEERS_HEADER_BYTES: usize = 32;
pub const PEER_RUN_BYTES: usize = 32;
const CHECKSUM_BYTES: usize = 4;
/// A file with more runs counts as damaged and is not read into memory.
const RUNS_MAX: usize = 1 << 16;

/// One run of another member: the lifetime of one process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerRun {
    pub node: u64,
    /// The number of starts on the member's data directory.
    pub incarnation: u64,
    /// A random number that the member drew at this start.
    pub process: u64,
    /// The random id of the member's data directory, or 0 if it reported none.
    pub directory: u64,
}

/// The newest run of each other member that this node has met.
pub struct KnownPeers {
    vfs: Arc<dyn Vfs>,
    dir: PathBuf,
    cluster: u64,
    node: u64,
    runs: BTreeMap<u64, PeerRun>,
}

impl KnownPeers {
    /// Reads PEERS, which must belong to this cluster and node. A missing file means that no peers
    /// are known, as on a new node or after an earlier release.
    pub(crate) fn read(
        vfs: Arc<dyn Vfs>,
        dir: &Path,
        cluster: u64,
        node: u64,
    ) -> Result<KnownPeers, DataDirError> {
        let mut known = KnownPeers {
            vfs,
            dir: dir.to_path_buf(),
            cluster,
            node,
            runs: BTreeMap::new(),
        };
        let path = dir.join(PEERS_NAME);
        if known.vfs.exists(&path).map_err(failed(&path))? {
            let bytes = read_bounded(known.vfs.as_ref(), &path)?;
            known.runs = known.decode(&path, &bytes)?;
        }
        Ok(known)
    }

    /// Durably replaces the member's known run.
    ///
    /// On error, the previous record stays in force. A retry is safe even after a failed sync,
    /// because each attempt writes all bytes again.
    pub fn record(&mut self, run: PeerRun) -> Result<(), DataDirError> {
        let mut runs = self.runs.clone();
        runs.insert(run.node, run);
        self.write(&encode(self.cluster, self.node, &runs))?;
        self.runs = runs;
        Ok(())
    }

    /// Returns true if a data directory has no such file: its node has never met another.
    pub fn are_absent(vfs: &dyn Vfs, data_dir: &Path) -> bool {
        matches!(vfs.exists(&data_dir.join(PEERS_NAME)), Ok(false))
    }

    /// The newest known run of a member.
    pub fn run(&self, node: u64) -> Option<PeerRun> {
        self.runs.get(&node).copied()
    }

    /// The newest known run of each member.
    pub fn runs(&self) -> impl Iterator<Item = PeerRun> {
        self.runs.values().copied()
    }

    /// Writes the file again if the previous process may have overwritten it without a sync.
    pub(crate) fn make_durable(&self) -> Result<(), DataDirError> {
        let bytes = encode(self.cluster, self.node, &self.runs);
        if self.runs.is_empty() || bytes.len() > SECTOR_BYTES {
            return Ok(());
        }
        self.write(&bytes)
    }

    fn write(&self, bytes: &[u8]) -> Result<(), DataDirError> {
        let vfs = self.vfs.as_ref();
        update_file(vfs, &self.dir, PEERS_NAME, PEERS_NEW_NAME, bytes)
    }

    fn decode(&self, path: &Path, bytes: &[u8]) -> Result<BTreeMap<u64, PeerRun>, DataDirError> {
        let damaged = || DataDirError::PeersDamaged {
            path: path.to_path_buf(),
        };
        let (body, checksum) = bytes
            .split_last_chunk::<CHECKSUM_BYTES>()
            .filter(|(body, _)| body.len() >= PEERS_HEADER_BYTES)
            .ok_or_else(damaged)?;
        if body[..8] != PEERS_MAGIC || *checksum != crc32c::crc32c(body).to_le_bytes() {
            return Err(damaged());
        }
        let version = u32_at(body, 8);
        if version > PEERS_VERSION {
            return Err(DataDirError::NewerFormat {
                path: path.to_path_buf(),
                found: version,
                known: PEERS_VERSION,
            });
        }
        let is_ours = (u64_at(body, 16), u64_at(body, 24)) == (self.cluster, self.node);
        let runs = &body[PEERS_HEADER_BYTES..];
        if !is_ours || runs.len() != u32_at(body, 12) as usize * PEER_RUN_BYTES {
            return Err(damaged());
        }
        let runs = runs.as_chunks::<PEER_RUN_BYTES>().0.iter().map(|bytes| {
            let run = PeerRun {
                node: u64_at(bytes, 0),
                incarnation: u64_at(bytes, 8),
                process: u64_at(bytes, 16),
                directory: u64_at(bytes, 24),
            };
            (run.node, run)
        });
        Ok(runs.collect())
    }
}

impl std::fmt::Debug for KnownPeers {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("KnownPeers")
            .field("dir", &self.dir)
            .field("runs", &self.runs)
            .finish_non_exhaustive()
    }
}

fn read_bounded(vfs: &dyn Vfs, path: &Path) -> Result<Vec<u8>, DataDirError> {
    let file = vfs.open_read(path).map_err(failed(path))?;
    let len = file.len().map_err(failed(path))?;
    let len_max = PEERS_HEADER_BYTES + RUNS_MAX * PEER_RUN_BYTES + CHECKSUM_BYTES;
    let len = usize::try_from(len)
        .ok()
        .filter(|len| *len <= len_max)
        .ok_or_else(|| DataDirError::PeersDamaged {
            path: path.to_path_buf(),
        })?;
    let mut bytes = vec![0; len];
    let read = file.read_full_at(0, &mut bytes).map_err(failed(path))?;
    bytes.truncate(read);
    Ok(bytes)
}

fn encode(cluster: u64, node: u64, runs: &BTreeMap<u64, PeerRun>) -> Vec<u8> {
    let count = u32::try_from(runs.len()).expect("a cluster has far fewer members");
    let mut bytes = Vec::with_capacity(PEERS_HEADER_BYTES + runs.len() * PEER_RUN_BYTES + 4);
    bytes.extend_from_slice(&PEERS_MAGIC);
    bytes.extend_from_slice(&PEERS_VERSION.to_le_bytes());
    bytes.extend_from_slice(&count.to_le_bytes());
    bytes.extend_from_slice(&cluster.to_le_bytes());
    bytes.extend_from_slice(&node.to_le_bytes());
    for run in runs.values() {
        for number in [run.node, run.incarnation, run.process, run.directory] {
            bytes.extend_from_slice(&number.to_le_bytes());
        }
    }
    let checksum = crc32c::crc32c(&bytes);
    bytes.extend_from_slice(&checksum.to_le_bytes());
    bytes
}
