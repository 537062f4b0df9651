//! Decodes the replies by which a shard says that it lacks a key. No other module of the relay reads their texts.
//!
//! They travel as errors, because a shard writes them where it writes any reply, also within that to a transaction.
//! [`kv::Rejection`] has the texts.

use kv::routing::Misses;
use shards::SLOT_COUNT;

use crate::job::{Job, Join, Kind};
use crate::replies;

/// The answer to a request that has not run, and must go elsewhere.
#[derive(Debug)]
pub(super) enum Detour<'a> {
    /// The shard has no key of this slot. Its owner has a node with this direct address.
    Moved { slot: u16, address: &'a str },
    /// The shard lacks these keys. If they are none, the request must only come again.
    Missing(Misses),
}

impl<'a> Detour<'a> {
    /// Decodes one reply that no script has made up.
    pub(super) fn decode(reply: &'a [u8]) -> Option<Detour<'a>> {
        let error = reply.strip_prefix(b"-")?;
        let Some(text) = error.strip_prefix(b"MOVED ") else {
            return Misses::decode(error).map(Detour::Missing);
        };
        let (number, address) = str::from_utf8(text).ok()?.trim_end().split_once(' ')?;
        let slot = number.parse().ok().filter(|it| *it < SLOT_COUNT)?;
        Some(Detour::Moved { slot, address })
    }

    /// Finds the detour in the replies to one part. Joint reads and searches find theirs when all parts are done.
    #[inline]
    pub(super) fn of_part(job: &Job, replies: &'a [u8]) -> Option<Detour<'a>> {
        match (&job.join, job.kind) {
            (Join::Joint(_) | Join::Gather(_), _) => None,
            (_, Kind::Transaction { .. }) => Detour::find(replies, !job.is_write),
            _ if replies::is_error(replies) => Detour::find(replies, false),
            _ => None,
        }
    }

    /// Prefers a miss, which tells more. A read can miss in the middle of a transaction that `may_repeat`.
    fn find(all: &'a [u8], may_repeat: bool) -> Option<Detour<'a>> {
        let (mut moved, mut last) = (None, &[][..]);
        for reply in replies::split(all) {
            match Detour::decode(reply) {
                missing @ Some(Detour::Missing(_)) => return missing,
                other => (moved, last) = (moved.or(other), reply),
            }
        }
        let inner = replies::split_array(last).filter(|_| may_repeat);
        let mut inner = inner.into_iter().flatten().filter_map(Detour::decode);
        inner.find(|it| matches!(it, Detour::Missing(_))).or(moved)
    }
}

#[cfg(test)]
mod tests {
    use kv::Rejection;

    use super::*;

    #[test]
    fn a_move_and_a_miss_keep_the_bytes_of_release_0_8() {
        let moved = Rejection::Moved {
            slot: 7,
            address: "::1:9001".to_owned(),
        };
        let reply = moved.reply();
        assert_eq!(reply, b"-MOVED 7 ::1:9001\r\n");
        assert!(matches!(
            Detour::decode(&reply),
            Some(Detour::Moved {
                slot: 7,
                address: "::1:9001"
            })
        ));

        let reply = Rejection::empty_miss().reply();
        assert_eq!(
            replies::text(&reply),
            "ELSEWHERE another shard has a key that this command uses, nothing was read or written; \
             declare all keys of a script, or send the command alone |"
        );
        assert!(matches!(Detour::decode(&reply), Some(Detour::Missing(it)) if it.is_empty()));
    }
}
