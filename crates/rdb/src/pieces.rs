//! Cuts a collection into DUMP payloads, whose elements together make the value.
//!
//! The elements of a JSON document are parts of its text. Only its last piece has RedisJSON's format:
//! see [`unfinished_text`](crate::json::unfinished_text). No piece of a [Bloom filter](crate::bloom)
//! has the format of RedisBloom.

use crate::{Element, Kind, StreamId, StreamState, Writer};

/// The elements of a collection since its last piece.
#[derive(Debug)]
pub struct Pieces {
    kind: Kind,
    writer: Writer,
    is_empty: bool,
    stream: StreamHeads,
}

/// The current stream, group and consumer, which each new piece must repeat.
#[derive(Debug, Default)]
struct StreamHeads {
    state: Option<StreamState>,
    /// Name, last id, and number of entries read.
    group: Option<(Vec<u8>, StreamId, Option<u64>)>,
    /// Name, time of its last command and of its last entry.
    consumer: Option<(Vec<u8>, u64, Option<u64>)>,
}

impl Pieces {
    #[must_use]
    pub fn new(kind: Kind) -> Self {
        Pieces {
            kind,
            writer: writer(kind),
            is_empty: true,
            stream: StreamHeads::default(),
        }
    }

    pub fn push(&mut self, element: Element<'_>) {
        self.is_empty = false;
        self.stream.note(element);
        self.writer.push(element);
    }

    /// Takes the elements since the last piece, as a DUMP payload.
    pub fn next_piece(&mut self) -> Vec<u8> {
        let mut next = writer(self.kind);
        self.stream.repeat(&mut next);
        self.is_empty = true;
        std::mem::replace(&mut self.writer, next).finish()
    }

    /// Returns the approximate size of the next piece.
    #[must_use]
    pub fn byte_count(&self) -> usize {
        self.writer.byte_count()
    }

    /// Returns true if no element has come since the last piece.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.is_empty
    }
}

fn writer(kind: Kind) -> Writer {
    match kind {
        // A later field may have an expiry.
        Kind::Hash => Writer::hash_with_times(0),
        Kind::Stream => Writer::stream_with_active_times(),
        _ => Writer::new(kind),
    }
}

impl StreamHeads {
    fn note(&mut self, element: Element<'_>) {
        match element {
            Element::Stream(state) => self.state = Some(state),
            Element::Group {
                name,
                last_id,
                entries_read,
            } => {
                self.group = Some((name.to_vec(), last_id, entries_read));
                self.consumer = None;
            }
            Element::Consumer {
                name,
                seen_ms,
                active_ms,
                ..
            } => self.consumer = Some((name.to_vec(), seen_ms, active_ms)),
            _ => {}
        }
    }

    fn repeat(&self, writer: &mut Writer) {
        if let Some(state) = self.state {
            writer.push(Element::Stream(state));
        }
        let Some((group, last_id, entries_read)) = &self.group else {
            return;
        };
        writer.push(Element::Group {
            name: group,
            last_id: *last_id,
            entries_read: *entries_read,
        });
        if let Some((name, seen_ms, active_ms)) = &self.consumer {
            writer.push(Element::Consumer {
                group,
                name,
                seen_ms: *seen_ms,
                active_ms: *active_ms,
            });
        }
    }
}
