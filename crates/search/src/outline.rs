//! The signatures that `kv` calls. Each owner moves its items to a module of their own, and this file goes.

#![allow(unused_variables, clippy::type_complexity, clippy::missing_errors_doc)]

use std::sync::Arc;

use resp::Encoder;

use crate::{Budget, Definition, Document, Error, Part, Request};

const UNBUILT: Error = Error::Unsupported(std::borrow::Cow::Borrowed("this yet"));

// Owner: syntax.

/// Writes the reply of FT.INFO. `built` is the share of the keys that an unfinished build has passed.
pub fn write_info(
    definition: &Definition,
    figures: &Figures,
    built: Option<f64>,
    out: &mut Encoder<'_>,
) {
}

// Owner: index.

/// The size of an index. Those of several shards can be added.
#[derive(Clone, Debug, Default, borsh::BorshSerialize, borsh::BorshDeserialize)]
pub struct Figures {
    pub document_count: u64,
    /// The documents that are covered but not indexed.
    pub failure_count: u64,
    pub bytes: u64,
}

/// The documents that a query may see.
#[derive(Clone, Copy)]
pub struct Scope<'a> {
    /// The log's time. It never goes back for one index.
    pub time_ms: u64,
    /// Selects keys, if the shard answers only for some slots.
    pub keeps: Option<&'a dyn Fn(&[u8]) -> bool>,
}

#[derive(Debug)]
pub struct Index;

impl Index {
    pub fn new(definition: Arc<Definition>) -> Index {
        Index
    }

    /// Replaces or removes the document of a key. One that exceeds the budget counts as failed.
    pub fn put(
        &mut self,
        key: &[u8],
        document: Option<Box<dyn Document>>,
        time_ms: u64,
        budget: &mut Budget,
    ) {
    }

    /// Drops the documents and fields that have expired. `budget` is the limit for each document.
    pub fn expire(&mut self, time_ms: u64, budget: Budget) {}

    /// Does about `steps` of the work that only makes queries faster. Returns true if more remains.
    pub fn tend(&mut self, steps: u64) -> bool {
        false
    }

    /// Runs a query. The caller has called [`Index::expire`] with its time.
    pub fn run(
        &mut self,
        request: &Request,
        scope: Scope<'_>,
        budget: &mut Budget,
    ) -> Result<Part, Error> {
        Err(UNBUILT)
    }

    /// Takes time in proportion to the fields, not to the documents.
    pub fn figures(&self) -> Figures {
        Figures::default()
    }
}
