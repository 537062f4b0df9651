//! A node's duties for the [common state](crate::common).
//!
//! `changes` takes a client's change to the first shard, and `copies` brings the state from there.

mod changes;
mod copies;

use crate::common::{Answer, Change, Entry, Fate, Note, Question, Stored as _};
use crate::message::{Body, Sender};
use crate::overview::Overview;
use crate::roster::ShardId;

use super::Turn;
use super::host::{Host, Limits};
use super::peers::Peers;

use self::changes::Changes;
use self::copies::Copies;

#[derive(Debug)]
pub(super) struct Common {
    /// Differs between processes.
    identity: u64,
    ticket_count: u64,
    changes: Changes,
    copies: Copies,
}

impl Common {
    pub(super) fn new(identity: u64) -> Self {
        Common {
            identity,
            ticket_count: 0,
            changes: Changes::default(),
            copies: Copies::default(),
        }
    }

    pub(super) fn add(&mut self, token: u64, change: Change, now_us: u64, timeout_us: u64) {
        let asker = (self.identity, token);
        self.changes.add(asker, change, now_us, timeout_us);
    }

    /// Takes a note from the current life of a shard. Only a leader has `peers`.
    pub(super) fn receive(
        &mut self,
        turn: &mut Turn<'_, impl Host>,
        peers: Option<&Peers>,
        (sender, address): (Sender, &str),
        note: Note,
        limits: &Limits,
    ) {
        let reply = match (note, peers) {
            (Note::Fetch { hash, offset }, Some(_)) => {
                let piece = self.copies.piece(turn, hash, offset, limits);
                piece.map(Note::Piece)
            }
            (Note::Piece(piece), Some(_)) if piece.from == sender.number => {
                self.copies.take(turn, piece);
                None
            }
            (note, _) => self.converse(turn, peers, sender.life, note),
        };
        if let Some(reply) = reply {
            turn.send([address], Body::Common(reply));
        }
    }

    pub(super) fn poll(
        &mut self,
        turn: &mut Turn<'_, impl Host>,
        mut peers: Option<&mut Peers>,
        overview: Option<&Overview>,
    ) {
        match &mut peers {
            Some(peers) => self.copies.poll(turn, peers),
            None => self.copies = Copies::default(),
        }
        let (state, own_address) = (turn.state, turn.host.address());
        let first = state.roster().get(ShardId::FIRST);
        for question in self.changes.due_questions(turn.now_us) {
            if peers.is_some() && state.is_first() {
                let mut next = Some(Note::Ask(question));
                while let Some(note) = next {
                    next = self.converse(turn, peers.as_deref(), state.life(), note);
                }
            } else if let Some(first) = first {
                let addresses = first.contact.members.iter();
                let addresses = addresses.map(|it| it.peer_address.as_str());
                let others = addresses.filter(|it| *it != own_address);
                turn.send(others, Body::Common(Note::Ask(question)));
            }
        }
        let mut views = overview.iter().flat_map(|it| &it.shards);
        let is_first_silent = views.any(|it| it.number == ShardId::FIRST && !it.is_heard());
        self.changes.answer_clients(turn, is_first_silent);
    }

    /// Takes a note about a change from the life `life` of a shard, and returns the reply.
    fn converse(
        &mut self,
        turn: &mut Turn<'_, impl Host>,
        peers: Option<&Peers>,
        life: u64,
        note: Note,
    ) -> Option<Note> {
        match (note, peers.filter(|_| turn.state.orders_changes())) {
            (Note::Answer(answer), _) => self.changes.hear(answer, life, turn.now_us),
            (Note::Ask(question), Some(peers)) => {
                Some(Note::Answer(self.answer(turn, peers, question)))
            }
            (Note::Change(ticket, change), Some(_)) => {
                if turn.host.common().ledger().admits(turn.state, &ticket) {
                    let entry = Entry::Change(ticket, change);
                    turn.outbox.propose_common(&entry, turn.now_us);
                }
                None
            }
            _ => None,
        }
    }

    fn answer(&mut self, turn: &Turn<'_, impl Host>, peers: &Peers, question: Question) -> Answer {
        let (state, ledger) = (turn.state, turn.host.common().ledger());
        let fate = question.ticket.map(|it| ledger.fate(state.life(), &it));
        let (ticket, outcome) = match fate {
            None | Some(Fate::Void) => {
                self.ticket_count += 1;
                let ticket = ledger.issue(state.life(), self.identity, self.ticket_count);
                (Some(ticket), None)
            }
            Some(Fate::Used(outcome)) => (None, Some(outcome.clone())),
            Some(Fate::Valid | Fate::Unknown) => (None, None),
        };
        let versions = state.roster().shards().map(|(number, _)| {
            let figures = match Some(number) == state.number() {
                true => Some(turn.local.figures),
                false => peers.report(state, number).map(|it| it.figures),
            };
            (number, figures.map_or(0, |it| it.common_version))
        });
        Answer {
            question,
            ticket,
            outcome,
            versions: versions.collect(),
        }
    }
}
