//! Reads files that people write by hand.
//!
//! A text is UTF-8 with LF or CRLF, after at most one byte order mark. Any other is refused with its cause, so that
//! no parser takes several lines for one.

use std::io;
use std::path::Path;

use toml::de::DeTable;

/// The byte order mark of UTF-8.
pub const MARK: &str = "\u{feff}";

/// Reads a file, and [decodes](decode) it.
///
/// # Errors
/// If the file cannot be read, or is no text.
pub fn read(path: &Path) -> io::Result<String> {
    Ok(decode(&std::fs::read(path)?)?.to_owned())
}

/// Returns a text without its byte order mark. CRLF stays, because nodes of all releases must get
/// the same digest of an `acl-file`.
///
/// # Errors
/// If the bytes are not UTF-8, or a line has an invisible character that a parser would misread.
pub fn decode(bytes: &[u8]) -> io::Result<&str> {
    let text = utf_8(bytes)?;
    let text = text.strip_prefix(MARK).unwrap_or(text);
    for (number, line) in (1..).zip(text.lines()) {
        let fault = if line.contains('\0') {
            "has a NUL byte, so the file is in UTF-16 or damaged: save it as UTF-8"
        } else if line.contains('\r') {
            "has a carriage return in it: end all lines with LF or CRLF"
        } else if line.contains('\x1a') {
            "has a Ctrl-Z, with which programs of DOS end a file: remove it"
        } else if line.starts_with(MARK) {
            "begins with a byte order mark, as when files are joined: remove it"
        } else {
            continue;
        };
        return Err(io::Error::other(format!("line {number} {fault}")));
    }
    Ok(text)
}

/// Like [`str::from_utf8`], with an error for the file's owner.
///
/// # Errors
/// If the bytes are not UTF-8.
pub fn utf_8(bytes: &[u8]) -> io::Result<&str> {
    str::from_utf8(bytes).map_err(|error| {
        let number = bytes[..error.valid_up_to()].split(|it| *it == b'\n').count();
        io::Error::other(format!(
            "line {number} is not UTF-8, so the file is in UTF-16 or another encoding: save it as UTF-8"
        ))
    })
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

/// Returns the first line without its end. Everything else stays, even a byte order mark, because
/// the line may be a password that is in use.
///
/// # Errors
/// If the text is not in UTF-8, or the line is empty.
pub fn first_line(text: &[u8]) -> io::Result<&str> {
    let line = utf_8(text)?.lines().next();
    line.filter(|line| !line.is_empty())
        .ok_or_else(|| io::Error::other("its first line is empty"))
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
    fn a_text_loses_only_its_mark() {
        for text in ["", "a\nb", "é\r\n\r\n\tb\r\n", "a >\u{feff}b\n"] {
            for file in [text, &format!("{MARK}{text}")] {
                assert_eq!(decode(file.as_bytes()).ok(), Some(text));
            }
        }
    }

    #[test]
    fn any_other_file_is_refused_with_its_line_and_cause() {
        for (bytes, start) in [
            (&b"# a\rb\r"[..], "line 1 has a carriage return"),
            (b"a\n# b\rc\n", "line 2 has a carriage return"),
            (b"a\r\r\n", "line 1 has a carriage return"),
            (b"a\r\n\x1a", "line 2 has a Ctrl-Z"),
            (b"a\n\xef\xbb\xbfb\n", "line 2 begins with a byte order"),
            (b"ab\nc\0\n\0", "line 2 has a NUL byte"),
            (b"\xff\xfea\0", "line 1 is not UTF-8"),
            (b"a\n# \xe9\n", "line 2 is not UTF-8"),
        ] {
            let error = decode(bytes).expect_err(start).to_string();
            assert!(error.starts_with(start), "{error}");
        }
    }
}
