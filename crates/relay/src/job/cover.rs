//! DBSIZE, KEYS, SCAN, RANDOMKEY and the flushes, which concern all slots, and the commands on the keys of one slot.
//! FT.DROPINDEX with DD counts as a flush.
//!
//! A note behind each reply names the slots that it covers. The relay asks until it has [covered](super::coverage) each
//! slot and each lent key once. These commands are not atomic across shards.
//!
//! A shard names no lent keys for a flush. It recalls them instead.
//!
//! Each shard orders the keys of a slot by a secret of its own. So a cursor of SCAN names the shard that made it,
//! above that shard's own cursor. If the slot has moved since, its scan starts again, and may repeat keys.

use bytes::{Buf, Bytes};
use kv::{CommandSpec, CoverNote, Extent, ShardRule as Rule, key_slot};
use resp::{Encoder, Protocol, parse_i64};
use shards::{SLOT_COUNT, ShardId, SlotRange, SlotSet, State};
use smallvec::SmallVec;

use crate::channel::Control;
use crate::replies::{self, body, contents, is_error};
use crate::routes::Routes;

use super::coverage::Coverage;
use super::join::failure;
use super::{Part, Stage, Target};

/// The bytes of a shard's list that one turn sorts out. That takes about a millisecond.
const TURN_BYTES_MAX: usize = 256 << 10;

#[derive(Debug)]
enum Command {
    Count,
    /// Holds the most keys of the reply.
    Keys(usize),
    Random,
    /// `all` is true until the first shard has flushed databases 1 to 15 too.
    Flush {
        all: bool,
    },
    /// Holds the client's cursor. `None` is malformed.
    Scan(Option<u64>),
}

#[derive(Debug)]
pub(crate) struct Cover {
    command: Command,
    args: Vec<Vec<u8>>,
    slots: SlotRange,
    coverage: Coverage,
    has_run: bool,
    found: Found,
    random: u64,
}

/// The sum of the answers so far.
#[derive(Debug, Default)]
struct Found {
    key_count: u64,
    /// The encoded keys that shards have listed, with the slots whose keys belong into the reply.
    unsorted: Vec<(Bytes, SlotSet)>,
    /// The encoded keys of the reply, and their number.
    keys: Vec<u8>,
    listed_count: usize,
    next_cursor: u64,
}

impl Cover {
    pub(super) fn takes(spec: &CommandSpec) -> bool {
        let rule = spec.shard_rule;
        matches!(
            rule,
            Rule::KeyCount | Rule::KeyList | Rule::KeyScan | Rule::OwnSlots | Rule::IndexRemoval
        ) || matches!(rule, Rule::RandomKey | Rule::FlushDatabase | Rule::FlushAll)
    }

    pub(super) fn new(spec: &CommandSpec, args: &[&[u8]], random: u64) -> Cover {
        // Any shard words the error for a malformed number.
        let number = |at: usize| str::from_utf8(args[at]).ok()?.parse::<u64>().ok();
        let command = match (spec.shard_rule, args.len()) {
            (Rule::KeyCount, _) | (Rule::OwnSlots, 3) => Command::Count,
            (Rule::OwnSlots, _) => Command::Keys(number(3).unwrap_or(0) as usize),
            (Rule::KeyList, _) => Command::Keys(usize::MAX),
            (Rule::RandomKey, _) => Command::Random,
            (Rule::KeyScan, _) => Command::Scan(number(1)),
            (rule, _) => Command::Flush {
                all: rule == Rule::FlushAll,
            },
        };
        let slots = match spec.shard_rule {
            Rule::OwnSlots => {
                let slot = number(2).filter(|it| *it < SLOT_COUNT.into()).unwrap_or(0) as u16;
                SlotRange::new(slot, slot)
            }
            _ => SlotRange::ALL,
        };
        Cover {
            command,
            args: args.iter().map(|arg| arg.to_vec()).collect(),
            slots,
            coverage: Coverage::new(slots),
            has_run: false,
            found: Found::default(),
            random,
        }
    }

