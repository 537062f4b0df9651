//! Derives from the log how waiting clients must be served.
//!
//! After each record, the oldest wait that can take something does so, until none can. Popped elements are set aside until
//! the client's node takes them or gives them up by a note in the log.

use std::collections::BTreeMap;

use kv::WaitNote;
use raft::NodeId;

use crate::history::Reply;
use crate::judges::model::blocking::Blocking;
use crate::judges::model::typed::{Typed, flatten};
use crate::judges::witness::keyspace::{Call, Keyspace, show};
use crate::judges::witness::ledger::Entry;
use crate::judges::witness::operations::{Asked, Moment};
use crate::judges::witness::{Excuses, violation};
use crate::judges::{Violation, queues};

/// All waits of a log, by their ids.
#[derive(Debug, Default)]
pub(super) struct Waits<'a> {
    /// Waits that are in a queue, or have elements set aside.
    open: BTreeMap<u64, Wait<'a>>,
    /// Waits of nodes that seemed dead. Each may be renewed once.
    dropped: BTreeMap<u64, Wait<'a>>,
    /// Waits with a reply that no client is known to have got, and the entry that made it.
    ended: BTreeMap<u64, (u64, Wait<'a>)>,
    /// The present run of each node.
    incarnations: BTreeMap<NodeId, u64>,
    /// The entry that is being replayed.
    index: u64,
    /// The node that wrote it.
    gateway: Option<NodeId>,
}

#[derive(Debug)]
struct Wait<'a> {
    began: Moment,
    gateway: NodeId,
    /// The run of that node.
    incarnation: u64,
    call: Call<'a>,
    command: Blocking<'a>,
    until_ms: u64,
    /// Null until the wait is served.
    reply: Reply,
    /// The node has said that the client left without its reply.
    is_abandoned: bool,
    /// False if the command found its elements at once.
    has_waited: bool,
    /// The version of the claim, or of the command if it did not wait.
    handed_out: Option<u64>,
}

impl<'a> Waits<'a> {
    /// Ends the waits that are due, and those of the gateway's earlier run.
    pub(super) fn begin_entry(&mut self, index: u64, entry: &Entry<'_>, keyspace: &mut Keyspace) {
        self.index = index;
        self.gateway = entry.gateway;
        for id in self.select(|wait| wait.is_waiting() && wait.until_ms <= keyspace.time_ms()) {
            self.end(id);
        }
        if let Some(gateway) = entry.gateway
            && self.incarnations.insert(gateway, entry.incarnation) != Some(entry.incarnation)
        {
            self.drop_gateway(gateway, keyspace);
            self.serve(keyspace);
        }
    }

    /// Adds a command that no client saw answered at once. `reply` is null if it found nothing.
    pub(super) fn begin(
        &mut self,
        began: Moment,
        gateway: NodeId,
        call: &Call<'a>,
        command: Blocking<'a>,
        reply: Reply,
        keyspace: &Keyspace,
    ) {
        let until_ms = match command.timeout_ms {
            0 => u64::MAX,
            timeout_ms => keyspace.time_ms() + timeout_ms,
        };
        let (id, has_waited) = (keyspace.current_version(), reply == Reply::Null);
        let wait = Wait {
            began,
            gateway,
            incarnation: self.incarnations[&gateway],
            call: call.clone(),
            command,
            until_ms,
            reply,
            is_abandoned: false,
            has_waited,
            handed_out: (!has_waited).then_some(id),
        };
        if has_waited {
            self.open.insert(id, wait);
        } else {
            self.ended.insert(id, (self.index, wait));
        }
    }

    /// Serves all waits that can be served, the oldest first.
    pub(super) fn serve(&mut self, keyspace: &mut Keyspace) {
        loop {
            let mut waiting = self.open.iter_mut().filter(|(_, wait)| wait.is_waiting());
            let served = waiting.find_map(|(id, wait)| {
                wait.reply = keyspace.take(wait.call.db, &wait.command);
                keyspace.end_wait();
                (!wait.is_waiting()).then(|| (*id, wait.has_parcel()))
            });
            match served {
                None => return,
                Some((id, false)) => self.end(id),
                Some((_, true)) => {}
            }
        }
    }

