//! The commands of each type. Each type is one folder; its value is in [`crate::data::values`].
//!
//! Bitmaps, HyperLogLogs and geospatial indexes have no value of their own. They are commands on
//! strings and sorted sets.
//!
//! # A new command
//! 1. Write its handler in the type's folder.
//! 2. Add a row to that folder's `rows.rs`, with the next free number. `.level(N)` names the feature
//!    level that brings the command: below it no node serves the command.
//! 3. For a new folder, add its rows to `FAMILIES` in [`crate::commands`].
//!
//! # A handler
//! Handlers read a value with `lookup` and change it with `update`. Both reply WRONGTYPE
//! themselves. `update` also sets the version for WATCH, removes an empty collection and raises the
//! event.
//!
//! ```text
//! /// `SCARD key`
//! pub(crate) fn scard(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
//!     if let Ok(set) = context.lookup::<Set>(args[1], out) {
//!         out.integer(set.map_or(0, Set::len) as i64);
//!     }
//! }
//!
//! /// `SREM key member [member ...]`
//! pub(crate) fn srem(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
//!     let removed = context.update(args[1], out, |set: &mut Set| {
//!         let removed = args[2..].iter().filter(|member| set.remove(member)).count();
//!         (removed, (removed > 0).then_some(KeyEvent::Set("srem")))
//!     });
//!     if let Ok(removed) = removed {
//!         out.integer(removed as i64);
//!     }
//! }
//! ```
//!
//! # Tests
//! `tests/golden` holds replies recorded from Redis, in both protocols. A type's other tests are a
//! file in `tests`.

pub(crate) mod bitmap;
pub(crate) mod bloom;
mod collection;
pub(crate) mod geo;
pub(crate) mod hash;
pub(crate) mod hyperloglog;
pub(crate) mod json;
pub(crate) mod list;
pub(crate) mod set;
pub(crate) mod stream;
pub(crate) mod string;
pub(crate) mod zset;
