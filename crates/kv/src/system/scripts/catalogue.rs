//! An index from functions to their libraries, and a cache of the libraries' engines.

use std::collections::BTreeMap;
use std::sync::Arc;

use script::{Engine, Flags, Function};

use super::library::{Library, decode, engine_of, source_of};
use crate::system::{System, tables};

/// The total heap size of the cached engines.
const ENGINE_BYTES_MAX: usize = 64 << 20;

/// The libraries of a data set.
#[derive(Default)]
pub(crate) struct Catalogue {
    /// True once the index is built. Later changes update it directly.
    is_read: bool,
    libraries: BTreeMap<Vec<u8>, Vec<Function>>,
    /// The functions, by lowercase name.
    functions: BTreeMap<Vec<u8>, Found>,
    /// Idle engines, by library.
    engines: BTreeMap<Arc<[u8]>, Box<Engine>>,
    engine_bytes: usize,
    /// The request of the last call that has paused.
    pub(crate) running: Vec<Vec<u8>>,
}

/// A function that was found. Each call clones it, so its names are shared.
#[derive(Clone)]
pub(crate) struct Found {
    pub(crate) library: Arc<[u8]>,
    /// Its index in the library.
    pub(crate) place: usize,
    pub(crate) name: Arc<[u8]>,
    pub(crate) flags: Flags,
}

impl Catalogue {
    /// Reads the system database, if that was not done yet.
    pub(crate) fn read(&mut self, system: System<'_>) {
        if std::mem::replace(&mut self.is_read, true) {
            return;
        }
        for (name, entry) in tables::LIBRARIES.entries(system) {
            let value = tables::LIBRARIES.decode(entry).unwrap_or_default();
            if let Some((functions, _)) = decode(&value) {
                self.insert(name.into(), functions);
            }
        }
    }

    /// The libraries in the order of their names.
    pub(crate) fn libraries(&self) -> impl Iterator<Item = (&[u8], &[Function])> {
        let libraries = self.libraries.iter();
        libraries.map(|(name, functions)| (&name[..], &functions[..]))
    }

    pub(crate) fn engine_bytes(&self) -> usize {
        self.engine_bytes
    }

    pub(crate) fn names(&self) -> Vec<Vec<u8>> {
        self.libraries.keys().cloned().collect()
    }

    pub(crate) fn has_library(&self, name: &[u8]) -> bool {
        self.libraries.contains_key(name)
    }

    /// The numbers of libraries and of functions.
    pub(crate) fn counts(&self) -> (usize, usize) {
        (self.libraries.len(), self.functions.len())
    }

    /// The name of the function that is paused, if one is, and the request that has called it.
    pub(crate) fn running(&self) -> Option<(Vec<u8>, Vec<Vec<u8>>)> {
        let found = self.find(self.running.get(1)?)?;
        Some((found.name.to_vec(), self.running.clone()))
    }

    /// Looks up a function, ignoring case.
    pub(crate) fn find(&self, name: &[u8]) -> Option<&Found> {
        match name.iter().any(u8::is_ascii_uppercase) {
            true => self.functions.get(&name.to_ascii_lowercase()),
            false => self.functions.get(name),
        }
    }

    /// Returns the flags of a function.
    pub(crate) fn flags_of(&self, name: &[u8]) -> Option<Flags> {
        Some(self.find(name)?.flags)
    }

    /// Returns the first function of a new library whose name is used by a library that is kept.
    pub(crate) fn taken<'a>(
        &self,
        library: &'a Library,
        stays: impl Fn(&[u8]) -> bool,
    ) -> Option<&'a Function> {
        library.functions.iter().find(|function| {
            let other = self.find(&function.name);
            other.is_some_and(|other| stays(&other.library))
        })
    }

    /// Adds a library, in place of one with the same name.
    fn insert(&mut self, name: Vec<u8>, functions: Vec<Function>) {
        self.remove(&name);
        let library = Arc::from(&name[..]);
        for (place, function) in functions.iter().enumerate() {
            let key = function.name.to_ascii_lowercase();
            let found = Found {
                library: Arc::clone(&library),
                place,
                name: function.name[..].into(),
                flags: function.flags,
            };
            self.functions.insert(key, found);
        }
        self.libraries.insert(name, functions);
    }

    /// Adds a library that was just loaded.
    pub(crate) fn add(&mut self, library: Library) {
        self.insert(library.name.clone(), library.functions);
        if let Some(engine) = library.engine {
            self.put_engine(library.name.into(), engine);
        }
    }

    /// Removes a library.
    pub(crate) fn remove(&mut self, name: &[u8]) {
        for function in self.libraries.remove(name).unwrap_or_default() {
            self.functions.remove(&function.name.to_ascii_lowercase());
        }
        self.take_engine(name);
    }

    /// Takes a library's engine from the cache, or creates it.
    ///
    /// # Errors
    /// Fails if the library cannot be loaded any more.
    pub(crate) fn engine(
        &mut self,
        library: &[u8],
        system: System<'_>,
    ) -> Result<Box<Engine>, Vec<u8>> {
        if let Some(engine) = self.take_engine(library) {
            return Ok(engine);
        }
        engine_of(&source_of(system, library))
    }

    /// Caches an engine. If the cache grows too large, the others are dropped and rebuilt on
    /// demand.
    pub(crate) fn put_engine(&mut self, library: Arc<[u8]>, mut engine: Box<Engine>) {
        if !self.has_library(&library) {
            return;
        }
        engine.release();
        self.take_engine(&library);
        self.engine_bytes += engine.base_bytes();
        if self.engine_bytes > ENGINE_BYTES_MAX {
            self.engines.clear();
            self.engine_bytes = engine.base_bytes();
        }
        self.engines.insert(library, engine);
    }

    fn take_engine(&mut self, library: &[u8]) -> Option<Box<Engine>> {
        let engine = self.engines.remove(library)?;
        self.engine_bytes -= engine.base_bytes();
        Some(engine)
    }
}

impl std::fmt::Debug for Catalogue {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("Catalogue")
            .field("libraries", &self.libraries)
            .finish_non_exhaustive()
    }
}
