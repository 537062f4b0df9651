//! Parses client requests.
//!
//! The first byte distinguishes a *multibulk* request (`*2\r\n$3\r\nGET\r\n$1\r\nk\r\n`) from an
//! *inline* request (`GET k\r\n`). The rules follow Redis 7.0's `processMultibulkBuffer` and
//! `processInlineBuffer`. Like Redis, the parser does not check the byte after a header's CR or the
//! two bytes after an argument.

use std::ops::Range;

use crate::error::ProtocolError;
use crate::inline;
use crate::limits::{HEADER_DIGITS_MAX, Limits};
use crate::number::parse_i64;

/// The fewest bytes that an argument can take: `$0\r\n\r\n`.
const ARGUMENT_BYTES_MIN: usize = 6;

/// Redis reports a larger count as invalid, even before authentication (C's `INT_MAX`).
const MULTIBULK_COUNT_MAX: usize = i32::MAX as usize;

/// The capacity of `args` that is kept between requests, so that one huge request does not hold
/// memory forever.
const ARGS_RETAINED_MAX: usize = 1024;

/// The capacity of `words` that is kept between requests.
const WORDS_RETAINED_MAX: usize = 1024;

/// An incremental parser for one client's requests. See the
/// [contract](crate#the-contract-of-the-request-parser).
///
/// Parsing takes linear time however the input is split. Argument bytes are skipped, and line
/// searches resume where they stopped. Only an incomplete header, at most 23 bytes, is read again.
#[derive(Debug, Default)]
pub struct RequestParser {
    /// The arguments read so far, as ranges of [`source`](Self::source).
    args: Vec<Range<usize>>,
    stage: Stage,
    /// The offset of the first unparsed byte.
    position: usize,
    /// Arguments still to come, the one being read included. Invariant: not 0 in the argument stages.
    args_left: usize,
    /// See [`bytes_needed`](Self::bytes_needed).
    bytes_needed: usize,
    /// The words of an inline request that had quotes.
    words: Vec<u8>,
    /// True if `args` refers to `words` instead of the input.
    quoted: bool,
    /// Bytes still to drop of the current argument, while a request is discarded.
    discarding: Option<usize>,
    /// The number of the first arguments whose lengths were added up, and that sum.
    summed: (usize, usize),
}

/// The parser's position within a request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Stage {
    /// Before the first byte.
    #[default]
    Start,
    /// In an inline request.
    Inline,
    /// At the count of a multibulk request.
    Count,
    /// At the length of an argument.
    ArgumentLength,
    /// In an argument of this many bytes.
    Argument(usize),
    /// After an error, which every further call repeats.
    Failed(ProtocolError),
}

impl RequestParser {
    pub fn new() -> RequestParser {
        RequestParser {
            bytes_needed: 1,
            ..RequestParser::default()
        }
    }

    /// Parses the request at the start of `input`, and returns its length. Returns `Ok(None)` if
    /// more bytes are needed.
    ///
    /// `input` must begin at the current request and may only grow until that is complete. The
    /// caller then removes its bytes. After an error, the caller must close the connection.
    ///
    /// Empty requests (an empty line, `*0`, `*-1`) are returned too, and get no reply.
    pub fn parse(&mut self, input: &[u8], limits: &Limits) -> Result<Option<usize>, ProtocolError> {
        let outcome = self.advance(input, limits);
        match outcome {
            Ok(None) => {}
            Ok(Some(_)) => {
                self.stage = Stage::Start;
                self.bytes_needed = 1;
            }
            Err(error) => {
                self.args.clear();
                self.stage = Stage::Failed(error);
            }
        }
        outcome
    }

    /// Returns the last request's arguments as ranges of [`source`](Self::source). They are valid
    /// until the next [`parse`](Self::parse).
    pub fn args(&self) -> &[Range<usize>] {
        &self.args
    }

    /// Returns the bytes to which [`args`](Self::args) refers: `input`, or an unescaped copy for an
    /// inline request with quotes.
    pub fn source<'a>(&'a self, input: &'a [u8]) -> &'a [u8] {
        if self.quoted { &self.words } else { input }
    }

    /// Returns a lower bound on the bytes that the current request still needs, as a hint for the
    /// read size. The client controls it, so never allocate by it alone.
    pub fn bytes_needed(&self) -> usize {
        self.bytes_needed
    }

    /// Returns the number of arguments that an incomplete multibulk request still lacks.
    pub fn args_left(&self) -> usize {
        self.args_left
    }

    /// Goes back to the start of the current or last request, to parse it again.
    pub fn rewind(&mut self) {
        self.reset();
        self.stage = Stage::Start;
    }

    /// Returns the announced bytes of an incomplete request's arguments. It visits each argument only once.
    pub fn announced_bytes(&mut self) -> usize {
        let (count, bytes) = self.summed;
        let bytes = bytes + self.args.iter().skip(count).map(Range::len).sum::<usize>();
        self.summed = (self.args.len(), bytes);
        match self.stage {
            Stage::Argument(length) => bytes + length,
            _ => bytes,
        }
    }

