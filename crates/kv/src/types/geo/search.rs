//! The GEOSEARCH and GEORADIUS families.

use std::f64::consts::PI;

use resp::Encoder;

use super::commands::{reply_distance, reply_position};
use super::position::{EARTH_RADIUS, Position};
use super::request::{Form, Order, Request};
use crate::data::ZSetValue;
use crate::data::values::zset::ZSetBuilder;
use crate::runtime::{ReadContext, WriteContext};
use crate::syntax::or_return;
use crate::types::zset::store;
use crate::work::{Rows, Task, meter, steps};

/// Finds the members that a request asks for, and returns their number: they are the first rows of `found`. A row's
/// score is the distance from the centre in metres, and its tag holds the bits of the member's own score.
fn search(
    task: &mut Task,
    request: &Request<'_>,
    zset: Option<&ZSetValue>,
    found: &mut Rows,
) -> usize {
    let (Some(area), Some(zset)) = (&request.area, zset) else {
        return 0;
    };
    let count = request.count.unwrap_or(usize::MAX);
    for cell in area.cells() {
        let [start, end] = <[f64; 2]>::from(cell.scores())
            .map(|score| zset.place(score, b"").unwrap_or_else(|place| place));
        task.repeat_until(
            start..end,
            steps::LOOKUP + area.edge_steps() as u64,
            |part| {
                for (member, score) in zset.range(part) {
                    if request.is_any && found.len() == count {
                        return true;
                    }
                    meter::charge(area.edge_steps());
                    if let Some(distance) = area.distance(&Position::of_score(score)) {
                        let distance = without_nan(distance, request.feature_level);
                        found.push(&[member], distance, score.to_bits());
                    }
                }
                false
            },
        );
    }
    // A number of members without an order are the nearest.
    let nearest = request.count.filter(|_| !request.is_any);
    match request.order.or(nearest.map(|_| Order::Ascending)) {
        Some(Order::Ascending) => found.sort(task, |a, b| a.score.total_cmp(&b.score)),
        Some(Order::Descending) => found.sort(task, |a, b| b.score.total_cmp(&a.score)),
        None => {}
    }
    found.len().min(count)
}

/// Rounding can make the distance to the antipode NaN. That is no score, and its place in a sort
/// depends on the processor.
fn without_nan(distance: f64, feature_level: u32) -> f64 {
    match distance.is_nan() && feature_level >= levels::ANTIPODES {
        true => PI * EARTH_RADIUS,
        false => distance,
    }
}

fn reply(
    task: &mut Task,
    request: &Request<'_>,
    found: &Rows,
    count: usize,
    out: &mut Encoder<'_>,
) {
    let options = [
        request.with_distance,
        request.with_hash,
        request.with_position,
    ];
    let option_count = options.into_iter().filter(|is_set| *is_set).count();
    task.once(|| out.array(count));
    task.repeat(0..count, steps::LOOKUP, |part| {
        for row in found.range(part) {
            let score = f64::from_bits(row.tag);
            if option_count > 0 {
                out.array(1 + option_count);
            }
            out.bulk(row.bytes);
            if request.with_distance {
                reply_distance(row.score / request.unit, out);
            }
            if request.with_hash {
                out.integer(score as i64);
            }
            if request.with_position {
                reply_position(&Position::of_score(score), out);
            }
        }
    });
}

fn read(context: &ReadContext<'_>, args: &[&[u8]], form: Form, out: &mut Encoder<'_>) {
    let zset = or_return!(context.lookup::<ZSetValue>(args[1], out));
    match Request::parse(form, args, zset, context.state().feature_level()) {
        Ok(request) => {
            let (mut task, mut found) = context.task::<Rows>();
            let count = search(&mut task, &request, zset, &mut found);
            reply(&mut task, &request, &found, count, out);
            task.finish(context.work(), found);
        }
        Err(error) => out.error(&*error),
    }
}

fn read_or_store(
    context: &mut WriteContext<'_>,
    args: &[&[u8]],
    form: Form,
    out: &mut Encoder<'_>,
) {
    let source = if form == Form::SearchStore { 2 } else { 1 };
    let zset = or_return!(context.lookup::<ZSetValue>(args[source], out));
    let request = match Request::parse(form, args, zset, context.state().feature_level()) {
        Ok(request) => request,
        Err(error) => return out.error(&*error),
    };
    let (mut task, (mut found, mut result)) = context.task::<(Rows, ZSetBuilder)>();
    let count = search(&mut task, &request, zset, &mut found);
    if request.store_key.is_some() {
        task.walk(
            0..count,
            false,
            |part| found.range(part),
            |row| match request.stores_distances {
                true => result.push(row.bytes, row.score / request.unit),
                false => result.push(row.bytes, f64::from_bits(row.tag)),
            },
        );
        result.build(&mut task);
    } else {
        reply(&mut task, &request, &found, count, out);
    }
    let state = task.finish(context.work(), (found, result));
    let (Some(key), Some((_, result))) = (request.store_key, state) else {
        return;
    };
    let event = match form {
        Form::SearchStore => "geosearchstore",
        _ => "georadiusstore",
    };
    store(context, key, result.finish(), event, out);
}

/// `GEOSEARCH key FROMMEMBER member|FROMLONLAT longitude latitude BYRADIUS radius unit|BYBOX width height unit …`
pub(super) fn geosearch(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    read(context, args, Form::Search, out);
}

/// `GEOSEARCHSTORE destination source …`
pub(super) fn geosearchstore(
    context: &mut WriteContext<'_>,
    args: &[&[u8]],
    out: &mut Encoder<'_>,
) {
    read_or_store(context, args, Form::SearchStore, out);
}

/// `GEORADIUS key longitude latitude radius unit …`
pub(super) fn georadius(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    read_or_store(context, args, Form::Radius(true), out);
}

/// `GEORADIUS_RO key longitude latitude radius unit …`
pub(super) fn georadius_ro(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    read(context, args, Form::Radius(false), out);
}

/// `GEORADIUSBYMEMBER key member radius unit …`
pub(super) fn georadiusbymember(
    context: &mut WriteContext<'_>,
    args: &[&[u8]],
    out: &mut Encoder<'_>,
) {
    read_or_store(context, args, Form::RadiusByMember(true), out);
}

/// `GEORADIUSBYMEMBER_RO key member radius unit …`
pub(super) fn georadiusbymember_ro(
    context: &ReadContext<'_>,
    args: &[&[u8]],
    out: &mut Encoder<'_>,
) {
    read(context, args, Form::RadiusByMember(false), out);
}
