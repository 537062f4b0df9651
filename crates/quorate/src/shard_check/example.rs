//! Describes a command by its name and keys. Values never appear, and ids within keys are masked.

use std::fmt;

use kv::routing::key_prefix;
use kv::{Bound, CommandSpec, ShardRule, command_keys, key_slot};

/// The most characters of a key or a name that are shown.
const SHOWN_MAX: usize = 80;

/// A command with its first key, and the first of another slot.
pub(super) struct Excerpt {
    name: String,
    keys: Vec<String>,
    has_more_keys: bool,
    /// The patterns of those keys, such as `user:*`.
    pub(super) prefixes: Vec<String>,
}

impl Excerpt {
    pub(super) fn new(spec: &CommandSpec, args: &[&[u8]]) -> Excerpt {
        let places = command_keys(spec, args).unwrap_or_default();
        let mut keys = places.iter().filter_map(|place| args.get(*place));
        let first = keys.next();
        let other = keys.find(|key| first.is_some_and(|first| key_slot(first) != key_slot(key)));
        let chosen = || first.into_iter().chain(other);
        let keys = Vec::from_iter(chosen().map(|key| masked(key)));
        let name = format!("{} {}", spec.container, spec.name);
        Excerpt {
            name: name.trim_start().to_uppercase(),
            has_more_keys: places.len() > keys.len(),
            prefixes: chosen().map(|key| pattern(key)).collect(),
            keys,
        }
    }

    pub(super) fn name(&self) -> &str {
        &self.name
    }
}

impl fmt::Display for Excerpt {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.name)?;
        for key in &self.keys {
            write!(formatter, " {key}")?;
        }
        formatter.write_str(if self.has_more_keys { " ..." } else { "" })
    }
}

/// Returns "script DIGEST" or "function NAME" if the command runs one.
pub(super) fn script_name(spec: &CommandSpec, args: &[&[u8]]) -> Option<String> {
    let body = args.get(1)?;
    match (spec.shard_rule, spec.bound) {
        (ShardRule::ScriptSource, _) => Some(format!("script {}", script::sha1_hex(body))),
        (ShardRule::ScriptDigest, _) => Some(format!("script {}", shown(body).to_lowercase())),
        (_, Bound::Script) => Some(format!("function {}", shown(body))),
        _ => None,
    }
}

fn pattern(key: &[u8]) -> String {
    masked(key_prefix(key)).trim_end_matches('*').to_owned() + "*"
}

/// Replaces the parts of a key that look like tokens, ids or mail addresses with `*`. The key of a
/// session is often its secret.
pub(super) fn masked(key: &[u8]) -> String {
    let is_separator = |byte: &u8| b":{}".contains(byte);
    let mut text = Vec::new();
    for piece in key.split_inclusive(is_separator).take(SHOWN_MAX) {
        let has_separator = piece.last().is_some_and(is_separator);
        let (part, separator) = piece.split_at(piece.len() - usize::from(has_separator));
        match is_word(part) {
            true => text.extend(part),
            false => text.extend([leading_words(part), b"*"].concat()),
        }
        text.extend(separator);
    }
    shown(&text)
}

fn is_word(part: &[u8]) -> bool {
    let is_letter = |byte: &u8| byte.is_ascii_lowercase() || is_joint(byte);
    let is_short = part.len() <= 5 && part.iter().all(u8::is_ascii_alphanumeric);
    let mut words = part.split(is_joint);
    is_short || part.iter().all(is_letter) && words.all(|word| word.len() < 16)
}

/// Returns `task-meta-` for `task-meta-8f3a`, and nothing for a mail address.
fn leading_words(part: &[u8]) -> &[u8] {
    let words = part.split_inclusive(is_joint);
    let words = words.take_while(|word| word.last().is_some_and(is_joint) && is_word(word));
    match part.contains(&b'@') {
        true => &[],
        false => &part[..words.map(<[u8]>::len).sum()],
    }
}

fn is_joint(byte: &u8) -> bool {
    b"-_./".contains(byte)
}

/// Cuts and escapes bytes for a terminal.
fn shown(bytes: &[u8]) -> String {
    match bytes.split_at_checked(SHOWN_MAX) {
        Some((head, [_, ..])) => format!("{}...", head.escape_ascii()),
        _ => bytes.escape_ascii().to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_keep_their_words_and_lose_their_secrets() {
        for (key, expected) in [
            ("bull:jobs:wait", "bull:jobs:wait"),
            ("{user:42}:cart", "{user:42}:cart"),
            ("session:9f8e7d6c5b4a", "session:*"),
            ("session:qwhdkeirutnvbdjeklso", "session:*"),
            ("celery-task-meta-8f3a11c0-77aa", "celery-task-meta-*"),
            ("reset:ann.lee@example.org:code", "reset:*:code"),
            ("a:\x1b[2J", "a:*"),
            ("", ""),
        ] {
            assert_eq!(masked(key.as_bytes()), expected);
        }
        assert_eq!(masked("ab:".repeat(999).as_bytes()).len(), SHOWN_MAX + 3);
    }
}
