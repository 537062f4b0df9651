//! Leads a reader from a lost region to the event `lost`.
//!
//! The old region may go on after a failover. Its ids then lie behind that event, among those of this log. Both the
//! times and the numbers of a feed only rise, so an id that does not fit between its neighbours comes from elsewhere.
//! From [`levels::FEED_FORKS`] on, the numbers leap at the failover, so that no such id fits by chance.

use super::Feed;
use super::append::APPENDED;
use super::outbox::GAP;
use crate::data::Stream;
use crate::data::values::stream::{Counters, StreamId};
use crate::runtime::State;

/// More entries than the old region can add. Many leaps still fit into the 53 bits of a JavaScript number.
const LEAP: u64 = 1 << 40;

/// Returns the id after which a reader must go on instead, if it has this one from a lost region.
#[inline]
pub(crate) fn rewound(
    state: &State,
    (database, key): (u8, &[u8]),
    stream: &Stream,
    id: StreamId,
) -> Option<StreamId> {
    let fork_ms = state.fork_ms?;
    let is_foreign =
        id.time_ms() >= fork_ms && state.feeds.is_stream(database, key) && !fits(stream, id);
    is_foreign.then(|| before_gap(stream, fork_ms))
}

/// Returns true if the feed has given this id, or may have deleted it since.
fn fits(stream: &Stream, id: StreamId) -> bool {
    let (number, last) = (id.sequence(), stream.counters().last_id);
    // No entry has these numbers, so the id stands for a time.
    if id == last || [0, u64::MAX].contains(&number) {
        return true;
    }
    let place = stream.places(id, StreamId::MAX).start;
    let id_at = |place: usize| {
        let mut entries = stream.range(place..stream.len().min(place + 1));
        entries.next().map(|(id, _)| id)
    };
    let (before, next) = (
        place.checked_sub(1).and_then(id_at),
        id_at(place).unwrap_or(last),
    );
    let is_after = before.is_none_or(|it| it.sequence() < number);
    id == next || (id < next && is_after && number < next.sequence())
}

/// Returns an id before the event of a failover. If the event shares its millisecond with earlier entries, those
/// come again too.
fn before_gap(stream: &Stream, fork_ms: u64) -> StreamId {
    let end = |time_ms| StreamId::new(time_ms, u64::MAX);
    let later = stream.places(end(fork_ms), StreamId::MAX);
    let first = stream.range(later).next();
    match first.is_some_and(|(_, fields)| fields.iter().any(|it| it == (&b"event"[..], GAP))) {
        true => end(fork_ms),
        false => StreamId::new(fork_ms, 0),
    }
}

/// Raises the numbers of a feed beyond those of the old region.
pub(super) fn leap(state: &mut State, feed: &Feed) {
    let (version, time_ms) = (state.current_version(), state.time_ms());
    let database = state.database_mut(feed.definition.database);
    let _ = database.update(&feed.name, version, time_ms, |stream: &mut Stream| {
        let (counters, last) = (stream.counters(), stream.counters().last_id);
        let last_id = StreamId::new(last.time_ms(), last.sequence() + LEAP);
        stream.set_counters(Counters {
            last_id,
            ..counters
        });
        ((), Some(APPENDED))
    });
}
