//! Reads a day, a time of day and a zone, in any order.

use std::collections::BTreeSet;

use jiff::civil::{Date, DateTime, Time, Weekday};
use jiff::fmt::strtime;
use jiff::{Timestamp, ZonedDateTime};

use super::{UNKNOWN, regex, zone::Zone};

/// A time of day: hour, minute, second, fraction, and the half of the day. A sign before it would
/// make it an offset.
const CLOCK: &str =
    r"(?i)(?:^|[ t_:])(\d\d?)(?::(\d\d)(?::(\d\d)(?:[.,](\d+))?)?)?(?: ?([ap])\.?m\b\.?)?";

/// The forms of a date. A text that fits two of them must mean the same day in both.
const DATE_FORMATS: [&str; 14] = [
    "%Y-%m-%d", "%Y/%m/%d", "%Y%m%d", "%d.%m.%Y", "%d/%m/%Y", "%m/%d/%Y", "%d-%m-%Y", "%m-%d-%Y",
    "%d %b %Y", "%d %B %Y", "%b %d %Y", "%B %d %Y", "%d-%b-%Y", "%d/%b/%Y",
];

/// Returns the time, and the zone in which the text means it.
pub(super) fn parse(text: &str, now: &ZonedDateTime) -> Result<(Timestamp, String), String> {
    let (clock, rest) = match cut_clock(text) {
        Some((clock, rest)) => (Some(clock.ok_or(UNKNOWN)?), rest),
        None => cut_compact_clock(text),
    };
    let words = rest.split([' ', ',', '[', ']']);
    let words = words.filter(|word| !word.is_empty() && !word.eq_ignore_ascii_case("at"));
    let (day, zone): (Vec<&str>, Vec<&str>) = words.partition(|word| is_of_day(word));
    if clock.is_none() && day.is_empty() {
        return Err(UNKNOWN.to_owned());
    }
    Zone::parse(&zone.join(" ")).resolve(now, |today| {
        Ok(date(&day, today)?.to_datetime(clock.unwrap_or(Time::midnight())))
    })
}

/// Takes the time of day out of a text. The inner `None` is an impossible time.
fn cut_clock(text: &str) -> Option<(Option<Time>, String)> {
    let pattern = regex(CLOCK);
    let mut numbers = pattern.captures_iter(text);
    let groups = numbers.find(|it| it.get(2).is_some() || it.get(5).is_some())?;
    let group = |number, default| groups.get(number).map_or(default, |it| it.as_str());
    let clock = format!("{}:{}:{}", &groups[1], group(2, "00"), group(3, "00"));
    let clock = format!("{clock}.{}", group(4, "0"));
    let time = match groups.get(5) {
        Some(half) => Time::strptime("%I:%M:%S%.f %p", format!("{clock} {}m", half.as_str())),
        None => Time::strptime("%H:%M:%S%.f", clock),
    };
    let place = groups.get(0)?.range();
    let (before, after) = (&text[..place.start], &text[place.end..]);
    // A further digit is a slip, and no part of the date.
    let is_whole = !after.starts_with(|it: char| it.is_ascii_digit() || it == ':');
    Some((time.ok().filter(|_| is_whole), format!("{before} {after}")))
}

/// Takes a time of day without colons from behind a date of ISO 8601.
fn cut_compact_clock(text: &str) -> (Option<Time>, String) {
    let pattern = regex(r"^(\d{4}-?\d\d-?\d\d)([Tt ][\d.]+)?([-+ \[A-Za-z].*)?$");
    let cut = pattern.captures(text).and_then(|groups| {
        let group = |number| groups.get(number).map_or("", |it| it.as_str());
        let both: DateTime = format!("{}{}", group(1), group(2)).parse().ok()?;
        Some((Some(both.time()), format!("{} {}", both.date(), group(3))))
    });
    cut.unwrap_or_else(|| (None, text.to_owned()))
}

fn is_of_day(word: &str) -> bool {
    let is_month = ["%b", "%B"]
        .iter()
        .any(|it| strtime::parse(it, word).is_ok());
    word.starts_with(|it: char| it.is_ascii_digit())
        || ["today", "yesterday"].contains(&&*word.to_ascii_lowercase())
        || is_month
        || weekday(word).is_some()
}

fn weekday(word: &str) -> Option<Weekday> {
    let mut formats = ["%a", "%A"].into_iter();
    formats.find_map(|format| strtime::parse(format, word).ok()?.weekday())
}

/// Reads the words that name a day. Words that fit many days mean the latest, up to today.
fn date(words: &[&str], today: Date) -> Result<Date, String> {
    let (weekdays, words): (Vec<&str>, Vec<&str>) =
        words.iter().partition(|word| weekday(word).is_some());
    let is_on_weekday = |date: &Date| {
        weekdays
            .iter()
            .all(|it| weekday(it) == Some(date.weekday()))
    };
    let mut past = std::iter::successors(Some(today), |day| day.yesterday().ok());
    let text = words.join(" ").to_ascii_lowercase();
    let date = match text.as_str() {
        "" => past.take(7).find(is_on_weekday),
        "today" => Some(today),
        "yesterday" => past.nth(1),
        // The system's log has no year.
        _ if regex(r"^([a-z]+ \d\d?|\d\d? [a-z]+)$").is_match(&text) => {
            let years = [today.year(), today.year() - 1];
            let dates = years.iter().flat_map(|it| dates(&format!("{text} {it}")));
            dates.filter(|date| *date <= today).max()
        }
        _ => match Vec::from_iter(dates(&text))[..] {
            [one, other, ..] => {
                return Err(format!(
                    "{text} may be {one} or {other}; write one of these"
                ));
            }
            ref dates => dates.first().copied(),
        },
    };
    match date.ok_or(UNKNOWN)? {
        date if is_on_weekday(&date) => Ok(date),
        date => Err(format!(
            "{date} is a {}; check the date",
            date.strftime("%A")
        )),
    }
}

/// Returns all dates that a text may mean. A year needs four digits.
fn dates(text: &str) -> BTreeSet<Date> {
    // Without separators, only a full date shows where its parts end.
    let is_short = text.len() < 8;
    let dates = DATE_FORMATS
        .iter()
        .filter_map(|it| Date::strptime(it, text).ok());
    dates
        .filter(|date| date.year() >= 1000 && !is_short)
        .collect()
}
