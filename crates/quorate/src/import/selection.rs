//! The scope of an import: `--match`, `--db` and `--prefix`.

use std::{ffi::OsString, os::unix::ffi::OsStrExt};

/// The keys that an import takes, and the names that it gives them. The default takes all as they are.
#[derive(Clone, Debug, Default)]
pub(super) struct Selection {
    /// Glob patterns, as in `SCAN MATCH`.
    patterns: Vec<Vec<u8>>,
    database: Option<u32>,
    prefix: Vec<u8>,
}

impl Selection {
    pub(super) fn new(
        patterns: &[OsString],
        database: Option<u32>,
        prefix: Option<&OsString>,
    ) -> Self {
        let bytes = |text: &OsString| text.as_bytes().to_vec();
        Selection {
            patterns: patterns.iter().map(bytes).collect(),
            database,
            prefix: prefix.map(bytes).unwrap_or_default(),
        }
    }

    /// Returns true if the import also takes the function libraries, which all databases share.
    pub(super) fn is_everything(&self) -> bool {
        self.takes_whole_databases() && self.database.is_none()
    }

    /// Returns true if the import also takes the indexes and feeds of its databases.
    pub(super) fn takes_whole_databases(&self) -> bool {
        self.patterns.is_empty() && !self.renames()
    }

    pub(super) fn has_database(&self, database: u32) -> bool {
        self.database.is_none_or(|it| it == database)
    }

    pub(super) fn includes(&self, database: u32, key: &[u8]) -> bool {
        let matches = |pattern: &Vec<u8>| kv::glob::matches(pattern, key);
        self.has_database(database)
            && (self.patterns.is_empty() || self.patterns.iter().any(matches))
    }

    pub(super) fn patterns(&self) -> &[Vec<u8>] {
        &self.patterns
    }

    pub(super) fn renames(&self) -> bool {
        !self.prefix.is_empty()
    }

    /// Returns the name that a key of the source gets in the cluster.
    pub(super) fn name_of(&self, key: Vec<u8>) -> Vec<u8> {
        match self.renames() {
            true => [&self.prefix[..], &key].concat(),
            false => key,
        }
    }
}
