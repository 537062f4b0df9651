//! The values of Redis's RDB format: from bytes to elements, and back.
//!
//! # What this is
//! Redis uses RDB for its files, for replication, and for DUMP and RESTORE. A [`Decoder`] reads the
//! value of one key and yields its elements one by one. So a value of any size needs memory for
//! only one part. [`Writer`] writes the simplest encoding of each type, which every Redis since 7.0
//! reads. [`payload`] has the frame that DUMP puts around a value. [`FileWriter`] writes a whole file
//! for a [`Target`].
//!
//! The bytes come through the trait [`Input`]: from a slice, or from a file. [`reader`] reads
//! whole files, with their databases, expiries and function libraries, from the caller's source.
//!
//! # What is held always
//! The input is untrusted and never causes a panic. Memory grows only with bytes that were read or
//! decompressed, never with an announced length.
//!
//! # What is left out
//! Apart from [JSON documents](json) and [Bloom filters](bloom), modules' values cannot be read
//! without the module. They are skipped, or refused with the module's name.

pub mod bloom;
mod crc64;
mod decoder;
mod element;
mod encoding;
mod file_writer;
pub mod functions;
mod hash;
mod input;
pub mod json;
mod lzf;
mod malformed;
mod module;
pub mod newer;
mod packed;
pub mod payload;
mod pieces;
pub mod reader;
mod search;
mod stream;
mod stream_writer;
mod target;
mod text;
mod writer;

pub use crc64::crc64;
pub use decoder::{Completeness, Decoder};
pub use element::{Element, ProducerState, StreamId, StreamState};
pub use encoding::{Dialect, Kind};
pub use file_writer::{ConsumerHead, FileWriter, GroupHead, KeyHead, PendingEntry, Sink};
pub use input::Input;
pub use malformed::Malformed;
pub use module::skip_parts as skip_module_parts;
pub use pieces::Pieces;
pub use search::SearchIndex;
pub use target::Target;
pub use text::{STRING_BYTES_MAX, Text};
pub use writer::Writer;
