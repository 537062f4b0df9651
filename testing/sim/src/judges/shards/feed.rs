//! One feed has the changes of all shards, so its mirror equals the cluster.
//!
//! The feed covers the strings. Clients only increment a counter, so its entries must count without a hole or
//! a repetition. Only a lost shard excuses a gap, and the entries after the last gap must still be right.

use std::collections::BTreeMap;

use kv::{Store, key_slot};
use resp::Value;

use crate::history::History;
use crate::judges::Violation;
use crate::judges::shards::contents::{ask, texts};
use crate::judges::shards::{named, success};

/// The name of the feed. A later shard usually has its slot.
pub const NAME: &str = "{a}feed";

/// The options of its creation.
pub const OPTIONS: &str = "MATCH *}[nrtw] VALUES 1kb";

/// Judges the feed of a cluster at rest, and returns the number of its entries. `store_of` finds the owner
/// of a slot. The feed has covered all shards since `created_us`.
///
/// # Errors
/// If an entry is missing, repeated or out of order.
pub fn check<'a>(
    store_of: impl Fn(u16) -> Option<&'a Store>,
    (writes, created_us): (&History, u64),
    has_lost_shard: bool,
) -> Result<usize, Violation> {
    let read = |request: &[&[u8]]| store_of(key_slot(request[1])).map(|it| ask(it, request));
    let stream = read(&[b"XRANGE", NAME.as_bytes(), b"-", b"+"]);
    let entries = stream
        .as_ref()
        .and_then(Value::as_slice)
        .unwrap_or_default();
    let (mut mirror, mut last_number) = (BTreeMap::new(), 0);
    // A lost shard takes its outbox along, and the gap is reported once it is replaced.
    let mut unreported = Ok(());
    for entry in entries.iter().filter_map(Value::as_slice) {
        let id = String::from_utf8_lossy(entry[0].as_bytes().unwrap_or_default());
        let number = id.split_once('-').and_then(|it| it.1.parse().ok());
        let number: u64 = number.expect("an id has two numbers");
        if std::mem::replace(&mut last_number, number) + 1 != number {
            require(has_lost_shard, || format!("the entry {id} follows a gap"))?;
            mirror.clear();
            unreported = Ok(());
        }
        let fields = texts(&entry[1]);
        let field = |name: &[u8]| {
            fields
                .chunks(2)
                .find(|it| it[0] == name)
                .map(|it| it[1].clone())
        };
        let (key, value) = (field(b"key").unwrap_or_default(), field(b"value"));
        let before = mirror.insert(key.clone(), value.clone());
        if let Some(before) = before.filter(|_| key.ends_with(b"n")) {
            let (before, after) = (count_of(before), count_of(value));
            let verdict = require(before + 1 == after, || {
                format!(
                    "in the entry {id}, {} goes from {before} to {after}",
                    key.escape_ascii()
                )
            });
            match has_lost_shard && before < after {
                true => unreported = unreported.and(verdict),
                false => verdict?,
            }
        }
    }
    unreported?;
    for (key, value) in mirror.iter().filter(|(key, _)| !key.is_empty()) {
        let actual = read(&[b"GET", key]);
        require(
            actual.as_ref().and_then(Value::as_bytes) == value.as_deref(),
            || {
                let mirrored = value.as_ref().map(|it| it.escape_ascii().to_string());
                format!(
                    "{} is {actual:?}, but {mirrored:?} in the mirror",
                    key.escape_ascii()
                )
            },
        )?;
    }
    let later = named(writes, "INCR").filter(|(_, it)| it.invoked_us > created_us);
    for (_, write) in later.filter(|(_, it)| !has_lost_shard && success(it).is_some()) {
        let key = &write.commands[0][1];
        require(mirror.contains_key(key), || {
            format!("the mirror lacks {}", key.escape_ascii())
        })?;
    }
    Ok(entries.len())
}

fn count_of(value: Option<Vec<u8>>) -> i64 {
    value.and_then(|it| resp::parse_i64(&it)).unwrap_or(0)
}

fn require(holds: bool, detail: impl FnOnce() -> String) -> Result<(), Violation> {
    match holds {
        true => Ok(()),
        false => Err(Violation {
            property: "feed",
            detail: detail(),
        }),
    }
}
