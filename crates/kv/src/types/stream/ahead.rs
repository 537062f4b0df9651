//! Lets the loops of writes wait for the bales of a stream, so that none reads them on the reactor.

use crate::data::Stream;
use crate::data::values::stream::StreamId;
use crate::runtime::WriteContext;
use crate::work::Task;

/// Makes the task's next loop wait for the bales of the entries that it looks up, one for each of its `count` elements.
pub(super) fn read_ids_ahead(
    context: &WriteContext<'_>,
    task: &mut Task,
    (key, count): (&[u8], usize),
    id_at: impl Fn(&Stream, usize) -> Option<StreamId>,
) {
    if let Some(stream) = baled_stream(context, key) {
        task.read_each_ahead(count, |at| stream.bale_of(id_at(stream, at)?).cloned());
    }
}

/// Does the same for a loop over up to `count` consecutive entries. `next_place` gets the number of finished
/// elements, and returns the place of the next entry.
pub(super) fn read_places_ahead(
    context: &WriteContext<'_>,
    task: &mut Task,
    (key, count): (&[u8], usize),
    next_place: impl FnOnce(&Stream, usize) -> Option<usize>,
) {
    if let Some(stream) = baled_stream(context, key)
        && let Some(backlog) = stream.backlog()
    {
        task.read_ahead(count, |part, fetch| {
            let first = next_place(stream, part.start).unwrap_or(stream.len());
            let length = (count - part.start).min(stream.len().saturating_sub(first));
            match backlog.fetch_part(first..first + length, 0..part.len(), false, fetch) {
                ready_count if ready_count < length => part.start + ready_count,
                // The loop finds its end by itself.
                _ => usize::MAX,
            }
        });
    }
}

/// Returns a stream that has bales. This charges nothing.
#[inline]
fn baled_stream<'a>(context: &'a WriteContext<'_>, key: &[u8]) -> Option<&'a Stream> {
    let database = context.state().database(context.database_number());
    (database.keys().count().baled_bytes > 0).then_some(())?;
    database
        .raw(key)?
        .value
        .stream()
        .filter(|it| it.backlog().is_some())
}
