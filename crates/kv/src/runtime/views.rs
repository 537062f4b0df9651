//! Frozen views that the store can take back.
//!
//! A view shares the keys with the store, so each write copies what it changes until the view has passed it. A consumer
//! that hangs would let those copies grow without bound. So a view keeps its keys behind a lock, which the consumer holds
//! only while it computes. The store *revokes* a view by taking the keys from there, and needs no help from the consumer.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use crate::data::{EntryRef, FrozenKeyspace, FrozenSegment};

/// The store has taken a view back before its consumer had all keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("this node has run short of memory")]
pub struct Revoked;

/// The record of one view and its clones, which outlasts their keys.
#[derive(Clone, Debug, Default)]
pub struct ViewLease(Arc<Lease>);

#[derive(Debug, Default)]
struct Lease {
    is_revoked: AtomicBool,
    /// The bytes that the consumers have passed.
    passed_bytes: AtomicU64,
    /// The keys of each clone.
    rests: Mutex<Vec<Weak<Mutex<Rest>>>>,
}

impl ViewLease {
    /// Ends the view and its clones. They yield [`Revoked`] instead of further keys.
    pub fn revoke(&self) {
        self.0.is_revoked.store(true, Relaxed);
    }

    /// Returns true if the view has given way.
    pub fn is_revoked(&self) -> bool {
        self.0.is_revoked.load(Relaxed)
    }

    /// Returns the bytes that the consumers have passed, over all their passes.
    pub fn passed_bytes(&self) -> u64 {
        self.0.passed_bytes.load(Relaxed)
    }

    pub(crate) fn note_passed(&self, bytes: usize) {
        self.0.passed_bytes.fetch_add(bytes as u64, Relaxed);
    }

    /// Returns true while a consumer has the view.
    pub fn is_held(&self) -> bool {
        lock(&self.0.rests).iter().any(|it| it.strong_count() > 0)
    }

    fn view_of(&self, rest: Rest) -> View {
        let rest = Arc::new(Mutex::new(rest));
        let mut rests = lock(&self.0.rests);
        rests.retain(|it| it.strong_count() > 0);
        rests.push(Arc::downgrade(&rest));
        let lease = self.clone();
        View { lease, rest }
    }

    /// Takes the keys of the clones that are not computing. A later call finds the others.
    fn take_rests(&self, taken: &mut Vec<Rest>) {
        lock(&self.0.rests).retain(|rest| {
            let Some(rest) = rest.upgrade() else {
                return false;
            };
            let keys = rest.try_lock().map(|mut it| std::mem::take(&mut *it));
            keys.map(|it| taken.push(it)).is_err()
        });
    }
}

/// A consumer's handle on the frozen keys of some databases.
#[derive(Debug)]
pub(crate) struct View {
    lease: ViewLease,
    rest: Arc<Mutex<Rest>>,
}

impl View {
    /// Lends the keys, unless the view is revoked. `work` must not wait for a reader or for the data disk.
    pub(crate) fn with<T>(&self, work: impl FnOnce(&mut Rest) -> T) -> Result<T, Revoked> {
        let mut rest = lock(&self.rest);
        if self.lease.is_revoked() {
            return Err(Revoked);
        }
        Ok(work(&mut rest))
    }

    pub(crate) fn lease(&self) -> &ViewLease {
        &self.lease
    }
}

impl Clone for View {
    fn clone(&self) -> Self {
        let rest = self.with(|it| it.clone());
        self.lease.view_of(rest.unwrap_or_default())
    }
}

/// The keys that a consumer has not passed yet.
#[derive(Clone, Debug, Default)]
pub(crate) struct Rest {
    pub(crate) databases: VecDeque<FrozenKeyspace>,
    /// The number of the first of `databases`.
    pub(crate) database: u8,
    /// The remaining segments of the current shelf.
    pub(crate) segments: VecDeque<FrozenSegment>,
    /// The rank of the next entry in the first of them.
    pub(crate) rank: usize,
    /// Tells the store that these keys exist.
    _token: Option<Arc<()>>,
}

