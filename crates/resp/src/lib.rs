//! The Redis wire protocol, RESP2 and RESP3.
//!
//! This crate converts between bytes and requests or replies. It does no I/O and knows no commands.
//!
//! - [`RequestParser`] splits untrusted client input into arguments. It is incremental, reuses its
//!   buffers, and never allocates by an announced length.
//! - [`Encoder`] writes replies into an output buffer. Commands choose the type, and the encoder
//!   produces the bytes that Redis sends in the connection's protocol.
//! - [`ReplyParser`], [`ReplyBuffer`], [`Value`] and [`encode_request`] serve clients, benchmarks
//!   and tests.
//! - [`ReplyScanner`] finds the ends of replies for the relay and the sidecar.
//! - [`split_args`] and [`render`](Value::render) provide the quoting and output of `redis-cli`.
//!
//! # The contract of the request parser
//!
//! The caller keeps a buffer that begins with the current request, and calls
//! [`RequestParser::parse`] whenever more bytes arrive:
//!
//! ```
//! use resp::{Limits, RequestParser};
//!
//! let mut parser = RequestParser::new();
//! let mut buffer = b"*2\r\n$4\r\nECHO\r\n$2\r\n".to_vec();
//! assert_eq!(parser.parse(&buffer, &Limits::AUTHENTICATED), Ok(None));
//!
//! buffer.extend_from_slice(b"hi\r\n");
//! let consumed = parser.parse(&buffer, &Limits::AUTHENTICATED).unwrap().unwrap();
//! let source = parser.source(&buffer);
//! let words: Vec<&[u8]> = parser.args().iter().map(|range| &source[range.clone()]).collect();
//! assert_eq!(words, [b"ECHO".as_slice(), b"hi".as_slice()]);
//! buffer.drain(..consumed);
//! ```
//!
//! The result does not depend on how the input is split. After an error, the caller replies with
//! [`Encoder::protocol_error`] and closes the connection, as Redis does.
//!
//! # Not included
//!
//! - The caller limits the total size of its buffers. This crate limits only what one header may
//!   announce.
//! - [`ReplyParser`] refuses RESP3's streamed types (`$?`, `*?`), which Redis never sends.

mod double;
mod encode;
mod error;
mod grisu;
mod inline;
mod limits;
mod number;
mod render;
mod reply;
mod request;
mod scan;
mod value;

pub use double::{format_double, write_double};
pub use encode::{Encoder, Protocol, encode_request};
pub use error::{ProtocolError, ReplyError, UnbalancedQuotes};
pub use inline::{quote, split_args};
pub use limits::{Limits, ReplyLimits};
pub use number::parse_i64;
pub use render::RenderMode;
pub use reply::{ReplyBuffer, ReplyParser};
pub use request::RequestParser;
pub use scan::ReplyScanner;
pub use value::Value;
