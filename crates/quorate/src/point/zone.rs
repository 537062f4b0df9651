//! Reads a time zone, and finds the moment at which its clocks show a time.

use jiff::civil::{Date, DateTime};
use jiff::tz::{Offset, TimeZone};
use jiff::{Timestamp, ZonedDateTime};

use super::regex;

const REMEDY: &str = "give UTC, an offset such as +02:00, or a name such as Europe/Berlin";

/// Zones whose abbreviations have only one common meaning. CST, IST and BST have several.
const ZONES_WITH_KNOWN_ABBREVIATIONS: [&str; 12] = [
    "America/Denver",
    "America/Los_Angeles",
    "America/New_York",
    "Asia/Hong_Kong",
    "Asia/Seoul",
    "Asia/Tokyo",
    "Australia/Sydney",
    "Europe/Athens",
    "Europe/Berlin",
    "Europe/Lisbon",
    "Europe/Moscow",
    "Pacific/Auckland",
];

/// The zone of a typed time.
pub(super) enum Zone {
    Local,
    Given(TimeZone),
    /// Any other text. As an abbreviation, it counts only while a zone uses it: people also say CET
    /// for the summer time of that zone.
    Other(String),
}

impl Zone {
    pub(super) fn parse(text: &str) -> Zone {
        if text.is_empty() {
            return Zone::Local;
        }
        // The database also has zones such as CET, with summer time.
        let named = || TimeZone::get(text).ok().filter(|_| text.contains('/'));
        let zone = offset(text).map(TimeZone::fixed).or_else(named);
        zone.map_or_else(|| Zone::Other(text.to_owned()), Zone::Given)
    }

    /// Returns the moment, and a description of the zone. `clock` gets the present day in the zone.
    pub(super) fn resolve(
        &self,
        now: &ZonedDateTime,
        clock: impl Fn(Date) -> Result<DateTime, String>,
    ) -> Result<(Timestamp, String), String> {
        let clock_in = |zone: &TimeZone| clock(now.with_time_zone(zone.clone()).date());
        let (zone, name) = match self {
            Zone::Local => (now.time_zone(), "the zone of this machine, "),
            Zone::Given(zone) => (zone, ""),
            Zone::Other(name) => {
                let known = ZONES_WITH_KNOWN_ABBREVIATIONS.iter();
                let known = known.filter_map(|name| TimeZone::get(name).ok());
                for zone in std::iter::once(now.time_zone().clone()).chain(known) {
                    if let Some(time) = with_abbreviation(&zone, clock_in(&zone)?, name) {
                        return Ok((time, format!("{name} is {}", offset_text(&zone, time))));
                    }
                }
                return Err(format!(
                    "the time zone {name} is unknown, has several meanings, or is not in use on \
                     that day; {REMEDY}"
                ));
            }
        };
        let time = zone.to_ambiguous_timestamp(clock_in(zone)?).unambiguous();
        let time = time.map_err(|_| {
            "a daylight saving change repeats or skips this time; add its offset, such as +02:00"
        })?;
        Ok((time, format!("in {name}{}", offset_text(zone, time))))
    }
}

/// Reads `UTC`, `+02:00`, `+0200` or `UTC+2`. A plus is east of Greenwich, unlike in the variable TZ.
fn offset(text: &str) -> Option<Offset> {
    // Go and JavaScript add a name to the offset.
    let text = regex(r"(\d{4}) (?:[A-Z]{3,5}|\(.*\))$").replace(text, "$1");
    let pattern = r"(?i)^(?:z|utc|gmt)? ?(?:([+-])(\d\d?)(?::?([0-5]\d))?)?$";
    let groups = regex(pattern).captures(&text)?;
    let number = |group| {
        groups
            .get(group)
            .map_or(Some(0), |it| it.as_str().parse().ok())
    };
    let (hours, minutes): (i32, i32) = (number(2)?, number(3)?);
    let is_west = groups.get(1).is_some_and(|sign| sign.as_str() == "-");
    let seconds = (hours * 60 + minutes) * if is_west { -60 } else { 60 };
    Offset::from_seconds(seconds).ok()
}

/// Returns the moment at which a zone shows this time with this abbreviation.
fn with_abbreviation(zone: &TimeZone, clock: DateTime, name: &str) -> Option<Timestamp> {
    let times = || zone.to_ambiguous_timestamp(clock);
    let mut times = [times().earlier(), times().later()].into_iter().flatten();
    times.find(|time| {
        let about = zone.to_offset_info(*time);
        zone.to_datetime(*time) == clock && about.abbreviation().eq_ignore_ascii_case(name)
    })
}

fn offset_text(zone: &TimeZone, time: Timestamp) -> String {
    let time = time.to_zoned_datetime(zone.clone());
    time.strftime("UTC%:z").to_string()
}
