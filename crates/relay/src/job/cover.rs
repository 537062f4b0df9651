//! DBSIZE, KEYS, SCAN, RANDOMKEY and the flushes, which concern all slots, and the commands on the keys of one slot.
//! FT.DROPINDEX with DD counts as a flush.
//!
//! Each shard adds the slots that its answer has covered. The relay asks again until every slot is covered, and
//! counts none twice. These commands are not atomic across shards.
//!
//! Each shard orders the keys of a slot by a secret of its own. So a cursor of SCAN names the shard that made it,
//! above that shard's own cursor. If the slot has moved since, its scan starts again, and may repeat keys.

use bytes::{Buf, Bytes};
use kv::{CommandSpec, ShardRule as Rule, key_slot};
use resp::{Encoder, Protocol, parse_i64};
use shards::{SLOT_COUNT, ShardId, SlotRange, SlotSet};
use smallvec::SmallVec;

use crate::replies::{self, body, contents};
use crate::routes::Routes;

use super::join::failure;
use super::{Part, Stage, Target};

/// The bytes of a shard's list that one turn sorts out. That takes about a millisecond.
const TURN_BYTES_MAX: usize = 256 << 10;

#[derive(Debug)]
enum Command {
    Count,
    Keys,
    Random,
    /// `all` is true until the first shard has flushed databases 1 to 15 too.
    Flush {
        all: bool,
    },
    /// Holds the client's cursor, and at the end the next one. `None` is malformed.
    Scan(Option<u64>),
    /// Takes the reply of the shard that has covered the one slot.
    OfSlot,
}

#[derive(Debug)]
pub(crate) struct Cover {
    command: Command,
    args: Vec<Vec<u8>>,
    uncovered: SlotSet,
    has_run: bool,
    key_count: u64,
    /// The encoded keys that shards have listed, with the slots whose keys belong into the reply.
    unsorted: Vec<(Bytes, SlotSet)>,
    /// The encoded keys of the reply, and their number.
    keys: Vec<u8>,
    listed_count: usize,
    random: u64,
}

impl Cover {
    pub(super) fn takes(spec: &CommandSpec) -> bool {
        let rule = spec.shard_rule();
        matches!(
            rule,
            Rule::KeyCount | Rule::KeyList | Rule::KeyScan | Rule::OwnSlots | Rule::IndexRemoval
        ) || matches!(rule, Rule::RandomKey | Rule::FlushDatabase | Rule::FlushAll)
    }

    pub(super) fn new(spec: &CommandSpec, args: &[&[u8]], random: u64) -> Cover {
        let cursor = || str::from_utf8(args[1]).ok()?.parse().ok();
        let command = match spec.shard_rule() {
            Rule::KeyCount => Command::Count,
            Rule::KeyList => Command::Keys,
            Rule::RandomKey => Command::Random,
            Rule::KeyScan => Command::Scan(cursor()),
            Rule::OwnSlots => Command::OfSlot,
            rule => Command::Flush {
                all: rule == Rule::FlushAll,
            },
        };
        // Any shard words the error for a slot that does not exist.
        let slot = || u16::try_from(parse_i64(args[2])?).ok();
        let range = match command {
            Command::OfSlot => {
                let slot = slot().filter(|it| *it < SLOT_COUNT).unwrap_or(0);
                SlotRange::new(slot, slot)
            }
            _ => SlotRange::ALL,
        };
        Cover {
            command,
            args: args.iter().map(|arg| arg.to_vec()).collect(),
            uncovered: range.into(),
            has_run: false,
            key_count: 0,
            unsorted: Vec::new(),
            keys: Vec::new(),
            listed_count: 0,
            random,
        }
    }

    pub(crate) fn held_bytes(&self) -> usize {
        self.keys.len() + self.unsorted.iter().map(|(it, _)| it.len()).sum::<usize>()
    }

    /// Returns no parts if only the keys remain to be sorted out.
    pub(crate) fn next_round(&self, routes: &Routes) -> SmallVec<[Part; 1]> {
        if self.uncovered.is_empty() {
            return SmallVec::new();
        }
        let mut args = self.args.clone();
        let mut shares = match self.command {
            Command::Scan(cursor) => {
                let slot = kv::cursor::slot(cursor.unwrap_or(0));
                let owner = routes.owner(slot);
                if let Some(cursor) = cursor {
                    let own = match cursor >> kv::cursor::BITS == u64::from(owner.0) {
                        true => cursor % (1 << kv::cursor::BITS),
                        false => kv::cursor::of_slot(slot),
                    };
                    args[1] = own.to_string().into_bytes();
                }
                vec![(owner, routes.run_from(slot).into())]
            }
            _ => routes.divide(&self.uncovered),
        };
        if matches!(self.command, Command::Flush { all: true })
            && shares.iter().all(|(shard, _)| *shard != ShardId::FIRST)
        {
            shares.push((ShardId::FIRST, SlotSet::default()));
        }
        let parts = shares.into_iter().map(|(shard, wanted)| Part {
            reply_count: 2,
            wanted: Some(Box::new(wanted)),
            ..Part::new(Target::Shard(shard), &args)
        });
        parts.collect()
    }

