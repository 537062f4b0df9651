//! The settings with which a node without data restores itself.

use super::value::Value;
use super::{Config, ConfigError, Problem};

/// The value of `restore-time`. It has a date and a zone, so it means the same on each node and at each start.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RestoreTime(pub String);

/// The value of `restore-before`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RestoreEntry(pub u64);

/// The value of `restore-timeline`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RestoreTimeline(pub u64);

impl Value for RestoreTime {
    fn parse(text: &str) -> Result<Self, String> {
        match text.trim().parse::<jiff::Timestamp>() {
            Ok(_) => Ok(RestoreTime(text.trim().to_owned())),
            Err(_) => Err(
                "not a time with a date and a zone: write it like 2025-06-01T12:30:00Z".to_owned(),
            ),
        }
    }

    fn print(&self) -> Option<String> {
        self.0.print()
    }
}

impl Value for RestoreEntry {
    fn parse(text: &str) -> Result<Self, String> {
        let index = <u64 as Value>::parse(text).map(RestoreEntry);
        index
            .map_err(|_| "not a position: write the entry that `quorate archive find` shows".into())
    }

    fn print(&self) -> Option<String> {
        self.0.print()
    }
}

impl Value for RestoreTimeline {
    fn parse(text: &str) -> Result<Self, String> {
        let number = u64::from_str_radix(text.trim(), 16).map(RestoreTimeline);
        number.map_err(|_| "not a timeline: write the id that `quorate archive list` shows".into())
    }

    fn print(&self) -> Option<String> {
        format!("{:016x}", self.0).print()
    }
}

/// Refuses two points, and shards that would archive into their source.
pub(super) fn check(config: &Config) -> Result<(), ConfigError> {
    let Some(from) = &config.restore_from else {
        return Ok(());
    };
    let (key, value, expected) = match (&config.restore_time, config.restore_before) {
        (Some(time), Some(_)) => (
            "restore-time",
            time.0.clone(),
            "restore-before is set too: keep one",
        ),
        // A shard reads the others' archives for its lent keys, and must not find their successors there.
        _ if config.restore_shard.is_some() && config.archive.as_ref() == Some(from) => (
            "archive",
            from.to_string(),
            "shards that restore themselves cannot archive into their source: choose a new prefix, or use \
             `quorate restore`",
        ),
        _ => return Ok(()),
    };
    Err(Problem::BadValue {
        key,
        value,
        origin: config.origin(key).clone(),
        expected: expected.to_owned(),
    }
    .into())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn load(line: &str) -> Result<Config, String> {
        let flags = line.split(' ').filter_map(|it| it.split_once('='));
        let flags = Vec::from_iter(flags.map(|(key, text)| (key, text.to_owned())));
        Config::load(None, |_| None, &flags).map_err(|error| error.to_string())
    }

    #[test]
    fn a_restore_has_one_source_and_one_point_that_never_moves() {
        let time = "restore-time=2025-06-01T12:30:00.5+02:00";
        let config = load(&format!(
            "restore-from=a archive=a {time} restore-timeline=ab"
        ));
        let printed = config.expect("good").to_toml();
        assert!(printed.contains("restore-timeline = \"00000000000000ab\""));
        for (line, reason) in [
            (time, "needs restore-from"),
            ("restore-from=a restore-time=14:30", "a date and a zone"),
            ("restore-from=a restore-time=2025-06-01T12:30", "a zone"),
            ("restore-from=a restore-before=0", "not a position"),
            (
                &format!("restore-from=a restore-before=7 {time}"),
                "keep one",
            ),
            ("restore-from=a archive=a restore-shard=2", "a new prefix"),
            ("restore-from=s3://key:hunter2@bucket", "(hidden)"),
        ] {
            let error = load(line).expect_err(line);
            assert!(error.contains(reason), "{error}");
        }
    }
}
