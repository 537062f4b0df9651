//! An application that writes its own keys, and reads them back.

use std::collections::BTreeSet;

use resp::Value;

use super::{Application, Scene, Setup, Stage, error_text, has_effect, number_of, text, value};
use crate::clients::dice::Dice;
use crate::features::{Feature, Features};
use crate::history::replies::is_final_uncertain;
use crate::judges::Violation;
use crate::judges::promises::records::{Certainty, Record, Write};

/// The sessions for each of the first shards.
const SESSION_COUNT: usize = 100;

/// The commands on one type of key. `@` is the key's name within its type, and `%` a value.
struct Kind {
    key: &'static str,
    write: &'static str,
    read: &'static str,
    value_bytes: usize,
}

#[rustfmt::skip]
const KINDS: [Kind; 4] = [
    Kind { key: "text:@", write: "SET text:@ %", read: "GET text:@", value_bytes: 400 },
    Kind { key: "hash:@", write: "HSET hash:@ v % name @", read: "HGET hash:@ v", value_bytes: 400 },
    Kind { key: "json:@", write: "JSON.SET json:@ $ \"%\"", read: "JSON.GET json:@", value_bytes: 400 },
    Kind { key: "log:@", write: "XADD log:@ MAXLEN 1 * v %", read: "XRANGE log:@ - +", value_bytes: 16 },
];

/// No run and no jump of its clocks outlasts a session, so only eviction removes one.
const SESSION: Kind = Kind {
    key: "session:@",
    write: "SET session:@ % EX 999999999",
    read: "GET session:@",
    value_bytes: 2_000,
};

const SEARCH: &str = "FT.SEARCH documents";

pub(super) struct Records {
    keys: Vec<Key>,
    features: Features,
    /// The reply of `WAIT` that confirms a write.
    copy_count: Option<usize>,
    pipeline_length: u64,
    /// True while it writes in transactions. Between those times, lent keys go home.
    combines: bool,
    version: u64,
    /// The keys to read, after a loss or at the end.
    unread: BTreeSet<usize>,
    /// The keys to write at the end, once that has begun.
    unwritten: Option<BTreeSet<usize>>,
    asked: Asked,
}

struct Key {
    kind: &'static Kind,
    name: String,
    record: Record,
}

enum Asked {
    Reads {
        keys: Vec<usize>,
        searches: bool,
    },
    Writes {
        versions: Vec<(usize, Option<u64>)>,
        is_transaction: bool,
        waits: bool,
    },
}

impl Records {
    pub(super) fn of_all_types(setup: &Setup, owner: &str) -> Records {
        let keys = (0..12).map(|it| Key {
            kind: &KINDS[it % KINDS.len()],
            name: format!("{owner}{it}"),
            record: Record::default(),
        });
        Records::new(setup, keys.collect(), 3)
    }

    pub(super) fn of_sessions(setup: &Setup) -> Records {
        let keys = (0..SESSION_COUNT * setup.shard_count).map(|it| Key {
            kind: &SESSION,
            name: it.to_string(),
            record: Record {
                is_evictable: true,
                ..Record::default()
            },
        });
        Records::new(setup, keys.collect(), 6)
    }

    fn new(setup: &Setup, keys: Vec<Key>, pipeline_length: u64) -> Records {
        Records {
            keys,
            features: setup.features,
            copy_count: setup.copy_count(),
            pipeline_length,
            combines: true,
            version: 0,
            unread: BTreeSet::new(),
            unwritten: None,
            asked: Asked::Reads {
                keys: Vec::new(),
                searches: false,
            },
        }
    }

    fn read(&mut self, keys: Vec<usize>, searches: bool) -> Vec<String> {
        let commands =
            keys.iter()
                .map(|it| &self.keys[*it])
                .map(|key| match searches && key.is_indexed() {
                    true => format!("{SEARCH} @name:{{{}}} RETURN 1 v", key.name),
                    false => key.fill(key.kind.read),
                });
        let commands = commands.collect();
        self.asked = Asked::Reads { keys, searches };
        commands
    }

    fn write(&mut self, keys: Vec<usize>, dice: &mut Dice) -> Vec<String> {
        let is_transaction = self.features.has(Feature::Loans) && self.combines && keys.len() <= 3;
        let (mut commands, mut versions) = (Vec::new(), Vec::new());
        commands.extend(is_transaction.then(|| "MULTI".to_owned()));
        for index in keys {
            self.version += 1;
            let (key, version) = (&self.keys[index], dice.percent(94).then_some(self.version));
            commands.push(match version {
                Some(version) => key
                    .fill(key.kind.write)
                    .replace('%', &value(version, key.kind.value_bytes)),
                None => format!("DEL {}", key.fill(key.kind.key)),
            });
            versions.push((index, version));
        }
        commands.extend(is_transaction.then(|| "EXEC".to_owned()));
        let awaited = self.copy_count.filter(|_| dice.percent(70));
        commands.extend(awaited.map(|count| format!("WAIT {count} 200")));
        self.asked = Asked::Writes {
            versions,
            is_transaction,
            waits: awaited.is_some(),
        };
        commands
    }

