//! Parses a point in the log: a position, or a time as people have it at hand.
//!
//! A text with two meanings is refused, or the tool says which one it took. Parsers of GNU's date
//! syntax choose in silence, for `01/06/2025` and for `CST`. So we only cut a text into its pieces,
//! and jiff reads each piece by an exact format.

mod calendar;
#[cfg(test)]
mod tests;
mod zone;

use std::ops::Range;

use jiff::{Span, Timestamp, ZonedDateTime};
use regex_lite::Regex;
use server::inspect::Point;

/// The forms of a point, for the help of a command.
pub(crate) const HELP: &str = "A POINT is the position of a log entry, such as 4711, or a time: \
    14:30 (today), 'yesterday 2:30 PM', '2025-06-01 14:30:05', '2025-06-01 14:30 Europe/Berlin', \
    '14:30 UTC+2', '10 minutes ago', the output of `date`, a line of Redis's log, or seconds or \
    milliseconds since 1970, such as @1748781005. A time without a zone is local.";

const UNKNOWN: &str = "neither a position such as 4711 nor a time such as '2025-06-01 14:30', \
    'yesterday 14:30 UTC' or '10 minutes ago'";

/// The seconds since 1970 for which a number without `@` may stand: the years 2017 to 2099.
const LIKELY_SECONDS: Range<i64> = 1_500_000_000..4_102_444_800;
/// The position from which a log is long enough for such a number to be one of its positions.
const LONG_LOG_INDEX: u64 = 1_000_000_000;

/// Lines of logs, each with a group for its time.
const LOG_LINES: [&str; 5] = [
    // Redis and Valkey, also behind the prefix of a container or of the journal.
    r"(?:^| )\d+:[MSCX] (.+?)(?: [-.*#](?: .*)?)?$",
    // The same without the process and its role.
    r"^(\d\d \w{3} \d{4} [\d:.]+) [-.*#](?: |$)",
    // Logs in logfmt and JSON.
    r#"\btimestamp"?[=:] ?"([^"]+)""#,
    // The log of a node.
    r"^(\d{4}-\S+Z) (?:ERROR|WARN|INFO|DEBUG|TRACE)\b",
    // MONITOR.
    r"^(\d+\.\d{6}) \[",
];

/// A point as somebody has typed it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct TypedPoint {
    text: String,
    meaning: Meaning,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Meaning {
    /// A text that nobody can understand in another way.
    Exact(Point),
    /// A time, and the assumption under which the text means it.
    Time { time_ms: u64, basis: String },
    /// A position in a long log, and otherwise seconds since 1970.
    PositionOrSeconds(u64),
}

impl TypedPoint {
    pub(crate) fn parse(text: &str) -> Result<TypedPoint, String> {
        TypedPoint::parse_at(text, &ZonedDateTime::now())
    }

    /// Returns the point for a flag that takes only times. `None` is a position.
    pub(crate) fn into_time(mut self) -> Option<TypedPoint> {
        match self.meaning {
            Meaning::Exact(Point::Index(_)) => return None,
            Meaning::PositionOrSeconds(seconds) => {
                let (time_ms, basis) = (seconds * 1000, "seconds since 1970".to_owned());
                self.meaning = Meaning::Time { time_ms, basis };
            }
            _ => {}
        }
        Some(self)
    }

    /// Returns the point in a log that reaches about to an index.
    pub(crate) fn point(&self, last_index: u64) -> Point {
        match self.meaning {
            Meaning::Exact(point) => point,
            Meaning::Time { time_ms, .. } => Point::TimeMs(time_ms),
            Meaning::PositionOrSeconds(index) if last_index >= LONG_LOG_INDEX => {
                Point::Index(index)
            }
            Meaning::PositionOrSeconds(seconds) => Point::TimeMs(seconds * 1000),
        }
    }

    /// Returns [the point](Self::point), and says on standard error how the value of `flag` was read.
    pub(crate) fn announce(&self, flag: &str, last_index: u64) -> Point {
        if let Some(reading) = self.reading(last_index) {
            eprintln!("note: {flag} '{}' is read as {reading}", self.text);
        }
        self.point(last_index)
    }

