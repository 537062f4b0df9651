//! Parses a point in the log: a position, or a time as people type it.

use jiff::civil::{Date, DateTime, Time};
use jiff::tz::TimeZone;
use jiff::{Span, Timestamp, ZonedDateTime};
use server::inspect::Point;

/// The forms of a point, for the help of a command.
pub(crate) const HELP: &str = "A POINT is the position of a log entry, such as 4711, or a time: \
    14:30 (today), '2025-06-01 14:30:05', '2025-06-01 14:30 Europe/Berlin', 2025-06-01T12:30:05Z, \
    '14:30 +02:00', '10 minutes ago' or @1748781005. A time without a zone is local.";

pub(crate) fn parse(text: &str) -> Result<Point, String> {
    parse_at(text.trim(), &ZonedDateTime::now())
}

fn parse_at(text: &str, now: &ZonedDateTime) -> Result<Point, String> {
    if text.bytes().all(|byte| byte.is_ascii_digit()) {
        let index = text.parse().map_err(|_| "not a position in a log")?;
        return Ok(Point::Index(index));
    }
    let time_ms = timestamp(text, now)?.as_millisecond();
    let time_ms = u64::try_from(time_ms).map_err(|_| "the time is before 1970")?;
    Ok(Point::TimeMs(time_ms))
}

fn timestamp(text: &str, now: &ZonedDateTime) -> Result<Timestamp, String> {
    let unknown = || {
        "neither a position such as 4711 nor a time such as '2025-06-01 14:30', '14:30 UTC' or \
         '10 minutes ago'"
            .to_owned()
    };
    if let Some(seconds) = text.strip_prefix('@') {
        let seconds = seconds.parse().map_err(|_| unknown())?;
        return Timestamp::from_second(seconds).map_err(|_| unknown());
    }
    if text.ends_with(" ago") {
        let span: Span = text.parse().map_err(|_| unknown())?;
        let then = now.checked_add(span).map_err(|_| unknown())?;
        return Ok(then.timestamp());
    }
    if let Ok(exact) = text.parse() {
        return Ok(exact);
    }
    let (clock, zone) = split_zone(text);
    let today = |zone: &TimeZone| now.with_time_zone(zone.clone()).date();
    let on_day: Box<dyn Fn(&TimeZone) -> DateTime> = match (clock.parse(), time_of_day(clock)) {
        (Ok(datetime), _) => Box::new(move |_| datetime),
        (_, Some(time)) => Box::new(move |zone| today(zone).to_datetime(time)),
        _ => return Err(unknown()),
    };
    let zone = match zone {
        "" => now.time_zone().clone(),
        name => time_zone(name).ok_or_else(|| {
            format!("unknown time zone {name}; give UTC, an offset such as +02:00, or a name such as Europe/Berlin")
        })?,
    };
    let time = zone.to_ambiguous_timestamp(on_day(&zone)).unambiguous();
    time.map_err(|_| {
        "a daylight saving change repeats or skips this time; add its offset, such as +02:00".into()
    })
}

/// Splits a text after its date and time of day.
fn split_zone(text: &str) -> (&str, &str) {
    let has_date = text.get(..10).is_some_and(|it| it.parse::<Date>().is_ok());
    let mut end = if has_date { 10 } else { 0 };
    let rest = &text.as_bytes()[end..];
    if let [b'T' | b't' | b' ', b'0'..=b'9', ..] = rest {
        end += 1;
    }
    let is_clock = |byte: &u8| byte.is_ascii_digit() || b":.".contains(byte);
    end += text.bytes().skip(end).take_while(is_clock).count();
    (&text[..end], text[end..].trim().trim_matches(['[', ']']))
}

fn time_of_day(clock: &str) -> Option<Time> {
    // The hour may have one digit.
    let padding = "0".repeat(2_usize.checked_sub(clock.find(':')?)?);
    format!("{padding}{clock}").parse().ok()
}

fn time_zone(name: &str) -> Option<TimeZone> {
    if ["z", "utc", "gmt"].contains(&&*name.to_ascii_lowercase()) {
        return Some(TimeZone::UTC);
    }
    if name.starts_with(['+', '-']) {
        let parser = jiff::fmt::temporal::DateTimeParser::new();
        return parser.parse_time_zone(name).ok();
    }
    // Abbreviations such as CST name several zones, and CET in the database has summer time.
    TimeZone::get(name).ok().filter(|_| name.contains('/'))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parses a text at 23:30 UTC on 1 June 2025, where the clocks of Berlin apply.
    fn parsed(text: &str) -> Result<String, String> {
        let zone = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").expect("a rule");
        let now: Timestamp = "2025-06-01T23:30:00Z".parse().expect("a time");
        parse_at(text, &now.to_zoned_datetime(zone)).map(|point| point.to_string())
    }

    #[test]
    fn positions_and_times_are_read_as_people_type_them() {
        for (text, expected) in [
            ("4711", "entry 4711"),
            ("2025-06-01T12:30:05.123Z", "2025-06-01T12:30:05.123Z"),
            ("2025-06-01T14:30:05+02:00", "2025-06-01T12:30:05.000Z"),
            ("2025-06-01 14:30:05 +0200", "2025-06-01T12:30:05.000Z"),
            ("2025-06-01 07:30 -05:00", "2025-06-01T12:30:00.000Z"),
            ("2025-06-01 12:30 utc", "2025-06-01T12:30:00.000Z"),
            ("2025-06-01 14:30", "2025-06-01T12:30:00.000Z"),
            ("2025-01-01T14:30:05.5", "2025-01-01T13:30:05.500Z"),
            ("2025-06-01", "2025-05-31T22:00:00.000Z"),
            ("2025-06-01 UTC", "2025-06-01T00:00:00.000Z"),
            ("1:15", "2025-06-01T23:15:00.000Z"),
            ("23:15:07 UTC", "2025-06-01T23:15:07.000Z"),
            ("18:15-05:00", "2025-06-01T23:15:00.000Z"),
            ("10 minutes ago", "2025-06-01T23:20:00.000Z"),
            ("1d 2h ago", "2025-05-31T21:30:00.000Z"),
            ("@1748781005", "2025-06-01T12:30:05.000Z"),
        ] {
            assert_eq!(parsed(text).as_deref(), Ok(expected), "{text}");
        }
        let named = parsed("2025-06-01 21:30 Asia/Tokyo");
        match TimeZone::get("Asia/Tokyo") {
            Ok(_) => assert_eq!(named.as_deref(), Ok("2025-06-01T12:30:00.000Z")),
            Err(_) => assert!(named.is_err(), "the machine has no list of zones"),
        }
    }

    #[test]
    fn a_doubtful_time_is_refused() {
        for (text, reason) in [
            ("", "not a position"),
            ("99999999999999999999", "not a position"),
            ("-5", "neither"),
            ("10m", "neither"),
            ("25:00", "neither"),
            ("2025-02-30 10:00", "neither"),
            ("é2025-06-é", "neither"),
            ("1969-12-31T00:00:00Z", "before 1970"),
            ("14:30 CET", "unknown time zone CET"),
            ("2:30 pm", "unknown time zone pm"),
            ("2025-10-26 02:30", "repeats or skips"),
            ("2025-03-30 02:30", "repeats or skips"),
        ] {
            let refused = parsed(text).expect_err(text);
            assert!(refused.contains(reason), "{text}: {refused}");
        }
    }
}
