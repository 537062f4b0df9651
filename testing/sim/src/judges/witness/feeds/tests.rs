//! Made-up feeds, and correct and incorrect reads of them.

use kv::KeyEvent;

use crate::clients::feeds::{Reading, Way};
use crate::history::Position;
use crate::judges::Violation;
use crate::judges::witness::feeds::Feeds;
use crate::judges::witness::keyspace::{Call, Clock, Keyspace};
use crate::judges::witness::ledger::{Event, Record};
use crate::judges::witness::operations::Moment;

const SET: KeyEvent = KeyEvent::String("set");
const TIME_MS: u64 = 1_000;

/// A log with one record in each entry.
#[derive(Default)]
struct Story {
    model: Keyspace,
    feeds: Feeds,
    index: u64,
}

impl Story {
    fn with_feed(options: &str) -> Story {
        let mut story = Story::default();
        let created = (KeyEvent::Stream("feed-create"), 5, &b"feed0"[..]);
        let line = format!("QUORATE FEED CREATE feed0 {options}");
        story.apply(&line, &[created]).unwrap();
        story
    }

    /// Applies commands, separated by `;`, as one unit.
    fn apply(&mut self, line: &str, events: &[Event<'_>]) -> Result<(), Violation> {
        let words = |line: &str| line.split_whitespace().map(Vec::from).collect();
        let commands: Vec<Vec<Vec<u8>>> = line.split(';').map(words).collect();
        let mut record = Record {
            calls: commands.iter().map(|it| Call::asked(it)).collect(),
            ..Record::default()
        };
        record.report.events = events.to_vec();
        self.index += 1;
        self.model.begin_entry(self.index, TIME_MS);
        for call in &record.calls {
            self.model.run(call, Clock::Log, None).unwrap();
        }
        self.model.end_commands();
        self.feeds.record(self.index, &record, &mut self.model)?;
        self.feeds.note_moment(self.index, 1);
        Ok(())
    }

    /// Returns true if a read may get these entries, each a number with its fields.
    fn admits(&self, way: Way, after: u64, entries: &[(u64, &str)]) -> bool {
        let entry = |&(number, fields): &(u64, &str)| {
            let fields = fields.split_whitespace().map(Vec::from);
            ((TIME_MS, number), fields.collect())
        };
        let reading = Reading {
            process: 1,
            feed: "feed0".to_owned(),
            way,
            after,
            count: 10,
            position: Some(Position {
                index: self.index,
                order: Moment::AFTER_ENTRY,
            }),
            entries: entries.iter().map(entry).collect(),
        };
        self.feeds.check(&[reading]).is_ok()
    }
}

#[test]
fn entries_have_the_values_of_the_model_and_mark_the_end_of_a_transaction() {
    let mut story = Story::with_feed("MAXLEN 5 VALUES 3");
    let events = [(SET, 0, &b"a"[..]), (SET, 0, b"b")];
    story.apply("SET a x; SET b long", &events).unwrap();
    let a = "key a db 0 event set position 2 end 0 type string expires 0 value x";
    let b = "key b db 0 event set position 2 end 1 type string expires 0 omitted 1";
    assert!(story.admits(Way::Plain, 0, &[(1, a), (2, b)]));
    for (right, wrong) in [
        ("end 0", "end 1"),
        ("value x", "value y"),
        ("value x", "omitted 1"),
        ("expires 0", "expires 7"),
        ("position 2", "position 1"),
        ("type string expires 0 value x", "type none"),
    ] {
        let a = a.replace(right, wrong);
        assert!(!story.admits(Way::Plain, 0, &[(1, &a), (2, b)]), "{a}");
    }
}

#[test]
fn only_a_unit_near_its_budget_may_omit_an_old_value() {
    for (bytes_max, may_omit) in [(None, false), (Some(1_000), false), (Some(500), true)] {
        let mut story = Story::with_feed("VALUES 600");
        story.feeds.old_values_bytes_max = bytes_max;
        story.apply("SET a x", &[(SET, 0, b"a")]).unwrap();
        story
            .apply("DEL a", &[(KeyEvent::Generic("del"), 0, b"a")])
            .unwrap();
        let head = "key a db 0 event del position 3 end 1 type none old-type string old-expires 0";
        let admits = |old| story.admits(Way::Plain, 1, &[(2, &format!("{head} {old}"))]);
        assert!(admits("old-value x") && !admits("old-value y"));
        assert_eq!(admits("old-omitted 1"), may_omit);
    }
}

#[test]
fn a_reader_misses_exactly_the_entries_beyond_the_bound() {
    let mut story = Story::with_feed("MAXLEN 2");
    for value in 1..=3 {
        let line = format!("SET a {value}");
        story.apply(&line, &[(SET, 0, b"a")]).unwrap();
    }
    let fields = [2, 3, 4].map(|index| format!("key a db 0 event set position {index} end 1"));
    let [first, second, third] = [1, 2, 3].map(|it| (it, &*fields[it as usize - 1]));
    for way in [Way::Plain, Way::Pending] {
        assert!(story.admits(way, 0, &[second, third]));
        assert!(story.admits(way, 2, &[third]));
        assert!(!story.admits(way, 0, &[first, second, third]));
        assert!(!story.admits(way, 0, &[third]));
        assert!(!story.admits(way, 2, &[second, third]));
        assert!(!story.admits(way, 1, &[third, second]));
    }
    assert!(!story.admits(Way::Plain, 2, &[]));
    assert!(story.admits(Way::Pending, 0, &[(1, ""), second]));
    assert!(!story.admits(Way::Pending, 0, &[(2, ""), third]));
    assert!(story.admits(Way::New, 0, &[third]));
    assert!(!story.admits(Way::New, 2, &[second, third]));
}

#[test]
fn key_events_must_fit_the_changes_of_the_model() {
    let detail = |line, events| {
        let result = Story::with_feed("MAXLEN 5").apply(line, events);
        result.expect_err("they do not fit").detail
    };
    let of_a = [(SET, 0, &b"a"[..])];
    assert!(detail("MSET a x b y", &of_a).contains("changes b without a key event"));
    assert!(detail("SET b y", &of_a).contains("the model has no such write"));
    assert!(detail("FLUSHDB", &[]).contains("no key event for Database(0)"));
}
