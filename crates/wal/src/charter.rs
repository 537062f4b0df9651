//! The CHARTER file, which records how a node became part of its cluster.
//!
//! - A founder stores the ids and peers from its configuration. Editing the member list later then
//!   does not make it part of another cluster.
//! - A joining node first stores its join token, so that a retry after a crash gets the same id. It
//!   then stores the cluster's answer.
//! - A recovered or restored node stores its cluster's id, which cannot be derived from its
//!   settings.
//!
//! The file is replaced atomically, like IDENTITY.

use std::path::Path;

use vfs::Vfs;

use crate::data_dir::{DataDirError, failed, replace_file};

const CHARTER_NAME: &str = "CHARTER";
const CHARTER_NEW_NAME: &str = "CHARTER.new";

/// The first bytes of CHARTER.
pub const CHARTER_MAGIC: [u8; 8] = *b"QUORATCH";
/// The newest version of CHARTER that this code knows. Version 2 has [`Charter::configured_node`], and is
/// written only where that is needed.
pub const CHARTER_VERSION: u32 = 2;
/// A longer CHARTER counts as damaged and is not read into memory.
const CHARTER_BYTES_MAX: u64 = 1 << 20;

/// The content of CHARTER.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Charter {
    /// The random token of the node's join request, or 0 if it did not join.
    pub token: u64,
    /// The cluster's id, or 0 while the join request is unanswered.
    pub cluster: u64,
    /// The cluster id derived from the founders' settings, if it differs from `cluster`. Settings
    /// that yield it are still accepted. 0 for a node that joined.
    pub former_cluster: u64,
    pub node: u64,
    /// The id in the node's configuration if it differs from `node`, otherwise 0. A replacement
    /// node gets a new id but keeps its command line.
    pub configured_node: u64,
    pub cluster_name: String,
    /// The peer address to listen on if the configuration has none.
    pub peer_bind: String,
    /// The peer addresses of all members, including this node, when the file was written.
    pub members: Vec<(u64, String)>,
}

impl Charter {
    /// Returns false while a join request is unanswered.
    pub fn is_complete(&self) -> bool {
        self.cluster != 0
    }

    /// Returns true if the node joined an existing cluster.
    pub fn is_joined(&self) -> bool {
        self.token != 0
    }

    /// Reads a data directory's CHARTER, if it has one. Fails if the file is unreadable, damaged or
    /// too new.
    pub fn read(vfs: &dyn Vfs, dir: &Path) -> Result<Option<Charter>, DataDirError> {
        let path = dir.join(CHARTER_NAME);
        if !vfs.exists(&path).map_err(failed(&path))? {
            return Ok(None);
        }
        let file = vfs.open_read(&path).map_err(failed(&path))?;
        let length = file.len().map_err(failed(&path))?;
        let damaged = || DataDirError::Damaged { path: path.clone() };
        if length > CHARTER_BYTES_MAX {
            return Err(damaged());
        }
        let mut bytes = vec![0; length as usize];
        let read = file.read_full_at(0, &mut bytes).map_err(failed(&path))?;
        bytes.truncate(read);
        let (version, body) = checked(&bytes).ok_or_else(damaged)?;
        if version > CHARTER_VERSION {
            return Err(DataDirError::NewerFormat {
                path,
                found: version,
                known: CHARTER_VERSION,
            });
        }
        decode(version, body).map(Some).ok_or_else(damaged)
    }

    /// Writes the file atomically and durably, creating the directory if needed.
    pub fn write(&self, vfs: &dyn Vfs, dir: &Path) -> Result<(), DataDirError> {
        vfs::create_dir_durable(vfs, dir).map_err(failed(dir))?;
        replace_file(vfs, dir, CHARTER_NAME, CHARTER_NEW_NAME, &self.encode())
    }

    /// Encodes the file as FORMAT.md describes.
    fn encode(&self) -> Vec<u8> {
        let mut out = CHARTER_MAGIC.to_vec();
        let has_other_id = ![0, self.node].contains(&self.configured_node);
        let version = 1 + u32::from(has_other_id);
        out.extend_from_slice(&version.to_le_bytes());
        for number in [self.token, self.cluster, self.former_cluster, self.node] {
            out.extend_from_slice(&number.to_le_bytes());
        }
        let text = |out: &mut Vec<u8>, text: &str| {
            out.extend_from_slice(&(text.len() as u32).to_le_bytes());
            out.extend_from_slice(text.as_bytes());
        };
        text(&mut out, &self.cluster_name);
        text(&mut out, &self.peer_bind);
        out.extend_from_slice(&(self.members.len() as u32).to_le_bytes());
        for (id, address) in &self.members {
            out.extend_from_slice(&id.to_le_bytes());
            text(&mut out, address);
        }
        if has_other_id {
            out.extend_from_slice(&self.configured_node.to_le_bytes());
        }
        let checksum = crc32c::crc32c(&out);
        out.extend_from_slice(&checksum.to_le_bytes());
        out
    }
}

