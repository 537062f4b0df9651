//! The way in which an index reads a hash or a JSON document.

use std::any::Any;
use std::fmt::Debug;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use crate::{Budget, Error};

/// A key with its value at one moment. Later writes do not change it.
///
/// The fields of a hash can expire, so each read takes the log's time.
pub trait Document: Debug + Send {
    fn key(&self) -> &[u8];

    /// Returns the log position of the key's last change. It orders results that are otherwise equal.
    fn version(&self) -> u64;

    fn is_expired(&self, time_ms: u64) -> bool;

    /// Returns the first time after `time_ms` at which the key or one of its fields expires.
    fn next_expiry(&self, time_ms: u64) -> Option<u64>;

    /// Returns the memory that the document does not share with the keyspace.
    fn own_bytes(&self) -> usize;

    /// Visits each value at a path. A field of a hash is one [`Item::Text`].
    ///
    /// # Errors
    /// Fails if the path is malformed, or the budget is used up.
    fn select(
        &self,
        path: &Path,
        time_ms: u64,
        budget: &mut Budget,
        visit: &mut dyn FnMut(Item<'_>),
    ) -> Result<(), Error>;

    /// Visits each value at a path as JSON text. A field of a hash stays as it is.
    ///
    /// # Errors
    /// Fails like [`Document::select`].
    fn print(
        &self,
        path: &Path,
        time_ms: u64,
        budget: &mut Budget,
        visit: &mut dyn FnMut(&[u8]),
    ) -> Result<(), Error>;

    /// Visits the names and values of all fields. A JSON document has one, `$`, with its whole text.
    ///
    /// # Errors
    /// Fails if the budget is used up.
    fn fields(
        &self,
        time_ms: u64,
        budget: &mut Budget,
        visit: &mut dyn FnMut(&[u8], &[u8]),
    ) -> Result<(), Error>;
}

/// A document that an index, its views and cursors share between threads.
pub type SharedDocument = Arc<dyn Document + Sync>;

/// Lets threads share a document that is not `Sync`.
#[derive(Debug)]
pub(crate) struct Locked {
    key: Box<[u8]>,
    document: Mutex<Box<dyn Document>>,
}

impl Locked {
    pub(crate) fn share(document: Box<dyn Document>) -> SharedDocument {
        let (key, document) = (document.key().into(), Mutex::new(document));
        Arc::new(Locked { key, document })
    }

    /// A panic cannot damage a document, because no call changes it.
    fn lock(&self) -> MutexGuard<'_, Box<dyn Document>> {
        self.document.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Document for Locked {
    fn key(&self) -> &[u8] {
        &self.key
    }

    fn version(&self) -> u64 {
        self.lock().version()
    }

    fn is_expired(&self, time_ms: u64) -> bool {
        self.lock().is_expired(time_ms)
    }

    fn next_expiry(&self, time_ms: u64) -> Option<u64> {
        self.lock().next_expiry(time_ms)
    }

    fn own_bytes(&self) -> usize {
        self.lock().own_bytes() + size_of::<Locked>() + self.key.len()
    }

    fn select(
        &self,
        path: &Path,
        time_ms: u64,
        budget: &mut Budget,
        visit: &mut dyn FnMut(Item<'_>),
    ) -> Result<(), Error> {
        self.lock().select(path, time_ms, budget, visit)
    }

    fn print(
        &self,
        path: &Path,
        time_ms: u64,
        budget: &mut Budget,
        visit: &mut dyn FnMut(&[u8]),
    ) -> Result<(), Error> {
        self.lock().print(path, time_ms, budget, visit)
    }

    fn fields(
        &self,
        time_ms: u64,
        budget: &mut Budget,
        visit: &mut dyn FnMut(&[u8], &[u8]),
    ) -> Result<(), Error> {
        self.lock().fields(time_ms, budget, visit)
    }
}

/// A value of a document. An array is its start, the items of its elements, and its end.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Item<'a> {
    Text(&'a [u8]),
    Number(f64),
    Boolean(bool),
    Null,
    ArrayStart,
    ArrayEnd,
    /// An object. Its members are not visited.
    Object,
}

/// The name of a hash's field, or a JSON path.
#[derive(Clone, Debug)]
pub struct Path {
    text: Vec<u8>,
    compiled: OnceLock<Arc<dyn Any + Send + Sync>>,
}

impl Path {
    pub fn new(text: &[u8]) -> Path {
        Path {
            text: text.to_vec(),
            compiled: OnceLock::new(),
        }
    }

    pub fn text(&self) -> &[u8] {
        &self.text
    }

    /// Returns the form that documents use, and makes it at the first call.
    ///
    /// # Panics
    /// If an earlier call has made another type.
    pub fn compiled<T: Any + Send + Sync>(&self, compile: impl FnOnce(&[u8]) -> T) -> &T {
        let compiled = self.compiled.get_or_init(|| Arc::new(compile(&self.text)));
        compiled.downcast_ref().expect("a path has one form")
    }
}

impl PartialEq for Path {
    fn eq(&self, other: &Path) -> bool {
        self.text == other.text
    }
}
