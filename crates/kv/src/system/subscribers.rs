//! The number of subscribers that each node has reported for each channel and pattern.
//!
//! A record of [`tables::SUBSCRIBERS`] has the key `u64 node | u8 topic | name`, big-endian. Nodes limit
//! what they report, so `maxmemory` does not count these records.

use std::collections::{BTreeMap, BTreeSet};

use super::fields::{Fields, push_bytes};
use super::table::System;
use super::tables;
use crate::syntax::glob;
use crate::work::{meter, steps};

/// The longest channel or pattern whose subscribers are counted across nodes.
pub const COUNTED_NAME_BYTES_MAX: usize = 1 << 10;

/// The kind of a subscription. The log stores these numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Topic {
    /// A channel: SUBSCRIBE, PUBLISH.
    Channel = 0,
    /// A glob pattern over channels: PSUBSCRIBE.
    Pattern = 1,
    /// A sharded channel: SSUBSCRIBE, SPUBLISH. Here they differ from channels in name only, since
    /// every node delivers every message.
    ShardChannel = 2,
}

const TOPICS: [Topic; 3] = [Topic::Channel, Topic::Pattern, Topic::ShardChannel];

/// The number of one node's clients that subscribe to a name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SubscriberCount {
    pub topic: Topic,
    pub name: Vec<u8>,
    pub count: u32,
}

impl SubscriberCount {
    /// Encodes `(u8 topic | u32 count | u32 length | name)*`, little-endian.
    pub(crate) fn encode_all(counts: &[SubscriberCount]) -> Vec<u8> {
        let mut out = Vec::new();
        for count in counts {
            out.push(count.topic as u8);
            out.extend(count.count.to_le_bytes());
            push_bytes(&mut out, &count.name);
        }
        out
    }

    /// Returns `None` if the bytes are malformed.
    pub(crate) fn decode_all(bytes: &[u8]) -> Option<Vec<SubscriberCount>> {
        let (mut fields, mut counts) = (Fields(bytes), Vec::new());
        while !fields.0.is_empty() {
            counts.push(SubscriberCount {
                topic: *TOPICS.get(usize::from(fields.u8()?))?,
                count: fields.u32()?,
                name: fields.bytes()?.to_vec(),
            });
        }
        Some(counts)
    }
}

/// An index of [`tables::SUBSCRIBERS`], by node and topic. Invariant: it holds no zero and no empty node.
#[derive(Debug, Default)]
pub struct Subscribers(BTreeMap<u64, [Counts; 3]>);

type Counts = BTreeMap<Vec<u8>, u32>;

impl Subscribers {
    pub(crate) fn of(system: System<'_>) -> Self {
        let mut subscribers = Subscribers::default();
        for (key, entry) in tables::SUBSCRIBERS.entries(system) {
            if let Some((node, [topic, name @ ..])) = key.split_first_chunk()
                && let Some(&topic) = TOPICS.get(usize::from(*topic))
                && let Some(count) = tables::SUBSCRIBERS.decode(entry)
            {
                subscribers.set(u64::from_be_bytes(*node), topic, name, count as u32);
            }
        }
        subscribers
    }

    /// Returns the key of a record.
    pub(crate) fn key(node: u64, topic: Topic, name: &[u8]) -> Vec<u8> {
        [&node.to_be_bytes()[..], &[topic as u8], name].concat()
    }

    pub(crate) fn set(&mut self, node: u64, topic: Topic, name: &[u8], count: u32) {
        let topics = self.0.entry(node).or_default();
        match count {
            0 => topics[topic as usize].remove(name),
            _ => topics[topic as usize].insert(name.to_vec(), count),
        };
        if topics.iter().all(Counts::is_empty) {
            self.0.remove(&node);
        }
    }

    /// Returns the subscribers of one name at all nodes.
    pub(crate) fn total(&self, topic: Topic, name: &[u8]) -> i64 {
        let counts = self
            .0
            .values()
            .filter_map(|topics| topics[topic as usize].get(name));
        counts.map(|count| i64::from(*count)).sum()
    }

    /// Returns the names that have a subscriber at some node.
    pub(crate) fn names(&self, topic: Topic) -> BTreeSet<&[u8]> {
        let names = self
            .0
            .values()
            .flat_map(|topics| topics[topic as usize].keys());
        let charge = |name: &&Vec<u8>| meter::charge(steps::LOOKUP as usize + name.len() / 16);
        names.inspect(charge).map(Vec::as_slice).collect()
    }

    /// Removes a node, and returns the keys of its records.
    pub(crate) fn remove(&mut self, node: u64) -> Vec<Vec<u8>> {
        let topics = TOPICS
            .into_iter()
            .zip(self.0.remove(&node).unwrap_or_default());
        let keys = topics.flat_map(|(topic, counts)| {
            let names = counts.into_keys();
            names.map(move |name| Subscribers::key(node, topic, &name))
        });
        keys.collect()
    }

    /// Returns the nodes that have reported subscribers.
    pub fn nodes(&self) -> impl Iterator<Item = u64> + '_ {
        self.0.keys().copied()
    }

    /// Returns the number of channels and patterns for which a node has reported subscribers.
    #[inline]
    pub fn name_count(&self, node: u64) -> usize {
        let topics = self.0.get(&node);
        topics.map_or(0, |topics| topics.iter().map(Counts::len).sum())
    }

    pub(crate) fn record_count(&self) -> usize {
        self.nodes().map(|node| self.name_count(node)).sum()
    }

    /// Counts the deliveries of a message at all nodes but `except`, and charges for the search.
    pub(crate) fn receivers(&self, sharded: bool, channel: &[u8], except: Option<u64>) -> i64 {
        if channel.len() > COUNTED_NAME_BYTES_MAX {
            return 0;
        }
        let mut sum = 0;
        for (_, [channels, patterns, shard_channels]) in
            self.0.iter().filter(|(node, _)| Some(**node) != except)
        {
            let counts = if sharded { shard_channels } else { channels };
            meter::charge_search(counts.len());
            sum += counts.get(channel).map_or(0, |count| i64::from(*count));
            if !sharded {
                meter::charge(patterns.len());
                let matching = patterns.iter().filter(|(it, _)| glob::matches(it, channel));
                sum += matching.map(|(_, count)| i64::from(*count)).sum::<i64>();
            }
        }
        sum
    }
}
