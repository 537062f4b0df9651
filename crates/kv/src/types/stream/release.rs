//! XNACK: a consumer gives pending entries back, so that any other can claim them at once.

use resp::Encoder;

use super::ahead::read_ids_ahead;
use super::changes;
use super::claims::find;
use crate::data::values::stream::StreamId;
use crate::data::{KeyEvent, Stream};
use crate::runtime::WriteContext;
use crate::syntax::{errors, or_reply, or_return, parse_integer};
use crate::work::{meter, steps};

/// The new count of an entry's deliveries.
#[derive(Clone, Copy)]
enum Count {
    /// SILENT: the last delivery does not count.
    Lowered,
    /// FAIL
    Kept,
    /// FATAL or RETRYCOUNT
    Set(u64),
}

pub(super) struct Request<'a> {
    count: Count,
    /// FORCE: also releases entries that are not pending.
    is_forced: bool,
    pub(super) ids: &'a [&'a [u8]],
}

impl<'a> Request<'a> {
    pub(super) fn parse(mode: &[u8], mut options: &'a [&'a [u8]]) -> Result<Self, Vec<u8>> {
        let count = match () {
            () if mode.eq_ignore_ascii_case(b"silent") => Count::Lowered,
            () if mode.eq_ignore_ascii_case(b"fail") => Count::Kept,
            () if mode.eq_ignore_ascii_case(b"fatal") => Count::Set(i64::MAX as u64),
            () => return Err("ERR mode must be SILENT, FAIL, or FATAL".into()),
        };
        let mut request = Request {
            count,
            is_forced: false,
            ids: &[],
        };
        while let [option, rest @ ..] = options {
            options = match rest {
                _ if option.eq_ignore_ascii_case(b"force") => {
                    request.is_forced = true;
                    rest
                }
                [count, rest @ ..] if option.eq_ignore_ascii_case(b"retrycount") => {
                    let count = u64::try_from(parse_integer(count).ok_or(errors::NOT_AN_INTEGER)?);
                    let count = count.map_err(|_| "ERR Invalid RETRYCOUNT value, must be >= 0")?;
                    request.count = Count::Set(count);
                    rest
                }
                [count, rest @ ..] if option.eq_ignore_ascii_case(b"ids") => {
                    let count = parse_integer(count).filter(|count| *count > 0);
                    let count = count.ok_or("ERR numids must be a positive integer")?;
                    let (ids, rest) = rest
                        .split_at_checked(count as usize)
                        .ok_or("ERR number of IDs doesn't match numids")?;
                    request.ids = ids;
                    rest
                }
                _ => return Err([b"ERR Unrecognized XNACK option '", *option, b"'"].concat()),
            };
        }
        match request.ids {
            [] => Err("ERR syntax error, expected IDS keyword".into()),
            _ => Ok(request),
        }
    }

    /// Releases an entry. Returns false if there is nothing to release.
    fn apply(&self, stream: &mut Stream, group: u64, id: StreamId) -> bool {
        let before = match stream.groups().delivery(group, id) {
            Some(delivery) => delivery.count,
            None if self.is_forced && stream.contains(id) => 0,
            None => return false,
        };
        let count = match self.count {
            Count::Lowered => before.saturating_sub(1),
            Count::Kept => before,
            Count::Set(count) => count,
        };
        stream.groups_mut().release(group, id, count);
        true
    }
}

/// `XNACK key group <SILENT | FAIL | FATAL> IDS numids id [id ...] [RETRYCOUNT count] [FORCE]`
pub(super) fn xnack(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let (key, group) = (args[1], or_return!(find(context, args, out)).number);
    let request = or_reply!(out, Request::parse(args[3], &args[4..]));
    let (mut task, (mut ids, mut released, mut existing_count)) =
        context.task::<(Vec<StreamId>, Vec<StreamId>, usize)>();
    let parse = |id: &&[u8]| StreamId::parse(id, 0).map(|id| ids.push(id));
    or_reply!(out, task.try_each(request.ids, steps::VISIT, parse));
    let is_recording = context.is_recording();
    if request.is_forced || is_recording {
        read_ids_ahead(context, &mut task, (key, ids.len()), |_, at| Some(ids[at]));
    }
    task.repeat(0..request.ids.len(), 3 * steps::CHANGE, |part| {
        let count_before = released.len();
        context.try_update(key, |stream: &mut Stream| {
            released.extend(
                ids[part]
                    .iter()
                    .filter(|id| request.apply(stream, group, **id)),
            );
            if is_recording {
                let existing = released[count_before..]
                    .iter()
                    .filter(|id| stream.contains(**id));
                existing_count += meter::free(|| existing.count());
            }
            ((), (!released.is_empty()).then_some(KeyEvent::Hidden))
        });
    });
    let Some((_, released, existing_count)) =
        task.finish(context.work(), (ids, released, existing_count))
    else {
        return;
    };
    out.integer(released.len() as i64);
    if !released.is_empty() {
        context.wake(key);
        context.propagate(|it| {
            match existing_count == released.len() {
                true => changes::deliveries(it, key, args[2], released),
                // No command of Redis 7.0 changes the delivery of a deleted entry.
                false => it.value(key),
            }
        });
    }
}
