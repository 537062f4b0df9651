//! Drives a move at the leader of its source.

use std::collections::VecDeque;

use crate::message::{Body, Figures};
use crate::roster::Status;
use crate::state::{Attempt, Content, Digest, Outgoing, Piece, Step, Transfer};

use super::Turn;
use super::host::{Host, Limits};
use super::peers::{Heard, Peers};
use super::window::{FULL_COUNT_MAX, Window};

/// From this round on, the range departs after any round that has not shrunk. It departs after
/// [`ROUNDS_MAX`] in any case, so a move ends under any load.
const PATIENT_ROUNDS: u32 = 8;
const ROUNDS_MAX: u32 = 32;

/// A small round that takes longer is not the last while rounds shrink. Its changes are many and short.
const QUICK_ROUND_US: u64 = 50_000;

/// The time without progress after which the pieces are sent again, and after which an undecided move ends.
/// Both grow with the size of the pieces.
const RESEND_US: u64 = 300_000;
const ABORT_US: u64 = 10_000_000;

/// An undecided move ends if the target's log is further behind in time, because a departed range is down until
/// that log catches up. A shard that restarts with wrong clocks can be hours ahead. A late report looks the same,
/// so the limit is as wide as [`ABORT_US`].
const BEHIND_MS_MAX: i64 = 10_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// The next round begins when the target has applied all pieces.
    Between,
    /// A round is under way. It is the last if it began after the departure.
    Round { is_last: bool, bytes: usize },
    /// The range departs when the target has applied all pieces.
    Due,
    /// The target opens the range with the last piece.
    Sent,
}

/// One attempt to copy a range.
#[derive(Debug)]
pub(super) struct Source<C> {
    attempt: Attempt,
    copy: C,
    phase: Phase,
    round_count: u32,
    /// The start of the current round, and the size of the one before it.
    round_us: u64,
    previous_bytes: usize,
    unapplied: VecDeque<Content>,
    progress_us: u64,
    /// Counts the pieces from 1, although their own numbers begin at 0.
    window: Window,
    /// True if the range had lent keys when it should depart.
    has_lent: bool,
}

impl<C: Default> Source<C> {
    pub(super) fn new<H: Host>(turn: &mut Turn<'_, H>, peers: &Peers, attempt: Attempt) -> Self {
        let mut source = Source {
            attempt,
            copy: C::default(),
            phase: Phase::Between,
            round_count: 0,
            round_us: turn.now_us,
            previous_bytes: usize::MAX,
            unapplied: VecDeque::new(),
            progress_us: turn.now_us,
            window: Window::default(),
            has_lent: false,
        };
        if let Some(outgoing) = turn.state.outgoing() {
            source.push(turn, peers, Content::Start(outgoing.range));
        }
        source
    }

    pub(super) fn attempt(&self) -> Attempt {
        self.attempt
    }

    /// Returns true if the next poll can continue a round.
    pub(super) fn has_work(&self) -> bool {
        matches!(self.phase, Phase::Round { .. }) && self.unapplied.len() < FULL_COUNT_MAX
    }

    /// Continues the move. Returns false if it needs a new attempt.
    pub(super) fn poll<H: Host<Copy = C>>(
        &mut self,
        turn: &mut Turn<'_, H>,
        peers: &Peers,
        outgoing: &Outgoing,
        limits: &Limits,
    ) -> bool {
        let (id, has_departed) = (outgoing.id, outgoing.departed_ms.is_some());
        let heard = peers.get(turn.state, outgoing.to);
        if let Some(heard) = heard.filter(|it| has_departed && it.partner.ended_move >= id) {
            let opened_ms = heard.partner.ended_ms;
            if turn.local.figures.time_ms >= opened_ms {
                turn.propose(&Step::Finish { id, opened_ms });
            }
            return true;
        }
        if let Some(Transfer::Incoming(incoming)) = heard.and_then(|it| it.report.transfer)
            && incoming.attempt == self.attempt
        {
            if incoming.is_spoiled {
                return false;
            }
            let (before, applied) = (
                self.window.confirmed(),
                incoming.next_piece.min(self.window.sent()),
            );
            if self.window.confirm(applied, turn.now_us) {
                self.unapplied.drain(..(applied - before) as usize);
                self.progress_us = turn.now_us;
            }
        }
        let is_stuck = turn.now_us >= self.progress_us + ABORT_US + self.window.travel_us();
        // A leaving target refuses the first piece. The timeout alone would not do: each new leader restarts it.
        let is_unfit = heard.is_some_and(|it| !can_take(it, &turn.local.figures))
            || turn.state.roster().status(outgoing.to) != Some(Status::Active);
        let is_behind = heard.is_some_and(|it| it.clock_off_ms < -BEHIND_MS_MAX);
        if !has_departed && (is_stuck || is_unfit || is_behind) {
            // The copy goes on until the log has decided between this step and an earlier `Depart`.
            turn.propose(&Step::Abort { id });
        }
        if self.window.take_lost(heard, RESEND_US, turn.now_us) {
            for content in std::mem::take(&mut self.unapplied) {
                self.push(turn, peers, content);
            }
        }
        self.advance(turn, peers, outgoing, limits);
        true
    }

