//! DBSIZE, KEYS, SCAN, RANDOMKEY and the flushes, which concern all slots.
//!
//! Each shard adds the slots that its answer has covered. The relay asks again until every slot is covered, and
//! counts none twice. These commands are not atomic across shards.
//!
//! Each shard orders the keys of a slot by a secret of its own. So a cursor of SCAN names the shard that made it,
//! above that shard's own cursor. If the slot has moved since, its scan starts again, and may repeat keys.

use kv::{CommandSpec, ShardRule as Rule, key_slot};
use resp::{Encoder, Protocol, parse_i64};
use shards::{SLOT_COUNT, ShardId, SlotRange, SlotSet};
use smallvec::SmallVec;

use crate::replies::{self, contents};
use crate::routes::Routes;

use super::join::failure;
use super::{Part, Target};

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
}

#[derive(Debug)]
pub(crate) struct Cover {
    command: Command,
    args: Vec<Vec<u8>>,
    uncovered: SlotSet,
    has_run: bool,
    key_count: u64,
    /// Encoded keys.
    keys: Vec<Vec<u8>>,
    random: u64,
}

impl Cover {
    pub(super) fn takes(spec: &CommandSpec) -> bool {
        let rule = spec.shard_rule();
        matches!(rule, Rule::KeyCount | Rule::KeyList | Rule::KeyScan)
            || matches!(rule, Rule::RandomKey | Rule::FlushDatabase | Rule::FlushAll)
    }

    pub(super) fn new(spec: &CommandSpec, args: &[&[u8]], random: u64) -> Cover {
        let cursor = || str::from_utf8(args[1]).ok()?.parse().ok();
        let command = match spec.shard_rule() {
            Rule::KeyCount => Command::Count,
            Rule::KeyList => Command::Keys,
            Rule::RandomKey => Command::Random,
            Rule::KeyScan => Command::Scan(cursor()),
            rule => Command::Flush {
                all: rule == Rule::FlushAll,
            },
        };
        Cover {
            command,
            args: args.iter().map(|arg| arg.to_vec()).collect(),
            uncovered: SlotRange::ALL.into(),
            has_run: false,
            key_count: 0,
            keys: Vec::new(),
            random,
        }
    }

    pub(crate) fn next_round(&self, routes: &Routes) -> SmallVec<[Part; 1]> {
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
            let mut both = replies::split(part.reply());
            let (Some(reply), Some(note)) = (both.next(), both.next()) else {
                continue;
            };
            let (covered, key_count): (SlotSet, u64) = borsh::from_slice(contents(note)).ok()?;
            if let Target::Shard(shard) = part.target {
                self.take(shard, reply, &covered, key_count);
            }
        }
        self.uncovered.is_empty().then(|| self.reply(protocol))
    }

    fn take(&mut self, shard: ShardId, reply: &[u8], covered: &SlotSet, key_count: u64) {
        self.key_count += key_count;
        match &mut self.command {
            Command::Count => {}
            Command::Keys => self
                .keys
                .extend(keys_in(reply, |slot| covered.contains(slot))),
            // Each shard wins by its share of the keys.
            Command::Random if key_count > 0 && reply.starts_with(b"$") && reply != b"$-1\r\n" => {
                self.random = (self.random ^ self.random >> 29).wrapping_mul(0xbf58_476d_1ce4_e5b9);
                if self.keys.is_empty() || (self.random >> 16) % self.key_count < key_count {
                    self.keys = vec![reply.to_vec()];
                }
            }
            Command::Random => {}
            Command::Flush { all } => *all &= shard != ShardId::FIRST,
            Command::Scan(cursor) => {
                let slot = kv::cursor::slot(cursor.unwrap_or(0));
                let range = covered.ranges().first().filter(|it| it.contains(slot));
                let mut page = replies::elements(reply);
                if let (Some(range), Some(next), Some(keys)) = (range, page.next(), page.next()) {
                    *cursor = Some(next_cursor(shard, contents(next), *range));
                    self.keys = keys_in(keys, |slot| range.contains(slot)).collect();
                    self.uncovered = SlotSet::default();
                }
                return;
            }
        }
        self.uncovered = self.uncovered.without(covered);
    }

    fn reply(&self, protocol: Protocol) -> Vec<u8> {
        let mut reply = Vec::new();
        let out = &mut Encoder::new(&mut reply, protocol);
        match self.command {
            Command::Count => out.integer(self.key_count.cast_signed()),
            Command::Flush { .. } => out.ok(),
            Command::Random if self.keys.is_empty() => out.null(),
            Command::Random => {}
            Command::Keys => out.array(self.keys.len()),
            Command::Scan(cursor) => {
                out.array(2);
                out.bulk(cursor.unwrap_or(0).to_string().as_bytes());
                out.array(self.keys.len());
            }
        }
        self.keys.iter().for_each(|key| out.raw(key));
        reply
    }
}

fn keys_in(array: &[u8], selects: impl Fn(u16) -> bool) -> impl Iterator<Item = Vec<u8>> {
    let keys = replies::elements(array).filter(move |key| selects(key_slot(contents(key))));
    keys.map(<[u8]>::to_vec)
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