    /// Gives up the incomplete multibulk request, and returns the bytes of it that the caller takes away now.
    /// The rest goes through [`discard`](Self::discard).
    pub fn begin_discarding(&mut self) -> usize {
        self.discarding = Some(match self.stage {
            Stage::Argument(length) => {
                self.args_left -= 1;
                length + 2
            }
            _ => 0,
        });
        self.stage = Stage::Start;
        self.args = Vec::new();
        self.position
    }

    /// Returns true while input belongs to a request that was given up.
    pub fn is_discarding(&self) -> bool {
        self.discarding.is_some()
    }

    /// Returns how many bytes at the start of `input` belong to the request that was given up. The caller takes them
    /// away. After an error, the same input gives the same error.
    pub fn discard(&mut self, input: &[u8], limits: &Limits) -> Result<usize, ProtocolError> {
        let Some(mut bytes_left) = self.discarding else {
            return Ok(0);
        };
        let mut args_left = self.args_left;
        self.position = 0;
        loop {
            let dropped = bytes_left.min(input.len() - self.position);
            self.position += dropped;
            bytes_left -= dropped;
            if bytes_left > 0 || args_left == 0 {
                break;
            }
            let Some(length) = self.read_length(input, limits)? else {
                break;
            };
            (bytes_left, args_left) = (length + 2, args_left - 1);
        }
        self.args_left = args_left;
        self.discarding = (bytes_left > 0 || args_left > 0).then_some(bytes_left);
        Ok(self.position)
    }

    fn advance(&mut self, input: &[u8], limits: &Limits) -> Result<Option<usize>, ProtocolError> {
        if self.stage == Stage::Start {
            self.reset();
            match input.first() {
                None => return Ok(None),
                Some(b'*') => self.stage = Stage::Count,
                Some(_) => self.stage = Stage::Inline,
            }
        }
        match self.stage {
            Stage::Inline => return self.read_inline(input, limits),
            Stage::Failed(error) => return Err(error),
            Stage::Count => {
                let Some(count) = self.read_count(input, limits)? else {
                    return Ok(None);
                };
                if count == 0 {
                    return Ok(Some(self.position));
                }
                self.args_left = count;
                self.stage = Stage::ArgumentLength;
            }
            Stage::Start | Stage::ArgumentLength | Stage::Argument(_) => {}
        }
        self.read_arguments(input, limits)
    }

    /// Clears the last request, even an empty one (CVE-2026-27623), and releases excess capacity.
    fn reset(&mut self) {
        self.args.clear();
        if self.args.capacity() > ARGS_RETAINED_MAX {
            self.args.shrink_to(ARGS_RETAINED_MAX);
        }
        self.summed = (0, 0);
        if self.quoted {
            self.quoted = false;
            self.words.clear();
            self.words.shrink_to(WORDS_RETAINED_MAX);
        }
        self.position = 0;
        self.args_left = 0;
        self.bytes_needed = 1;
    }

    fn read_inline(
        &mut self,
        input: &[u8],
        limits: &Limits,
    ) -> Result<Option<usize>, ProtocolError> {
        // One byte more than the limit may hold the line feed.
        let searched_max = input.len().min(limits.inline_bytes_max.saturating_add(1));
        let unsearched = input.get(self.position..searched_max).unwrap_or_default();
        let Some(found) = unsearched.iter().position(|byte| matches!(byte, b'\n' | 0)) else {
            self.position = searched_max;
            if input.len() > limits.inline_bytes_max {
                return Err(ProtocolError::TooBigInlineRequest);
            }
            return Ok(None);
        };
        let end = self.position + found;
        if input[end] == 0 {
            return Err(ProtocolError::NulInInlineRequest);
        }
        let line = input[..end].strip_suffix(b"\r").unwrap_or(&input[..end]);
        if inline::is_plain(line) {
            inline::split_plain(line, &mut self.args);
        } else {
            self.quoted = true;
            inline::split_quoted(line, &mut self.words, &mut self.args)
                .map_err(|_| ProtocolError::UnbalancedQuotes)?;
        }
        self.refuse_http(input)?;
        Ok(Some(end + 1))
    }

    /// Reads `*<count>\r\n`, and leaves the position after it. A negative count is an empty request.
    fn read_count(
        &mut self,
        input: &[u8],
        limits: &Limits,
    ) -> Result<Option<usize>, ProtocolError> {
        let (value, bytes) = match read_header(input.get(1..).unwrap_or_default()) {
            Header::Incomplete => return Ok(None),
            Header::TooLong => return Err(ProtocolError::TooBigMultibulkCount),
            Header::Invalid => return Err(ProtocolError::InvalidMultibulkLength),
            Header::Number { value, bytes } => (value, bytes),
        };
        self.position = 1 + bytes;
        let Ok(count) = usize::try_from(value) else {
            return if value < 0 {
                Ok(Some(0))
            } else {
                Err(ProtocolError::InvalidMultibulkLength)
            };
        };
        if count > limits.args_max {
            return Err(if limits.authenticated || count > MULTIBULK_COUNT_MAX {
                ProtocolError::InvalidMultibulkLength
            } else {
                ProtocolError::UnauthenticatedMultibulkLength
            });
        }
        Ok(Some(count))
    }