    /// Takes the replies of a round. Returns the client's reply, or `None` if another round is needed.
    pub(crate) fn end_round(&mut self, parts: &[Part], protocol: Protocol) -> Option<Vec<u8>> {
        let is_write = matches!(self.command, Command::Flush { .. });
        if let Some(error) = failure(parts, is_write, self.has_run) {
            return Some(error);
        }
        self.has_run = true;
        for part in parts {
            let (Stage::Done(both), Target::Shard(shard)) = (&part.stage, part.target) else {
                continue;
            };
            // A shard that has left has no reply.
            if let Some(note) = both.get(part.note_at..).filter(|it| !it.is_empty()) {
                let (covered, key_count): (SlotSet, u64) =
                    borsh::from_slice(contents(note)).ok()?;
                self.take(shard, &both.slice(..part.note_at), &covered, key_count);
            }
        }
        self.sort_out();
        (self.uncovered.is_empty() && self.unsorted.is_empty()).then(|| self.reply(protocol))
    }

    fn take(&mut self, shard: ShardId, reply: &Bytes, covered: &SlotSet, key_count: u64) {
        self.key_count += key_count;
        match &mut self.command {
            Command::Count => {}
            Command::Keys => self
                .unsorted
                .push((reply.slice_ref(body(reply)), covered.clone())),
            // Each shard wins by its share of the keys.
            Command::Random
                if key_count > 0 && reply.starts_with(b"$") && reply[..] != *b"$-1\r\n" =>
            {
                self.random = (self.random ^ self.random >> 29).wrapping_mul(0xbf58_476d_1ce4_e5b9);
                if self.keys.is_empty() || (self.random >> 16) % self.key_count < key_count {
                    self.keys = reply.to_vec();
                }
            }
            Command::Random => {}
            Command::OfSlot => self.keys = reply.to_vec(),
            Command::Flush { all } => *all &= shard != ShardId::FIRST,
            Command::Scan(cursor) => {
                let slot = kv::cursor::slot(cursor.unwrap_or(0));
                let range = covered.ranges().first().filter(|it| it.contains(slot));
                if let (Some(range), Some(next)) = (range, replies::elements(reply).next()) {
                    *cursor = Some(next_cursor(shard, contents(next), *range));
                    let keys = reply.slice_ref(body(&body(reply)[next.len()..]));
                    self.unsorted.push((keys, (*range).into()));
                    self.uncovered = SlotSet::default();
                }
                return;
            }
        }
        self.uncovered = self.uncovered.without(covered);
    }

    /// Moves the keys of covered slots into the reply, as many as one turn allows.
    fn sort_out(&mut self) {
        let mut room_bytes = TURN_BYTES_MAX;
        while room_bytes > 0
            && let Some((list, slots)) = self.unsorted.last_mut()
        {
            let Some(key) = replies::split(list).next() else {
                self.unsorted.pop();
                continue;
            };
            if slots.contains(key_slot(contents(key))) {
                self.keys.extend_from_slice(key);
                self.listed_count += 1;
            }
            let length = key.len();
            list.advance(length);
            room_bytes = room_bytes.saturating_sub(length);
        }
    }

    fn reply(&mut self, protocol: Protocol) -> Vec<u8> {
        let mut reply = Vec::new();
        let out = &mut Encoder::new(&mut reply, protocol);
        match self.command {
            Command::Count => out.integer(self.key_count.cast_signed()),
            Command::Flush { .. } => out.ok(),
            Command::Random if self.keys.is_empty() => out.null(),
            Command::Random | Command::OfSlot => {}
            Command::Keys => out.array(self.listed_count),
            Command::Scan(cursor) => {
                out.array(2);
                out.bulk(cursor.unwrap_or(0).to_string().as_bytes());
                out.array(self.listed_count);
            }
        }
        self.keys.splice(..0, reply);
        std::mem::take(&mut self.keys)
    }
}

/// Returns the client's next cursor. The shard's own cursor passes over the slots of other shards.
fn next_cursor(shard: ShardId, own: &[u8], range: SlotRange) -> u64 {
    let own = parse_i64(own).unwrap_or(0).cast_unsigned();
    match range.last() + 1 {
        _ if own != 0 && range.contains(kv::cursor::slot(own)) => {
            u64::from(shard.0) << kv::cursor::BITS | own
        }
        SLOT_COUNT => 0,
        next => kv::cursor::of_slot(next),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_list_takes_several_turns_and_keeps_only_covered_slots() {
        let names = Vec::from_iter((0..5_000).map(|number| format!("{number:0200}")));
        let (mut both, mut expected) = (Vec::new(), Vec::new());
        let halves = [SlotRange::new(0, 99), SlotRange::new(100, SLOT_COUNT - 1)];
        let parts = halves.map(|range| {
            resp::encode_request(&mut both, &names);
            let note_at = both.len();
            let note = borsh::to_vec(&(SlotSet::from(range), 0_u64)).expect("room");
            Encoder::new(&mut both, Protocol::Resp2).bulk(&note);
            Part {
                note_at,
                stage: Stage::Done(std::mem::take(&mut both).into()),
                ..Part::new(Target::Shard(ShardId::FIRST), &["KEYS"])
            }
        });
        let mut cover = Cover::new(kv::lookup(b"keys").expect("a row"), &[b"KEYS", b"*"], 0);
        let (mut reply, mut turn_count) = (cover.end_round(&parts, Protocol::Resp2), 1);
        while reply.is_none() {
            assert!(cover.next_round(&Routes::default()).is_empty());
            reply = cover.end_round(&[], Protocol::Resp2);
            turn_count += 1;
        }
        assert_eq!(turn_count, (2 * parts[0].note_at).div_ceil(TURN_BYTES_MAX));
        let reply = reply.expect("a reply");
        let mut listed = Vec::from_iter(replies::elements(&reply).map(contents));
        listed.sort_unstable();
        let mut sorted = Vec::new();
        resp::encode_request(&mut sorted, &listed);
        resp::encode_request(&mut expected, &names);
        assert!(sorted == expected && reply.len() == expected.len());
    }
}
