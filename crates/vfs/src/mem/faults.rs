//! Planned faults and operation counters.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

/// An operation that a [`crate::MemVfs`] counts and can make fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum OperationKind {
    Create,
    Write,
    Sync,
    Allocate,
    Truncate,
    Rename,
    Remove,
    CreateDirectory,
    SyncDirectory,
    /// Reads can fail, but do not count as modifying operations.
    Read,
}

/// A way in which an operation fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The device fails (`EIO`). As on Linux, a failed sync loses the unsynced data, although reads
    /// still see it and the next sync succeeds.
    Io,
    /// The disk is full (`ENOSPC`).
    NoSpace,
    /// A write takes only half of its bytes, without an error. Other operations are not affected.
    Short,
}

impl Fault {
    /// Returns the fault's error. A short write has none.
    pub(super) fn error(self) -> Option<io::Error> {
        match self {
            Fault::Io => Some(io::Error::from_raw_os_error(EIO)),
            Fault::NoSpace => Some(io::ErrorKind::StorageFull.into()),
            Fault::Short => None,
        }
    }
}

/// `EIO`, the same number on every Unix.
const EIO: i32 = 5;

#[derive(Default)]
pub(super) struct Faults {
    /// Operations begun, of all kinds but reads.
    operations: u64,
    /// The power fails in the operation of this number.
    pub(super) halt_at: Option<u64>,
    /// The operation in which the power failed. All later ones fail until the crash is simulated.
    pub(super) halted_in: Option<(OperationKind, PathBuf)>,
    /// Operations begun of each kind.
    counts: BTreeMap<OperationKind, u64>,
    /// Faults by kind and by the count at which they strike.
    planned: BTreeMap<(OperationKind, u64), Fault>,
}

impl Faults {
    pub(super) fn operations(&self) -> u64 {
        self.operations
    }

    pub(super) fn plan(&mut self, kind: OperationKind, nth: u64, fault: Fault) {
        let begun = self.counts.get(&kind).copied().unwrap_or(0);
        self.planned.insert((kind, begun + nth), fault);
    }

    /// Counts an operation and returns its planned fault. If this sets `halted_in`, the caller
    /// applies the operation's partial effect and returns [`power_is_off`].
    pub(super) fn begin(&mut self, kind: OperationKind, path: &Path) -> Option<Fault> {
        let count = self.counts.entry(kind).or_insert(0);
        *count += 1;
        let fault = self.planned.remove(&(kind, *count));
        if kind != OperationKind::Read {
            self.operations += 1;
            if self.halt_at == Some(self.operations) {
                self.halted_in = Some((kind, path.to_path_buf()));
            }
        }
        fault
    }

    pub(super) fn halted(&self) -> bool {
        self.halted_in.is_some()
    }

    /// Clears planned faults but keeps the counters.
    pub(super) fn reset(&mut self) {
        self.halt_at = None;
        self.halted_in = None;
        self.planned.clear();
    }
}

pub(super) fn power_is_off() -> io::Error {
    io::Error::other("the simulated disk has lost power")
}
