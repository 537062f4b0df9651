//! Keeps the confirmed writes on lent keys through a failover, in which each shard keeps another moment.
//!
//! A piece *lasts* in a log once that shard's standbys have it. A leader with standbys asks each peer how far their
//! exchange lasts there, and follows two rules:
//!
//! - It keeps its pieces until they last at their receiver, so it can send them again after a failover.
//! - `WAIT` counts its standbys only for entries whose taken pieces have *settled*: they last at their senders.
//!
//! No write waits for any of that. If the kept pieces grow large, the leader returns the peer's keys and
//! [sets the pieces aside](Directive::SetAside). They hold every confirmed write, so later ones are dropped as usual.
//! `WAIT` then counts no standby until the peer's standbys have caught up.

use std::collections::VecDeque;

use crate::loans::{Directive, Note, Reach, Stored};
use crate::message::Body;
use crate::roster::ShardId;

use super::host::Host;
use super::peers::Peers;
use super::resend::Resend;
use super::{POLL_US, Turn};

/// The size up to which a shard keeps pieces for all peers together, in full shipments.
const KEPT_SHIPMENTS_MAX: usize = 64;

/// After this time without news, a leader asks less often.
const EAGER_US: u64 = 1_000_000;
const REPEAT_US: u64 = 200_000;

/// The most moments that a history keeps apart.
const MOMENTS_MAX: usize = 256;

/// A leader's knowledge of the standbys on both sides of one pair.
#[derive(Debug, Default)]
pub(super) struct Lasting {
    /// The peer's last answer.
    theirs: Option<(Reach, u64)>,
    /// The time of the last news, or the last at which nothing was awaited.
    news_us: u64,
    question: Resend,
    /// The taken pieces that have not settled at the peer.
    unsettled: Awaited,
    /// The source of this shard's answer.
    lasting: History,
    /// Its subject is the number up to which pieces are aside.
    directive: Resend<u64>,
}

/// Numbers of taken pieces, each with the last index that lacks it.
#[derive(Debug, Default)]
struct Awaited {
    pieces: VecDeque<(u64, u64)>,
    polled_index: u64,
}

/// The last reach that has passed a test, and the later ones, each with an index that has it.
#[derive(Debug, Default)]
struct History {
    passed: Reach,
    later: VecDeque<(u64, Reach)>,
}

impl Lasting {
    /// Returns the answer to [`Note::AskLasting`].
    pub(super) fn answer(&mut self, host: &impl Host, present: Reach) -> Note {
        let reach =
            (self.lasting).advance((host.applied(), present), |it| host.survives_failover(it));
        Note::Lasting(reach, reach.made)
    }

    pub(super) fn hear(&mut self, reach: Reach, settled: u64, now_us: u64) {
        let known = self.theirs.unwrap_or_default();
        let answer = (known.0.max(reach), known.1.max(settled));
        if self.theirs.replace(answer) != Some(answer) {
            self.news_us = now_us;
        }
    }

    /// Follows the log, and asks the peer while a part of their exchange may not last there.
    pub(super) fn poll(
        &mut self,
        turn: &mut Turn<'_, impl Host>,
        (peers, peer): (&Peers, ShardId),
        stored: &dyn Stored,
    ) {
        if !has_standbys(turn.host) {
            return;
        }
        let (own, (theirs, settled)) = (Reach::of(stored, peer), self.theirs.unwrap_or_default());
        self.unsettled
            .follow(own.taken, settled, turn.host.applied());
        if own.taken <= settled && own.made <= theirs.taken {
            self.news_us = turn.now_us;
            return;
        }
        let wait_us = match turn.now_us < self.news_us + EAGER_US {
            true => POLL_US,
            false => REPEAT_US,
        };
        if self.question.take_due((), wait_us, turn.now_us) {
            peers.send(turn, peer, Body::Loan(Note::AskLasting));
        }
    }

