//! Encodes replies and requests.

use crate::double::DoubleText;
use crate::error::ProtocolError;

/// The protocol version of a connection: RESP2 until `HELLO 3` asks for more.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Protocol {
    /// The protocol of a new connection.
    #[default]
    Resp2,
    /// Adds maps, sets, doubles, booleans, nulls, pushes and more.
    Resp3,
}

/// Writes replies to a connection's output, in the connection's protocol.
///
/// Every method writes one reply, or the head of one: after `array(n)`, `set(n)` or `push(n)` come `n` replies,
/// after `map(n)` come `n` keys, each with its value. The encoder does not count them; the tests of the
/// commands do.
///
/// The methods are named for RESP3's types. In RESP2 each takes the form that Redis gives it there: a map is a
/// flat array, a double a string, a boolean an integer.
///
/// ```
/// use resp::{Encoder, Protocol};
///
/// let mut out = Vec::new();
/// let mut encoder = Encoder::new(&mut out, Protocol::Resp2);
/// encoder.map(1);
/// encoder.bulk(b"score");
/// encoder.double(1.5);
/// assert_eq!(out, b"*2\r\n$5\r\nscore\r\n$3\r\n1.5\r\n");
/// ```
#[derive(Debug)]
pub struct Encoder<'a> {
    /// `None` if the reply is discarded.
    out: Option<&'a mut Vec<u8>>,
    protocol: Protocol,
    /// See [`Encoder::limited`].
    bytes_max: Option<usize>,
    is_cut: bool,
    has_long_doubles: bool,
}

