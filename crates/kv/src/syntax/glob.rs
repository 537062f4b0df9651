//! Redis's glob patterns, for `KEYS`, `SCAN MATCH`, `PSUBSCRIBE`, `CONFIG GET` and `COMMAND LIST`.
//!
//! The syntax is that of Redis's `stringmatchlen`: `*`, `?`, `[abc]`, `[a-z]`, `[^a]` and `\x`. The
//! matcher backtracks only to the last `*`, because extending an earlier one never helps. It takes
//! at most pattern length times text length steps, and allocates nothing. A recursive matcher can
//! take exponential time (CVE-2022-36021) or overflow the stack (CVE-2024-31228).

use crate::work::meter;

/// The bytes of a pattern that are compared in one step.
const BYTES_PER_STEP: usize = 8;

/// Returns true if `text` matches `pattern`, respecting case.
#[must_use]
pub fn matches(pattern: &[u8], text: &[u8]) -> bool {
    matches_with(pattern, text, Case::Sensitive)
}

/// Like [`matches()`], but ignores ASCII case.
#[must_use]
pub fn matches_ignoring_case(pattern: &[u8], text: &[u8]) -> bool {
    matches_with(pattern, text, Case::Ignored)
}

/// Returns true if `pattern` has no special characters, so that it matches only itself.
#[must_use]
pub fn is_literal(pattern: &[u8]) -> bool {
    literal_start(pattern).len() == pattern.len()
}

/// Returns the prefix of a pattern of the form `prefix*`.
pub(crate) fn as_prefix(pattern: &[u8]) -> Option<&[u8]> {
    pattern.strip_suffix(b"*").filter(|it| is_literal(it))
}

/// Returns true if `outer` certainly matches every text that `inner` matches. It recognises only
/// the common cases.
pub(crate) fn covers(outer: &[u8], inner: &[u8]) -> bool {
    outer == inner
        || as_prefix(outer).is_some_and(|prefix| literal_start(inner).starts_with(prefix))
        || (is_literal(inner) && matches(outer, inner))
}

