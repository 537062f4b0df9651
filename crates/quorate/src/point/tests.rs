use jiff::tz::TimeZone;

use super::*;

/// Parses a text at 23:30 UTC on Sunday, 1 June 2025, where the clocks of Berlin apply.
fn typed(text: &str) -> Result<TypedPoint, String> {
    let zone = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").expect("a rule");
    let now: Timestamp = "2025-06-01T23:30:00Z".parse().expect("a time");
    TypedPoint::parse_at(text, &now.to_zoned_datetime(zone))
}

/// Asserts the points of texts in a short log, and names all that differ.
#[track_caller]
fn assert_points<'a>(cases: impl IntoIterator<Item = (&'a str, &'a str)>) {
    let wrong = cases.into_iter().filter_map(|(text, expected)| {
        let found = typed(text).map(|it| it.point(0).to_string());
        (found.as_deref() != Ok(expected)).then(|| format!("{text}: {found:?}"))
    });
    let wrong = Vec::from_iter(wrong);
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn one_moment_has_many_spellings() {
    let spellings = [
        "2025-06-01T14:30:05+02:00",
        "2025-06-01 14:30:05 +0200",
        "2025-06-01 7:30:05 -05:00",
        "2025-06-01 18:00:05 UTC+5:30",
        "2025-06-01 14:30:05 utc +2",
        "2025-06-01 9:30:05 GMT\u{2212}3",
        "2025-06-01 14:30:05.000 +0200 CEST",
        "2025-06-01T143005",
        "20250601T123005Z",
        "2025/06/01 14:30:05,000",
        "1.6.2025, 14:30:05",
        "June 1, 2025 at 2:30:05\u{202f}p.m.",
        "Sun Jun  1 12:30:05 UTC 2025",
        "Sun Jun  1 02:30:05 PM CEST 2025",
        "Sun 01 Jun 2025 12:30:05 PM UTC",
        "Sun Jun  1 15:30:05 +03 2025",
        "Sun, 01 Jun 2025 14:30:05 +0200",
        "Sun Jun 01 2025 14:30:05 GMT+0200 (Central European Summer Time)",
        "[01/Jun/2025:12:30:05 +0000]",
        "Jun  1 14:30:05",
        "Yesterday 14:30:05",
        "2:30:05pm yesterday",
        "sunday 14:30:05",
        "today 12:30:05Z",
        "01 Jun 2025 14:30:05.000",
        "01 Jun 2025 14:30:05.000 * DB saved on disk",
        "812:M 01 Jun 2025 14:30:05.000 # Connection with replica 10.0.0.2:6379 lost.",
        "redis-1  | 1:S 2025-06-01T14:30:05.000+02:00 * Ready - at last",
        "1:M 1748781005000 * Ready",
        "pid=1 role=primary timestamp=\"01 Jun 2025 14:30:05.000\" level=notice",
        "2025-06-01T12:30:05.000000Z  INFO became the leader",
        "1748781005.000000 [0 127.0.0.1:60866] \"flushall\"",
        "1748781005",
        "1748781005000",
        "1748781005000-3",
        "@1748781005",
        "@1748781005000000",
        "@1748781005000000000\r\n",
    ];
    assert_points(spellings.map(|text| (text, "2025-06-01T12:30:05.000Z")));
}

