//! Reads certificates and keys from PEM files.

use std::io;
use std::path::Path;

use rustls::pki_types::pem::{Error, PemObject};

use crate::config::text_file::{self, MARK};

/// Returns all items of one kind in a PEM file.
///
/// # Errors
/// If the file cannot be read, or an item is malformed.
pub fn pem_items<T: PemObject>(path: &Path) -> Result<Vec<T>, Error> {
    T::pem_slice_iter(&read(path)?).collect()
}

/// Returns the first item of one kind in a PEM file.
///
/// # Errors
/// If the file cannot be read, or has no such item.
pub fn pem_item<T: PemObject>(path: &Path) -> Result<T, Error> {
    T::from_pem_slice(&read(path)?)
}

/// Returns a text in which every item begins a line, because the parser skips any other without a
/// word. An item may follow a byte order mark, the indent of a YAML file, or the end of another.
pub(super) fn read(path: &Path) -> Result<Vec<u8>, Error> {
    let bytes = text_file::read(path).map_err(Error::Io)?;
    let text = String::from_utf8_lossy(&bytes).replace(MARK, "");
    let text = text.replace("----------BEGIN ", "-----\n-----BEGIN ");
    // A program in C may write the end of its string too.
    let lines = text.trim_end_matches('\0').split(['\n', '\r']);
    let text = Vec::from_iter(lines.map(str::trim)).join("\n");
    match text.contains('\0') {
        true => Err(Error::Io(io::Error::other(
            "a part of the file is in UTF-16 or damaged: save the file in UTF-8",
        ))),
        false => Ok(text.into()),
    }
}
