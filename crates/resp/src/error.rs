//! Errors for malformed requests and replies.

use thiserror::Error;

/// A malformed request, after which the connection is closed.
///
/// `Display` gives Redis's text without the `ERR ` prefix, because clients and test suites match
/// it. [`ProtocolError::message`] gives the exact bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum ProtocolError {
    /// The count after `*` is not a number or exceeds the limit.
    #[error("Protocol error: invalid multibulk length")]
    InvalidMultibulkLength,
    /// The request has too many arguments for an unauthenticated client.
    #[error("Protocol error: unauthenticated multibulk length")]
    UnauthenticatedMultibulkLength,
    /// The count after `*` has more than twenty digits. Redis waits for up to 64 KiB before it
    /// fails, but no such count can be valid.
    #[error("Protocol error: too big mbulk count string")]
    TooBigMultibulkCount,
    /// An argument begins with this byte instead of `$`.
    #[error("Protocol error: expected '$', got '{}'", char::from(printable(*.0)))]
    ExpectedBulk(u8),
    /// The length after `$` is not a number, is negative, or exceeds the limit.
    #[error("Protocol error: invalid bulk length")]
    InvalidBulkLength,
    /// An argument is too long for an unauthenticated client.
    #[error("Protocol error: unauthenticated bulk length")]
    UnauthenticatedBulkLength,
    /// The length after `$` has more than twenty digits.
    #[error("Protocol error: too big bulk count string")]
    TooBigBulkCount,
    /// An inline request has no line feed within the limit. Unlike in Redis, this does not depend
    /// on how the bytes arrive.
    #[error("Protocol error: too big inline request")]
    TooBigInlineRequest,
    /// An inline request whose quotes do not close, or close in the middle of a word.
    #[error("Protocol error: unbalanced quotes in request")]
    UnbalancedQuotes,
    /// An inline request contains a NUL byte. Redis never finds the end of such a line, and refuses
    /// it only after 64 KiB.
    #[error("Protocol error: NUL byte in inline request")]
    NulInInlineRequest,
    /// The command is `POST` or `Host:`, so a browser may have been tricked into connecting
    /// (CVE-2016-10517). The client gets no reply; the text is for the log.
    #[error("Possible SECURITY ATTACK detected: an HTTP request was sent to the client port")]
    HttpRequest,
}

impl ProtocolError {
    /// Returns the text for the wire, without `ERR `. An unexpected byte is echoed even if it is
    /// not UTF-8.
    pub fn message(&self) -> Vec<u8> {
        match self {
            ProtocolError::ExpectedBulk(byte) => {
                let mut message = b"Protocol error: expected '$', got '".to_vec();
                message.push(printable(*byte));
                message.push(b'\'');
                message
            }
            other => other.to_string().into_bytes(),
        }
    }

    /// Returns true if the connection is closed without a reply.
    pub fn is_silent(&self) -> bool {
        matches!(self, ProtocolError::HttpRequest)
    }
}

/// Replaces bytes that would end an error line by a space (CVE-2025-67733).
fn printable(byte: u8) -> u8 {
    if matches!(byte, b'\r' | b'\n' | 0) {
        b' '
    } else {
        byte
    }
}

/// A line whose quotes do not close, or close in the middle of a word.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("unbalanced quotes")]
pub struct UnbalancedQuotes;

/// A malformed reply. The peer does not speak RESP or the stream is out of step, so the connection
/// is unusable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum ReplyError {
    /// A reply begins with an unknown type byte.
    #[error("unknown reply type byte 0x{0:02x}")]
    UnknownType(u8),
    /// A length, count or integer is not a valid 64-bit number.
    #[error("invalid number in the header of a '{}' reply", char::from(*.0))]
    InvalidNumber(u8),
    /// A string is longer than the limit.
    #[error("a string of {bytes} bytes is announced, the limit is {limit}")]
    StringTooLong {
        bytes: u64,
        /// [`ReplyLimits::bulk_bytes_max`](crate::ReplyLimits::bulk_bytes_max).
        limit: usize,
    },
    /// A line has no end within the limit.
    #[error("a line of more than {limit} bytes")]
    LineTooLong {
        /// [`ReplyLimits::line_bytes_max`](crate::ReplyLimits::line_bytes_max).
        limit: usize,
    },
    /// Aggregates are nested deeper than the limit.
    #[error("replies nested more than {limit} deep")]
    TooDeep {
        /// [`ReplyLimits::depth_max`](crate::ReplyLimits::depth_max).
        limit: usize,
    },
    /// A line or a string does not end with CR LF where it must.
    #[error("expected CR LF at the end of a '{}' reply", char::from(*.0))]
    ExpectedCrLf(u8),
    /// A boolean, double, big number, null or verbatim string has invalid content.
    #[error("malformed '{}' reply", char::from(*.0))]
    Malformed(u8),
    /// A string or aggregate in RESP3's streamed form, which Redis servers do not send.
    #[error("streamed '{}' replies are not supported", char::from(*.0))]
    Streamed(u8),
}
