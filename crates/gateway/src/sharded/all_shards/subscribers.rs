//! Lets PUBLISH count the subscribers of other shards, without asking them.
//!
//! A node with subscribers announces its [reported](crate::watch::reported) counts to every node of the other
//! shards. It has one announcement at a time under way to each, and the answer names the version that the other
//! node has. So links may lose, repeat and reorder both. Counts that are not renewed expire.
//!
//! These counts are in no log, so a script cannot use them.

use std::collections::{BTreeMap, BTreeSet};

use borsh::{BorshDeserialize, BorshSerialize};
use kv::{Topic, WaitNote, glob};
use raft::Random;
use shards::State;

use crate::round::Round;
use crate::watch::reported::Reported;

use super::wire::{Body, Post, other_nodes};

/// The longest time for which confirmations wait for a silent node, and the interval of repetitions meanwhile.
const PATIENCE_US: u64 = 250_000;
const REPEAT_US: u64 = 100_000;

/// The interval at which a node renews its counts, and the time after which they expire.
const RENEW_US: u64 = 500_000;
const EXPIRY_US: u64 = 2_000_000;

/// A bound on the encoded size of a count, without its name.
const COUNT_BYTES: usize = 16;

/// The number of a [`Topic`], a channel or pattern, and its subscribers.
type Count = (u8, Vec<u8>, u32);

#[derive(Debug, BorshSerialize, BorshDeserialize)]
pub(super) struct Announcement {
    /// The version that `counts` changes. With `None`, they replace all counts.
    base: Option<u64>,
    version: u64,
    counts: Vec<Count>,
}

/// Announces this node's counts.
#[derive(Debug, Default)]
pub(crate) struct Announcer {
    /// Names this process. It is drawn with the first change.
    id: Option<u64>,
    /// Rises with each change. Version 0 has no counts.
    version: u64,
    /// The counts that differ from the version before. `None` if they are unknown.
    changes: Option<Vec<Count>>,
    changed_us: u64,
    /// The nodes of other shards, by peer address.
    round: Round<String, REPEAT_US, PATIENCE_US>,
    /// The version of each that has answered its last announcement.
    known: BTreeMap<String, u64>,
    /// The time of the next poll, or 0 if there is news. `None` while no node has counts of this one.
    due_us: Option<u64>,
}

impl Announcer {
    /// Takes the notes by which the reported counts have changed. With `None`, any count may be new.
    pub(crate) fn note(&mut self, notes: Option<&[WaitNote]>, random: &mut Random, now_us: u64) {
        self.id.get_or_insert_with(|| random.next_u64());
        self.changes = notes.and_then(changes_of);
        (self.version, self.changed_us, self.due_us) = (self.version + 1, now_us, Some(0));
    }

    /// Takes the answer of the node at a peer address.
    pub(super) fn take(&mut self, address: String, id: u64, version: u64) {
        if self.id == Some(id) {
            self.round.remove(&address);
            self.known.insert(address, version);
            self.due_us = Some(0);
        }
    }

    /// Follows the roster, and sends the announcements that are due.
    pub(super) fn poll(&mut self, state: &State, reported: &Reported, post: &mut Post) {
        let now_us = post.now_us;
        let Some(id) = self.id.filter(|_| self.is_due(now_us)) else {
            return;
        };
        let mut round = std::mem::take(&mut self.round);
        if reported.counts().next().is_none() && now_us >= self.changed_us + EXPIRY_US {
            (self.due_us, self.known) = (None, BTreeMap::new());
            return;
        }
        let nodes = BTreeSet::from_iter(other_nodes(state).map(|it| &it.1.peer_address));
        round.retain(|it| nodes.contains(it));
        self.known.retain(|it, _| nodes.contains(it));
        for address in nodes {
            let is_current = self.known.get(address) == Some(&self.version);
            round.add([address.clone()], now_us + u64::from(is_current) * RENEW_US);
        }
        round.ask(now_us, |address, _| {
            let known = self.known.remove(address);
            let announcement = self.announcement(known, reported, post);
            post.send(address, id, Body::Announcement(announcement));
        });
        (self.due_us, self.round) = (round.next_us().or(Some(now_us + RENEW_US)), round);
    }

    #[inline]
    pub(super) fn is_due(&self, now_us: u64) -> bool {
        self.due_us.is_some_and(|due_us| now_us >= due_us)
    }

    /// Returns true while a node that is not silent may lack the present counts.
    pub(crate) fn is_under_way(&self, now_us: u64) -> bool {
        self.due_us == Some(0) || self.round.is_awaited(now_us)
    }