    fn reading(&self, last_index: u64) -> Option<String> {
        let point = self.point(last_index);
        Some(match (&self.meaning, point) {
            (Meaning::Exact(_), _) => return None,
            (Meaning::Time { basis, .. }, _) => format!("{point} ({basis})"),
            (_, Point::Index(number)) => {
                format!("a position; write @{number} for seconds since 1970")
            }
            (_, Point::TimeMs(_)) => {
                format!("{point} (seconds since 1970, because the log has no such position)")
            }
        })
    }

    fn parse_at(text: &str, now: &ZonedDateTime) -> Result<TypedPoint, String> {
        if text.trim().contains('\n') {
            return Err("it has several lines; choose one, as `head -n 1` does".to_owned());
        }
        // Some systems print a narrow space before PM, and a long minus in an offset.
        let line = Vec::from_iter(text.split_whitespace()).join(" ");
        let line = line.replace('\u{2212}', "-");
        let of_log = LOG_LINES.iter().find_map(|it| regex(it).captures(&line));
        let text = of_log.map_or_else(|| line.clone(), |groups| groups[1].to_owned());
        let meaning = meaning(&text, now)?;
        Ok(TypedPoint { text, meaning })
    }
}

fn meaning(text: &str, now: &ZonedDateTime) -> Result<Meaning, String> {
    let is_number = text.bytes().all(|byte| byte.is_ascii_digit());
    let (time, basis) = match since_1970(text) {
        Some((time, _)) if text.parse() == Ok(time.as_second()) => {
            return Ok(Meaning::PositionOrSeconds(time.as_second().unsigned_abs()));
        }
        Some((time, unit)) => (time, format!("{unit} since 1970")),
        None if is_number => {
            let index = text.parse().map_err(|_| "not a position in a log")?;
            return Ok(Meaning::Exact(Point::Index(index)));
        }
        None => match (text.parse(), text.to_ascii_lowercase()) {
            (Ok(exact), _) => return Ok(Meaning::Exact(Point::TimeMs(milliseconds(exact)?))),
            (_, lower) if lower == "now" || lower.ends_with(" ago") => {
                let time = ago(&lower, now).ok_or(UNKNOWN)?;
                (time, "by the clock of this machine".to_owned())
            }
            _ => calendar::parse(text, now)?,
        },
    };
    let time_ms = milliseconds(time)?;
    Ok(Meaning::Time { time_ms, basis })
}

/// Reads a count since 1970, or the id of a stream's entry. The number of digits gives the unit.
fn since_1970(text: &str) -> Option<(Timestamp, &'static str)> {
    let groups = regex(r"^(@)?(?:(\d{1,19})(?:\.(\d{1,9}))?|(\d{13})-\d+)$").captures(text)?;
    let whole = groups.get(2).or(groups.get(4))?.as_str();
    let (unit, unit_digits) = match whole.len() {
        ..=11 => ("seconds", 9),
        12..=14 => ("milliseconds", 6),
        15..=17 => ("microseconds", 3),
        _ => ("nanoseconds", 0),
    };
    let fraction = groups.get(3).map_or("", |it| it.as_str());
    let nanoseconds = format!("{whole}{fraction:0<unit_digits$.unit_digits$}");
    let time = Timestamp::from_nanosecond(nanoseconds.parse().ok()?).ok()?;
    let is_time = groups.get(1).is_some() || LIKELY_SECONDS.contains(&time.as_second());
    is_time.then_some((time, unit))
}

fn ago(text: &str, now: &ZonedDateTime) -> Option<Timestamp> {
    let span = match text {
        "now" => Span::new(),
        _ => regex("^an? ").replace(text, "1 ").parse().ok()?,
    };
    Some(now.checked_add(span).ok()?.timestamp())
}

fn milliseconds(time: Timestamp) -> Result<u64, &'static str> {
    u64::try_from(time.as_millisecond()).map_err(|_| "the time is before 1970")
}

fn regex(pattern: &str) -> Regex {
    Regex::new(pattern).expect("a pattern of this module")
}
