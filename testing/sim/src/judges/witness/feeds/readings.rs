//! Compares the followers' reads with the model's feeds.

use std::collections::BTreeMap;
use std::ops::Range;

use kv::Skew;
use rdb::{Completeness, Decoder, Element, Malformed};

use crate::clients::feeds::{Id, Reading, Way};
use crate::history::Position;
use crate::judges::Violation;
use crate::judges::witness::feeds::feed::{Change, Entry, Feed};
use crate::judges::witness::feeds::{Feeds, PROPERTY};
use crate::judges::witness::keyspace::{Flush, Image, Value};
use crate::judges::witness::operations::Moment;
use crate::judges::witness::violation;
use crate::report::FeedCounts;

impl Feeds {
    /// Checks that each follower got each entry once and in order, and missed only trimmed ones.
    pub(in crate::judges::witness) fn check(
        &self,
        readings: &[Reading],
    ) -> Result<FeedCounts, Violation> {
        let mut counts = FeedCounts::default();
        for reading in readings {
            self.check_reading(reading).map_err(|what| {
                let (process, feed, after) = (reading.process, &reading.feed, reading.after);
                let (way, index) = (reading.way, reading.position.map_or(0, |it| it.index));
                let read = format!("client {process} read {feed} after number {after} ({way:?})");
                violation(PROPERTY, format!("{read} at entry {index}: {what}"))
            })?;
            let mut whole = reading.entries.iter().filter(|(_, it)| !it.is_empty());
            counts.entries += whole.clone().count() as u64;
            let has_gap = whole.next().is_some_and(|(id, _)| id.1 > reading.after + 1);
            counts.gaps += u64::from(has_gap && reading.way != Way::New);
        }
        Ok(counts)
    }

    fn check_reading(&self, reading: &Reading) -> Result<(), String> {
        let mut position = reading.position.ok_or("the reply has no log position")?;
        let name = reading.feed.as_bytes();
        let feed = self.feeds.iter().find(|feed| feed.is_named(name));
        let feed = feed.ok_or("the log has not created that feed")?;
        if reading.way == Way::Blocking && reading.entries.is_empty() {
            // A wait may time out while its node is in the middle of an entry.
            position = Position {
                index: position.index.saturating_sub(1),
                order: Moment::AFTER_ENTRY,
            };
        }
        for (id, fields) in reading.entries.iter().filter(|(_, it)| !it.is_empty()) {
            check_entry(feed, &self.skews, *id, fields)
                .map_err(|what| format!("number {} {what}", id.1))?;
        }
        check_numbers(reading, feed.held_at(position).unwrap_or(1..1))
    }
}

/// Checks the numbers of a reading's entries. The feed held those of `held` at that moment.
fn check_numbers(reading: &Reading, held: Range<u64>) -> Result<(), String> {
    let all: Vec<u64> = reading.entries.iter().map(|(id, _)| id.1).collect();
    let whole = reading.entries.iter().filter(|(_, it)| !it.is_empty());
    let whole: Vec<u64> = whole.map(|(id, _)| id.1).collect();
    let (next, count) = (reading.after + 1, reading.count as usize);
    let unread = held.start.max(next)..held.end;
    let expected: Vec<u64> = match reading.way {
        Way::Plain | Way::Blocking => unread.take(count).collect(),
        // A lost reply may have taken earlier entries, so the follower asks for those after a gap.
        Way::New => (next.max(all.first().copied().unwrap_or(0))..held.end)
            .take(all.len())
            .collect(),
        Way::Pending => unread.filter(|it| Some(it) <= all.last()).collect(),
    };
    let is_in_order =
        all.is_sorted_by(|one, other| one < other) && all.iter().all(|it| *it >= next);
    let may_lack_fields = reading.way == Way::Pending;
    if whole == expected && is_in_order && all.len() <= count && (all == whole || may_lack_fields) {
        return Ok(());
    }
    Err(format!(
        "it got the numbers {all:?}, but the feed held {held:?}, so it is {expected:?}"
    ))
}

fn check_entry(
    feed: &Feed,
    skews: &BTreeMap<u64, Skew>,
    (time_ms, number): Id,
    fields: &[Vec<u8>],
) -> Result<(), String> {
    let entry = feed.entry(number).ok_or("is not in the log")?;
    let fields: Vec<&[u8]> = fields.iter().map(Vec::as_slice).collect();
    let head = head(entry);
    let (found, rest) = fields.split_at(head.len().min(fields.len()));
    if found != head || time_ms != entry.time_ms {
        let (found, head) = (found.join(&b' '), head.join(&b' '));
        let (found, head, expected_ms) = (found.escape_ascii(), head.escape_ascii(), entry.time_ms);
        return Err(format!(
            "is `{found}` at {time_ms} ms, by the log it is `{head}` at {expected_ms} ms"
        ));
    }
    let skew = skews.range(..entry.position).next_back();
    let skew = skew.map_or(Skew::default(), |(_, skew)| *skew);
    let is_right = match (&entry.change, feed.values_bytes) {
        (Change::Key(_, _, states), Some(bytes_max)) => {
            let old_at = rest.chunks(2).position(|it| it[0] == b"old-type");
            let (new, old) = rest.split_at(old_at.map_or(rest.len(), |at| 2 * at));
            // Without a state, a later entry of the unit replaces this value.
            let shows_old = |image| shows_old(old, states.may_omit_before, image, bytes_max, skew);
            (states.after.as_ref())
                .map_or(!new.is_empty(), |image| shows(new, image, bytes_max, skew))
                && states.before.as_deref().is_none_or(shows_old)
        }
        _ => rest.is_empty(),
    };
    if is_right {
        return Ok(());
    }
    let found = fields.join(&b' ').escape_ascii().to_string();
    let expected = format!("{:?}", entry.change);
    Err(format!(
        "is `{found:.300}`, by the log it is {expected:.300}"
    ))
}

