//! Reads entries on another thread, so that a large read delays no write or sync.

use std::path::PathBuf;
use std::sync::Arc;

use vfs::Vfs;

use crate::format::segment_name;
use crate::index::Wanted;
use crate::log::Wal;
use crate::readback::read_wanted;
use crate::{Identity, Record, WalError};

/// The places of consecutive entries. Any thread can read them.
pub struct Located {
    vfs: Arc<dyn Vfs>,
    dir: PathBuf,
    identity: Identity,
    group: u64,
    wanted: Vec<Wanted>,
}

impl Wal {
    /// Finds the entries that [`Wal::read`] would return, without touching the disk.
    ///
    /// Ask only for committed entries: the result does not notice a later truncation.
    pub fn locate(
        &self,
        group: u64,
        first: u64,
        last: u64,
        bytes_max: usize,
    ) -> Result<Located, WalError> {
        self.check_latch()?;
        let index = self.groups.get(&group);
        let wanted = index.map(|index| index.wanted(group, first, last, bytes_max));
        Ok(Located {
            vfs: Arc::clone(&self.vfs),
            dir: self.dir.clone(),
            identity: self.identity,
            group,
            wanted: wanted.transpose()?.unwrap_or_default(),
        })
    }
}

impl Located {
    /// Reads and verifies the entries.
    ///
    /// The log may delete their segment meanwhile, which looks like damage or a failed read. After an
    /// error, [`Wal::locate`] tells the two apart.
    pub fn read(&self) -> Result<Vec<Record>, WalError> {
        let read_at = |segment, offset, buffer: &mut [u8]| {
            let file = self.vfs.open_read(&self.dir.join(segment_name(segment)));
            let read = file.and_then(|file| file.read_full_at(offset, buffer));
            read.map_err(|source| WalError::Read {
                segment,
                offset,
                source,
            })
        };
        let is_expected = |record: &Record| record.group == self.group;
        read_wanted(self.identity, &self.wanted, read_at, is_expected)
    }
}
