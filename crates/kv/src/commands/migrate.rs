//! The steps of MIGRATE that touch the data. The client's node runs them before and after the transfer.
//!
//! They have no names in the table, so no client can send them. They need the caller's right to MIGRATE the key.

use resp::Encoder;

use super::dump;
use crate::data::KeyEvent;
use crate::runtime::row::flag::{ADMIN, NOSCRIPT, READONLY, SKIP_SLOWLOG, WRITE};
use crate::runtime::row::{access, keys, subcommand};
use crate::runtime::{Bound, CommandSpec, ReadContext, Remainder, WriteContext};
use crate::syntax::{errors, or_reply, parse_integer};

/// The size above which a value is encoded only while it is sent.
const REPLIED_BYTES_MAX: usize = 16 << 10;

/// `MIGRATE READ key`: replies with the key's version, the hash of its value, its expiry or 0, and its
/// DUMP payload. The reply for an absent key is null. The payload of a large value is empty, and the
/// caller gets it as [`Sequel::Payload`](crate::Sequel::Payload).
///
/// The hash covers a stream's consumers and pending entries, which change without a new version.
pub static MIGRATE_READ: CommandSpec = subcommand(790, "migrate", "read", 3)
    .flags(&[READONLY, ADMIN, NOSCRIPT, SKIP_SLOWLOG])
    .keys(&[keys(2, 0, 1, access::READ)])
    .reads(read);

/// `MIGRATE DELETE key version hash expiry`: deletes a key that has not changed since [`MIGRATE_READ`].
/// Replies 1 if it did so or if the key has expired, and 0 otherwise.
pub static MIGRATE_DELETE: CommandSpec = subcommand(791, "migrate", "delete", 6)
    .flags(&[WRITE, ADMIN, NOSCRIPT, SKIP_SLOWLOG])
    .keys(&[keys(2, 0, 1, access::REMOVE)])
    .level(5)
    .bound(Bound::Arguments)
    .writes(delete);

fn read(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let entry = context.database().raw(args[2]);
    // A paused command has written this part in its first turn.
    if let Some(entry) = entry.filter(|it| context.shows(*it) && !context.work().has_task()) {
        out.array(4);
        out.integer(entry.version.cast_signed());
        out.integer(entry.value.rolling_hash().cast_signed());
        out.integer(entry.expire_at().unwrap_or(0).cast_signed());
        if entry.value.data_bytes() > REPLIED_BYTES_MAX {
            context.leave(Remainder::Value(entry.value.unpack().into_owned()));
            return out.bulk(b"");
        }
    }
    dump::dump(context, &args[1..], out);
}

fn delete(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let number = |arg: &[u8]| parse_integer(arg).map(i64::cast_unsigned);
    let version = or_reply!(out, number(args[3]).ok_or(errors::NOT_AN_INTEGER));
    let hash = or_reply!(out, number(args[4]).ok_or(errors::NOT_AN_INTEGER));
    let expiry_ms = or_reply!(out, number(args[5]).ok_or(errors::NOT_AN_INTEGER));
    let entry = context.entry(args[2]);
    let is_gone = match entry.map(|entry| (entry.version, entry.value.rolling_hash())) {
        Some(present) => present == (version, hash) && context.remove(KeyEvent::DEL, args[2]),
        None => (1..=context.now_ms()).contains(&expiry_ms),
    };
    out.integer(i64::from(is_gone));
}
