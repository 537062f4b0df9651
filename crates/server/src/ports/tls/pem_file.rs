//! Reads certificates and keys from PEM files.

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

/// The parser skips an item behind a byte order mark without a word. A bundle that `cat` has made
/// may have a mark before each item.
pub(super) fn read(path: &Path) -> Result<Vec<u8>, Error> {
    let bytes = text_file::read(path).map_err(Error::Io)?;
    Ok(String::from_utf8_lossy(&bytes).replace(MARK, "").into())
}
