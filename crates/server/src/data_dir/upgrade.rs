//! The file `UPGRADE`, which keeps the age of a held upgrade over restarts. The log cannot, because the last release
//! must still apply it.
//!
//! Its line has the program's highest feature level, the directory's incarnation, and the Unix time in milliseconds.
//! A gap in the incarnations shows that another release has run in between, as after a rollback.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;
use std::time::UNIX_EPOCH;

use crate::config::Config;

const NAME: &str = "UPGRADE";

/// Records a start in a locked data directory. Returns the time since which the node has run this release, unless
/// it holds no level.
pub(crate) fn note_start(config: &Config, incarnation: u64) -> Option<u64> {
    if !config.feature_level_hold && config.feature_level_max == 0 {
        return None;
    }
    let now_ms = UNIX_EPOCH.elapsed().ok()?.as_millis() as u64;
    let (path, level) = (config.data_dir.join(NAME), config.feature_levels().newest);
    Some(record(&path, level, incarnation, now_ms))
}

fn record(path: &Path, level: u32, incarnation: u64, now_ms: u64) -> u64 {
    let line = fs::read_to_string(path).unwrap_or_default();
    let since = line.strip_prefix(&format!("{level} {} ", incarnation - 1));
    let since_ms = since.and_then(|it| it.trim_end().parse().ok());
    let since_ms = since_ms.unwrap_or(now_ms).min(now_ms);
    if let Err(error) = replace(path, &format!("{level} {incarnation} {since_ms}\n")) {
        let path = path.display();
        tracing::warn!(%path, %error, "cannot record the time of the upgrade, so its alert may come late");
    }
    since_ms
}

fn replace(path: &Path, line: &str) -> io::Result<()> {
    let new = path.with_extension("new");
    let mut file = File::create(&new)?;
    file.write_all(line.as_bytes())?;
    file.sync_data()?;
    fs::rename(new, path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_age_survives_restarts_and_begins_again_after_another_release() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join(NAME);
        let starts = [
            (9, 4, 100),
            (9, 5, 200),
            (9, 6, 300),
            (9, 8, 400),
            (10, 9, 500),
            (10, 10, 450),
        ];
        let times =
            starts.map(|(level, incarnation, now_ms)| record(&path, level, incarnation, now_ms));
        assert_eq!(times, [100, 100, 100, 400, 500, 450]);
    }
}
