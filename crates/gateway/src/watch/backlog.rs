//! The latest messages, from which a subscriber resumes at another node.
//!
//! Every replica finds the same messages at the same positions. It keeps them only while the
//! cluster has sessions.

use backlog::Queue;
use kv::{KeyEvent, Notifications};
use smallvec::SmallVec;

use crate::resumption::Position;

/// The most bytes of published messages. Keyspace events have as many for themselves, so that they
/// cannot push out the messages.
pub(crate) const BACKLOG_BYTES_MAX: usize = 16 << 20;

#[derive(Debug, Default)]
pub(crate) struct Backlog {
    /// The position of the next message. `None` while the backlog is off.
    next: Option<Position>,
    /// The position from which messages have been added.
    first: Position,
    published: Queue<Item>,
    events: Queue<Item>,
    /// The limit of each queue.
    bytes_max: usize,
    /// The bytes that were added since subscribers were last told their position.
    untold_bytes: usize,
}

#[derive(Debug)]
pub(crate) struct Item {
    pub(crate) position: Position,
    source: Source,
    /// The channel and the text of a message, or the key of an event.
    bytes: SmallVec<u8, 48>,
}

#[derive(Debug)]
enum Source {
    Published {
        sharded: bool,
        channel_bytes: usize,
    },
    /// The messages of an event are made only for a replay.
    Event(KeyEvent, u8, Notifications),
}

impl Backlog {
    /// Prepares for the entry after `applied`.
    pub(crate) fn end_entry(&mut self, applied: u64, bytes_max: usize) {
        let next = Position {
            index: applied + 1,
            ordinal: 0,
        };
        if self.next.replace(next).is_none() {
            self.first = next;
        }
        self.bytes_max = bytes_max;
    }

    /// Returns the message's position, unless the backlog is off.
    #[inline]
    pub(crate) fn push_message(
        &mut self,
        sharded: bool,
        channel: &[u8],
        message: &[u8],
    ) -> Option<Position> {
        self.next?;
        let source = Source::Published {
            sharded,
            channel_bytes: channel.len(),
        };
        self.push(source, [channel, message])
    }

    /// Returns the position of the event's messages, unless the backlog is off.
    #[inline]
    pub(crate) fn push_event(
        &mut self,
        notifications: Notifications,
        (event, database, key): (KeyEvent, u8, &[u8]),
    ) -> Option<Position> {
        self.next?;
        self.push(Source::Event(event, database, notifications), [key, &[]])
    }

    /// Drops all messages, because a user may have gained the right to channels that it could not read then.
    pub(crate) fn forget(&mut self) {
        if let Some(next) = self.next {
            (self.published, self.events) = Default::default();
            self.first = next;
            self.untold_bytes = usize::MAX / 2;
        }
    }

    /// Returns the position that subscribers have reached, and counts it as told.
    pub(crate) fn tell(&mut self) -> Option<Position> {
        self.untold_bytes = 0;
        self.next
    }

    /// Returns true if an idle subscriber's position could soon fall out of the backlog.
    pub(crate) fn must_tell(&self) -> bool {
        self.untold_bytes > self.bytes_max / 8
    }

    #[inline]
    pub(crate) fn next(&self) -> Option<Position> {
        self.next
    }

    /// Returns the items from a position on, in their order. Returns `None` if any is missing.
    pub(crate) fn since(&self, from: Position, has_events: bool) -> Option<Vec<&Item>> {
        self.next
            .filter(|next| (self.first..=*next).contains(&from))?;
        let mut items = Vec::from_iter(self.published.since(from)?);
        if has_events {
            items.extend(self.events.since(from)?);
            items.sort_by_key(|it| it.position);
        }
        Some(items)
    }

    pub(crate) fn bytes(&self) -> usize {
        self.published.bytes() + self.events.bytes()
    }

    fn push(&mut self, source: Source, parts: [&[u8]; 2]) -> Option<Position> {
        let next = self.next.as_mut()?;
        let position = *next;
        next.ordinal += 1;
        let queue = match source {
            Source::Published { .. } => &mut self.published,
            Source::Event(..) => &mut self.events,
        };
        let length = parts[0].len() + parts[1].len();
        self.untold_bytes += size(length);
        let room_bytes = self.bytes_max.saturating_sub(size(length));
        while queue.bytes() > room_bytes {
            queue.lose_oldest();
        }
        if size(length) > self.bytes_max {
            *queue = Queue::after(position);
            return Some(position);
        }
        let mut bytes = SmallVec::with_capacity(length);
        parts.iter().for_each(|it| bytes.extend_from_slice_copy(it));
        queue.push(Item {
            position,
            source,
            bytes,
        });
        Some(position)
    }
}

impl backlog::Item for Item {
    type Position = Position;

    fn position(&self) -> Position {
        self.position
    }

    fn bytes(&self) -> usize {
        size(self.bytes.len())
    }
}

impl Item {
    /// Visits each message with its channel. The first argument is true for a shard channel.
    pub(crate) fn for_each_message(&self, mut visit: impl FnMut(bool, &[u8], &[u8])) {
        match self.source {
            Source::Published {
                sharded,
                channel_bytes,
            } => {
                let (channel, message) = self.bytes.split_at(channel_bytes);
                visit(sharded, channel, message);
            }
            Source::Event(event, database, notifications) => {
                for (channel, message) in notifications.messages(event, database, &self.bytes) {
                    visit(false, &channel, &message);
                }
            }
        }
    }
}

fn size(length: usize) -> usize {
    size_of::<Item>() + length
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(index: u64, ordinal: u64) -> Position {
        Position { index, ordinal }
    }

    fn positions(backlog: &Backlog, from: Position, has_events: bool) -> Option<Vec<Position>> {
        let items = backlog.since(from, has_events)?;
        Some(items.iter().map(|it| it.position).collect())
    }

    #[test]
    fn a_replay_is_whole_or_refused() {
        let mut backlog = Backlog::default();
        assert_eq!(backlog.push_message(false, b"c", b"off"), None);
        backlog.end_entry(4, 2 * size(2));
        for ordinal in 0..3 {
            let position = backlog.push_message(false, b"c", b"m");
            assert_eq!(position, Some(at(5, ordinal)));
        }
        assert_eq!(positions(&backlog, at(5, 0), false), None);
        assert_eq!(
            positions(&backlog, at(5, 1), false),
            Some(vec![at(5, 1), at(5, 2)])
        );
        assert_eq!(positions(&backlog, at(5, 3), false), Some(vec![]));
        assert_eq!(positions(&backlog, at(6, 0), false), None);

        backlog.push_message(false, b"c", &[0; 1_000]);
        assert_eq!(positions(&backlog, at(5, 3), false), None);
        assert_eq!(backlog.bytes(), 0);
    }

    #[test]
    fn events_keep_their_place_among_messages_and_push_none_out() {
        let mut backlog = Backlog::default();
        backlog.end_entry(0, 2 * size(2));
        let event = (KeyEvent::Expired, 0, &b"k"[..]);
        backlog.push_event(Notifications::default(), event);
        backlog.push_message(false, b"c", b"m");
        backlog.push_event(Notifications::default(), event);
        let all = vec![at(1, 0), at(1, 1), at(1, 2)];
        assert_eq!(positions(&backlog, at(1, 0), true), Some(all));

        backlog.push_event(Notifications::default(), event);
        assert_eq!(positions(&backlog, at(1, 0), true), None);
        assert_eq!(positions(&backlog, at(1, 0), false), Some(vec![at(1, 1)]));
    }
}
