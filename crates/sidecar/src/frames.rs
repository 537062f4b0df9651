//! Takes the frames that a node sends apart, without decoding them.

use gateway::resumption::SIGN;
use resp::ReplyScanner;

/// The node's bytes are no RESP.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Malformed;

/// Returns the length of the reply or the notice at the start of `input`, once it is whole. The scanner is then ready for the next.
#[inline]
pub(crate) fn scan(scanner: &mut ReplyScanner, input: &[u8]) -> Result<Option<usize>, Malformed> {
    let length = scanner.end(input);
    let is_notice = |length: usize| input[0] == SIGN && input[..length].ends_with(b"\r\n");
    if scanner.has_other_lines && !length.is_some_and(is_notice) {
        return Err(Malformed);
    }
    if length.is_some() {
        *scanner = ReplyScanner::over(1);
    }
    Ok(length)
}

/// Returns the bulk strings with which an array or a push begins.
pub(crate) fn words(frame: &[u8]) -> impl Iterator<Item = &[u8]> {
    let is_list = matches!(frame.first(), Some(b'*' | b'>'));
    let mut rest = split_line(frame).filter(|_| is_list).map(|it| it.1);
    std::iter::from_fn(move || {
        let (word, after) = split_bulk(rest?)?;
        rest = Some(after);
        Some(word)
    })
}

/// Returns the contents of the bulk string at the start of `bytes`, and the bytes after it.
pub(crate) fn split_bulk(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (line, rest) = split_line(bytes)?;
    let length = usize::try_from(resp::parse_i64(line.strip_prefix(b"$")?)?).ok()?;
    Some((rest.get(..length)?, rest.get(length + 2..)?))
}

pub(crate) fn integer(frame: &[u8]) -> Option<u64> {
    let digits = split_line(frame)?.0.strip_prefix(b":")?;
    resp::parse_i64(digits)?.try_into().ok()
}

/// Returns the integer with which an array ends.
pub(crate) fn last_integer(frame: &[u8]) -> Option<u64> {
    let rest = frame.strip_prefix(b"*")?.strip_suffix(b"\r\n")?;
    integer(&frame[memchr::memrchr(b'\n', rest)? + 2..])
}

/// Returns the first word of an error.
#[inline]
pub(crate) fn error_code(frame: &[u8]) -> Option<&[u8]> {
    let text = frame.strip_prefix(b"-")?;
    text.split(u8::is_ascii_whitespace).next()
}

/// Returns an error's text for the log.
pub(crate) fn error_text(frame: &[u8]) -> String {
    let text = frame.strip_prefix(b"-").unwrap_or(frame).trim_ascii_end();
    text[..text.len().min(300)].escape_ascii().to_string()
}

fn split_line(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let end = memchr::memchr(b'\r', bytes)?;
    Some((&bytes[..end], bytes.get(end + 2..)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frame_ends_at_the_same_byte_however_it_arrives() {
        let frames: [&[u8]; 10] = [
            b"+OK\r\n",
            b"@m 1 2\r\n",
            b"$-1\r\n",
            b"$0\r\n\r\n",
            b"$4\r\n\r\n@\n\r\n",
            b"*0\r\n",
            b"|1\r\n+key\r\n:1\r\n+reply\r\n",
            b"*2\r\n*-1\r\n*2\r\n$1\r\n*\r\n_\r\n",
            b"%1\r\n=5\r\ntxt:a\r\n~2\r\n,1.5\r\n#t\r\n",
            b">2\r\n$10\r\ninvalidate\r\n_\r\n",
        ];
        let scanner = &mut ReplyScanner::over(1);
        for frame in frames {
            let input = [frame, b":1\r\n"].concat();
            assert_eq!(scan(scanner, &input), Ok(Some(frame.len())));
            for length in 0..frame.len() {
                assert_eq!(scan(scanner, &input[..length]), Ok(None));
            }
            assert_eq!(scan(scanner, frame), Ok(Some(frame.len())));
        }
    }

    #[test]
    fn other_bytes_are_refused() {
        let inputs: [&[u8]; 6] = [
            b"HTTP/1.1 400\r\n",
            b"\n",
            b"$x\r\n",
            b"*-2\r\n",
            b"*1\r\n@lost\r\n",
            b"@lost\n",
        ];
        for input in inputs {
            assert_eq!(scan(&mut ReplyScanner::over(1), input), Err(Malformed));
        }
    }

    #[test]
    fn huge_counts_do_not_wrap_around() {
        let huge = b"*9223372036854775807\r\n".repeat(3);
        assert_eq!(scan(&mut ReplyScanner::over(1), &huge), Ok(None));
    }

    #[test]
    fn the_words_of_a_list_end_at_its_first_other_value() {
        let frame = b">3\r\n$9\r\nsubscribe\r\n$2\r\n\r\n\r\n:1\r\n";
        assert_eq!(Vec::from_iter(words(frame)), [&b"subscribe"[..], b"\r\n"]);
        assert_eq!(words(b"$7\r\nmessage\r\n").next(), None);
    }
}
