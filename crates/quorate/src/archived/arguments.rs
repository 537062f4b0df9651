//! The flags that choose a point in an archive.

use archive::Point;
use clap::Args;
use raft::LogIndex;
use server::inspect::{self, time_text};
use shards::ShardId;

use crate::{failure::Failure, point};

// A doc comment here would become part of the help.
#[derive(Debug, Default, Clone, Copy, Args)]
pub(crate) struct PointArguments {
    /// Take the archive's state at this time, with all older writes: 14:30 (today), '2025-06-01 14:30:05',
    /// '14:30 UTC', '2025-06-01 14:30 Europe/Berlin' or '10 minutes ago' [default: the latest state].
    #[arg(long, value_name = "TIME", value_parser = parse_time, conflicts_with = "before")]
    time: Option<Point>,
    /// Take the archive's state just before this entry of the log. `quorate archive find` shows the
    /// position of a write.
    #[arg(long, value_name = "POSITION", value_parser = parse_point)]
    before: Option<Point>,
    /// Choose among several timelines of the archive. `quorate archive list` shows them.
    #[arg(long, value_name = "ID", value_parser = parse_timeline)]
    timeline: Option<u64>,
    /// Take only this shard from the backup or the archive of a sharded cluster.
    #[arg(long, value_name = "N")]
    shard: Option<u32>,
}

impl PointArguments {
    pub(crate) fn point(&self) -> Point {
        self.time.or(self.before).unwrap_or(Point::Latest)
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

fn parse_time(text: &str) -> Result<Point, String> {
    match parse_point(text)? {
        Point::Before(number) => Err(format!(
            "a number is no time; write --before {number} for a position, or --time @{number} for \
             seconds since 1970"
        )),
        time => Ok(time),
    }
}

/// Parses a position or a time, as `quorate recover --before` does.
fn parse_point(text: &str) -> Result<Point, String> {
    let point = point::parse(text)?;
    let now_ms = u64::try_from(jiff::Timestamp::now().as_millisecond()).unwrap_or(0);
    match point {
        inspect::Point::Index(index) => Ok(Point::Before(LogIndex(index))),
        inspect::Point::TimeMs(time_ms) if time_ms <= now_ms => Ok(Point::TimeMs(time_ms)),
        inspect::Point::TimeMs(time_ms) => Err(format!(
            "this means {}, which is in the future; add the date or the time zone",
            time_text(time_ms)
        )),
    }
}
