//! The duties of a shard's leader in one term. Nothing here outlives the term.

use crate::message::{Body, Message, Order};
use crate::overview::{Overview, ShardView};
use crate::roster::ShardId;
use crate::state::{Attempt, Content, Piece, Posting, Standing, Step, Transfer};
use crate::terms::Terms;

use super::Turn;
use super::comparison::Comparison;
use super::farewell::Farewells;
use super::first::{self, First};
use super::host::{Host, Limits};
use super::losses::Losses;
use super::peers::Peers;
use super::range;
use super::resend::Resend;
use super::source::{Source, can_take};

/// The time for which the balancer takes it as given that no slot meets an order.
const DECLINED_US: u64 = 30_000_000;

/// The least interval between two attempts to pass a refused or unanswered notice on.
pub(super) const NOTICE_US: u64 = 200_000;

#[derive(Debug)]
pub(super) struct Leader<C> {
    pub(super) term: u64,
    pub(super) peers: Peers,
    pub(super) comparison: Comparison,
    pub(super) farewells: Farewells,
    first: First,
    pub(super) losses: Losses,
    source: Option<Source<C>>,
    attempt_count: u64,
    /// A [`Content::Open`] that waits for the log's time.
    early: Option<Piece>,
    /// The incoming attempt, and the number after the pieces that this leader has taken.
    taken: Option<(Attempt, u64)>,
    declined: Option<Declined>,
    /// Its subject is true once the notice is taken, so that the next one is due at once.
    notice: Resend<bool>,
}

/// An order that no slot could meet, and its circumstances.
#[derive(Clone, Copy, Debug)]
struct Declined {
    order: Order,
    at_us: u64,
    roster_hash: u64,
    /// The room of its target.
    room_bytes: u64,
}

impl<C: Default> Leader<C> {
    pub(super) fn new(term: u64, terms: Terms) -> Self {
        Leader {
            term,
            peers: Peers::default(),
            comparison: Comparison::new(term, terms),
            farewells: Farewells::default(),
            first: First::default(),
            losses: Losses::default(),
            source: None,
            attempt_count: 0,
            early: None,
            taken: None,
            declined: None,
            notice: Resend::default(),
        }
    }

    pub(super) fn has_work(&self) -> bool {
        self.source.as_ref().is_some_and(Source::has_work)
    }

    pub(super) fn overview(&self, turn: &Turn<'_, impl Host>) -> Overview {
        first::overview(turn.state, &self.peers, &self.losses, turn.now_us)
    }

    /// Takes a message from the current life of another shard.
    pub(super) fn receive(
        &mut self,
        turn: &mut Turn<'_, impl Host>,
        message: Message,
        limits: &Limits,
    ) {
        let from = message.sender.number;
        match message.body {
            Body::Report(..) => self.peers.hear(turn, message),
            Body::Committed(entry) => self.peers.hear_committed(from, entry),
            Body::Offer(offer) => {
                let sender = (message.sender, message.address.as_str());
                self.comparison.hear(turn, sender, offer);
            }
            Body::Order(order) if from == ShardId::FIRST => self.obey(turn, &order, limits),
            Body::Piece(piece) if piece.attempt.from == from => self.take_piece(turn, piece),
            Body::Notice(posting) if posting.from == from => self.take_notice(turn, posting),
            _ => {}
        }
    }

    pub(super) fn poll<H: Host<Copy = C>>(&mut self, turn: &mut Turn<'_, H>, limits: &Limits) {
        self.declined.take_if(|it| {
            let target = self.peers.report(turn.state, it.order.to);
            turn.now_us >= it.at_us + DECLINED_US
                || it.roster_hash != turn.state.roster_hash()
                || target.is_some_and(|target| target.figures.room_bytes / 2 > it.room_bytes)
        });
        let declined_weight = self.declined.map_or(0, |it| it.order.weight);
        self.peers.tell(turn, declined_weight);
        self.peers.learn(turn);
        if turn.state.is_first() {
            for (from, order) in self.first.poll(turn, &self.peers, &self.losses) {
                match from {
                    ShardId::FIRST => self.obey(turn, &order, limits),
                    _ => self.peers.send(turn, from, Body::Order(order)),
                }
            }
        }
        self.drive_outgoing(turn, limits);
        if turn.state.standing() == Standing::Open {
            self.watch_incoming(turn);
            self.pass_notice(turn);
        }
    }

    /// Begins a move for the balancer.
    fn obey(&mut self, turn: &mut Turn<'_, impl Host>, order: &Order, limits: &Limits) {
        let state = turn.state;
        let target = self.peers.get(state, order.to);
        let Some(target) = target.filter(|it| can_take(it, &turn.local.figures)) else {
            return;
        };
        // The logs' times drift slowly, and a late report must not end a move. So only its start checks them.
        let is_skewed = target.clock_off_ms.unsigned_abs() > ShardView::CLOCK_OFF_MS_MAX;
        if is_skewed || order.last_move != state.last_move() || !state.may_move_to(order.to) {
            return;
        }
        // A move would replace the target's memory of the notices of this shard's earlier life.
        if state.doubted_life().is_some() {
            return;
        }
        let room_bytes = target.report.figures.room_bytes;
        let (id, to) = (order.last_move + 1, order.to);
        match range::choose(turn.host, order, room_bytes, limits) {
            Some(range) => {
                self.declined = None;
                turn.propose(&Step::Begin { id, to, range });
            }
            None => {
                self.declined = Some(Declined {
                    order: *order,
                    at_us: turn.now_us,
                    roster_hash: state.roster_hash(),
                    room_bytes,
                });
            }
        }
    }

