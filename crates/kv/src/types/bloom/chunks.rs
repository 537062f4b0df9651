//! BF.SCANDUMP and BF.LOADCHUNK.
//!
//! The first chunk is the header, and has the iterator 1. Each other chunk holds bits of one layer.
//! Its iterator is 1 plus the offset of its end.

use rdb::bloom::Header;
use resp::Encoder;

use super::{NOT_FOUND, TOO_LARGE};
use crate::data::{BloomValue, Expiry, KeyEvent};
use crate::runtime::{ReadContext, WriteContext};
use crate::syntax::{or_reply, or_return, parse_integer};
use crate::work::meter;

/// The chunks of RedisBloom have up to 16 MiB, which only a large write can take back.
const CHUNK_BYTES_MAX: usize = 1 << 20;

const BAD_DATA: &str = "ERR received bad data";

const EVENT: KeyEvent = KeyEvent::Module("bf.loadchunk");

/// `BF.SCANDUMP key iterator`
pub(super) fn scandump(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let filter = or_return!(context.lookup::<BloomValue>(args[1], out));
    let filter = or_reply!(out, filter.ok_or(NOT_FOUND));
    let iterator = parse_integer(args[2]).ok_or("Second argument must be numeric");
    let iterator = or_reply!(out, iterator);
    out.array(2);
    if iterator == 0 {
        meter::charge(4 * filter.header().layers.len());
        out.integer(1);
        return out.bulk(&filter.header().encode());
    }
    match offset_of(iterator).and_then(|offset| filter.rest_of_layer(offset)) {
        Some(rest) => {
            let end = rest.end.min(rest.start + CHUNK_BYTES_MAX);
            out.integer(end as i64 + 1);
            filter.bits().reply_range(rest.start..end, out);
        }
        None => {
            out.integer(0);
            out.bulk(b"");
        }
    }
}

/// `BF.LOADCHUNK key iterator data`
pub(super) fn loadchunk(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let (key, data) = (args[1], args[3]);
    let iterator = parse_integer(args[2]).ok_or("ERR Second argument must be numeric");
    let iterator = or_reply!(out, iterator);
    match or_return!(context.lookup::<BloomValue>(key, out)) {
        None if iterator == 1 => {
            meter::charge(data.len() / 8);
            let header = or_reply!(out, Header::decode(data).ok_or(BAD_DATA));
            let filter = or_reply!(out, BloomValue::zeroed(header).ok_or(TOO_LARGE));
            context.set(EVENT, key, filter, Expiry::Clear);
        }
        None => return out.error(NOT_FOUND),
        Some(filter) => {
            let offset = or_reply!(out, place(filter, iterator, data.len()));
            context.try_update(key, |filter: &mut BloomValue| {
                filter.write(offset, data);
                ((), Some(EVENT))
            });
        }
    }
    out.ok();
}

/// Returns the offset of a chunk of bits.
fn place(filter: &BloomValue, iterator: i64, length: usize) -> Result<usize, &'static str> {
    if iterator < (length as i64).max(1) {
        return Err(BAD_DATA);
    }
    match offset_of(iterator - length as i64).and_then(|offset| filter.rest_of_layer(offset)) {
        None => Err("ERR invalid offset - no link found"),
        Some(rest) if length > rest.len() => Err("ERR invalid chunk - Too big for current filter"),
        Some(rest) => Ok(rest.start),
    }
}

fn offset_of(iterator: i64) -> Option<usize> {
    usize::try_from(iterator).ok()?.checked_sub(1)
}
