//! Regular expressions in filters.
//!
//! `regex-lite` has no Unicode tables, which change between versions, and its time is at most the
//! product of the text's length and the expression's size. That product is charged beforehand.

use regex_lite::Regex;

use super::rules::Rules;
use crate::data::values::json::{Stop, Text};
use crate::work::meter;

/// The largest [`size_of_expanded`].
const SIZE_MAX: usize = 20_000;

/// The bytes of a class that take as long to scan as one character takes to match.
const CLASS_BYTES_PER_SIZE: usize = 4;

/// The memory of one entry in the matcher's tables.
const ENTRY_BYTES: usize = 32;

const TOO_LARGE: &str = "ERR a regular expression in the path is too large; \
    use a shorter one, or smaller counts in braces";

#[derive(Debug)]
pub(crate) struct Pattern {
    /// An invalid expression matches nothing, as in RedisJSON.
    regex: Option<Regex>,
    size: usize,
    /// It may have a class such as `\w`, or a flag such as `(?i)`.
    has_ascii_rules: bool,
}

impl Pattern {
    /// Compiles an expression. One that `is_kept` beyond a single test also pays for its memory.
    pub(super) fn new(text: &Text, rules: Rules, is_kept: bool) -> Result<Pattern, Stop> {
        let size = size_of_expanded(text.as_bytes(), rules).ok_or(TOO_LARGE)?;
        // The matcher keeps the bounds of each group for each of its states.
        let group_count = text.as_bytes().iter().filter(|&&it| it == b'(').count();
        let table_size = size * (1 + group_count);
        if table_size > 16 * SIZE_MAX {
            return Err(TOO_LARGE.into());
        }
        meter::charge(50 + 4 * size + table_size / 2);
        if is_kept && rules != Rules::Level5 {
            meter::charge_bytes(ENTRY_BYTES * (2 * size + table_size));
        }
        let regex = Regex::new(text.as_str()).ok();
        let has_ascii_rules = text.as_str().contains('\\') || text.as_str().contains("(?");
        Ok(Pattern {
            regex,
            size,
            has_ascii_rules,
        })
    }

    /// Returns true if RedisJSON may give another result. It knows Unicode, and more syntax.
    pub(super) fn depends_on_dialect(&self, text: &Text) -> bool {
        self.regex.is_none() || (self.has_ascii_rules && !text.as_bytes().is_ascii())
    }

    /// Returns the steps that the caller must charge for [`Pattern::matches`].
    pub(super) fn steps(&self, text: &Text) -> usize {
        (text.len() + 1) * (1 + self.size / 4)
    }

    pub(super) fn matches(&self, text: &Text) -> bool {
        let regex = self.regex.as_ref();
        regex.is_some_and(|regex| regex.is_match(text.as_str()))
    }
}

/// Returns an upper bound on the length of an expression without its counted repetitions, or `None`
/// above [`SIZE_MAX`]. It needs no parser: a count after a group repeats all that is before it,
/// and a count after a class repeats all from the first bracket on.
fn size_of_expanded(text: &[u8], rules: Rules) -> Option<usize> {
    let first_bracket = text.iter().position(|&it| it == b'[').unwrap_or(text.len());
    let mut size = 0_usize;
    for (at, &byte) in text.iter().enumerate() {
        size += 1;
        let backslashes = || text[..at].iter().rev().take_while(|&&it| it == b'\\');
        if byte == b'{' && at > 0 && backslashes().count() % 2 == 0 {
            let (mut count, mut count_max) = (0_usize, 1);
            for &byte in &text[at + 1..] {
                match byte {
                    b'0'..=b'9' => count = (count * 10 + usize::from(byte - b'0')).min(SIZE_MAX),
                    b',' => count = 0,
                    // The flag `x` allows white space and comments even among the digits.
                    b'#' | 0x80.. => return None,
                    ..=b' ' => {}
                    _ => break,
                }
                count_max = count_max.max(count);
            }
            size = match text[at - 1] {
                b')' | b'}' | b'*' | b'+' | b'?' | ..=b' ' | 0x80.. => size * (count_max + 1),
                // Each repetition holds and scans all ranges of the class.
                b']' if rules != Rules::Level5 => {
                    size + (2 + at.saturating_sub(first_bracket) / CLASS_BYTES_PER_SIZE) * count_max
                }
                _ => size + 2 * count_max,
            };
        }
        if size > SIZE_MAX {
            return None;
        }
    }
    Some(size)
}
