//! One imported key.

use rdb::{Element, Kind, StreamId, StreamState, Writer};

/// A key with its value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Record {
    pub(crate) database: u32,
    pub(crate) key: Vec<u8>,
    pub(crate) value: Value,
    /// When it expires, in milliseconds since 1970, if it does.
    pub(crate) expires_at_ms: Option<i64>,
}

/// The value of a key, in the form in which it is sent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Value {
    /// The bytes of a string.
    String(Vec<u8>),
    /// A value of any other type, as DUMP writes it.
    Dumped(Vec<u8>),
}

impl Record {
    /// Bytes of key and value.
    pub(crate) fn bytes(&self) -> usize {
        let (Value::String(value) | Value::Dumped(value)) = &self.value;
        self.key.len() + value.len()
    }
}

/// A value that is put together from its elements.
#[derive(Debug)]
pub(crate) struct Gathered {
    kind: Kind,
    string: Option<Vec<u8>>,
    writer: Writer,
    element_count: u64,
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

impl Gathered {
    pub(crate) fn new(kind: Kind) -> Self {
        Gathered {
            kind,
            string: (kind == Kind::String).then(Vec::new),
            writer: writer(kind),
            element_count: 0,
            stream: StreamHeads::default(),
        }
    }

    pub(crate) fn push(&mut self, element: Element<'_>) {
        self.element_count += 1;
        self.stream.note(element);
        match (&mut self.string, element) {
            (Some(string), Element::String(bytes)) => string.extend_from_slice(bytes),
            _ => self.writer.push(element),
        }
    }

    /// Bytes that a piece of the value would have now. A string is sent whole.
    pub(crate) fn piece_bytes(&self) -> usize {
        match self.string {
            Some(_) => 0,
            None => self.writer.byte_count(),
        }
    }

    /// Takes the elements collected so far, in DUMP format.
    pub(crate) fn next_piece(&mut self) -> Vec<u8> {
        let mut next = writer(self.kind);
        self.stream.repeat(&mut next);
        std::mem::replace(&mut self.writer, next).finish()
    }

    /// The value; `None` if it has no element.
    pub(crate) fn finish(self) -> Option<Value> {
        match self.string {
            Some(string) => Some(Value::String(string)),
            None => (self.element_count > 0).then(|| Value::Dumped(self.writer.finish())),
        }
    }
}

fn writer(kind: Kind) -> Writer {
    match kind {
        // A later field may have an expiry.
        Kind::Hash => Writer::hash_with_times(0),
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