    fn advance<H: Host<Copy = C>>(
        &mut self,
        turn: &mut Turn<'_, H>,
        peers: &Peers,
        outgoing: &Outgoing,
        limits: &Limits,
    ) {
        let is_last = outgoing.departed_ms.is_some();
        match self.phase {
            _ if !self.unapplied.is_empty() => {}
            Phase::Due if !is_last => self.depart(turn, outgoing),
            Phase::Between | Phase::Due => {
                (self.phase, self.round_us) = (Phase::Round { is_last, bytes: 0 }, turn.now_us);
            }
            Phase::Round { .. } | Phase::Sent => {}
        }
        let (Phase::Round { is_last, bytes }, true) = (self.phase, self.has_work()) else {
            return;
        };
        let (host, range) = (turn.host, outgoing.range);
        let chunk = host.next_chunk(&mut self.copy, range, limits.piece_bytes);
        let bytes = bytes + chunk.bytes.len();
        (self.phase, self.progress_us) = (Phase::Round { is_last, bytes }, turn.now_us);
        if !chunk.bytes.is_empty() {
            self.push(turn, peers, Content::Keys(chunk.bytes));
        }
        if let Some(digest) = chunk.end {
            let departed_ms = outgoing.departed_ms.filter(|_| is_last);
            let is_due = self.count_round(bytes, turn.now_us, limits);
            self.end_round(turn, peers, digest, departed_ms, is_due);
        }
    }

    /// Proposes the commit point. If keys are lent, that step only recalls them, and must be repeated afterwards.
    fn depart<H: Host>(&mut self, turn: &mut Turn<'_, H>, outgoing: &Outgoing) {
        let (step, has_lent) = (
            Step::Depart { id: outgoing.id },
            turn.host.has_lent(outgoing.range),
        );
        if std::mem::replace(&mut self.has_lent, has_lent) && !has_lent {
            turn.outbox.forget(&step);
        }
        turn.propose(&step);
    }

    /// Notes a round of this size. Returns true if more rounds are not worth their time.
    fn count_round(&mut self, bytes: usize, now_us: u64, limits: &Limits) -> bool {
        let previous = std::mem::replace(&mut self.previous_bytes, bytes);
        let has_shrunk = bytes < previous - previous / 8;
        let is_quick = now_us <= self.round_us + QUICK_ROUND_US;
        self.round_count += 1;
        let is_small = bytes <= limits.last_round_bytes;
        (is_small && is_quick)
            || (!has_shrunk && (is_small || self.round_count >= PATIENT_ROUNDS))
            || self.round_count >= ROUNDS_MAX
    }

    fn end_round<H: Host>(
        &mut self,
        turn: &mut Turn<'_, H>,
        peers: &Peers,
        digest: Digest,
        departed_ms: Option<u64>,
        is_due: bool,
    ) {
        if let Some(departed_ms) = departed_ms {
            let epoch = turn.state.epoch();
            let open = Content::Open {
                digest,
                epoch,
                departed_ms,
                feeds: turn.host.feeds(),
            };
            self.push(turn, peers, open);
            self.phase = Phase::Sent;
        } else if is_due {
            self.push(turn, peers, Content::Due);
            self.phase = Phase::Due;
        } else {
            self.phase = Phase::Between;
        }
    }

    fn push<H: Host>(&mut self, turn: &mut Turn<'_, H>, peers: &Peers, content: Content) {
        let bytes = match &content {
            Content::Keys(bytes) => bytes.len(),
            _ => 0,
        };
        let piece = Piece {
            attempt: self.attempt,
            number: self.window.sent(),
            content: content.clone(),
        };
        self.window.push(piece.number + 1, bytes, turn.now_us);
        self.unapplied.push_back(content);
        if let Some(outgoing) = turn.state.outgoing() {
            peers.send(turn, outgoing.to, Body::Piece(piece));
        }
    }
}

/// Returns true if a shard has room for this shard's keys, and gives them the same meaning.
pub(super) fn can_take(target: &Heard, own: &Figures) -> bool {
    let theirs = &target.report.figures;
    theirs.room_bytes > 0 && theirs.level == own.level
}
