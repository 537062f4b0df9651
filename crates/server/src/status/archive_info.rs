//! A node's view of the archive, as fields of INFO and parsed from them.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::config::Config;

/// The longest text that a report carries.
const TEXT_CHARS_MAX: usize = 600;

/// The settings that a node reports together with the archive's state.
#[derive(Debug)]
pub(super) struct ArchiveSettings {
    address: String,
    lag_target: Duration,
    log_bytes_max: u64,
}

/// The archive as one node sees it. A follower repeats the leader's last report.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ArchiveInfo {
    pub(super) address: String,
    /// One of starting, running, failing and no-uploader.
    pub(super) state: String,
    pub(crate) uploader: Option<u64>,
    pub(super) timeline: Option<String>,
    /// The ranges that can be restored, oldest first.
    pub(crate) ranges: Vec<TimeRange>,
    /// The age of the oldest applied entry that the archive lacks.
    pub(crate) lag_ms: u64,
    /// The setting `archive-lag`.
    pub(crate) lag_target_ms: u64,
    /// Bytes of log that the node holds back for the archive.
    pub(crate) held_bytes: u64,
    /// The setting `archive-log-max`.
    pub(super) held_bytes_max: u64,
    /// The newest range that cannot be restored.
    pub(crate) gap: Option<TimeRange>,
    /// The time and text of the last error. It stays after a recovery.
    pub(super) error: Option<(u64, String)>,
    pub(crate) upload_count: u64,
    pub(crate) uploaded_bytes: u64,
    pub(crate) deleted_count: u64,
    pub(crate) failure_count: u64,
}

/// A range of the log's time, in milliseconds since 1970.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct TimeRange {
    pub(crate) from_ms: u64,
    pub(crate) to_ms: u64,
}

impl ArchiveSettings {
    /// Returns `None` if the archive is off.
    pub(super) fn of(config: &Config) -> Option<ArchiveSettings> {
        Some(ArchiveSettings {
            address: one_line(&config.archive.as_ref()?.to_string()),
            lag_target: config.archive_lag,
            log_bytes_max: config.archive_log_max.0,
        })
    }

    /// Returns the fields of INFO that [`ArchiveInfo::parse`] reads.
    pub(super) fn fields(&self, status: &archive::Status) -> Vec<(String, String)> {
        let (error, counters) = (status.error.as_ref(), &status.counters);
        let ranges = status.spans.iter();
        let ranges = ranges.map(|span| format!("{}-{}", span.from.time_ms, span.to.time_ms));
        let gap = status.gap.as_ref();
        let texts = [
            ("address", Some(self.address.clone())),
            ("state", Some(status.state.as_str().to_owned())),
            ("timeline", status.timeline.map(|id| id.to_string())),
            ("restorable_ms", Some(Vec::from_iter(ranges).join(","))),
            (
                "gap_ms",
                gap.map(|it| format!("{}-{}", it.from_ms, it.to_ms)),
            ),
            ("last_error", error.map(|error| one_line(&error.text))),
        ];
        let numbers = [
            ("last_error_ms", error.map(|error| error.time_ms)),
            ("uploader", status.uploader.map(|node| node.0)),
            ("lag_ms", Some(status.lag_ms)),
            ("lag_target_ms", Some(self.lag_target.as_millis() as u64)),
            ("held_bytes", Some(status.held_bytes)),
            ("held_bytes_max", Some(self.log_bytes_max)),
            ("uploads", Some(counters.segments + counters.snapshots)),
            ("uploaded_bytes", Some(counters.bytes)),
            ("deleted_objects", Some(counters.deleted)),
            ("failures", Some(counters.failures)),
        ];
        let numbers = numbers.map(|(name, value)| (name, value.map(|it| it.to_string())));
        let all = texts.into_iter().chain(numbers);
        all.filter_map(|(name, value)| Some((format!("archive_{name}"), value?)))
            .collect()
    }
}

impl ArchiveInfo {
    /// Returns `None` if the node has no archive.
    pub(super) fn parse(fields: &BTreeMap<&str, &str>) -> Option<ArchiveInfo> {
        let text = |name: &str| fields.get(format!("archive_{name}").as_str()).copied();
        let number = |name: &str| text(name)?.parse::<u64>().ok();
        let count = |name: &str| number(name).unwrap_or(0);
        let ranges = text("restorable_ms")?.split(',');
        Some(ArchiveInfo {
            address: text("address")?.to_owned(),
            state: text("state")?.to_owned(),
            uploader: number("uploader"),
            timeline: text("timeline").map(str::to_owned),
            ranges: ranges.filter_map(TimeRange::parse).collect(),
            lag_ms: count("lag_ms"),
            lag_target_ms: count("lag_target_ms"),
            held_bytes: count("held_bytes"),
            held_bytes_max: count("held_bytes_max"),
            gap: text("gap_ms").and_then(TimeRange::parse),
            error: number("last_error_ms").zip(text("last_error").map(str::to_owned)),
            upload_count: count("uploads"),
            uploaded_bytes: count("uploaded_bytes"),
            deleted_count: count("deleted_objects"),
            failure_count: count("failures"),
        })
    }

    /// Returns true while the last request of some kind has failed.
    pub(crate) fn is_failing(&self) -> bool {
        self.state == archive::State::Failing.as_str()
    }
}

impl TimeRange {
    /// Parses `FROM-TO`.
    fn parse(text: &str) -> Option<TimeRange> {
        let (from, to) = text.split_once('-')?;
        Some(TimeRange {
            from_ms: from.parse().ok()?,
            to_ms: to.parse().ok()?,
        })
    }
}

/// Makes a text from a store or a peer fit for one line of INFO.
fn one_line(text: &str) -> String {
    let printable = text
        .chars()
        .map(|it| if it.is_control() { ' ' } else { it });
    printable.take(TEXT_CHARS_MAX).collect()
}
