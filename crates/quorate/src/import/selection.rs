//! The keys that `--match` selects.

use std::{ffi::OsString, os::unix::ffi::OsStrExt};

/// Glob patterns, as in `SCAN MATCH`. Without any, an import takes all keys and the function libraries.
#[derive(Clone, Debug, Default)]
pub(super) struct Selection {
    patterns: Vec<Vec<u8>>,
}

impl Selection {
    pub(super) fn new(patterns: &[OsString]) -> Self {
        let patterns = patterns.iter().map(|it| it.as_bytes().to_vec()).collect();
        Selection { patterns }
    }

    pub(super) fn is_everything(&self) -> bool {
        self.patterns.is_empty()
    }

    pub(super) fn includes(&self, key: &[u8]) -> bool {
        self.is_everything() || self.patterns.iter().any(|it| kv::glob::matches(it, key))
    }

    pub(super) fn patterns(&self) -> &[Vec<u8>] {
        &self.patterns
    }
}