impl<'a> Encoder<'a> {
    /// An encoder that appends to `out`.
    pub fn new(out: &'a mut Vec<u8>, protocol: Protocol) -> Encoder<'a> {
        Encoder {
            out: Some(out),
            protocol,
            bytes_max: None,
            is_cut: false,
            has_long_doubles: false,
        }
    }

    /// Creates an encoder that [cuts](Self::is_cut) its reply if there is no memory for it, or if `out`
    /// must grow although it holds more than `bytes_max`. A short request can name a large value
    /// thousands of times.
    pub fn limited(out: &'a mut Vec<u8>, protocol: Protocol, bytes_max: usize) -> Encoder<'a> {
        Encoder {
            bytes_max: Some(bytes_max),
            ..Encoder::new(out, protocol)
        }
    }

    /// Creates an encoder that discards its output. Every replica applies a command, but only the
    /// client's node answers it.
    pub fn discard(protocol: Protocol) -> Encoder<'static> {
        Encoder {
            out: None,
            protocol,
            bytes_max: None,
            is_cut: false,
            has_long_doubles: false,
        }
    }

    /// Prints doubles with 17 digits from now on, as Redis 7.0 does. A script in an old log entry
    /// must see the text that it saw when it first ran.
    pub fn use_long_doubles(&mut self) {
        self.has_long_doubles = true;
    }

    /// Returns true after [`use_long_doubles`](Self::use_long_doubles).
    pub fn has_long_doubles(&self) -> bool {
        self.has_long_doubles
    }

    /// Writes `+text`. Line breaks become spaces, because they would end the reply.
    #[inline]
    pub fn simple(&mut self, text: &str) {
        self.simple_bytes(text.as_bytes());
    }

    #[inline]
    pub(crate) fn simple_bytes(&mut self, text: &[u8]) {
        if let Some(out) = self.room(text.len() + 3) {
            out.push(b'+');
            push_line(out, text);
        }
    }

    /// `+OK`.
    #[inline]
    pub fn ok(&mut self) {
        self.raw(b"+OK\r\n");
    }

    /// Writes an error. `text` includes its code, as in `ERR syntax error`.
    ///
    /// Errors often echo client input, so the text is sanitized. Leading and trailing line breaks
    /// are dropped. Other line breaks become spaces, as do NUL bytes, which end the text in C
    /// clients (CVE-2025-67733).
    #[cold]
    pub fn error(&mut self, text: impl AsRef<[u8]>) {
        if let Some(out) = self.room(text.as_ref().len() + 3) {
            out.push(b'-');
            push_line(out, trim_line_breaks(text.as_ref()));
        }
    }

    /// Writes `-ERR Protocol error: ...`, unless [`ProtocolError::is_silent`].
    #[cold]
    pub fn protocol_error(&mut self, error: &ProtocolError) {
        if !error.is_silent() {
            self.error([b"ERR ".as_slice(), &error.message()].concat());
        }
    }

    #[inline]
    pub fn integer(&mut self, value: i64) {
        self.head(b':', value);
    }

    /// Writes a binary-safe string.
    #[inline]
    pub fn bulk(&mut self, bytes: &[u8]) {
        if let Some(out) = self.room(bytes.len() + FRAME_BYTES_MAX) {
            push_bulk(out, bytes);
        }
    }

    /// Starts a bulk string. `length` [`raw`](Self::raw) bytes and [`end_bulk`](Self::end_bulk)
    /// must follow.
    pub fn begin_bulk(&mut self, length: usize) {
        self.count(b'$', length);
        self.room(length + 2);
    }

    /// Ends the bulk string that [`begin_bulk`](Self::begin_bulk) started.
    pub fn end_bulk(&mut self) {
        self.raw(b"\r\n");
    }

    /// Writes an integer as a bulk string.
    #[inline]
    pub fn bulk_i64(&mut self, value: i64) {
        self.bulk(itoa::Buffer::new().format(value).as_bytes());
    }

    /// Writes a null in place of a string.
    #[inline]
    pub fn null(&mut self) {
        self.raw(match self.protocol {
            Protocol::Resp2 => b"$-1\r\n",
            Protocol::Resp3 => b"_\r\n",
        });
    }

    /// Writes a bulk string, or null if there is none.
    #[inline]
    pub fn bulk_or_null(&mut self, bytes: Option<&[u8]>) {
        match bytes {
            Some(bytes) => self.bulk(bytes),
            None => self.null(),
        }
    }

    /// Writes a null in place of an array. It differs from [`null`](Self::null) only in RESP2.
    #[inline]
    pub fn null_array(&mut self) {
        self.raw(match self.protocol {
            Protocol::Resp2 => b"*-1\r\n",
            Protocol::Resp3 => b"_\r\n",
        });
    }

    /// Starts an array. `count` replies must follow.
    #[inline]
    pub fn array(&mut self, count: usize) {
        self.count(b'*', count);
    }

    /// Starts a map. A key and a value must follow for each pair.
    #[inline]
    pub fn map(&mut self, pairs: usize) {
        match self.protocol {
            Protocol::Resp2 => self.count(b'*', pairs * 2),
            Protocol::Resp3 => self.count(b'%', pairs),
        }
    }

    /// Starts a set. `count` replies must follow.
    #[inline]
    pub fn set(&mut self, count: usize) {
        match self.protocol {
            Protocol::Resp2 => self.count(b'*', count),
            Protocol::Resp3 => self.count(b'~', count),
        }
    }

    /// Starts a push: a message that answers no request.
    #[inline]
    pub fn push(&mut self, count: usize) {
        match self.protocol {
            Protocol::Resp2 => self.count(b'*', count),
            Protocol::Resp3 => self.count(b'>', count),
        }
    }

    /// Starts the attributes of the next reply. The caller must omit them in RESP2.
    pub(crate) fn attribute(&mut self, pairs: usize) {
        self.count(b'|', pairs);
    }

    /// A floating point number, in the text of [`format_double`](crate::format_double).
    pub fn double(&mut self, value: f64) {
        if self.out.is_some() {
            self.number(b',', self.double_text(value).as_bytes());
        }
    }

    /// Writes a floating point number as a bulk string, in both protocols.
    pub fn bulk_double(&mut self, value: f64) {
        self.bulk(self.double_text(value).as_bytes());
    }

    fn double_text(&self, value: f64) -> DoubleText {
        match self.has_long_doubles {
            true => DoubleText::long(value),
            false => DoubleText::new(value),
        }
    }

    #[inline]
    pub fn boolean(&mut self, value: bool) {
        self.raw(match (self.protocol, value) {
            (Protocol::Resp2, true) => b":1\r\n",
            (Protocol::Resp2, false) => b":0\r\n",
            (Protocol::Resp3, true) => b"#t\r\n",
            (Protocol::Resp3, false) => b"#f\r\n",
        });
    }

    /// An integer of any size, given as its decimal digits.
    pub fn big_number(&mut self, digits: impl AsRef<[u8]>) {
        self.number(b'(', digits.as_ref());
    }

    /// Writes a number that RESP2 knows only as a string.
    fn number(&mut self, kind: u8, text: &[u8]) {
        let protocol = self.protocol;
        let Some(out) = self.room(text.len() + FRAME_BYTES_MAX) else {
            return;
        };
        match protocol {
            Protocol::Resp2 => push_bulk(out, text),
            Protocol::Resp3 => {
                out.push(kind);
                push_line(out, text);
            }
        }
    }

    /// Writes a verbatim string. As in Redis, `format` (`txt` or `mkd`) is cut or padded to three
    /// bytes.
    pub fn verbatim(&mut self, format: &str, text: &[u8]) {
        let mut padded = *b"   ";
        for (place, byte) in padded.iter_mut().zip(format.bytes()) {
            *place = byte;
        }
        self.verbatim_bytes(padded, text);
    }

    pub(crate) fn verbatim_bytes(&mut self, format: [u8; 3], text: &[u8]) {
        let protocol = self.protocol;
        let Some(out) = self.room(text.len() + 4 + FRAME_BYTES_MAX) else {
            return;
        };
        match protocol {
            Protocol::Resp2 => push_bulk(out, text),
            Protocol::Resp3 => {
                push_head(out, b'=', text.len() as i64 + 4);
                out.extend_from_slice(&format);
                out.push(b':');
                out.extend_from_slice(text);
                out.extend_from_slice(b"\r\n");
            }
        }
    }

    /// Appends bytes that are already encoded.
    #[inline]
    pub fn raw(&mut self, bytes: &[u8]) {
        if let Some(out) = self.room(bytes.len()) {
            out.extend_from_slice(bytes);
        }
    }

    #[inline]
    pub fn protocol(&self) -> Protocol {
        self.protocol
    }

    /// Returns true if the reply is discarded, so that the caller can skip computing it.
    #[inline]
    pub fn is_discarding(&self) -> bool {
        self.out.is_none()
    }

    /// Returns true if a [limited](Self::limited) encoder has dropped output. The buffer then ends
    /// in an incomplete reply, which must not be sent.
    #[inline]
    pub fn is_cut(&self) -> bool {
        self.is_cut
    }

    #[inline]
    fn count(&mut self, kind: u8, count: usize) {
        self.head(kind, count as i64);
    }

    #[inline]
    fn head(&mut self, kind: u8, number: i64) {
        if let Some(out) = self.room(HEAD_BYTES_MAX) {
            push_head(out, kind, number);
        }
    }

    /// Returns the buffer with room for `bytes` more, or `None` if the output is dropped.
    #[inline]
    fn room(&mut self, bytes: usize) -> Option<&mut Vec<u8>> {
        let out = self.out.as_deref()?;
        if out.capacity() - out.len() < bytes {
            self.grow(bytes);
        }
        self.out.as_deref_mut()
    }

    #[cold]
    fn grow(&mut self, bytes: usize) {
        let Some(out) = &mut self.out else { return };
        let Some(bytes_max) = self.bytes_max else {
            return out.reserve(bytes);
        };
        if out.len() > bytes_max || out.try_reserve(bytes).is_err() {
            (self.out, self.is_cut) = (None, true);
        }
    }
}

/// Appends a request as every client library sends it: an array of bulk strings.
///
/// ```
/// let mut out = Vec::new();
/// resp::encode_request(&mut out, &["GET", "k"]);
/// assert_eq!(out, b"*2\r\n$3\r\nGET\r\n$1\r\nk\r\n");
/// ```
pub fn encode_request(out: &mut Vec<u8>, args: &[impl AsRef<[u8]>]) {
    push_head(out, b'*', args.len() as i64);
    for arg in args {
        out.reserve(arg.as_ref().len() + FRAME_BYTES_MAX);
        push_bulk(out, arg.as_ref());
    }
}

/// The longest head: a kind, twenty characters of a number, CR LF.
const HEAD_BYTES_MAX: usize = 1 + 20 + 2;

/// The most that a bulk string adds to its bytes.
const FRAME_BYTES_MAX: usize = HEAD_BYTES_MAX + 2;

#[inline]
fn push_head(out: &mut Vec<u8>, kind: u8, number: i64) {
    // Most numbers are short, and copying a constant length takes no call.
    let digit = |unit: u16| b'0' + (number as u16 / unit % 10) as u8;
    match number {
        0..10 => out.extend_from_slice(&[kind, digit(1), b'\r', b'\n']),
        10..100 => out.extend_from_slice(&[kind, digit(10), digit(1), b'\r', b'\n']),
        100..1_000 => out.extend_from_slice(&[kind, digit(100), digit(10), digit(1), b'\r', b'\n']),
        _ => push_long_head(out, kind, number),
    }
}

#[inline(never)]
fn push_long_head(out: &mut Vec<u8>, kind: u8, number: i64) {
    out.push(kind);
    out.extend_from_slice(itoa::Buffer::new().format(number).as_bytes());
    out.extend_from_slice(b"\r\n");
}

#[inline]
fn push_bulk(out: &mut Vec<u8>, bytes: &[u8]) {
    push_head(out, b'$', bytes.len() as i64);
    out.extend_from_slice(bytes);
    out.extend_from_slice(b"\r\n");
}

/// Writes `text` and CR LF, replacing line breaks and NUL bytes within it by spaces.
#[inline]
fn push_line(out: &mut Vec<u8>, text: &[u8]) {
    let start = out.len();
    out.extend_from_slice(text);
    for byte in &mut out[start..] {
        if matches!(*byte, b'\r' | b'\n' | 0) {
            *byte = b' ';
        }
    }
    out.extend_from_slice(b"\r\n");
}

fn trim_line_breaks(text: &[u8]) -> &[u8] {
    let is_text = |byte: &u8| !matches!(byte, b'\r' | b'\n');
    let start = text.iter().position(is_text).unwrap_or(text.len());
    let end = text
        .iter()
        .rposition(is_text)
        .map_or(start, |last| last + 1);
    &text[start..end]
}