/// Returns the version and the body, if the checksum and magic are right.
fn checked(bytes: &[u8]) -> Option<(u32, &[u8])> {
    let (covered, checksum) = bytes.split_last_chunk::<4>()?;
    if crc32c::crc32c(covered).to_le_bytes() != *checksum {
        return None;
    }
    let body = covered.strip_prefix(&CHARTER_MAGIC)?;
    let (version, body) = body.split_first_chunk::<4>()?;
    Some((u32::from_le_bytes(*version), body))
}

fn decode(version: u32, body: &[u8]) -> Option<Charter> {
    let mut rest = body;
    let mut charter = Charter {
        token: number(&mut rest)?,
        cluster: number(&mut rest)?,
        former_cluster: number(&mut rest)?,
        node: number(&mut rest)?,
        configured_node: 0,
        cluster_name: text(&mut rest)?,
        peer_bind: text(&mut rest)?,
        members: Vec::new(),
    };
    let (count, behind) = rest.split_first_chunk::<4>()?;
    rest = behind;
    for _ in 0..u32::from_le_bytes(*count) {
        charter.members.push((number(&mut rest)?, text(&mut rest)?));
    }
    if version >= 2 {
        charter.configured_node = number(&mut rest)?;
    }
    rest.is_empty().then_some(charter)
}

fn number(rest: &mut &[u8]) -> Option<u64> {
    let (field, behind) = rest.split_first_chunk::<8>()?;
    *rest = behind;
    Some(u64::from_le_bytes(*field))
}

fn text(rest: &mut &[u8]) -> Option<String> {
    let (length, behind) = rest.split_first_chunk::<4>()?;
    let length = u32::from_le_bytes(*length) as usize;
    let (text, behind) = behind.split_at_checked(length)?;
    *rest = behind;
    String::from_utf8(text.to_vec()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn charter() -> Charter {
        Charter {
            token: 7,
            cluster: u64::MAX,
            former_cluster: 3,
            node: 4,
            configured_node: 2,
            cluster_name: "quorate".into(),
            peer_bind: "127.0.0.1:8004".into(),
            members: vec![(1, "a:1".into()), (4, String::new())],
        }
    }

    #[test]
    fn a_charter_is_read_as_it_was_written_and_replaced_as_a_whole() {
        let vfs = vfs::MemVfs::new(1);
        let dir = Path::new("/data");
        assert_eq!(Charter::read(&vfs, dir).expect("readable"), None);
        let asked = Charter {
            token: 7,
            ..Charter::default()
        };
        asked.write(&vfs, dir).expect("room");
        vfs.crash(vfs::Crash::LoseUnsynced);
        assert_eq!(Charter::read(&vfs, dir).expect("readable"), Some(asked));
        charter().write(&vfs, dir).expect("room");
        vfs.crash(vfs::Crash::LoseUnsynced);
        assert_eq!(Charter::read(&vfs, dir).expect("readable"), Some(charter()));
    }

    #[test]
    fn a_damaged_charter_is_noticed() {
        let bytes = charter().encode();
        for length in 0..bytes.len() {
            assert!(checked(&bytes[..length]).is_none(), "{length}");
        }
        for at in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[at] ^= 1;
            assert!(checked(&damaged).is_none(), "{at}");
        }
        let (version, body) = checked(&bytes).expect("intact");
        assert_eq!(version, 2);
        for length in 0..body.len() {
            assert_eq!(decode(version, &body[..length]), None, "{length}");
        }
    }

    #[test]
    fn a_charter_that_needs_no_second_id_is_read_by_the_release_before() {
        for configured_node in [0, 4] {
            let charter = Charter {
                configured_node,
                ..charter()
            };
            let bytes = charter.encode();
            let (version, body) = checked(&bytes).expect("intact");
            assert_eq!(version, 1);
            let read = decode(version, body).expect("intact");
            assert_eq!((read.node, read.configured_node), (4, 0));
        }
    }
}
