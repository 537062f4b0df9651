//! Schemas, indexes and queries of the `FT.*` commands.
//!
//! An answer depends only on the documents and the [`Definition`]. An [`Index`] only makes it faster, so every node gives
//! the same complete answer, or an error. The one exception is the approximate neighbours of a large `HNSW` field.
//!
//! A query has three steps. [`Request::parse`] checks it. [`View::run`] makes a [`Part`] from the documents of one
//! shard. [`Request::finish`] joins the parts, and writes the reply. Without shards, [`View::answer`] does both.
//!
//! The crate has no I/O, clock or thread. It reads keys only through [`Document`], and charges all work to a [`Budget`].

#![forbid(unsafe_code)]

pub mod aggregate;
mod altered;
pub mod arguments;
mod budget;
mod document;
mod error;
pub mod hits;
pub mod index;
mod info;
mod paged;
pub mod query;
mod request;
mod run;
pub mod schema;
pub mod vector;

pub use self::aggregate::{Cursor, Cursors};
pub use self::budget::{Budget, watch};
pub use self::document::{Document, Item, Path, SharedDocument};
pub use self::error::Error;
pub use self::index::{Figures, Index, Scope, View, Visible};
pub use self::info::write_info;
pub use self::request::{Part, Request};
pub use self::schema::{Definition, Source};
