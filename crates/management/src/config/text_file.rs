//! Reads files that people write by hand.
//!
//! Editors on Windows add a byte order mark, PowerShell's `>` writes UTF-16, and some programs end
//! lines with a bare carriage return. Every parser of lines gets its text from [`plain_lines`], so
//! none of them takes several lines for one.

use std::io;
use std::path::Path;

use toml::de::DeTable;

/// The byte order mark of UTF-8.
pub const MARK: &str = "\u{feff}";

const IS_UTF_16: &str = "the file is in UTF-16: save it in UTF-8";

/// The mark with which programs of DOS end a file.
const CONTROL_Z: u8 = 0x1a;

/// Returns a text in which every line ends with LF or CRLF, and none begins with a byte order mark.
/// CRLF stays, because nodes of all releases must get the same digest of an `acl-file`.
///
/// # Errors
/// If any part of the text is in UTF-16, or if only some lines end with a bare carriage return.
/// Editors disagree on the lines of such a text.
pub fn plain_lines(text: &[u8]) -> io::Result<Vec<u8>> {
    let text = without_mark(text)?;
    let text = text.strip_suffix(&[CONTROL_Z]).unwrap_or(text);
    let has = |byte| text.trim_ascii_end().contains(&byte);
    let ends_with_returns = !text.contains(&b'\n') || (has(b'\r') && !has(b'\n'));
    let end = if ends_with_returns { b'\r' } else { b'\n' };
    let mut lines = Vec::new();
    for (number, line) in (1..).zip(text.split(|byte| *byte == end)) {
        let fault = if line.contains(&0) {
            "has a NUL byte, so it is in UTF-16 or damaged: save the file in UTF-8"
        } else if line.trim_ascii().contains(&b'\r') {
            "has a carriage return in it: give all lines the same ending"
        } else {
            // Files that were joined by `cat` have a byte order mark each.
            lines.push(line.strip_prefix(MARK.as_bytes()).unwrap_or(line));
            continue;
        };
        return Err(io::Error::other(format!("line {number} {fault}")));
    }
    Ok(lines.join(&b'\n'))
}

/// Empties each line of a TOML text that only repeats an earlier one, as when a script appends a setting that the
/// file has already. A key with two different values stays an error.
pub fn without_repeats(mut text: String) -> String {
    loop {
        let fault = DeTable::parse(&text).err().and_then(|it| it.span());
        let Some((before, after)) = fault.and_then(|it| text.split_at_checked(it.start)) else {
            return text;
        };
        let start = before.rfind('\n').map_or(0, |it| it + 1);
        let end = before.len() + after.find('\n').unwrap_or(after.len());
        let line = text[start..end].trim();
        if !line.contains('=') || !text[..start].lines().any(|it| it.trim() == line) {
            return text;
        }
        text.replace_range(start..end, "");
    }
}

/// Reads a file without its byte order mark, and leaves its lines as they are.
///
/// # Errors
/// If the file cannot be read, or is in UTF-16.
pub fn read(path: &Path) -> io::Result<Vec<u8>> {
    Ok(without_mark(&std::fs::read(path)?)?.to_vec())
}

/// Removes the byte order mark from the beginning of a text.
///
/// # Errors
/// If the text is in UTF-16.
pub fn without_mark(text: &[u8]) -> io::Result<&[u8]> {
    match text {
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] | [0, ..] | [_, 0, ..] => {
            Err(io::Error::other(IS_UTF_16))
        }
        _ => Ok(text.strip_prefix(MARK.as_bytes()).unwrap_or(text)),
    }
}

/// Returns the first line without its end. Everything else stays, even a byte order mark, because
/// the line may be a password that is in use.
///
/// # Errors
/// If the text is not in UTF-8, or the line is empty.
pub fn first_line(text: &[u8]) -> io::Result<&str> {
    let line = as_utf_8(text)?.lines().next();
    line.filter(|line| !line.is_empty())
        .ok_or_else(|| io::Error::other("its first line is empty"))
}

pub(super) fn as_utf_8(text: &[u8]) -> io::Result<&str> {
    str::from_utf8(text).or_else(|_| {
        without_mark(text)?;
        Err(io::Error::other(
            "the file is not in UTF-8: save it as UTF-8",
        ))
    })
}

/// Returns a warning if a password has characters that its owner probably cannot see.
pub fn password_warning(password: &str) -> Option<String> {
    let (fault, remedy) = if password.starts_with(MARK) {
        (
            "begins with a byte order mark",
            "save the file as UTF-8 without BOM",
        )
    } else if password.contains('\r') {
        ("has a carriage return", "end the line with LF or CRLF")
    } else if password.ends_with(char::is_whitespace) {
        ("ends with white space", "remove it")
    } else if password.starts_with(char::is_whitespace) {
        ("begins with white space", "remove it")
    } else if password.contains('\0') {
        ("has a NUL byte", "save the file in UTF-8")
    } else {
        return None;
    };
    Some(format!(
        "the password {fault}, which counts as a part of it: if that is a mistake, {remedy}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_end_alike_and_a_doubtful_text_is_refused() {
        for (text, expected) in [
            ("", Ok("")),
            ("a\nb", Ok("a\nb")),
            ("a\r\n\r\nb\r\r\n", Ok("a\r\n\r\nb\r\r\n")),
            ("a\r", Ok("a\n")),
            ("# a\r\rb\r", Ok("# a\n\nb\n")),
            ("a\rb\n", Ok("a\nb\n")),
            ("\u{feff}a\n\u{feff}b\n\x1a", Ok("a\nb\n")),
            ("a\n# b\rc\n", Err("line 2 has a carriage return")),
            ("ab\nc\0\n\0", Err("line 2 has a NUL byte")),
            ("a\0\n\0", Err("the file is in UTF-16")),
        ] {
            match (plain_lines(text.as_bytes()), expected) {
                (Ok(found), Ok(lines)) => assert_eq!(found, lines.as_bytes(), "{text:?}"),
                (Err(error), Err(start)) => assert!(error.to_string().starts_with(start)),
                (found, _) => panic!("{text:?}: {found:?}"),
            }
        }
    }
}
