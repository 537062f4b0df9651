//! Requests that a producer can repeat: the options IDMP and IDMPAUTO of XADD, XCFGSET, XIDMPRECORD.

use std::borrow::Cow;
use std::ops::RangeInclusive;

use resp::Encoder;
use siphasher::sip128::SipHasher13;

use crate::data::values::stream::{Limits, Producers, Receipt, StreamId};
use crate::data::{KeyEvent, Stream};
use crate::runtime::{State, WriteContext};
use crate::syntax::{errors, existing, or_reply, parse_integer};
use crate::system::{STREAM_IDMP_DURATION, STREAM_IDMP_MAXSIZE};
use crate::work::{meter, steps};

/// The option IDMP or IDMPAUTO.
#[derive(Clone, Copy, Debug)]
pub(super) struct Origin<'a> {
    pub(super) producer: &'a [u8],
    /// `None` if the fields stand for it.
    pub(super) own_id: Option<&'a [u8]>,
}

impl<'a> Origin<'a> {
    pub(super) fn new(producer: &'a [u8], own_id: Option<&'a [u8]>) -> Result<Self, &'static str> {
        match (producer, own_id) {
            ([], None) => Err("ERR syntax error, IDMPAUTO requires a non-empty producer ID"),
            ([], _) => Err("ERR syntax error, IDMP requires a non-empty producer ID"),
            (_, Some([])) => Err("ERR syntax error, IDMP requires a non-empty idempotent ID"),
            _ => Ok(Origin { producer, own_id }),
        }
    }

    /// Returns the producer and its own id of an entry.
    pub(super) fn names(self, fields: &[&[u8]]) -> (&'a [u8], Cow<'a, [u8]>) {
        let own_id = self
            .own_id
            .map_or_else(|| Cow::Owned(hash(fields).into()), Cow::Borrowed);
        (self.producer, own_id)
    }
}

/// Hashes fields and their values, in any order of the pairs. Streams store the result, so it must
/// never change.
fn hash(fields: &[&[u8]]) -> [u8; 16] {
    let pairs = fields.as_chunks::<2>().0.iter().map(|pair| {
        meter::charge(steps::VISIT as usize);
        meter::charge_read(pair[0].len() + pair[1].len());
        let key = SipHasher13::new().hash(pair[0]);
        SipHasher13::new_with_keys(key.h1, key.h2)
            .hash(pair[1])
            .as_u128()
    });
    pairs.fold(0, u128::wrapping_add).to_le_bytes()
}

/// Returns the limits of a stream that has none of its own yet.
pub(super) fn default_limits(state: &State) -> Limits {
    Limits {
        duration_seconds: state.setting(&STREAM_IDMP_DURATION),
        count_max: state.setting(&STREAM_IDMP_MAXSIZE),
    }
}

/// Changes the producers of a stream that exists. That raises no event, and Redis replicas miss it.
fn update<R>(
    context: &mut WriteContext<'_>,
    key: &[u8],
    change: impl FnOnce(&mut Producers) -> R,
) -> Option<R> {
    let limits = default_limits(context.state());
    context.try_update(key, |stream: &mut Stream| {
        (change(stream.producers_mut(limits)), Some(KeyEvent::Hidden))
    })
}

/// Counts a request that has met its receipt.
pub(super) fn count_duplicate(context: &mut WriteContext<'_>, key: &[u8]) {
    update(context, key, |it| {
        it.duplicates = it.duplicates.saturating_add(1)
    });
}

/// `XCFGSET key [IDMP-DURATION idmp-duration] [IDMP-MAXSIZE idmp-maxsize]`
pub(super) fn xcfgset(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    existing!(
        context.lookup::<Stream>(args[1], out),
        out.error(errors::NO_SUCH_KEY)
    );
    let [duration_seconds, count_max] = or_reply!(out, parse_limits(&args[2..]));
    let garbage = update(context, args[1], |producers| {
        let before = producers.limits;
        producers.limits = Limits {
            duration_seconds: duration_seconds.unwrap_or(before.duration_seconds),
            count_max: count_max.unwrap_or(before.count_max),
        };
        (producers.limits != before).then(|| producers.clear())
    });
    if let Some(garbage) = garbage.flatten() {
        context.discard(garbage);
    }
    out.ok();
}

fn parse_limits(options: &[&[u8]]) -> Result<[Option<u64>; 2], String> {
    const OPTIONS: [(&str, RangeInclusive<u64>, &str); 2] = [
        ("IDMP-DURATION", Limits::DURATION_SECONDS, "seconds"),
        ("IDMP-MAXSIZE", Limits::COUNT_MAX, "entries"),
    ];
    let mut limits = [None; 2];
    for option in options.chunks(2) {
        let is_named = |name: &str| option[0].eq_ignore_ascii_case(name.as_bytes());
        let place = OPTIONS.iter().position(|(name, ..)| is_named(name));
        let (Some(place), Some(number)) = (place, option.get(1)) else {
            return Err(errors::SYNTAX.into());
        };
        let (name, range, unit) = OPTIONS[place].clone();
        if limits[place].is_some() {
            return Err(format!("ERR {name} specified multiple times"));
        }
        let number = u64::try_from(parse_integer(number).ok_or(errors::NOT_AN_INTEGER)?);
        limits[place] = number.ok().filter(|number| range.contains(number));
        if limits[place].is_none() {
            let (least, most) = range.into_inner();
            return Err(format!(
                "ERR {name} must be between {least} and {most} {unit}"
            ));
        }
    }
    match limits {
        [None, None] => Err("ERR At least one parameter must be specified".into()),
        _ => Ok(limits),
    }
}

/// `XIDMPRECORD key pid iid stream-id`
pub(super) fn xidmprecord(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let (producer, own_id, now_ms) = (args[2], args[3], context.clock().wall_ms());
    let id = or_reply!(out, StreamId::parse(args[4], 0));
    if producer.is_empty() {
        return out.error("ERR producer ID must be non-empty");
    } else if own_id.is_empty() {
        return out.error("ERR idempotent ID must be non-empty");
    }
    let stream = existing!(
        context.lookup::<Stream>(args[1], out),
        out.error(errors::NO_SUCH_KEY)
    );
    let before = stream
        .producers()
        .and_then(|it| it.find(producer, own_id, now_ms));
    // A rewritten append-only file also records the ids of deleted entries.
    if !context.state().following.repeats_redis() {
        if !stream.contains(id) {
            return out.error("ERR No such message in stream");
        } else if before.is_some_and(|before| before != id) {
            return out
                .error("ERR IID already exists for this producer with a different stream ID");
        }
    }
    if before != Some(id) {
        update(context, args[1], |producers| {
            producers.remove_expired(now_ms);
            producers.add(Receipt {
                producer,
                own_id,
                id,
            });
        });
    }
    out.ok();
}
