//! Takes replies apart without decoding them, so that the relay can pass them on as they are.

use resp::{ReplyParser, ReplyScanner, Value};

/// Replaces the `-` of an error that a script may have made up. The relay passes it on, whatever its text says.
pub const SCRIPT_ERROR: u8 = b'^';

/// The reply to a numbered record whose branch has expired, or has a later generation.
pub const NO_BRANCH: &[u8] = b"-NOBRANCH\r\n";

pub(crate) const OK: &[u8] = b"+OK\r\n";

/// The replies to a [confirmation](crate::channel::Control::Confirm).
pub(crate) const CONFIRMED: &[u8] = b":1\r\n";
pub(crate) const CHANGED: &[u8] = b":0\r\n";

/// Returns the complete replies in `bytes`.
pub(crate) fn split(mut bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let (reply, rest) = bytes.split_at(ReplyScanner::over(1).end(bytes)?);
        bytes = rest;
        Some(reply)
    })
}

/// Returns the elements of an array, or the arguments of a request, still encoded.
pub(crate) fn elements(array: &[u8]) -> impl Iterator<Item = &[u8]> {
    split(body(array))
}

/// Returns the encoded elements of a reply, or `None` if it is no array.
pub fn split_array(reply: &[u8]) -> Option<impl Iterator<Item = &[u8]>> {
    (reply.starts_with(b"*") && !reply.starts_with(b"*-")).then(|| elements(reply))
}

/// Returns the arguments of a request that the relay has encoded.
#[inline]
pub(crate) fn arguments(request: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut rest = body(request);
    std::iter::from_fn(move || {
        let digits = rest.get(1..)?.iter().take_while(|it| it.is_ascii_digit());
        let (count, length) = digits.fold((0, 0), |(count, length), digit| {
            (count + 1, 10 * length + usize::from(digit - b'0'))
        });
        let (argument, after) = rest.get(count + 3..)?.split_at_checked(length)?;
        rest = after.get(2..)?;
        Some(argument)
    })
}

/// Returns the bytes after an array's header.
pub(crate) fn body(array: &[u8]) -> &[u8] {
    let header = array.iter().position(|byte| *byte == b'\n');
    header.map_or(&[], |end| &array[end + 1..])
}

/// Returns the contents of an encoded bulk string.
pub(crate) fn contents(bulk: &[u8]) -> &[u8] {
    let header = bulk.iter().position(|byte| *byte == b'\n');
    let contents = header.and_then(|end| bulk.get(end + 1..bulk.len() - 2));
    contents.unwrap_or_default()
}

pub(crate) fn decode(reply: &[u8]) -> Option<Value> {
    Some(ReplyParser::new().parse(reply).ok()??.0)
}

pub(crate) fn is_error(reply: &[u8]) -> bool {
    reply.starts_with(b"-")
}

pub(crate) fn is_uncertain(reply: &[u8]) -> bool {
    reply.starts_with(b"-UNCERTAIN")
}

/// Returns true if a command or a transaction was refused for lack of memory.
#[inline]
pub(crate) fn lacks_memory(reply: &[u8]) -> bool {
    reply.starts_with(b"-OOM ")
        || reply.starts_with(b"-EXECABORT Transaction discarded because of: OOM ")
}

pub(crate) fn error(text: impl std::fmt::Display) -> Vec<u8> {
    format!("-{text}\r\n").into_bytes()
}

/// Returns the text of an error reply.
pub(crate) fn text(error: &[u8]) -> std::borrow::Cow<'_, str> {
    String::from_utf8_lossy(error.get(1..).unwrap_or_default().trim_ascii_end())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_end_of_a_reply_is_found_at_every_split() {
        let replies: [&[u8]; 9] = [
            b"^MOVED by a script\r\n",
            b"+OK\r\n",
            b"$-1\r\n",
            b"*-1\r\n",
            b"*0\r\n",
            b"$4\r\n\n*9\n\r\n",
            b"*2\r\n*1\r\n:1\r\n$0\r\n\r\n",
            b"%1\r\n,1.5\r\n~2\r\n_\r\n#t\r\n",
            b"=5\r\ntxt:\n\r\n",
        ];
        let all = replies.concat();
        assert!(split(&all).eq(replies));
        let mut scanner = ReplyScanner::over(replies.len());
        for length in 0..all.len() {
            assert_eq!(scanner.end(&all[..length]), None);
        }
        assert_eq!(scanner.end(&all), Some(all.len()));
        assert_eq!(&all[scanner.last_at..], replies[8]);
    }
}