/// Returns the fields and values of an entry, without those of VALUES.
fn head(entry: &Entry) -> Vec<Vec<u8>> {
    let (key, db, event, with) = match &entry.change {
        Change::Key(event, (db, key), _) => (&key[..], db, event.name(), None),
        Change::Flush(Flush::Database(db)) => (&[][..], db, "flushdb", None),
        Change::Flush(Flush::Swap(db, other)) => (&[][..], db, "swapdb", Some(other)),
    };
    let (position, end) = (entry.position, u8::from(entry.is_end));
    let mut line = format!("db {db} event {event} position {position} end {end}");
    line.extend(with.map(|other| format!(" with {other}")));
    let fields = [&b"key"[..], key].into_iter();
    let fields = fields.chain(line.split(' ').map(str::as_bytes));
    fields.map(<[u8]>::to_vec).collect()
}

/// Returns true if the fields of VALUES describe this state of a key.
fn shows(fields: &[&[u8]], image: &Image, bytes_max: u64, skew: Skew) -> bool {
    let (kind, expires, value) = match *fields {
        [b"type", b"none"] => return matches!(image.value, Value::Absent | Value::Unknown),
        [b"type", kind, b"expires", ms, b"value", value] => (kind, ms, Some(value)),
        [b"type", kind, b"expires", ms, b"omitted", b"1"] => (kind, ms, None),
        _ => return false,
    };
    let is_size_right = match value {
        Some(value) => value.len() as u64 <= bytes_max,
        None => image.bytes_most > bytes_max || image.value == Value::Unknown,
    };
    let is_value_right = match &image.value {
        Value::Absent => false,
        Value::Unknown => true,
        Value::Sketch => kind == b"string",
        Value::String(text) => kind == b"string" && value.is_none_or(|value| value == text),
        Value::Elements(name, expected) => {
            let is_equal = |payload| elements(payload, name).as_ref() == Some(expected);
            kind == name.as_bytes() && value.is_none_or(is_equal)
        }
    };
    let expires_ms = skew.to_wall(image.expires_ms);
    is_size_right && is_value_right && expires == expires_ms.to_string().as_bytes()
}

/// Returns true if the fields with the prefix `old-` are absent, or describe this state of a key.
fn shows_old(fields: &[&[u8]], may_omit: bool, image: &Image, bytes_max: u64, skew: Skew) -> bool {
    let mut fields = fields.to_vec();
    for name in fields.iter_mut().step_by(2) {
        *name = name.strip_prefix(b"old-").unwrap_or_default();
    }
    let is_spared = may_omit && fields.ends_with(&[b"omitted", b"1"]);
    fields.is_empty() || is_spared || shows(&fields, image, bytes_max, skew)
}

/// Reads a payload of DUMP into the form of [`Value::Elements`].
fn elements(payload: &[u8], kind: &str) -> Option<Vec<Vec<Vec<u8>>>> {
    let payload = rdb::payload::open(payload)?;
    let (&number, mut input) = payload.contents.split_first()?;
    let (mut found, mut document) = (Vec::new(), Vec::new());
    let mut each = |element: Element<'_>| -> Result<(), Malformed> {
        found.push(match element {
            Element::Item(text) | Element::Member(text) => vec![text.to_vec()],
            Element::Scored(member, score) => vec![member.to_vec(), score.to_string().into()],
            Element::Field { name, value, .. } => vec![name.to_vec(), value.to_vec()],
            Element::Entry { id, fields } => {
                let fields = fields.iter().map(|field| field.to_vec());
                [id.to_string().into()].into_iter().chain(fields).collect()
            }
            Element::Json { text, is_last } => {
                document.extend_from_slice(text);
                if !is_last {
                    return Ok(());
                }
                vec![std::mem::take(&mut document)]
            }
            _ => return Ok(()),
        });
        Ok(())
    };
    let mut decoder = Decoder::new(payload.dialect);
    let completeness = decoder.value(number, &mut input, &mut each).ok()?;
    if !matches!(kind, "list" | "stream") {
        found.sort_unstable();
    }
    (completeness == Completeness::Whole).then_some(found)
}
