//! Judges a log that failovers divide into branches. The other judges know only one history.
//!
//! Each write appends its own number to one list, so its reply says where it must stand in the end.

use std::collections::{BTreeMap, BTreeSet};

use archive::{Name, Segment, TimelineId};
use gateway::ClientId;
use raft::{EntryId, LogIndex, NodeId, Term};
use replica::Replica;

use crate::judges::{Fact, Violation};

/// A larger state is compared only after some of its entries, because a hash reads all of it.
const HASHED_BYTES_PER_ENTRY: u64 = 8 << 10;

#[derive(Debug, Default)]
pub struct Branches {
    /// The hash of the state after an index of an era.
    states: BTreeMap<(u32, LogIndex), u64>,
    /// The last entry after which each node's state was compared.
    compared: BTreeMap<NodeId, EntryId>,
    /// The latest era with a committed entry.
    committed_era: u32,
    /// The latest era for which each node has reported a durable seal.
    seals: BTreeMap<NodeId, u32>,
    /// The eras that an operator has asked each node for.
    asked: BTreeSet<(NodeId, u32)>,
    /// The nodes that have durably recorded that they are superseded, with their last kept entries.
    superseded: BTreeMap<NodeId, LogIndex>,
    /// The term of each node's last entry of the first era.
    last_terms: BTreeMap<NodeId, Term>,
    /// The entry of each session's reply.
    positions: BTreeMap<(NodeId, ClientId), LogIndex>,
    acknowledged: Vec<Acknowledged>,
    /// The term of each entry that was sent to the archive.
    archived: BTreeMap<(TimelineId, LogIndex), Term>,
}

#[derive(Clone, Copy, Debug)]
struct Acknowledged {
    number: u64,
    /// The length of the list after it.
    length: usize,
    index: LogIndex,
    /// The term of that entry, if it is of the first era and its gateway still has it.
    term: Option<Term>,
    /// The era of its gateway's committed log.
    era: u32,
}

fn broken(property: &'static str, detail: String) -> Result<(), Violation> {
    Err(Violation { property, detail })
}

impl Branches {
    /// Checks a node after each of its steps.
    ///
    /// # Errors
    /// If a property is broken.
    pub fn see(&mut self, fact: &Fact<'_>) -> Result<(), Violation> {
        let Fact::Stepped { node, replica, .. } = *fact else {
            return Ok(());
        };
        let (raft, group) = (replica.raft(), replica.group());
        let era = raft.term().era();
        if raft.last().term.era() == 0 {
            self.last_terms.insert(node, raft.last().term);
        }
        self.committed_era = self.committed_era.max(raft.committed().term.era());
        if era > self.committed_era && !self.asked.contains(&(node, era)) {
            return broken(
                "eras",
                format!("{node} has entered era {era} without a seal or a committed fork"),
            );
        }
        if self.seals.get(&node).is_some_and(|sealed| era < *sealed) {
            return broken(
                "seals",
                format!("{node} has forgotten its seal, and is in era {era}"),
            );
        }
        match group.last_kept() {
            Some(_) if era > self.committed_era => {
                return broken(
                    "eras",
                    format!("{node} is superseded by a fork that is not committed"),
                );
            }
            Some(kept) if raft.is_synced() => drop(self.superseded.insert(node, kept)),
            None if self.superseded.contains_key(&node) => {
                return broken(
                    "superseded",
                    format!("{node} has forgotten that it is superseded"),
                );
            }
            _ => {}
        }
        self.compare_state(node, replica)
    }

    /// Sees an object leave a node for the archive.
    ///
    /// # Errors
    /// If its timeline has another entry at one of its indexes.
    pub fn object_sent(&mut self, name: Name, bytes: &[u8]) -> Result<(), Violation> {
        let mut ids = vec![name.last.id];
        if let Ok(segment) = Segment::decode(&name, bytes) {
            ids.push(segment.previous.id);
            ids.extend(segment.entries.iter().map(|it| it.id));
        }
        for id in ids {
            let term = *self
                .archived
                .entry((name.timeline, id.index))
                .or_insert(id.term);
            if term != id.term {
                broken(
                    "timelines",
                    format!("{name} has {id}, but its timeline has that index in {term}"),
                )?;
            }
        }
        Ok(())
    }

    pub fn note_request(&mut self, node: NodeId, era: u32) {
        self.asked.insert((node, era));
    }

    pub fn note_seal(&mut self, node: NodeId, era: u32) {
        self.seals.insert(node, era);
    }

    pub fn note_position(&mut self, node: NodeId, session: ClientId, index: LogIndex) {
        self.positions.insert((node, session), index);
    }

    /// Notes the reply to a write.
    pub fn note_write(&mut self, gateway: &Replica, session: ClientId, number: u64, length: usize) {
        let (raft, index) = (
            gateway.raft(),
            self.positions[&(gateway.config().node, session)],
        );
        let last_term = self
            .last_terms
            .get(&gateway.config().node)
            .map_or(0, |it| it.0);
        self.acknowledged.push(Acknowledged {
            number,
            length,
            index,
            term: (1..=last_term)
                .find(|it| raft.contains(EntryId::new(*it, index.0)))
                .map(Term),
            era: raft.committed().term.era(),
        });
    }

    /// Checks the final list. A write may be lost only from the first era, and every superseded node must list it.
    /// Only a node that has missed its whole term need not: it may hold a stale entry there, which the fork has kept.
    ///
    /// # Errors
    /// If a property is broken.
    pub fn finish(&self, list: &[u64]) -> Result<(), Violation> {
        if BTreeSet::from_iter(list).len() < list.len() {
            broken(
                "kept writes",
                format!("a write took effect twice in {list:?}"),
            )?;
        }
        let lost = self
            .acknowledged
            .iter()
            .filter(|it| list.get(it.length - 1) != Some(&it.number));
        for Acknowledged {
            number,
            index,
            term,
            era,
            ..
        } in lost
        {
            if *era > 0 || self.superseded.is_empty() {
                broken(
                    "kept writes",
                    format!("write {number} in entry {index} is lost, but its node has gone on"),
                )?;
            }
            let is_listed = self.superseded.values().any(|kept| index > kept);
            let has_missed = |node| is_listed && self.last_terms.get(node) < term.as_ref();
            if let Some((node, kept)) = self
                .superseded
                .iter()
                .find(|(node, kept)| index <= *kept && !has_missed(*node))
            {
                broken(
                    "listed writes",
                    format!("entry {index} is lost, but {node} lists only those after {kept}"),
                )?;
            }
        }
        Ok(())
    }

    fn compare_state(&mut self, node: NodeId, replica: &Replica) -> Result<(), Violation> {
        let last = replica.raft().committed();
        let is_applied = replica.has_whole_state() && replica.raft().applied_index() == last.index;
        // A fork may commit a stale entry, in whose place the earlier era has another.
        let is_of_era = last.term.era() == replica.raft().term().era();
        let is_due = last
            .index
            .0
            .is_multiple_of(1 + replica.store().data_bytes() / HASHED_BYTES_PER_ENTRY);
        if is_applied && is_of_era && is_due && self.compared.insert(node, last) != Some(last) {
            let hash = replica.group().machine().state_hash();
            if *self
                .states
                .entry((last.term.era(), last.index))
                .or_insert(hash)
                != hash
            {
                return broken(
                    "one history",
                    format!("{node} has a second state after {last}"),
                );
            }
        }
        Ok(())
    }
}
