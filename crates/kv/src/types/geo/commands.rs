//! Commands on members at positions: GEOADD, GEOPOS, GEODIST, GEOHASH.

use resp::{Encoder, Protocol};

use super::position::Position;
use super::request::{parse_position, parse_unit};
use crate::data::ZSetValue;
use crate::runtime::{ReadContext, WriteContext};
use crate::syntax::{errors, or_return};
use crate::types::zset::{AddOptions, add};

/// `GEOADD key [NX|XX] [CH] longitude latitude member [longitude latitude member ...]`
pub(super) fn geoadd(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let mut options = AddOptions::default();
    let mut places = &args[2..];
    while let [option, rest @ ..] = places {
        match option.to_ascii_lowercase().as_slice() {
            b"nx" => options.only_new = true,
            b"xx" => options.only_present = true,
            b"ch" => options.counts_changed = true,
            _ => break,
        }
        places = rest;
    }
    let is_contradiction = options.only_new && options.only_present;
    if places.is_empty() || !places.len().is_multiple_of(3) || is_contradiction {
        return out.error(errors::SYNTAX);
    }
    let parse = |[longitude, latitude, _]: &[&[u8]; 3]| {
        let position = parse_position(longitude, latitude);
        position
            .map(|it| it.score())
            .map_err(|error| error.to_string())
    };
    let (places, _) = places.as_chunks();
    add(context, args[1], options, places, parse, out);
    context.propagate(|changes| changes.scores(args[1], places.iter().map(|place| place[2])));
}

/// `GEOPOS key [member [member ...]]`
pub(super) fn geopos(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    if let Ok(zset) = context.lookup::<ZSetValue>(args[1], out) {
        context.reply_each(&args[2..], out, |member, out| {
            match position_of(zset, member) {
                Some(position) => reply_position(&position, out),
                None => out.null_array(),
            }
        });
    }
}

/// `GEOHASH key [member [member ...]]`
pub(super) fn geohash(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    if let Ok(zset) = context.lookup::<ZSetValue>(args[1], out) {
        context.reply_each(&args[2..], out, |member, out| {
            match position_of(zset, member) {
                Some(position) => out.bulk(&position.geohash()),
                None => out.null(),
            }
        });
    }
}

/// `GEODIST key member1 member2 [M|KM|FT|MI]`
pub(super) fn geodist(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let unit = match args[4..] {
        [] => 1.0,
        [unit] => match parse_unit(unit) {
            Ok(unit) => unit,
            Err(error) => return out.error(&*error),
        },
        _ => return out.error(errors::SYNTAX),
    };
    let zset = or_return!(context.lookup::<ZSetValue>(args[1], out));
    match (position_of(zset, args[2]), position_of(zset, args[3])) {
        (Some(from), Some(to)) => reply_distance(from.distance(&to) / unit, out),
        _ => out.null(),
    }
}

fn position_of(zset: Option<&ZSetValue>, member: &[u8]) -> Option<Position> {
    zset?.score(member).map(Position::of_score)
}

/// Writes a distance with four decimals.
pub(super) fn reply_distance(distance: f64, out: &mut Encoder<'_>) {
    out.bulk(format!("{distance:.4}").as_bytes());
}

/// Writes a longitude and a latitude as doubles. A script in an old log entry gets up to 17 decimals.
pub(super) fn reply_position(position: &Position, out: &mut Encoder<'_>) {
    out.array(2);
    for coordinate in [position.longitude, position.latitude] {
        if !out.has_long_doubles() {
            out.double(coordinate);
            continue;
        }
        let text = format!("{coordinate:.17}");
        let text = text.trim_end_matches('0').trim_end_matches('.');
        match out.protocol() {
            Protocol::Resp2 => out.bulk(text.as_bytes()),
            Protocol::Resp3 => out.raw(format!(",{text}\r\n").as_bytes()),
        }
    }
}
