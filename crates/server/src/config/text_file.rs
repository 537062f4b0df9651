//! Reads files that people write by hand.
//!
//! Editors on Windows add a byte order mark, and PowerShell's `>` writes UTF-16. The mark is
//! dropped, and UTF-16 is refused by name.

use std::io;
use std::path::Path;

/// The byte order mark of UTF-8.
pub const MARK: &str = "\u{feff}";

const IS_UTF_16: &str = "the file is in UTF-16: save it in UTF-8";

/// Reads a file without its byte order mark.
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