    fn drive_outgoing<H: Host<Copy = C>>(&mut self, turn: &mut Turn<'_, H>, limits: &Limits) {
        let state = turn.state;
        let is_open = state.standing() == Standing::Open;
        let outgoing = state.outgoing();
        let outgoing = outgoing.filter(|it| is_open && state.roster().is_current(it.to, it.life));
        let (Some(outgoing), Some(from)) = (outgoing, state.number()) else {
            self.source = None;
            return;
        };
        self.source.take_if(|it| it.attempt().id != outgoing.id);
        let source = self.source.get_or_insert_with(|| {
            self.attempt_count += 1;
            let attempt = Attempt {
                from,
                life: state.life(),
                id: outgoing.id,
                rank: (self.term, self.attempt_count),
            };
            Source::new(turn, &self.peers, attempt)
        });
        if !source.poll(turn, &self.peers, outgoing, limits) {
            self.source = None;
        }
    }

    fn take_piece(&mut self, turn: &mut Turn<'_, impl Host>, piece: Piece) {
        let is_new = match (&piece.content, turn.state.incoming()) {
            (Content::Start(range), _) => turn.state.accepts(piece.attempt, *range),
            (_, Some(it)) => it.attempt == piece.attempt && it.next_piece <= piece.number,
            (_, None) => false,
        };
        if !is_new {
            // The source has missed a report.
            return self.peers.repeat_to(piece.attempt.from);
        }
        let applied = turn.state.incoming().filter(|_| piece.number > 0);
        let taken = self.taken.filter(|(attempt, _)| *attempt == piece.attempt);
        let next = (applied.map_or(0, |it| it.next_piece)).max(taken.map_or(0, |it| it.1));
        // A piece behind a gap would have no effect, and the outbox would then drop its next copy as a repetition.
        if piece.number > next {
            return;
        }
        self.taken = Some((piece.attempt, next.max(piece.number + 1)));
        match piece.content {
            Content::Open { .. } => self.early = Some(piece),
            _ => turn.propose(&Step::Piece(piece)),
        }
    }

    /// Opens the incoming range when the log's time allows it, or drops it when its source has aborted.
    fn watch_incoming(&mut self, turn: &mut Turn<'_, impl Host>) {
        let time_ms = turn.local.figures.time_ms;
        let is_due = |piece: &mut Piece| match piece.content {
            Content::Open { departed_ms, .. } => time_ms >= departed_ms,
            _ => true,
        };
        if let Some(piece) = self.early.take_if(is_due) {
            turn.propose(&Step::Piece(piece));
        }
        let Some(Attempt { from, id, .. }) = turn.state.incoming().map(|it| it.attempt) else {
            return;
        };
        // A source finishes a move only after the range is open, so any other end is an abort.
        let has_ended = self.peers.report(turn.state, from).is_some_and(|report| {
            let goes_on = matches!(report.transfer, Some(Transfer::Outgoing(it)) if it.id == id);
            report.last_move >= id && !goes_on
        });
        if has_ended {
            turn.propose(&Step::Drop { from, id });
        }
    }

    fn take_notice(&mut self, turn: &mut Turn<'_, impl Host>, posting: Posting) {
        if turn.state.answers(&posting, turn.local.figures.level) {
            turn.propose(&Step::Deliver(posting));
        }
    }

    /// Collects the last answers to a restored shard's earlier lives, from `life` on.
    fn resume_notices(&self, turn: &mut Turn<'_, impl Host>, life: u64) {
        let state = turn.state;
        // A shard that knows this life takes nothing more from the earlier ones.
        let answers = state.roster().shards().map(|(number, _)| {
            let heard = self.peers.get(state, number)?;
            (heard.report.roster_hash == state.roster_hash()).then_some(heard.last_partner)
        });
        if let Some(answers) = answers.collect::<Option<Vec<_>>>() {
            let answers = answers.iter().filter(|it| it.life >= life);
            let last = answers.map(|it| (it.notice, it.is_taken)).max();
            let (number, is_taken) = last.unwrap_or_default();
            turn.propose(&Step::Resume { number, is_taken });
        }
    }

    fn pass_notice(&mut self, turn: &mut Turn<'_, impl Host>) {
        if let Some(life) = turn.state.doubted_life() {
            return self.resume_notices(turn, life);
        }
        let (state, number) = (turn.state, turn.state.last_notice());
        let is_due = self.notice.is_due(false, NOTICE_US, turn.now_us);
        let Some(to) = state.posted_to() else {
            if state.notice_count() > 0 && is_due {
                turn.propose(&Step::Post { number: number + 1 });
            }
            return;
        };
        let answer = self.peers.get(state, to).map(|heard| heard.partner);
        if let Some(answer) = answer.filter(|it| it.notice == number) {
            let is_taken = answer.is_taken;
            turn.propose(&Step::Settle { number, is_taken });
            // After a refusal, the map needs some time to learn the owner.
            self.notice.restart(is_taken, turn.now_us);
        } else if is_due && let Some(posting) = state.posting() {
            self.peers.send(turn, to, Body::Notice(posting));
            self.notice.restart(false, turn.now_us);
        }
    }
}
