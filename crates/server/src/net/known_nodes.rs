//! The nodes that this process has heard of. The peer port accepts the certificates of their hosts.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Their peer addresses. None is forgotten, because a removed node must connect to learn its fate.
#[derive(Debug, Default)]
pub(crate) struct KnownNodes {
    addresses: Mutex<BTreeSet<String>>,
    has_refused: AtomicBool,
}

impl KnownNodes {
    /// Returns true if an address was new.
    pub(crate) fn add(&self, addresses: impl IntoIterator<Item = impl AsRef<str>>) -> bool {
        let mut known = self.lock();
        let count = known.len();
        for address in addresses {
            if !address.as_ref().is_empty() && !known.contains(address.as_ref()) {
                known.insert(address.as_ref().to_owned());
            }
        }
        known.len() > count
    }

    pub(crate) fn addresses(&self) -> BTreeSet<String> {
        self.lock().clone()
    }

    pub(crate) fn note_refusal(&self) {
        self.has_refused.store(true, Ordering::Relaxed);
    }

    /// Returns true if a certificate of the authority was refused since the last call.
    pub(crate) fn take_refusal(&self) -> bool {
        self.has_refused.swap(false, Ordering::Relaxed)
    }

    fn lock(&self) -> MutexGuard<'_, BTreeSet<String>> {
        (self.addresses.lock()).unwrap_or_else(PoisonError::into_inner)
    }
}
