//! Writes the DUMP payload of a large value in pieces, on any thread.

use std::ops::ControlFlow;

use rdb::{FileWriter, KeyHead, Sink};

use super::value;
use crate::data::{Skew, Value};

/// A value that is not encoded yet. It shares its memory with the key from which it was read.
#[derive(Clone, Debug)]
pub struct Payload(pub(in crate::store) Value, pub(in crate::store) Skew);

impl Payload {
    /// Produces the bytes that RESTORE takes. Each call produces the same ones.
    pub fn write(&self, sink: Sink<'_>) -> ControlFlow<()> {
        let mut file = FileWriter::payload(sink);
        let key = KeyHead {
            name: b"",
            expires_at_ms: None,
        };
        // As in DUMP, the reader decides which fields have expired.
        value::write_whole(&mut file, key, &self.0, 0, self.1);
        file.finish()
    }
}
