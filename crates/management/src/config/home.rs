//! Expands `~` in paths.
//!
//! A shell does that only for a word that begins with it, so not in a file, in most variables, or
//! in `--flag=~/path`.

use std::path::{Path, PathBuf};

/// Replaces a leading `~` by the home directory.
///
/// A path that exists as it is written stays. Releases up to 0.2.0 created a folder named `~`, and
/// a node must not lose the data in it.
///
/// # Errors
/// If the path begins with `~NAME`, or no home directory is known.
pub fn expand_home(path: &Path) -> Result<PathBuf, String> {
    if !begins_with_tilde(path) || path.symlink_metadata().is_ok() {
        return Ok(path.to_owned());
    }
    let Ok(rest) = path.strip_prefix("~") else {
        return Err("only ~/ stands for a home directory: write the full path".into());
    };
    let home = std::env::home_dir().filter(|home| home.is_absolute());
    let home = home.ok_or("this user has no home directory: write the full path")?;
    Ok(home.components().chain(rest.components()).collect())
}

pub(super) fn begins_with_tilde(path: &Path) -> bool {
    path.as_os_str().as_encoded_bytes().starts_with(b"~")
}
