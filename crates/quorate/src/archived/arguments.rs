//! The flags that choose a point in an archive.

use archive::Point;
use clap::Args;
use raft::LogIndex;
use server::inspect::{self, time_text};
use shards::ShardId;

use crate::{failure::Failure, point::TypedPoint};

/// The log's length for a [`TypedPoint`]. Times have a flag of their own here, so a number after
/// `--before` is a position in a log of any length.
const ANY_INDEX: u64 = u64::MAX;

// A doc comment here would become part of the help.
#[derive(Debug, Default, Clone, Args)]
pub(crate) struct PointArguments {
    /// Take the archive's state at this time, with all older writes: 14:30 (today), 'yesterday 2:30 PM',
    /// '2025-06-01 14:30 UTC+2', '10 minutes ago', the output of `date`, a line of Redis's log, or seconds or
    /// milliseconds since 1970 [default: the latest state].
    #[arg(long, value_name = "TIME", value_parser = parse_time, conflicts_with = "before")]
    time: Option<TypedPoint>,
    /// Take the archive's state just before this entry of the log. `quorate archive find` shows the
    /// position of a write.
    #[arg(long, value_name = "POSITION", value_parser = parse_point)]
    before: Option<TypedPoint>,
    /// Choose among several timelines of the archive. `quorate archive list` shows them.
    #[arg(long, value_name = "ID", value_parser = parse_timeline)]
    timeline: Option<u64>,
    /// Take only this shard from the backup or the archive of a sharded cluster.
    #[arg(long, value_name = "N")]
    shard: Option<u32>,
}

impl PointArguments {
    /// Returns the point of the settings `restore-…`.
    pub(crate) fn of_settings(config: &server::Config) -> Result<PointArguments, Failure> {
        let time = config.restore_time.as_ref().map(|it| parse_time(&it.0));
        let before = config
            .restore_before
            .map(|it| parse_point(&it.0.to_string()));
        let refuse = |key| move |reason| Failure::usage(format!("{key}: {reason}"));
        Ok(PointArguments {
            time: time.transpose().map_err(refuse("restore-time"))?,
            before: before.transpose().map_err(refuse("restore-before"))?,
            timeline: config.restore_timeline.map(|it| it.0),
            shard: config.restore_shard,
        })
    }

    pub(crate) fn point(&self) -> Point {
        let typed = self.time.as_ref().or(self.before.as_ref());
        match typed.map(|it| it.point(ANY_INDEX)) {
            None => Point::Latest,
            Some(inspect::Point::Index(index)) => Point::Before(LogIndex(index)),
            Some(inspect::Point::TimeMs(time_ms)) => Point::TimeMs(time_ms),
        }
    }

    /// Says on standard error how the point was read.
    pub(crate) fn announce(&self) {
        for (flag, typed) in [("--time", &self.time), ("--before", &self.before)] {
            if let Some(typed) = typed {
                typed.announce(flag, ANY_INDEX);
            }
        }
    }

    pub(crate) fn timeline(&self) -> Option<u64> {
        self.timeline
    }

    pub(crate) fn shard(&self) -> Option<ShardId> {
        self.shard.map(ShardId)
    }

    /// Refuses a state that is not that of `--shard`. A cluster that is not sharded yet is shard 1.
    pub(crate) fn check_shard(&self, found: Option<ShardId>) -> Result<(), Failure> {
        match (self.shard(), found.unwrap_or(ShardId::FIRST)) {
            (Some(wanted), found) if wanted != found => Err(Failure::usage(format!(
                "this is the data of shard {found}, and not of shard {wanted}"
            ))),
            _ => Ok(()),
        }
    }

    /// Returns true if any flag is given that only an archive can meet.
    pub(crate) fn is_given(&self) -> bool {
        self.point() != Point::Latest || self.timeline.is_some()
    }
}

fn parse_timeline(text: &str) -> Result<u64, String> {
    u64::from_str_radix(text.trim(), 16).map_err(|_| {
        "a timeline has 16 hexadecimal digits, as `quorate archive list` shows them".to_owned()
    })
}

fn parse_time(text: &str) -> Result<TypedPoint, String> {
    let time = TypedPoint::parse(text)?.into_time().ok_or_else(|| {
        let number = text.trim();
        format!(
            "this number is no time; write --before {number} for a position, or --time @{number} \
             for seconds since 1970"
        )
    })?;
    in_past(time)
}

/// Parses a position or a time, as `quorate recover --before` does.
fn parse_point(text: &str) -> Result<TypedPoint, String> {
    in_past(TypedPoint::parse(text)?)
}

fn in_past(typed: TypedPoint) -> Result<TypedPoint, String> {
    let now_ms = u64::try_from(jiff::Timestamp::now().as_millisecond()).unwrap_or(0);
    match typed.point(ANY_INDEX) {
        inspect::Point::TimeMs(time_ms) if time_ms > now_ms => Err(format!(
            "this means {}, which is in the future; add 'yesterday', the date or the time zone",
            time_text(time_ms)
        )),
        _ => Ok(typed),
    }
}