    /// Makes the announcement for a node that has this version. Without one, it only asks for the version.
    fn announcement(&self, known: Option<u64>, reported: &Reported, post: &Post) -> Announcement {
        let version = self.version;
        let (base, counts) = match (known.unwrap_or(version), &self.changes) {
            (known, _) if known == version => (Some(known), Vec::new()),
            (known, Some(changes)) if known == version - 1 => (Some(known), changes.clone()),
            _ => {
                let mut bytes = 0;
                let fitting = reported.counts().take_while(|(_, name, _)| {
                    bytes += COUNT_BYTES + name.len();
                    bytes <= post.bytes_max
                });
                let counts = fitting.map(|(topic, name, count)| (topic as u8, name.into(), count));
                (None, counts.collect())
            }
        };
        Announcement {
            base,
            version,
            counts,
        }
    }
}

/// Returns `None` if a note replaces all counts.
fn changes_of(notes: &[WaitNote]) -> Option<Vec<Count>> {
    let mut changes = Vec::new();
    for note in notes {
        let WaitNote::Subscribers {
            replaces: false,
            counts,
        } = note
        else {
            return None;
        };
        let counts = counts.iter();
        changes.extend(counts.map(|it| (it.topic as u8, it.name.clone(), it.count)));
    }
    Some(changes)
}

/// The counts that the nodes of other shards have announced.
#[derive(Debug, Default)]
pub(crate) struct FarSubscribers {
    /// The announcing nodes, by peer address.
    nodes: BTreeMap<String, FarNode>,
    totals: Totals,
    /// No counts expire before this time. `None` if there are none.
    expiry_us: Option<u64>,
}

#[derive(Debug, Default)]
struct FarNode {
    id: u64,
    version: u64,
    counts: BTreeMap<(u8, Vec<u8>), u32>,
    renewed_us: u64,
}

/// The sums of all nodes' counts, by topic and name. Invariant: none is zero.
#[derive(Debug, Default)]
struct Totals([BTreeMap<Vec<u8>, i64>; 3]);

impl FarSubscribers {
    /// Takes an announcement, unless it is outdated or follows a missed one. Returns the version that this
    /// node has now.
    pub(super) fn take(&mut self, address: &str, id: u64, news: Announcement, now_us: u64) -> u64 {
        let (node, totals) = (
            self.nodes.entry(address.into()).or_default(),
            &mut self.totals,
        );
        if node.id != id || (news.base.is_none() && news.version > node.version) {
            totals.remove(node);
            (node.id, node.version) = (id, 0);
        }
        if news.base.unwrap_or(0) == node.version {
            node.version = news.version;
            for (topic, name, count) in news.counts {
                let old = match count {
                    0 => node.counts.remove(&(topic, name.clone())),
                    _ => node.counts.insert((topic, name.clone()), count),
                };
                totals.add(topic, name, i64::from(count) - i64::from(old.unwrap_or(0)));
            }
        }
        if node.version == news.version {
            node.renewed_us = now_us;
        }
        self.expiry_us.get_or_insert(now_us + EXPIRY_US);
        node.version
    }

    /// Forgets the counts that were not renewed.
    pub(super) fn expire(&mut self, now_us: u64) {
        if self.is_due(now_us) {
            self.nodes.retain(|_, node| {
                let is_renewed = now_us < node.renewed_us + EXPIRY_US;
                if !is_renewed {
                    self.totals.remove(node);
                }
                is_renewed
            });
            let ends_us = self.nodes.values().map(|it| it.renewed_us + EXPIRY_US);
            self.expiry_us = ends_us.min();
        }
    }

    #[inline]
    pub(super) fn is_due(&self, now_us: u64) -> bool {
        self.expiry_us.is_some_and(|expiry_us| now_us >= expiry_us)
    }

    /// Returns the number of deliveries that a message has in other shards.
    pub(crate) fn receivers(&self, sharded: bool, channel: &[u8]) -> i64 {
        let of = |topic: Topic| &self.totals.0[topic as usize];
        let count = |topic| of(topic).get(channel).copied().unwrap_or(0);
        if sharded {
            return count(Topic::ShardChannel);
        }
        let patterns = of(Topic::Pattern).iter();
        let matching = patterns.filter(|(pattern, _)| glob::matches(pattern, channel));
        count(Topic::Channel) + matching.map(|(_, count)| count).sum::<i64>()
    }

    pub(crate) fn check_invariants(&self) {
        let mut totals = self.totals.0.iter().flat_map(BTreeMap::values);
        assert!(totals.all(|it| *it > 0), "a far name has no subscriber");
    }
}

impl Totals {
    /// An unknown topic is ignored.
    fn add(&mut self, topic: u8, name: Vec<u8>, change: i64) {
        if let Some(totals) = self.0.get_mut(usize::from(topic)) {
            let total = totals.remove(&name).unwrap_or(0) + change;
            totals.extend((total != 0).then_some((name, total)));
        }
    }

    /// Takes all counts out of a node.
    fn remove(&mut self, node: &mut FarNode) {
        for ((topic, name), count) in std::mem::take(&mut node.counts) {
            self.add(topic, name, -i64::from(count));
        }
    }
}
