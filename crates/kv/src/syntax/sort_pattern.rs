//! The patterns by which BY and GET of SORT name keys.

/// A pattern with a `*`, which an element replaces.
#[derive(Clone, Copy, Debug)]
pub(crate) struct KeyPattern<'a> {
    pub(crate) before: &'a [u8],
    pub(crate) behind: &'a [u8],
    /// The field of a hash, which follows `->`.
    pub(crate) field: Option<&'a [u8]>,
}

/// Returns `None` if the pattern names no key.
pub(crate) fn split_pattern(text: &[u8]) -> Option<KeyPattern<'_>> {
    let star = text.iter().position(|byte| *byte == b'*')?;
    let (before, rest) = (&text[..star], &text[star + 1..]);
    let arrow = rest.windows(2).position(|pair| pair == b"->");
    // An arrow at the end is a part of the key.
    let arrow = arrow.filter(|arrow| arrow + 2 < rest.len());
    Some(KeyPattern {
        before,
        behind: &rest[..arrow.unwrap_or(rest.len())],
        field: arrow.map(|arrow| &rest[arrow + 2..]),
    })
}