    /// Reads arguments until the request or the input ends.
    fn read_arguments(
        &mut self,
        input: &[u8],
        limits: &Limits,
    ) -> Result<Option<usize>, ProtocolError> {
        loop {
            let length = match self.stage {
                Stage::Argument(length) => length,
                _ => match self.read_length(input, limits)? {
                    Some(length) => length,
                    None => {
                        self.bytes_needed =
                            (self.args_left - 1).saturating_mul(ARGUMENT_BYTES_MIN) + 1;
                        return Ok(None);
                    }
                },
            };
            let end = self.position + length;
            if input.len() < end + 2 {
                self.stage = Stage::Argument(length);
                self.bytes_needed = (end + 2 - input.len())
                    + (self.args_left - 1).saturating_mul(ARGUMENT_BYTES_MIN);
                return Ok(None);
            }
            self.args.push(self.position..end);
            self.position = end + 2;
            self.stage = Stage::ArgumentLength;
            self.args_left -= 1;
            if self.args_left == 0 {
                self.refuse_http(input)?;
                return Ok(Some(self.position));
            }
        }
    }

    /// Reads `$<length>\r\n`, and leaves the position after it.
    #[inline(always)]
    fn read_length(
        &mut self,
        input: &[u8],
        limits: &Limits,
    ) -> Result<Option<usize>, ProtocolError> {
        let digits = match input.get(self.position..) {
            None | Some([]) => return Ok(None),
            Some([b'$', digits @ ..]) => digits,
            Some([other, ..]) => return Err(ProtocolError::ExpectedBulk(*other)),
        };
        let (value, bytes) = match read_header(digits) {
            Header::Incomplete => return Ok(None),
            Header::TooLong => return Err(ProtocolError::TooBigBulkCount),
            Header::Invalid => return Err(ProtocolError::InvalidBulkLength),
            Header::Number { value, bytes } => (value, bytes),
        };
        let length = usize::try_from(value).map_err(|_| ProtocolError::InvalidBulkLength)?;
        if length > limits.bulk_bytes_max {
            return Err(
                if limits.authenticated || length > Limits::AUTHENTICATED.bulk_bytes_max {
                    ProtocolError::InvalidBulkLength
                } else {
                    ProtocolError::UnauthenticatedBulkLength
                },
            );
        }
        self.position += 1 + bytes;
        Ok(Some(length))
    }

    /// Cuts off a browser that was tricked into sending a request to this port. Redis does so by having `POST`
    /// and `Host:` as commands, in either form of request.
    fn refuse_http(&self, input: &[u8]) -> Result<(), ProtocolError> {
        let Some(name) = self
            .args
            .first()
            .and_then(|range| self.source(input).get(range.clone()))
        else {
            return Ok(());
        };
        let is_http = match name.len() {
            4 => name.eq_ignore_ascii_case(b"post"),
            5 => name.eq_ignore_ascii_case(b"host:"),
            _ => false,
        };
        if is_http {
            Err(ProtocolError::HttpRequest)
        } else {
            Ok(())
        }
    }
}

/// The result of parsing a header after its type byte.
enum Header {
    /// The line end has not arrived yet.
    Incomplete,
    /// The line is longer than any valid number.
    TooLong,
    /// Not a number.
    Invalid,
    /// A number and its length, including the line end.
    Number { value: i64, bytes: usize },
}

#[inline]
fn read_header(input: &[u8]) -> Header {
    let mut value: u64 = 0;
    let mut length = 0;
    // Eighteen digits cannot overflow, and nearly every header has three at most.
    while let Some(digit) = input.get(length).map(|byte| byte.wrapping_sub(b'0')) {
        if digit > 9 || length == 18 {
            break;
        }
        value = value * 10 + u64::from(digit);
        length += 1;
    }
    match input.get(length..) {
        Some([b'\r', _, ..]) if length > 0 && (input[0] != b'0' || length == 1) => Header::Number {
            value: value as i64,
            bytes: length + 2,
        },
        _ => read_header_slowly(input),
    }
}

/// Parses the rare headers: incomplete, negative, very long or invalid.
#[cold]
fn read_header_slowly(input: &[u8]) -> Header {
    let Some(length) = input
        .iter()
        .take(HEADER_DIGITS_MAX + 1)
        .position(|byte| *byte == b'\r')
    else {
        return if input.len() > HEADER_DIGITS_MAX {
            Header::TooLong
        } else {
            Header::Incomplete
        };
    };
    if input.len() < length + 2 {
        return Header::Incomplete;
    }
    match parse_i64(&input[..length]) {
        Some(value) => Header::Number {
            value,
            bytes: length + 2,
        },
        None => Header::Invalid,
    }
}

#[cfg(test)]
#[path = "request_tests.rs"]
mod tests;