    pub(crate) fn held_bytes(&self) -> usize {
        let unsorted = self.found.unsorted.iter().map(|(it, _)| it.len());
        self.found.keys.len() + unsorted.sum::<usize>()
    }

    /// Returns no parts if only the keys remain to be sorted out.
    pub(crate) fn next_round(&self, places: (&Routes, &State)) -> SmallVec<Part, 1> {
        let mut parts = match self.command {
            Command::Scan(cursor) if !self.coverage.has_slots() => {
                SmallVec::from([self.page_part(cursor, places.0)])
            }
            _ => self.coverage.round(places, &self.args),
        };
        if matches!(self.command, Command::Flush { all: true })
            && (parts.iter()).all(|it| it.target != Target::Shard(ShardId::FIRST))
        {
            let none = Extent::Slots(SlotSet::default());
            parts.push(Part::wanting(ShardId::FIRST, none, &self.args));
        }
        parts.iter_mut().for_each(|part| part.reply_count = 2);
        parts
    }

    /// Returns the frames that go before the request of a part.
    pub(crate) fn controls(&self, wanted: &Extent) -> impl Iterator<Item = Control> {
        let slots = match wanted {
            Extent::Slots(slots) => slots.clone(),
            Extent::Keys(_) => SlotSet::default(),
        };
        let is_flush = matches!(self.command, Command::Flush { .. });
        let follow = (!is_flush).then(|| Control::Follow(wanted.clone()));
        [Control::Cover(slots)].into_iter().chain(follow)
    }

    /// Takes the replies of a round. Returns the client's reply, or `None` if another round is needed.
    pub(crate) fn end_round(&mut self, parts: &[Part], protocol: Protocol) -> Option<Vec<u8>> {
        let error = match self.command {
            Command::Flush { .. } => failure(parts, true, self.has_run),
            _ => self.coverage.failure(parts),
        };
        if error.is_some() {
            return error;
        }
        self.has_run = true;
        let seeks_keys = self.coverage.has_slots();
        for part in parts {
            let (Stage::Done(both), Target::Shard(shard)) = (&part.stage, part.target) else {
                continue;
            };
            // A shard that has left has no reply.
            if both.is_empty() || is_error(both) {
                continue;
            }
            let (reply, note) = (both.slice(..part.note_at), &both[part.note_at..]);
            if is_error(note) {
                return Some(note.to_vec());
            }
            let note = read_note(contents(note))?;
            match seeks_keys {
                true => self.take_keys(&reply, note.names),
                false => self.take_slots(shard, &reply, note),
            }
        }
        self.sort_out();
        let is_done = self.coverage.is_complete() && self.found.unsorted.is_empty();
        is_done.then(|| self.reply(protocol))
    }

    /// Asks the owner of a cursor's slot for a page.
    fn page_part(&self, cursor: Option<u64>, routes: &Routes) -> Part {
        let (slot, mut args) = (kv::cursor::slot(cursor.unwrap_or(0)), self.args.clone());
        let owner = routes.owner(slot);
        if let Some(cursor) = cursor {
            let own = match cursor >> kv::cursor::BITS == u64::from(owner.0) {
                true => cursor % (1 << kv::cursor::BITS),
                false => kv::cursor::of_slot(slot),
            };
            args[1] = own.to_string().into_bytes();
        }
        Part::wanting(owner, Extent::Slots(routes.run_from(slot).into()), &args)
    }

    /// Takes a shard's reply to the command.
    fn take_slots(&mut self, shard: ShardId, reply: &Bytes, mut note: CoverNote) {
        self.found.key_count += note.key_count;
        match &mut self.command {
            Command::Count => {}
            Command::Keys(_) => self.found.list(reply, reply, note.slots.clone()),
            Command::Random => self.draw(reply, note.key_count),
            Command::Flush { all } => *all &= shard != ShardId::FIRST,
            Command::Scan(cursor) => {
                let slot = kv::cursor::slot(cursor.unwrap_or(0));
                let range = note.slots.ranges().first().filter(|it| it.contains(slot));
                let (Some(&range), Some(next)) = (range, replies::elements(reply).next()) else {
                    return;
                };
                self.found.next_cursor = next_cursor(shard, contents(next), range);
                (self.found).list(reply, &body(reply)[next.len()..], range.into());
                note.names.retain(|key| range.contains(key_slot(key)));
                // One page is the whole answer.
                note.slots = self.slots.into();
            }
        }
        self.coverage.take(&Extent::Slots(note.slots), note.names);
    }

