//! The settings of the continuous archive.

use std::fmt;
use std::path::{Component, Path, PathBuf};
use std::str::FromStr;
use std::time::Duration;

use super::value::{EmptyStart, Value, duration_text};
use super::{Config, ConfigError, Problem, expand_home};

const FOREVER: &str = "forever";

/// A shorter `archive-keep` is probably a mistake, such as `6m` for six months.
const KEEP_USUAL_MIN: Duration = Duration::from_secs(3600);

/// The time for which a past state stays restorable: the value of `archive-keep`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Keep(Option<Duration>);

impl Keep {
    /// Returns `None` if nothing is ever deleted.
    pub fn duration(self) -> Option<Duration> {
        self.0
    }
}

impl FromStr for Keep {
    type Err = String;

    fn from_str(text: &str) -> Result<Keep, String> {
        if text.trim().eq_ignore_ascii_case(FOREVER) {
            return Ok(Keep(None));
        }
        match <Duration as Value>::parse(text) {
            Ok(duration) if duration >= Duration::from_secs(1) => Ok(Keep(Some(duration))),
            _ => Err(
                "not a time to keep: write 1s or more, such as 36h, 7d or 2w, or forever".into(),
            ),
        }
    }
}

impl fmt::Display for Keep {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.0.map_or(FOREVER.to_owned(), duration_text))
    }
}

impl Value for Keep {
    fn parse(text: &str) -> Result<Self, String> {
        text.parse()
    }

    fn print(&self) -> Option<String> {
        self.to_string().print()
    }
}

impl Value for bucket::Address {
    fn parse(text: &str) -> Result<Self, String> {
        let expanded = expand_home(text.as_ref())?;
        let address = expanded.to_string_lossy().parse::<Self>();
        address.map_err(|error| error.to_string())
    }

    fn print(&self) -> Option<String> {
        self.to_string().print()
    }
}

impl Config {
    /// Returns the uploader's settings, or `None` if the archive is off.
    pub fn uploader(&self) -> Option<archive::Config> {
        let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        self.archive.as_ref().map(|_| archive::Config {
            lag_ms: millis(self.archive_lag),
            keep_ms: self.archive_keep.duration().map(millis),
            log_bytes_max: self.archive_log_max.0,
            ..archive::Config::default()
        })
    }
}

/// Refuses an archive that would be lost together with the data directory.
///
/// This never touches the archive's path, because a network mount that is away would block the start.
pub(super) fn check_directory(config: &Config) -> Result<(), ConfigError> {
    let Some(directory) = config.archive.as_ref().and_then(bucket::Address::directory) else {
        return Ok(());
    };
    let archive = normalized(directory);
    let is_inside = archive.starts_with(normalized(&config.data_dir))
        || (config.data_dir.canonicalize()).is_ok_and(|real| archive.starts_with(real));
    if !is_inside {
        return Ok(());
    }
    Err(Problem::ArchiveInDataDir {
        path: directory.to_owned(),
        origin: config.origin("archive").clone(),
        data_dir: config.data_dir.clone(),
    }
    .into())
}

/// Returns an absolute path without `.` and `..`.
fn normalized(path: &Path) -> PathBuf {
    let absolute = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let mut normal = PathBuf::new();
    for component in absolute.components() {
        if component == Component::ParentDir {
            normal.pop();
        } else {
            normal.push(component);
        }
    }
    normal
}

/// Returns a warning if the archive deletes its history very soon.
pub(super) fn keep_warning(config: &Config) -> Option<String> {
    let is_short = config.archive_keep.duration()? < KEEP_USUAL_MIN;
    (is_short && config.archive.is_some()).then(|| {
        format!(
            "archive-keep = {} is less than an hour, and older states are deleted: m means \
             minutes, so write months in days, such as 90d",
            config.archive_keep
        )
    })
}

/// Returns a warning if `archive-empty-start = restore` cannot keep its promise.
pub(super) fn restore_warning(config: &Config) -> Option<String> {
    let reason = match config.archive_empty_start {
        EmptyStart::Stop | EmptyStart::Allow => return None,
        _ if config.archive.is_none() => "no archive is set",
        _ if config.cluster.len() > 1 => "the cluster has several first members",
        _ if config.shard_of.is_some() => "this node belongs to a shard",
        EmptyStart::Restore => return None,
    };
    Some(format!(
        "archive-empty-start = restore will restore nothing, because {reason}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn load(flags: &[(&str, &str)]) -> Result<Config, String> {
        let flags = Vec::from_iter(flags.iter().map(|(key, text)| (*key, (*text).to_owned())));
        Config::load(None, |_| None, &flags).map_err(|error| error.to_string())
    }

    #[test]
    fn the_time_to_keep_is_read_as_people_type_it() {
        for (text, printed, hours) in [
            ("7d", "7d", Some(168)),
            ("36h", "36h", Some(36)),
            ("2w", "14d", Some(336)),
            ("1d 12h", "36h", Some(36)),
            ("Forever", "forever", None),
        ] {
            let config = load(&[("archive", "a"), ("archive-keep", text)]).expect("good");
            let keep_ms = config.uploader().expect("an archive").keep_ms;
            assert_eq!(keep_ms, hours.map(|hours| hours * 3_600_000), "{text}");
            let line = format!("archive-keep = \"{printed}\"");
            assert!(config.to_toml().contains(&line) && config.warnings().is_empty());
        }
        for text in ["7", "0", "0s", "-1d", "never", ""] {
            let line = load(&[("archive-keep", text)]).expect_err(text);
            assert!(
                line.ends_with("such as 36h, 7d or 2w, or forever"),
                "{line}"
            );
        }
        let minutes = load(&[("archive", "a"), ("archive-keep", "6m")]).expect("good");
        assert!(minutes.warnings()[0].contains("m means minutes"));
    }

    #[test]
    fn the_defaults_are_those_of_the_uploader() {
        assert!(Config::default().uploader().is_none());
        let uploader = load(&[("archive", "a")]).expect("good").uploader();
        let figures = |it: archive::Config| (it.lag_ms, it.keep_ms, it.log_bytes_max);
        assert_eq!(
            uploader.map(figures),
            Some(figures(archive::Config::default()))
        );
    }

    #[test]
    fn a_malformed_address_is_refused_without_its_secret() {
        for address in [
            "s3://",
            "s3:/bucket",
            "s3://key:hunter2@bucket/prefix",
            "s3://bucket/prefix?secret=hunter2",
            "https://key:hunter2@store.example/bucket",
        ] {
            let line = load(&[("archive", address)]).expect_err(address);
            assert!(line.starts_with("--archive: archive = "), "{line}");
            assert!(!line.contains("hunter2") && !line.contains('\n'), "{line}");
        }
    }

    #[test]
    fn a_directory_inside_the_data_directory_is_refused() {
        for (data_dir, archive, is_refused) in [
            ("data", "data", true),
            ("data", "./data/archive", true),
            ("/srv/q/", "file:///srv/q/archive", true),
            ("/srv/q", "/srv/other/../q/archive", true),
            ("/srv/q", "/srv/q/../archive", false),
            ("/srv/q", "/srv/q-archive", false),
        ] {
            let line = load(&[("data-dir", data_dir), ("archive", archive)]).err();
            let is_explained = line.map(|line| line.contains("is inside the data directory"));
            assert_eq!(is_explained, is_refused.then_some(true), "{archive}");
        }
    }
}
