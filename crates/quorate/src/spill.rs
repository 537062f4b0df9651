//! The temporary directory for the data of a tool that exceeds its memory. A node that restores itself lends its own.

use std::sync::{Arc, Mutex};

use kv::Spill;
use server::{ParallelLoader, SpillDirectory};
use snapshot::{Meta, Unloadable};

/// All threads share one directory, because they share the memory.
static DIRECTORY: Mutex<Option<SpillDirectory>> = Mutex::new(None);

/// Returns the spill for the stores and loaders of a tool.
pub(crate) fn temporary() -> Arc<Spill> {
    let mut directory = DIRECTORY.lock().expect("a panic ends the process");
    let directory = directory.get_or_insert_with(SpillDirectory::temporary);
    Arc::clone(directory.spill())
}

/// Begins to load a whole snapshot with that spill.
pub(crate) fn loader(meta: &Meta) -> Result<ParallelLoader, Unloadable> {
    ParallelLoader::begin_with(meta, &temporary())
}

/// Runs work with a node's directory in the place of the temporary one.
pub(crate) fn with_directory<T>(own: SpillDirectory, work: impl FnOnce() -> T) -> T {
    let directory = || DIRECTORY.lock().expect("a panic ends the process");
    *directory() = Some(own);
    let result = work();
    if let Some(own) = directory().take() {
        own.clear();
    }
    result
}

/// Removes the directory, once the tool has ended.
pub(crate) fn remove() {
    *DIRECTORY.lock().expect("a panic ends the process") = None;
}
