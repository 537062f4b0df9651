//! Read indexes that tell a gateway that its users are current.
//!
//! Anything that arrives asks for the next *round*. A round is confirmed when its read index is applied. From then on
//! the gateway knows every change of users that was acknowledged before the arrival.

use std::collections::VecDeque;

use raft::{LogIndex, ReadToken};

use crate::connection::login::Round;

/// Tokens from here on are rounds; those below belong to reads.
const FIRST_TOKEN: u64 = 1 << 63;

/// The most answers that wait to be applied. A later round confirms the earlier ones too.
const ANSWERS_MAX: usize = 64;

/// The rounds of one process. The first is asked for at its start.
#[derive(Debug, Default)]
pub(crate) struct Rounds {
    asked: Round,
    /// Nothing has arrived since the last round was asked for, and that round has not failed.
    is_covered: bool,
    answers: VecDeque<(Round, LogIndex)>,
    /// Invariant: at most `asked`.
    confirmed: Round,
}

impl Rounds {
    /// Returns a round that begins after this moment.
    pub(crate) fn next(&mut self) -> Round {
        self.is_covered = false;
        Round(self.asked.0 + 1)
    }

    /// Asks for the next round if one is needed. `read_index` returns false if there is no leader to ask.
    pub(crate) fn ask(&mut self, read_index: impl FnOnce(ReadToken) -> bool) {
        if !self.is_covered && read_index(ReadToken(FIRST_TOKEN + self.asked.0 + 1)) {
            self.asked.0 += 1;
            self.is_covered = true;
        }
    }

    /// Takes Raft's answer, `None` for a failure. Returns false if the token is no round.
    pub(crate) fn answer(&mut self, token: ReadToken, index: Option<LogIndex>) -> bool {
        let Some(round) = token.0.checked_sub(FIRST_TOKEN) else {
            return false;
        };
        self.answers.truncate(ANSWERS_MAX - 1);
        self.answers
            .extend(index.map(|index| (Round(round), index)));
        self.is_covered &= index.is_some();
        true
    }

    /// Confirms the rounds up to `applied`. Returns true if there were any.
    pub(crate) fn confirm(&mut self, applied: LogIndex) -> bool {
        let before = self.confirmed;
        while let Some(&(round, index)) = self.answers.front()
            && index <= applied
        {
            self.answers.pop_front();
            self.confirmed = self.confirmed.max(round);
        }
        self.confirmed > before
    }

    pub(crate) fn is_confirmed(&self, round: Round) -> bool {
        round <= self.confirmed
    }

    /// Returns true if this process has been up to date at some time.
    pub(crate) fn has_caught_up(&self) -> bool {
        self.is_confirmed(Round(1))
    }

    pub(crate) fn check_invariants(&self) {
        assert!(
            self.confirmed <= self.asked,
            "a round is confirmed before it began: {self:?}"
        );
    }
}
