//! Writes that find no space inside an allocated segment, as on a copy-on-write file system.
//!
//! Such a write may be repeated: it puts the same bytes at the same place, and nothing relies on them before the
//! next sync. A failed sync is different, and is never repeated.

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
        loop {
            match write() {
                Err(error) if vfs::is_no_space(&error) && (self.0)() => {}
                result => return result,
            }
        }
    }
}
