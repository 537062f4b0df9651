//! Finds the ends of replies without decoding them, so that a proxy can pass them on as they are.

use crate::number::parse_i64;

/// An incremental scanner for a number of replies. It takes linear time however the input is split.
///
/// A line that is no RESP counts as one value, so a caller can give such lines its own meaning.
#[derive(Clone, Copy, Debug)]
pub struct ReplyScanner {
    /// The offset of the next value.
    at: usize,
    /// The offset of the value before it.
    pub last_at: usize,
    /// The values that are left, including the elements of the aggregates that have begun.
    values_left: usize,
    /// The bytes of the next value's line that are known to have no end.
    searched: usize,
    /// True once a line was no RESP.
    pub has_other_lines: bool,
}

impl ReplyScanner {
    pub fn over(reply_count: usize) -> Self {
        ReplyScanner {
            at: 0,
            last_at: 0,
            values_left: reply_count,
            searched: 0,
            has_other_lines: false,
        }
    }

    /// Returns the length of the replies once `input` holds them all. Each call must get the same bytes, or more.
    #[inline]
    pub fn end(&mut self, input: &[u8]) -> Option<usize> {
        while self.values_left > 0 {
            let rest = input.get(self.at..)?;
            let Some(found) = rest[self.searched..].iter().position(|it| *it == b'\n') else {
                self.searched = rest.len();
                return None;
            };
            let line = &rest[..=std::mem::take(&mut self.searched) + found];
            let contents = contents(line);
            self.has_other_lines |= contents.is_none();
            let (bytes, values) = contents.unwrap_or_default();
            self.last_at = self.at;
            self.at = (self.at + line.len()).saturating_add(bytes);
            self.values_left = (self.values_left - 1).saturating_add(values);
        }
        (self.at <= input.len()).then_some(self.at)
    }

    /// Returns the least bytes that `input` still needs.
    pub fn lacking_bytes(&self, input: &[u8]) -> usize {
        self.at.saturating_sub(input.len())
    }
}

/// Returns the bytes and the values that follow a value's first line.
#[inline]
fn contents(line: &[u8]) -> Option<(usize, usize)> {
    let (kind, text) = line.strip_suffix(b"\r\n")?.split_first()?;
    let count = || usize::try_from(parse_i64(text)?).ok();
    Some(match *kind {
        b'+' | b'-' | b':' | b'_' | b',' | b'#' | b'(' => (0, 0),
        b'$' | b'*' if text == b"-1" => (0, 0),
        b'$' | b'=' | b'!' => (count()?.checked_add(2)?, 0),
        b'*' | b'~' | b'>' => (0, count()?),
        b'%' => (0, count()?.checked_mul(2)?),
        b'|' => (0, count()?.checked_mul(2)? + 1),
        _ => return None,
    })
}
