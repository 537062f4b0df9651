//! Writes and syncs that find no space inside an allocated segment, as on ZFS, Btrfs or NFS.
//!
//! A write may be repeated: it puts the same bytes at the same place, and nothing relies on them
//! before the next sync. A sync alone is never repeated, because the kernel may have dropped the
//! pages. The log first writes every unsynced byte again, from its own memory.

use std::io;

/// The owner's way to wait for space. Returns false to give up.
pub(crate) struct SpaceWait(pub(crate) Box<dyn FnMut() -> bool + Send>);

impl SpaceWait {
    /// Gives up at once.
    pub(crate) fn never() -> SpaceWait {
        SpaceWait(Box::new(|| false))
    }

    /// Repeats `write` until it finds space or the owner gives up.
    pub(crate) fn write(&mut self, mut write: impl FnMut() -> io::Result<()>) -> io::Result<()> {
        write().or_else(|error| self.redo(error, write))
    }

    /// Waits and runs `attempt` for as long as the latest error is a lack of space.
    pub(crate) fn redo(
        &mut self,
        mut error: io::Error,
        mut attempt: impl FnMut() -> io::Result<()>,
    ) -> io::Result<()> {
        while vfs::is_no_space(&error) && (self.0)() {
            match attempt() {
                Ok(()) => return Ok(()),
                Err(next) => error = next,
            }
        }
        Err(error)
    }
}