    /// Applies a note of a node.
    pub(super) fn note(
        &mut self,
        note: &WaitNote,
        keyspace: &mut Keyspace,
    ) -> Result<(), Violation> {
        let index = self.index;
        let wrong =
            |property, what: &str| Err(violation(property, format!("entry {index} {what}")));
        match note {
            WaitNote::Take(id) => {
                if let Some(wait) = self.open.get_mut(&id.0)
                    && wait.has_parcel()
                {
                    wait.handed_out = Some(keyspace.current_version());
                    self.end(id.0);
                }
            }
            WaitNote::Forget(id) => {
                if let Some(mut wait) = self.open.remove(&id.0) {
                    wait.give_back(keyspace);
                } else if let Some((_, wait)) = self.ended.get_mut(&id.0) {
                    wait.is_abandoned = true;
                }
            }
            WaitNote::Return(pop, record) => {
                let is_named = |wait: &Wait<'a>| match pop {
                    Some(pop) => wait.handed_out == Some(pop.0) && wait.holds_pop(),
                    None => wait.has_waited && wait.is_in(record),
                };
                let returned = self
                    .ended
                    .values_mut()
                    .filter(|(_, wait)| Some(wait.gateway) == self.gateway && is_named(wait));
                let Some((_, wait)) =
                    returned.max_by_key(|(index, wait)| (wait.is_abandoned, *index))
                else {
                    return wrong(
                        queues::PROPERTY,
                        "returns elements that were delivered or returned before",
                    );
                };
                wait.give_back(keyspace);
            }
            WaitNote::Renew(id, _) => match self.dropped.remove(&id.0) {
                Some(wait) => {
                    self.open.insert(id.0, wait);
                }
                None if self.open.contains_key(&id.0) => {}
                None => return wrong(queues::PROPERTY, "renews a wait that has ended"),
            },
            WaitNote::Gone(gateway, incarnation) => {
                if self.incarnations.get(&NodeId(*gateway)) == Some(incarnation) {
                    self.drop_gateway(NodeId(*gateway), keyspace);
                }
            }
            WaitNote::Discard(id) => {
                self.dropped.remove(&id.0);
            }
            WaitNote::Removed(_)
            | WaitNote::Subscribers { .. }
            | WaitNote::Withheld { .. }
            | WaitNote::Remind(_) => {}
            WaitNote::Unblock(..) => {
                return wrong(
                    "nothing from nowhere",
                    "unblocks a client, and nobody asked for that",
                );
            }
        }
        Ok(())
    }

    /// Checks the reply to a client that waited until this entry. Returns the record with which its wait began.
    ///
    /// A node that `skipped` the entry with its claim answers when it installs the snapshot.
    pub(super) fn answered(
        &mut self,
        this: &Asked<'a>,
        told: &Reply,
        skipped: &dyn Fn(NodeId, u64) -> bool,
    ) -> Result<Moment, Violation> {
        let told = flatten(told);
        let is_its = |wait: &Wait<'a>| {
            wait.has_waited && wait.gateway.0 == this.operation.node && wait.call == this.calls[0]
        };
        let ended_here = || {
            self.ended.iter().filter(|(_, (index, wait))| {
                let is_hidden = || {
                    wait.has_parcel()
                        && skipped(wait.gateway, *index)
                        && skipped(wait.gateway, self.index)
                };
                is_its(wait) && (*index == self.index || is_hidden())
            })
        };
        let fitting = ended_here().filter(|(_, (_, wait))| wait.reply == told);
        let fitting = fitting.min_by_key(|(_, (index, _))| self.index - index);
        if let Some((id, began)) = fitting.map(|(id, (_, wait))| (*id, wait.began)) {
            self.ended.remove(&id);
            return Ok(began);
        }
        let still_waits = self.open.values().any(is_its);
        let (property, expected) = match ended_here().next() {
            Some((_, (_, wait))) => (
                "first come first served",
                format!("gets {}", show(&wait.reply)),
            ),
            None if still_waits && told == Reply::Null => {
                ("no early time-out", "still waits".to_owned())
            }
            None if still_waits => ("first come first served", "still waits".to_owned()),
            None => ("wrong reply", "does not wait there".to_owned()),
        };
        Err(violation(
            property,
            format!("{this} was told {}, by the log it {expected}", show(&told)),
        ))
    }

    /// Checks that nodes have returned the elements that they took for clients who had left.
    ///
    /// A node cannot do so if it dies first, or skips a push that needed no claim.
    pub(super) fn nothing_lost(
        &self,
        asked: &[Asked<'_>],
        entries: &[Entry<'_>],
        skipped: &dyn Fn(NodeId, u64) -> bool,
    ) -> Result<(), Violation> {
        let incarnation = |index: u64| entries[index as usize - 1].incarnation;
        for (index, wait) in self.ended.values() {
            let is_hidden = wait.handed_out.is_none() && skipped(wait.gateway, *index);
            if !wait.is_abandoned || !wait.has_parcel() || is_hidden {
                continue;
            }
            let later = || {
                let placed = asked
                    .iter()
                    .filter_map(|this| Some((this.operation, this.moment?)));
                placed.filter(|(operation, moment)| {
                    operation.node == wait.gateway.0 && moment.index > *index
                })
            };
            // A write that came after the node had applied the entry stands behind the node's note.
            let applied_us = later()
                .filter_map(|(operation, _)| operation.completed_us)
                .min();
            let has_lived_on = later().any(|(operation, moment)| {
                Some(operation.invoked_us) > applied_us
                    && moment.is_write
                    && incarnation(moment.index) == wait.incarnation
            });
            if has_lived_on {
                let (gateway, elements) = (wait.gateway, show(&wait.reply));
                return Err(violation(
                    "nothing lost",
                    format!(
                        "{gateway} took {elements} in entry {index} for a client that had left, and kept it"
                    ),
                ));
            }
        }
        Ok(())
    }

    /// Checks that every popped element was written to a socket or returned, even if its node was killed.
    pub(super) fn unsent_pops_returned(&self, excuses: &Excuses) -> Result<(), Violation> {
        for (index, wait) in self.ended.values() {
            let order = match wait.has_waited {
                true => Moment::AFTER_ENTRY,
                false => wait.began.order,
            };
            if wait.holds_pop() && !excuses.cover(wait.gateway, wait.incarnation, *index, order) {
                let (gateway, elements) = (wait.gateway, show(&wait.reply));
                return Err(violation(
                    "nothing lost",
                    format!(
                        "{gateway} took {elements} in entry {index}, and neither sent nor returned it"
                    ),
                ));
            }
        }
        Ok(())
    }

    /// Returns an upper bound for the number of waits that the replicas store.
    pub(super) fn stored_count(&self) -> usize {
        self.open.len() + self.dropped.len()
    }

    fn select(&self, is_wanted: impl Fn(&Wait<'a>) -> bool) -> Vec<u64> {
        let wanted = self.open.iter().filter(|(_, wait)| is_wanted(wait));
        wanted.map(|(id, _)| *id).collect()
    }

    fn end(&mut self, id: u64) {
        if let Some(wait) = self.open.remove(&id) {
            self.ended.insert(id, (self.index, wait));
        }
    }

    fn drop_gateway(&mut self, gateway: NodeId, keyspace: &mut Keyspace) {
        for id in self
            .select(|wait| wait.gateway == gateway)
            .into_iter()
            .rev()
        {
            if let Some(mut wait) = self.open.remove(&id) {
                wait.give_back(keyspace);
                self.dropped.insert(id, wait);
            }
        }
    }
}

impl Wait<'_> {
    fn is_waiting(&self) -> bool {
        self.reply == Reply::Null
    }

    /// Returns true if a batch of its own node has taken its elements out of the state.
    fn holds_pop(&self) -> bool {
        self.handed_out.is_some() && self.has_parcel() && self.command.destination.is_none()
    }

    fn has_parcel(&self) -> bool {
        self.first_element().is_some()
    }

    /// Returns the first element that is set aside. Entries of streams are not: they are pending in their group.
    fn first_element(&self) -> Option<&[u8]> {
        let first = self.reply.text().or(self.reply.texts().nth(1));
        first.filter(|_| self.call.name != "XREADGROUP")
    }

    fn give_back(&mut self, keyspace: &mut Keyspace) {
        let mut reply = std::mem::replace(&mut self.reply, Reply::Null);
        let (db, source) = (self.call.db, self.command.keys[0]);
        // A moved element goes back if it is still in another list than it came from.
        if let Some((destination, _)) = self.command.destination
            && destination != source
            && let Some(remove) = reply
                .text()
                .and_then(|element| Typed::new("LREM", &[b"0", element]))
            && keyspace.apply_typed(db, destination, remove) == Reply::Integer(1)
        {
            reply = Reply::List(vec![Reply::Text(source.to_vec()), reply]);
        }
        if let Some((key, push)) = self.command.undo(&reply) {
            keyspace.apply_typed(db, &key, push);
        }
        keyspace.end_wait();
    }

    /// Returns true if a note's record holds this wait's command and its first element, each word behind its length.
    fn is_in(&self, record: &[u8]) -> bool {
        let field = |word: &&[u8]| [&(word.len() as u32).to_le_bytes()[..], word].concat();
        let holds = |words: &[&[u8]]| {
            let fields: Vec<u8> = words.iter().flat_map(field).collect();
            record.windows(fields.len()).any(|bytes| bytes == fields)
        };
        // The name matters: the arguments of `BLPOP q 0` also occur in `BRPOPLPUSH q q 0`.
        let mut command = vec![self.call.name.as_bytes()];
        command.extend_from_slice(&self.call.args);
        self.first_element()
            .is_some_and(|first| holds(&[first]) && holds(&command))
    }
}