/// Returns the bytes before the first special character.
fn literal_start(pattern: &[u8]) -> &[u8] {
    let is_special = |byte: &u8| matches!(byte, b'*' | b'?' | b'[' | b'\\');
    pattern.split(is_special).next().unwrap_or_default()
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Case {
    Sensitive,
    Ignored,
}

impl Case {
    fn fold(self, byte: u8) -> u8 {
        match self {
            Case::Sensitive => byte,
            Case::Ignored => byte.to_ascii_lowercase(),
        }
    }
}

fn matches_with(pattern: &[u8], text: &[u8], case: Case) -> bool {
    // In Redis, only the empty pattern matches an empty text. `KEYS *` is a special case that never
    // gets here.
    if text.is_empty() {
        return pattern.is_empty();
    }
    // This pays for one pass. Each backtrack pays for the part that it repeats.
    meter::charge((pattern.len() + text.len()) / BYTES_PER_STEP);
    let mut pattern_at = 0;
    let mut text_at = 0;
    // The backtracking point: the pattern position after the last star, and the text position tried
    // last.
    let mut resume: Option<(usize, usize)> = None;
    while text_at < text.len() {
        let step = match pattern.get(pattern_at) {
            Some(b'*') => {
                pattern_at += 1;
                if pattern_at == pattern.len() {
                    return true;
                }
                resume = Some((pattern_at, text_at));
                continue;
            }
            Some(_) => match_one(&pattern[pattern_at..], text[text_at], case),
            None => None,
        };
        match (step, &mut resume) {
            (Some(pattern_bytes), _) => {
                pattern_at += pattern_bytes;
                text_at += 1;
            }
            (None, Some((after_star, star_text))) => {
                meter::charge((pattern_at - *after_star).div_ceil(BYTES_PER_STEP));
                *star_text += 1;
                pattern_at = *after_star;
                text_at = *star_text;
            }
            (None, None) => return false,
        }
    }
    pattern[pattern_at..].iter().all(|&byte| byte == b'*')
}

/// Matches one byte of text against the element that `pattern` begins with, which is not a star.
/// Returns the length of that element when it matches.
fn match_one(pattern: &[u8], byte: u8, case: Case) -> Option<usize> {
    match pattern {
        [b'?', ..] => Some(1),
        [b'[', class @ ..] => match_class(class, byte, case).map(|class_bytes| class_bytes + 1),
        [b'\\', escaped, ..] => (case.fold(*escaped) == case.fold(byte)).then_some(2),
        [literal, ..] => (case.fold(*literal) == case.fold(byte)).then_some(1),
        [] => None,
    }
}

/// Matches one byte against a class; `class` begins after the `[`. Returns the length of the class
/// including its `]` when it matches.
///
/// The oddities are Redis': a class that is never closed ends with the pattern, a range takes
/// whatever byte follows its `-` (even a `]`), ranges compare signed bytes, and an escaped byte in
/// a class is compared exactly even when case is ignored.
fn match_class(class: &[u8], byte: u8, case: Case) -> Option<usize> {
    let negated = class.first() == Some(&b'^');
    let mut at = usize::from(negated);
    let mut found = false;
    loop {
        match &class[at..] {
            [] => break,
            [b'\\', escaped, ..] => {
                found |= *escaped == byte;
                at += 2;
            }
            [b']', ..] => {
                at += 1;
                break;
            }
            [from, b'-', to, ..] => {
                let (from, to) = (from.cast_signed(), to.cast_signed());
                let (low, high) = (from.min(to).cast_unsigned(), from.max(to).cast_unsigned());
                let low = case.fold(low).cast_signed();
                let high = case.fold(high).cast_signed();
                found |= (low..=high).contains(&case.fold(byte).cast_signed());
                at += 3;
            }
            [literal, ..] => {
                found |= case.fold(*literal) == case.fold(byte);
                at += 1;
            }
        }
    }
    meter::charge(at / BYTES_PER_STEP);
    (found != negated).then_some(at)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_dialect_is_that_of_redis() {
        // Pattern, text, whether redis-server 7.0.15 matches them (`KEYS`).
        let table: &[(&[u8], &[u8], bool)] = &[
            (b"*", b"anything", true),
            (b"**", b"a", true),
            (b"**", b"", false),
            (b"", b"", true),
            (b"", b"a", false),
            (b"a*", b"a", true),
            (b"a**", b"a", true),
            (b"*a", b"bba", true),
            (b"*a*", b"bab", true),
            (b"a*b*c", b"a-b-b-c", true),
            (b"a*b*c", b"a-b-b-d", false),
            (b"h?llo", b"hello", true),
            (b"h?llo", b"hllo", false),
            (b"h[ae]llo", b"hallo", true),
            (b"h[ae]llo", b"hillo", false),
            (b"h[^e]llo", b"hallo", true),
            (b"h[^e]llo", b"hello", false),
            (b"h[a-b]llo", b"hbllo", true),
            (b"h[b-a]llo", b"hallo", true),
            (b"h[a-b]llo", b"hcllo", false),
            (b"\\*", b"*", true),
            (b"\\*", b"a", false),
            (b"a\\", b"a\\", true),
            (b"[\\]]", b"]", true),
            (b"[a", b"a", true),
            (b"[", b"[", false),
            (b"[^", b"a", true),
            (b"[a-]", b"a", true),
            (b"[a-]", b"^", true),
            (b"[a-]", b"-", false),
            (b"[]", b"a", false),
            (b"[^]", b"a", true),
            (b"[]a]", b"a]", false),
        ];
        for &(pattern, text, expected) in table {
            assert_eq!(
                matches(pattern, text),
                expected,
                "pattern {:?} text {:?}",
                pattern.escape_ascii().to_string(),
                text.escape_ascii().to_string()
            );
        }
    }

    #[test]
    fn case_is_ignored_only_when_asked() {
        assert!(!matches(b"HELLO*", b"hello"));
        assert!(matches_ignoring_case(b"HELLO*", b"hello"));
        assert!(matches_ignoring_case(b"[A-C]x", b"bX"));
        assert!(!matches_ignoring_case(b"[\\A]x", b"ax"));
    }

    #[test]
    fn ranges_compare_signed_bytes() {
        assert!(matches(b"[\x80-a]", b"\x00"));
        assert!(!matches(b"[\x80-a]", b"\x7f"));
    }

    #[test]
    fn many_stars_cost_no_more_than_the_product_of_lengths() {
        let mut pattern = b"a*".repeat(64);
        pattern.push(b'b');
        let text = vec![b'a'; 20_000];
        assert!(!matches(&pattern, &text));
        assert!(!matches(&b"*".repeat(50_000), b""));
        assert!(matches(&b"*".repeat(50_000), b"a"));
    }

    #[test]
    fn a_literal_has_nothing_special() {
        assert!(is_literal(b"config-name"));
        assert!(!is_literal(b"config-*"));
        assert!(!is_literal(b"a\\b"));
    }
}