    /// Picks some different keys.
    fn some_of(&self, keys: impl IntoIterator<Item = usize>, dice: &mut Dice) -> Vec<usize> {
        let mut left = Vec::from_iter(keys);
        let count = dice.between(1, self.pipeline_length).min(left.len() as u64);
        (0..count)
            .map(|_| left.swap_remove(dice.below(left.len() as u64) as usize))
            .collect()
    }
}

impl Application for Records {
    fn request(&mut self, scene: &Scene, dice: &mut Dice) -> Vec<String> {
        let all = 0..self.keys.len();
        let is_spared = scene.losses.spare(scene.sent_us);
        if !is_spared || (scene.stage == Stage::Checking && self.unwritten.is_none()) {
            self.unread.extend(all.clone());
            self.unwritten = (scene.stage == Stage::Checking).then(|| all.clone().collect());
        }
        self.combines ^= dice.percent(4);
        // In the end, the index must answer too.
        let searches = self.features.has(Feature::Indexes)
            && (dice.percent(70) || scene.stage == Stage::Checking);
        match scene.stage {
            Stage::Stopped | Stage::Draining | Stage::Closing => Vec::new(),
            // The other keys keep the evidence until a read can be judged.
            Stage::Working if !is_spared => {
                let keys = self.some_of(0..all.end / 3, dice);
                if dice.percent(30) {
                    self.read(keys, searches)
                } else {
                    self.write(keys, dice)
                }
            }
            _ if !self.unread.is_empty() => {
                self.read(self.some_of(self.unread.clone(), dice), searches)
            }
            Stage::Checking => match self.some_of(self.unwritten.iter().flatten().copied(), dice) {
                keys if keys.is_empty() => Vec::new(),
                keys => self.write(keys, dice),
            },
            Stage::Working if dice.percent(30) => self.read(self.some_of(all, dice), searches),
            Stage::Working => self.write(self.some_of(all, dice), dice),
        }
    }

    fn hear(
        &mut self,
        scene: &Scene,
        replies: Option<&[Value]>,
    ) -> Result<Option<Feature>, Violation> {
        let (replies, mut shown) = (replies.unwrap_or_default(), None);
        match &self.asked {
            Asked::Reads { keys, searches } => {
                for (index, reply) in keys
                    .iter()
                    .zip(replies)
                    .filter(|it| it.1.as_error().is_none())
                {
                    let key = &self.keys[*index];
                    let found = key.version_in(reply)?;
                    if *searches && key.is_indexed() && found.is_some() {
                        shown = Some(Feature::Indexes);
                    }
                    if scene.losses.spare(scene.sent_us) {
                        key.record
                            .check(&key.fill(key.kind.key), found, scene.losses)?;
                        self.unread.remove(index);
                    }
                }
            }
            Asked::Writes {
                versions,
                is_transaction,
                waits,
            } => {
                let copy_count = replies
                    .last()
                    .and_then(Value::as_integer)
                    .map(|it| it as usize);
                let is_confirmed = *waits && copy_count >= self.copy_count;
                for (position, &(index, version)) in versions.iter().enumerate() {
                    let reply = match is_transaction {
                        true => executed(replies, position, versions.len()),
                        false => replies.get(position),
                    };
                    let (effect, error) = (has_effect(reply), reply.and_then(error_text));
                    let certainty = match effect {
                        Some(false) => continue,
                        None if error.is_some_and(|it| is_final_uncertain(&it)) => {
                            Certainty::Uncertain
                        }
                        None => Certainty::Unknown,
                        Some(true) if is_confirmed => Certainty::Confirmed,
                        Some(true) => Certainty::Acknowledged,
                    };
                    self.keys[index].record.writes.push(Write {
                        version,
                        sent_us: scene.sent_us,
                        certainty,
                        is_transaction: *is_transaction,
                    });
                    if let Some(unwritten) = self.unwritten.as_mut().filter(|_| effect.is_some()) {
                        unwritten.remove(&index);
                    }
                }
            }
        }
        Ok(shown)
    }

    fn missing(&self, stage: Stage) -> Option<String> {
        let (verb, index) = match (self.unread.first(), &self.unwritten) {
            _ if stage != Stage::Checking => return None,
            (Some(index), _) => ("read", *index),
            (None, None) => ("read", 0),
            (None, Some(unwritten)) => ("write", *unwritten.first()?),
        };
        let key = &self.keys[index];
        Some(format!("a client cannot {verb} {}", key.fill(key.kind.key)))
    }
}

impl Key {
    fn fill(&self, template: &str) -> String {
        template.replace('@', &self.name)
    }

    fn is_indexed(&self) -> bool {
        self.kind.key.starts_with("hash:")
    }

    /// Each kind of read ends with the value, if the key exists.
    fn version_in(&self, mut reply: &Value) -> Result<Option<u64>, Violation> {
        while let Some([.., last]) = reply.as_slice() {
            reply = last;
        }
        let version = |_| number_of(text(reply).trim_matches('"'), self.kind.value_bytes);
        reply.as_bytes().map(version).transpose()
    }
}

/// Returns the reply that tells the fate of one of the `count` commands in a transaction.
fn executed(replies: &[Value], position: usize, count: usize) -> Option<&Value> {
    if !replies.first()?.is_ok() {
        // Without its MULTI, the command has run by itself.
        return replies.get(position + 1);
    }
    let result = &replies[count + 1];
    Some(result.as_slice().map_or(result, |all| &all[position]))
}
