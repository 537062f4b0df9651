//! Types that Redis encodes in other types: bitmaps, HyperLogLogs and positions.

use std::collections::BTreeSet;

use crate::history::Reply;
use crate::model::{count, natural};

/// The model keeps bitmaps up to this size.
const BITS_MAX: usize = 1 << 20;

/// The bits of each coordinate in a score.
const COORDINATE_BITS: u32 = 26;

pub(super) fn bitmap(value: &mut Option<Vec<u8>>, name: &str, args: &[&[u8]]) -> Option<Reply> {
    let bytes = value.as_deref().unwrap_or_default();
    if let ("BITCOUNT", []) = (name, args) {
        return Some(count(
            bytes.iter().map(|byte| byte.count_ones() as usize).sum(),
        ));
    }
    let offset = natural(args.first()?).filter(|offset| *offset < BITS_MAX)?;
    let (place, mask) = (offset / 8, 0x80_u8 >> (offset % 8));
    let was_set = bytes.get(place).is_some_and(|byte| byte & mask != 0);
    match (name, args) {
        ("GETBIT", [_]) => {}
        ("SETBIT", [_, bit @ (b"0" | b"1")]) => {
            let bytes = value.get_or_insert_default();
            bytes.resize(bytes.len().max(place + 1), 0);
            if was_set != (*bit == b"1") {
                bytes[place] ^= mask;
            }
        }
        _ => return None,
    }
    Some(count(was_set.into()))
}

/// A HyperLogLog may overlook a new element. Its count may be off by 5 %, which is six standard errors.
pub(super) fn sketch(
    set: &mut BTreeSet<Vec<u8>>,
    name: &str,
    args: &[&[u8]],
    told: Option<&Reply>,
) -> Option<Reply> {
    let before = set.len();
    let (least, most) = match (name, args) {
        ("PFADD", [_, ..]) => {
            set.extend(args.iter().map(|element| element.to_vec()));
            (usize::from(before == 0), usize::from(set.len() > before))
        }
        ("PFCOUNT", []) => {
            let error = (3 + before / 20).min(before / 2);
            (before - error, before + error)
        }
        _ => return None,
    };
    Some(match told {
        Some(&Reply::Integer(told)) => Reply::Integer(told.clamp(least as i64, most as i64)),
        _ => count(most),
    })
}

/// Returns the score of a position: the bits of both coordinates in turn.
pub(super) fn geohash(longitude: &[u8], latitude: &[u8]) -> Option<i64> {
    let cell = |text: &[u8], bound: f64| {
        let degrees: f64 = std::str::from_utf8(text).ok()?.parse().ok()?;
        let share = (degrees + bound) / (2.0 * bound);
        (degrees.abs() < bound).then_some((share * f64::from(1_u32 << COORDINATE_BITS)) as i64)
    };
    let (east, north) = (cell(longitude, 180.0)?, cell(latitude, 85.051_128_78)?);
    let pair = |bit: u32| (2 * ((east >> bit) & 1) + ((north >> bit) & 1)) << (2 * bit);
    Some((0..COORDINATE_BITS).map(pair).sum())
}
