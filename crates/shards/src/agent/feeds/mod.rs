//! A node's duties for [merged feeds](crate::feeds).
//!
//! | module | job |
//! |---|---|
//! | `outlet` | a leader sends the entries of one outbox |
//! | `inlet` | the collector's leader logs the shipments of one shard, and confirms them |
//! | `creations` | any node checks that a client's new feed has got its stream |

mod creations;
mod inlet;
mod outlet;

use std::collections::BTreeMap;

use crate::common::Change;
use crate::feeds::{Entry, FeedId, Note, Place, Stored};
use crate::message::{Body, Sender};
use crate::roster::ShardId;
use crate::state::Standing;

use super::host::Host;
use super::peers::Peers;
use super::{Agent, Turn};

use self::creations::{Creations, verdict};
use self::inlet::Inlet;
use self::outlet::Outlet;

/// The time without progress after which shipments and entries of the log count as lost.
const REPEAT_US: u64 = 200_000;

#[derive(Debug, Default)]
pub(super) struct Feeds {
    /// The notes since the last poll, each with its sender and that node's peer address.
    pub(super) inbox: Vec<(Sender, String, Note)>,
    creations: Creations,
    /// The term to which the outlets and inlets belong.
    term: Option<u64>,
    outlets: BTreeMap<FeedId, Outlet>,
    inlets: BTreeMap<(FeedId, ShardId), Inlet>,
}

/// The means of a leader's poll.
struct Duty<'a, 'b, H> {
    turn: &'a mut Turn<'b, H>,
    peers: &'a Peers,
    stored: &'a dyn Stored,
    /// The size of a shipment, and the largest single item.
    sizes: (usize, usize),
    /// The encoded entries for the log.
    entries: &'a mut Vec<Vec<u8>>,
}

impl<H: Host> Duty<'_, '_, H> {
    fn propose(&mut self, entry: &Entry) {
        self.entries.push(crate::encode(entry));
    }

    fn send(&mut self, to: ShardId, note: Note) {
        self.peers.send(self.turn, to, Body::Feed(note));
    }
}

impl<C: Default> Agent<C> {
    /// Follows the [`Agent::change`] that creates a feed. Its reply then waits until the stream exists.
    /// If a key has the stream's name, the agent makes the change `undo`, and replies an error.
    pub fn await_feed(&mut self, token: u64, place: Place, undo: Change, deadline_us: u64) {
        self.feeds.creations.add(token, place, undo, deadline_us);
    }

    /// Returns encoded [`Entry`]s for the log. Call it after each [`Agent::poll`], and when the feeds have changed.
    pub fn poll_feeds<H: Host<Copy = C>>(
        &mut self,
        host: &H,
        stored: &dyn Stored,
        item_bytes_max: usize,
        now_us: u64,
    ) -> Vec<Vec<u8>> {
        let (feeds, mut entries) = (&mut self.feeds, Vec::new());
        if stored.progress().outboxes.is_empty()
            && feeds.term.is_none()
            && feeds.creations.is_empty()
        {
            feeds.inbox.clear();
            return entries;
        }
        let turn = &mut Turn::new(host, now_us, &mut self.outbox);
        let is_open = turn.state.standing() == Standing::Open;
        let leader = self.leader.as_ref();
        let leader = leader.filter(|_| is_open && !stored.progress().outboxes.is_empty());
        if std::mem::replace(&mut feeds.term, leader.map(|it| it.term)) != feeds.term {
            (feeds.outlets, feeds.inlets) = Default::default();
        }
        feeds.read_inbox(turn, stored);
        if let Some(leader) = leader {
            feeds.lead(&mut Duty {
                turn,
                peers: &leader.peers,
                stored,
                sizes: (self.limits.piece_bytes, item_bytes_max),
                entries: &mut entries,
            });
        }
        let as_leader = leader.map(|_| stored);
        for (token, undo, timeout_us) in feeds.creations.poll(turn, as_leader) {
            self.change(token, undo, now_us, timeout_us);
        }
        entries
    }
}

impl Feeds {
    fn read_inbox(&mut self, turn: &mut Turn<'_, impl Host>, stored: &dyn Stored) {
        for (sender, address, note) in self.inbox.drain(..) {
            match note {
                Note::Answer { token, is_void } => self.creations.hear(token, is_void),
                _ if self.term.is_none() => {}
                Note::Ask { token, place } => {
                    if let Some(is_void) = verdict(turn.state, stored, &place) {
                        let answer = Note::Answer { token, is_void };
                        turn.send([address.as_str()], Body::Feed(answer));
                    }
                }
                Note::Shipment(it) if (it.from, it.life) == (sender.number, sender.life) => {
                    self.inlets.entry((it.feed, it.from)).or_default().push(it);
                }
                Note::Receipt(it) if it.life == turn.state.life() => {
                    if let Some(outlet) = self.outlets.get_mut(&it.feed) {
                        outlet.confirm(it.number, turn.now_us);
                    }
                }
                Note::Shipment(_) | Note::Receipt(_) => {}
            }
        }
    }

    fn lead(&mut self, duty: &mut Duty<'_, '_, impl Host>) {
        let (state, stored) = (duty.turn.state, duty.stored);
        let places = stored.places();
        let is_known = |feed: &FeedId| places.iter().any(|(id, _)| id == feed);
        self.outlets.retain(|feed, _| is_known(feed));
        for (feed, place) in &places {
            let outlet = self.outlets.entry(*feed).or_default();
            outlet.poll(duty, *feed, place);
        }
        self.inlets.retain(|(feed, shard), inlet| {
            let collector = stored.progress().collectors.get(feed);
            let collector = collector.filter(|it| it.place.is_served(state) && is_known(feed));
            let is_needed = collector.is_some() && state.roster().is_current(*shard, inlet.life());
            if let Some(collector) = collector
                && is_needed
            {
                inlet.poll(duty, (*feed, *shard), collector);
            }
            is_needed
        });
    }
}
