//! A bounded list of events, in memory only.

use std::collections::VecDeque;

use gateway::values;

use super::text::clock_text;

pub(super) const EVENTS_MAX: usize = 50;

/// Equal things that happen at most this far apart form one event.
const RUN_GAP_MS: u64 = 60_000;

/// A change that a node has noticed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Event {
    pub(super) wall_ms: u64,
    pub(super) text: String,
}

values! {
    Event: |it| format!("{} {}", it.wall_ms, it.text), |line| {
        let (wall_ms, text) = line.split_once(' ')?;
        Some(Event { wall_ms: wall_ms.parse().ok()?, text: text.to_owned() })
    };
}

/// The latest events, newest first.
#[derive(Debug, Default)]
pub(super) struct Journal(VecDeque<(Event, Option<Run>)>);

/// The sum behind an event that can repeat.
#[derive(Debug)]
struct Run {
    /// The event's text for a count of 0.
    topic: String,
    count: u64,
    last_ms: u64,
}

impl Event {
    /// Returns this event as the status of a sharded cluster shows it.
    pub(super) fn of_shard(&self, name: &str) -> Event {
        Event {
            wall_ms: self.wall_ms,
            text: format!("in {name}, {}", self.text),
        }
    }
}

impl Journal {
    pub(super) fn add(&mut self, wall_ms: u64, text: String) {
        self.push(Event { wall_ms, text }, None);
    }

    /// Adds an event that can repeat, or raises the count of a recent one. So a flood displaces no other event.
    pub(super) fn count(&mut self, wall_ms: u64, count: u64, text: impl Fn(u64) -> String) {
        let topic = text(0);
        let mut runs = self
            .0
            .iter_mut()
            .filter_map(|(event, run)| Some((event, run.as_mut()?)));
        match runs.find(|(_, run)| run.topic == topic) {
            Some((event, run)) if wall_ms.abs_diff(run.last_ms) <= RUN_GAP_MS => {
                (run.count, run.last_ms) = (run.count.saturating_add(count), wall_ms);
                event.text = text(run.count);
                if wall_ms / 1_000 > event.wall_ms / 1_000 {
                    event.text += &format!(", until {}", clock_text(wall_ms));
                }
            }
            _ => {
                let (text, last_ms) = (text(count), wall_ms);
                self.push(
                    Event { wall_ms, text },
                    Some(Run {
                        topic,
                        count,
                        last_ms,
                    }),
                );
            }
        }
    }

    pub(super) fn events(&self) -> impl Iterator<Item = &Event> {
        self.0.iter().map(|(event, _)| event)
    }

    fn push(&mut self, event: Event, run: Option<Run>) {
        self.0.push_front((event, run));
        self.0.truncate(EVENTS_MAX);
    }
}

/// Joins lists of events, and keeps the newest.
pub(super) fn merged(events: impl Iterator<Item = Event>) -> Vec<Event> {
    let mut events = Vec::from_iter(events);
    events.sort_by_key(|event| std::cmp::Reverse(event.wall_ms));
    events.truncate(EVENTS_MAX);
    events
}
