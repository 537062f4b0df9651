//! Reads texts, error codes and redirects.

use resp::Value;
use server::config::Address;

/// Returns the text of a reply. An error has none.
pub(crate) fn text(value: &Value) -> String {
    String::from_utf8_lossy(value.as_bytes().unwrap_or_default()).into_owned()
}

pub(crate) fn has_code(reply: &Value, code: &str) -> bool {
    reply
        .as_error()
        .is_some_and(|it| it.starts_with(code.as_bytes()))
}

/// Returns the address in a MOVED reply.
pub(crate) fn moved_to(reply: &Value) -> Option<Address> {
    let text = str::from_utf8(reply.as_error()?.strip_prefix(b"MOVED ")?).ok()?;
    let (host, port) = text.split_once(' ')?.1.rsplit_once(':')?;
    Some(Address::new(
        host.trim_matches(['[', ']']),
        port.parse().ok()?,
    ))
}