#[test]
fn missing_parts_come_from_the_present() {
    assert_points([
        ("4711", "entry 4711"),
        ("9999999999", "entry 9999999999"),
        ("2025-06-01 9:30", "2025-06-01T07:30:00.000Z"),
        ("2025-06-01 14", "2025-06-01T12:00:00.000Z"),
        ("2025-06-01 2 PM", "2025-06-01T12:00:00.000Z"),
        ("2025-06-01 12:10 AM", "2025-05-31T22:10:00.000Z"),
        ("2025-01-01T14:30:05.5", "2025-01-01T13:30:05.500Z"),
        ("2025-06-01", "2025-05-31T22:00:00.000Z"),
        ("2025-06-01 UTC", "2025-06-01T00:00:00.000Z"),
        ("2025-06-01 -02:00", "2025-06-01T02:00:00.000Z"),
        ("13/05/2025", "2025-05-12T22:00:00.000Z"),
        ("5/13/2025", "2025-05-12T22:00:00.000Z"),
        ("Dec 31 23:00", "2024-12-31T22:00:00.000Z"),
        ("yesterday", "2025-05-31T22:00:00.000Z"),
        ("yesterday 14:30 UTC", "2025-05-31T14:30:00.000Z"),
        ("1:15", "2025-06-01T23:15:00.000Z"),
        ("18:15-05:00", "2025-06-01T23:15:00.000Z"),
        ("2025-10-26 02:30 CEST", "2025-10-26T00:30:00.000Z"),
        ("2025-10-26 02:30 CET", "2025-10-26T01:30:00.000Z"),
        ("now", "2025-06-01T23:30:00.000Z"),
        ("10 Minutes ago", "2025-06-01T23:20:00.000Z"),
        ("an hour ago", "2025-06-01T22:30:00.000Z"),
        ("1d 2h ago", "2025-05-31T21:30:00.000Z"),
        ("@1748781005.12", "2025-06-01T12:30:05.120Z"),
        ("@1748781005123", "2025-06-01T12:30:05.123Z"),
        ("@60", "1970-01-01T00:01:00.000Z"),
    ]);
    for text in [
        "2025-06-01 21:30 Asia/Tokyo",
        "2025-06-01T21:30[Asia/Tokyo]",
        "Sun Jun  1 05:30:00 PDT 2025",
    ] {
        match TimeZone::get("Asia/Tokyo") {
            Ok(_) => assert_points([(text, "2025-06-01T12:30:00.000Z")]),
            Err(_) => assert!(typed(text).is_err(), "the machine has no list of zones"),
        }
    }
}

#[test]
fn every_assumption_is_stated() {
    for (text, last_index, expected) in [
        ("4711", 0, None),
        ("2025-06-01T12:30:05.123Z", 0, None),
        ("1:15", 0, Some("(in the zone of this machine, UTC+02:00)")),
        ("1:15 UTC-2", 0, Some("(in UTC-02:00)")),
        ("1:15 CEST", 0, Some("(CEST is UTC+02:00)")),
        ("1748781005123", u64::MAX, Some("(milliseconds since 1970)")),
        ("1748781005", 4711, Some("Z (seconds since 1970, because")),
        ("1748781005", 1_748_000_000, Some("a position; write @")),
    ] {
        let reading = typed(text).expect(text).reading(last_index);
        let is_stated = reading.as_deref().zip(expected);
        let is_stated = is_stated.is_some_and(|(found, part)| found.contains(part));
        assert!(is_stated || reading.as_deref() == expected, "{reading:?}");
    }
}

#[test]
fn a_doubtful_time_is_refused() {
    for (text, reason) in [
        ("", "not a position"),
        ("99999999999999999999", "not a position"),
        ("4711\n4720", "several lines"),
        ("-5", "neither"),
        ("10m", "neither"),
        ("10 minutes", "neither"),
        ("25:00", "neither"),
        ("14:30 PM", "neither"),
        ("14:305", "neither"),
        ("14:30:5", "neither"),
        ("14:30 15:30", "neither"),
        ("2025-02-30 10:00", "neither"),
        ("25-06-01 10:00", "neither"),
        ("01 Jun 25 10:00", "neither"),
        ("Jun 2025", "neither"),
        ("2025111 10:00", "neither"),
        ("é2025-06-é", "neither"),
        ("1969-12-31T00:00:00Z", "before 1970"),
        ("01/06/2025 10:00", "may be 2025-01-06 or 2025-06-01"),
        ("Mon Jun 1 10:00 2025", "2025-06-01 is a Sunday"),
        ("14:30 CET", "zone CET"),
        ("14:30 PST", "zone PST"),
        ("14:30 CST", "zone CST"),
        ("14:30 IST", "zone IST"),
        ("14:30 +2 days", "zone +2 days"),
        ("2025-10-26 02:30", "repeats or skips"),
        ("2025-03-30 02:30", "repeats or skips"),
        ("2025-03-30 02:30 CEST", "zone CEST"),
    ] {
        let refused = typed(text).expect_err(text);
        assert!(refused.contains(reason), "{text}: {refused}");
    }
}
