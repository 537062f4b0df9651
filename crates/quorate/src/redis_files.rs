//! Keeps a node from starting empty in the place where Redis has left its data.

use std::{
    fs::{self, File},
    io::Read as _,
    path::{Path, PathBuf},
};

use server::config::{Config, Origin};

use crate::{backup::is_of_redis, failure::Failure, habits, invitation::shell_word};

/// Refuses a first start beside the files of Redis, and names the command that imports them.
pub(crate) fn check(config: &Config) -> Result<(), Failure> {
    // A node that only joins gets the data of its cluster.
    let only_joins = config.join.is_some() && config.cluster.is_empty();
    if only_joins || !matches!(server::has_data(config), Ok(false)) {
        return Ok(());
    }
    // Without `--dir`, Redis keeps its files in the working directory.
    let is_default =
        habits::poses_as_server() && matches!(config.origin("data-dir"), Origin::Default);
    let found = newest(&config.data_dir).or_else(|| is_default.then(|| newest(Path::new(".")))?);
    match found {
        Some(path) => Err(Failure::usage(format!(
            "{} holds data of Redis, which a node does not load, so nothing was started: start the \
             node with an empty --data-dir, then run `quorate import {} --cluster {}`",
            path.display(),
            shell_word(&path),
            config.client_address()
        ))),
        None => Ok(()),
    }
}

/// Returns the entry of a directory that Redis would load. Its append-only data is newer than a dump.
fn newest(dir: &Path) -> Option<PathBuf> {
    let entries = fs::read_dir(dir).ok()?.flatten();
    let mut paths = Vec::from_iter(entries.map(|it| it.path()));
    paths.sort();
    let kinds: [fn(&Path) -> bool; 3] = [is_append_only_directory, is_append_only_file, is_dump];
    let mut found = kinds
        .iter()
        .filter_map(|is_kind| paths.iter().find(|it| is_kind(it)));
    found.next().cloned()
}

fn is_append_only_directory(path: &Path) -> bool {
    path.is_dir() && is_of_redis(path)
}

fn is_append_only_file(path: &Path) -> bool {
    path.extension().is_some_and(|it| it == "aof") && has_bytes(path)
}

/// Redis may have left its files to another user, so the usual ending counts without a look inside.
fn is_dump(path: &Path) -> bool {
    let mut head = [0; 9];
    let mut has_magic = || {
        let is_read = File::open(path)
            .and_then(|mut it| it.read_exact(&mut head))
            .is_ok();
        let version = head.strip_prefix(b"REDIS").or(head.strip_prefix(b"VALKEY"));
        is_read && version.is_some_and(|it| it.iter().all(u8::is_ascii_digit))
    };
    has_bytes(path) && (path.extension().is_some_and(|it| it == "rdb") || has_magic())
}

fn has_bytes(path: &Path) -> bool {
    fs::metadata(path).is_ok_and(|it| it.is_file() && it.len() > 0)
}