impl Rest {
    /// Returns the next segment of the current database.
    pub(crate) fn segment(&mut self) -> Option<&FrozenSegment> {
        if self.segments.is_empty() {
            self.segments = self.databases.front_mut()?.take_shelf()?;
        }
        self.segments.front()
    }

    /// Returns the next entry without passing it. It releases the segments and databases before that entry.
    pub(crate) fn peek(&mut self) -> Option<EntryRef<'_>> {
        loop {
            match self.segment().map(FrozenSegment::len) {
                Some(length) if self.rank < length => {
                    return Some(self.segments[0].entry(self.rank));
                }
                Some(_) => _ = self.take_segment(),
                None => self.next_database()?,
            }
        }
    }

    /// Removes the next segment, of any database.
    pub(crate) fn take_segment(&mut self) -> Option<FrozenSegment> {
        while self.segment().is_none() {
            self.next_database()?;
        }
        self.rank = 0;
        self.segments.pop_front()
    }

    /// Leaves a database that has no segment left. Returns `None` if there was none.
    pub(crate) fn next_database(&mut self) -> Option<()> {
        self.databases.pop_front()?;
        (self.database, self.rank) = (self.database + 1, 0);
        Some(())
    }
}

/// The views of one store.
#[derive(Debug, Default)]
pub struct Views {
    /// Each [`Rest`] has a clone, so the reference count shows whether any exists.
    token: Arc<()>,
    /// Each view, with the bytes that it had passed at the last [`Views::revoke_stalled`].
    leases: RefCell<Vec<(ViewLease, Option<u64>)>>,
    /// The keys of revoked views. They may be the last owners of much data, so they are freed in steps.
    revoked: Vec<Rest>,
}

impl Views {
    /// Revokes the views that have not advanced since the last call. Returns true if there was one.
    pub(crate) fn revoke_stalled(&mut self) -> bool {
        let mut has_revoked = false;
        for (lease, mark) in self.leases.get_mut() {
            let passed_bytes = Some(lease.passed_bytes());
            if std::mem::replace(mark, passed_bytes) == passed_bytes && lease.is_held() {
                has_revoked |= !lease.is_revoked();
                lease.revoke();
            }
        }
        has_revoked
    }

    /// Revokes all views but one. Returns true if there was any.
    pub(crate) fn revoke_all(&mut self, kept: Option<&ViewLease>) -> bool {
        let mut has_revoked = false;
        for (lease, _) in self.leases.get_mut() {
            if !kept.is_some_and(|it| Arc::ptr_eq(&it.0, &lease.0)) && lease.is_held() {
                has_revoked |= !lease.is_revoked();
                lease.revoke();
            }
        }
        has_revoked
    }

    /// Takes the keys back from the revoked views, and returns all such keys that are not freed yet.
    pub(crate) fn revoked(&mut self) -> &mut Vec<Rest> {
        self.leases.get_mut().retain(|(lease, _)| {
            if lease.is_revoked() {
                lease.take_rests(&mut self.revoked);
            }
            lease.is_held()
        });
        &mut self.revoked
    }

    pub(crate) fn open(&self, databases: VecDeque<FrozenKeyspace>) -> View {
        let (lease, mut leases) = (ViewLease::default(), self.leases.borrow_mut());
        leases.retain(|it| it.0.is_held());
        leases.push((lease.clone(), None));
        lease.view_of(Rest {
            databases,
            _token: Some(Arc::clone(&self.token)),
            ..Rest::default()
        })
    }

    /// Returns the bytes that the present views have passed.
    pub fn passed_bytes(&self) -> u64 {
        let leases = self.leases.borrow();
        leases.iter().map(|it| it.0.passed_bytes()).sum()
    }

    /// Returns true while a view shares keys with the store.
    #[inline]
    pub(crate) fn exist(&self) -> bool {
        Arc::strong_count(&self.token) > 1
    }
}

/// A consumer that has panicked leaves keys that can still be freed.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