    /// Returns the last index for which `WAIT` may count standbys, as far as this pair limits that.
    pub(super) fn index(&self, stored: &dyn Stored, peer: ShardId) -> u64 {
        let (own, kept) = (Reach::of(stored, peer), stored.kept(peer));
        let (theirs, settled) = self.theirs.unwrap_or_default();
        let dropped = kept.oldest.map_or(own.made, |it| it - 1);
        match () {
            () if kept.aside != 0 || dropped > theirs.taken => 0,
            () if own.taken <= settled => u64::MAX,
            () => self.unsettled.index(),
        }
    }

    /// Takes the number up to which the peer's log has the pieces. Returns the number up to which they may be dropped,
    /// and a directive that is due. `share` is the size of a shipment, and the number of peers.
    pub(super) fn trim(
        &mut self,
        turn: &Turn<'_, impl Host>,
        (stored, peer): (&dyn Stored, ShardId),
        confirmed: u64,
        (shipment_bytes, peer_count): (usize, usize),
    ) -> (u64, Option<Directive>) {
        let lasting = match has_standbys(turn.host) {
            true => self.theirs.map_or(0, |it| it.0.taken).min(confirmed),
            false => confirmed,
        };
        let kept = stored.kept(peer);
        let exceeds = |bytes_max: usize| lasting < confirmed && kept.bytes > bytes_max / peer_count;
        let (number, directive) = match kept.aside {
            0 => {
                let is_large = exceeds(KEPT_SHIPMENTS_MAX * shipment_bytes);
                (lasting, is_large.then_some(Directive::SetAside(peer)))
            }
            aside if aside <= lasting => (lasting, Some(Directive::DropAside(peer, aside))),
            _ => (confirmed, None),
        };
        let is_due = |_: &Directive| self.directive.take_due(kept.aside, REPEAT_US, turn.now_us);
        (number, directive.filter(is_due))
    }
}

impl Awaited {
    /// Takes the last piece that the log has taken by an index, and the last that is no longer awaited.
    fn follow(&mut self, taken: u64, reached: u64, applied: u64) {
        self.pieces.retain(|(_, number)| *number > reached);
        let is_full = self.pieces.len() == MOMENTS_MAX;
        match self.pieces.back_mut() {
            _ if taken <= reached => {}
            Some((_, number)) if *number == taken || is_full => *number = taken,
            _ => self.pieces.push_back((self.polled_index, taken)),
        }
        self.polled_index = applied;
    }

    /// Returns the last index that is known to have no awaited piece.
    fn index(&self) -> u64 {
        self.pieces.front().map_or(self.polled_index, |it| it.0)
    }
}

impl History {
    /// Takes the present index and reach. Returns the last reach whose index passes the test.
    fn advance(&mut self, present: (u64, Reach), passes: impl Fn(u64) -> bool) -> Reach {
        if self.later.back().map_or(self.passed, |it| it.1) != present.1 {
            self.later.truncate(MOMENTS_MAX - 1);
            self.later.push_back(present);
        }
        while let Some(&(_, reach)) = self.later.front().filter(|it| passes(it.0)) {
            self.passed = reach;
            self.later.pop_front();
        }
        self.passed
    }
}

fn has_standbys(host: &impl Host) -> bool {
    !host.survives_failover(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_entries_before_an_awaited_piece_count() {
        let mut awaited = Awaited::default();
        let polls = [(0, 0, 10), (1, 0, 20), (2, 0, 30), (2, 1, 40), (2, 2, 50)];
        let indexes = polls.map(|(taken, reached, applied)| {
            awaited.follow(taken, reached, applied);
            awaited.index()
        });
        assert_eq!(indexes, [10, 10, 10, 20, 50]);
    }

    #[test]
    fn a_full_history_runs_ahead_of_no_standby_and_still_ends() {
        let mut history = History::default();
        let mut advance = |made, lasting_index| {
            let present = (made, Reach { made, taken: 0 });
            history.advance(present, |it| it <= lasting_index).made
        };
        assert!((1..1_000).all(|made| advance(made, 3) == made.min(3)));
        assert!(advance(999, 998) <= 998);
        assert_eq!(advance(999, 999), 999);
    }
}