    /// Takes a shard's list of the `covered` keys that exist.
    fn take_keys(&mut self, list: &Bytes, covered: Vec<Vec<u8>>) {
        if covered.is_empty() || !self.coverage.take(&Extent::Keys(covered), Vec::new()) {
            return;
        }
        let keys = Vec::from_iter(replies::elements(list));
        self.found.key_count += keys.len() as u64;
        match self.command {
            Command::Keys(_) | Command::Scan(_) => self.found.list(list, list, self.slots.into()),
            Command::Random if !keys.is_empty() => {
                let key = keys[self.below(keys.len() as u64) as usize];
                self.draw(key, keys.len() as u64);
            }
            _ => {}
        }
    }

    /// Lets a candidate of RANDOMKEY win by the share of the keys that it stands for.
    fn draw(&mut self, key: &[u8], key_count: u64) {
        let is_key = key_count > 0 && key.starts_with(b"$") && key != b"$-1\r\n";
        if is_key && (self.found.keys.is_empty() || self.below(self.found.key_count) < key_count) {
            self.found.keys = key.to_vec();
        }
    }

    fn below(&mut self, end: u64) -> u64 {
        self.random = (self.random ^ self.random >> 29).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        (self.random >> 16) % end
    }

    /// Moves the keys of covered slots into the reply, as many as one turn allows.
    fn sort_out(&mut self) {
        let (found, mut room_bytes) = (&mut self.found, TURN_BYTES_MAX);
        while room_bytes > 0
            && let Some((list, slots)) = found.unsorted.last_mut()
        {
            let Some(key) = replies::split(list).next() else {
                found.unsorted.pop();
                continue;
            };
            let is_full = matches!(self.command, Command::Keys(most) if found.listed_count == most);
            if !is_full && slots.contains(key_slot(contents(key))) {
                found.keys.extend_from_slice(key);
                found.listed_count += 1;
            }
            let length = key.len();
            list.advance(length);
            room_bytes = room_bytes.saturating_sub(length);
        }
    }

    fn reply(&mut self, protocol: Protocol) -> Vec<u8> {
        let (mut found, mut head) = (std::mem::take(&mut self.found), Vec::new());
        let out = &mut Encoder::new(&mut head, protocol);
        match self.command {
            Command::Count => out.integer(found.key_count.cast_signed()),
            Command::Flush { .. } => out.ok(),
            Command::Random if found.keys.is_empty() => out.null(),
            Command::Random => {}
            Command::Keys(_) => out.array(found.listed_count),
            Command::Scan(_) => {
                out.array(2);
                out.bulk(found.next_cursor.to_string().as_bytes());
                out.array(found.listed_count);
            }
        }
        found.keys.splice(..0, head);
        found.keys
    }
}

impl Found {
    /// Adds an array of keys, which is a part of `reply`.
    fn list(&mut self, reply: &Bytes, array: &[u8], slots: SlotSet) {
        self.unsorted.push((reply.slice_ref(body(array)), slots));
    }
}

/// Decodes a note. That of a flush has no names.
fn read_note(bytes: &[u8]) -> Option<CoverNote> {
    if let Ok(note) = borsh::from_slice(bytes) {
        return Some(note);
    }
    let mut note = CoverNote::default();
    (note.slots, note.key_count) = borsh::from_slice(bytes).ok()?;
    Some(note)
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
            assert!(
                cover
                    .next_round((&Routes::default(), &State::default()))
                    .is_empty()
            );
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
