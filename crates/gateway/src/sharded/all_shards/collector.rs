//! Takes the steps of a [`Cutter`] to all shards over the links, and then reads their frozen states in turn.
//!
//! A file needs several passes over the data. The collector reads all states again for each, and holds
//! only one piece. So this node needs no room for the other shards' keys.

use std::collections::VecDeque;

use shards::{CutStep, Cutter, ShardId, State};

use crate::round::Round;

use super::wire::{Answer, Post, Question};

/// The longest wait for the answers to a step, and for a piece.
const STEP_US_MAX: u64 = 1_500_000;
pub(super) const SILENT_US_MAX: u64 = 10_000_000;

/// See [`Cutter::new`].
const SHORT_ATTEMPTS: u32 = 5;
const PATIENCE_US: u64 = 15_000_000;

const ASK_AGAIN_US: u64 = 100_000;
const READ_AGAIN_US: u64 = 500_000;

/// The facts about the frozen states that a file needs.
#[derive(Clone, Debug, Default)]
pub(crate) struct Cut {
    /// The log time of the first shard.
    pub(crate) time_ms: u64,
    /// [`shards::Share::has_departed_keys`] of each shard, in the order of reading.
    pub(crate) parts: Vec<bool>,
}

#[derive(Debug)]
pub(super) struct Collector {
    /// Names the present attempt.
    pub(super) id: u64,
    /// False once the copy has made its last pass.
    pub(super) is_needed: bool,
    cutter: Cutter,
    attempt: Attempt,
    failure: Option<String>,
}

#[derive(Debug, Default)]
struct Attempt {
    begin_us: u64,
    /// The shard, the peer address and the next piece of each leader. The first has its turn.
    leaders: VecDeque<(ShardId, String, u64)>,
    step: Round<ShardId, ASK_AGAIN_US, STEP_US_MAX>,
    read: Round<(), READ_AGAIN_US, SILENT_US_MAX>,
    keep: Round<String, READ_AGAIN_US, SILENT_US_MAX>,
    /// A shard that has lost its mark or its state.
    void: Option<ShardId>,
    /// It has no parts until all marks are confirmed.
    cut: Cut,
    /// The piece that the client's copy has not taken yet.
    piece: Option<Vec<u8>>,
}

impl Collector {
    pub(super) fn new(id: u64, now_us: u64) -> Collector {
        Collector {
            id,
            is_needed: true,
            cutter: Cutter::new(SHORT_ATTEMPTS, now_us + PATIENCE_US),
            attempt: Attempt::default(),
            failure: None,
        }
    }

    /// Takes an answer from a node of a shard. Repeated and outdated answers have no effect.
    pub(super) fn take(&mut self, (shard, address): (ShardId, String), answer: Answer) {
        let attempt = &mut self.attempt;
        let mut is_new = |step| self.cutter.step == step && attempt.step.remove(&shard);
        match answer {
            Answer::Leads if is_new(CutStep::Find) => {
                let place = attempt.leaders.partition_point(|it| it.0 < shard);
                attempt.leaders.insert(place, (shard, address, 0));
            }
            Answer::Marked(bytes) if is_new(CutStep::Mark) => {
                self.cutter.states.extend(State::from_bytes(&bytes));
            }
            Answer::Confirmed { time_ms }
                if is_new(CutStep::Release) && shard == ShardId::FIRST =>
            {
                attempt.cut.time_ms = time_ms;
            }
            Answer::Piece {
                number,
                bytes,
                is_last,
            } => {
                let wanted = attempt.leaders.front().map(|it| (it.0, it.2));
                if wanted == Some((shard, number)) && attempt.read.remove(&()) {
                    (attempt.leaders[0].2, attempt.piece) = (number + 1, Some(bytes));
                    attempt.leaders.rotate_left(usize::from(is_last));
                }
            }
            Answer::Void => attempt.void = Some(shard),
            _ => {}
        }
    }

    /// Returns the next bytes of the states, or the reason why there are no more.
    pub(super) fn take_piece(&mut self) -> Option<Result<Vec<u8>, String>> {
        (self.failure.clone().map(Err)).or_else(|| self.attempt.piece.take().map(Ok))
    }

    /// Goes on to the next step, and asks the questions that are due.
    pub(super) fn poll(&mut self, state: &State, post: &mut Post) {
        if self.cut().is_none()
            && post.now_us >= self.attempt.begin_us
            && let Err(reason) = self.freeze(state, post)
        {
            self.end(post);
            (self.id, self.attempt) = (raft::Random::new(self.id).next_u64(), Attempt::default());
            match self.cutter.retry(post.now_us, self.id) {
                Some(pause_us) => self.attempt.begin_us = post.now_us + pause_us,
                None => self.failure = Some(reason),
            }
        }
        if matches!(self.cut(), Some(Ok(_))) {
            self.read(post);
        }
    }

    /// Lets the leaders drop their marks and states.
    pub(super) fn end(&self, post: &mut Post) {
        for (_, address, _) in &self.attempt.leaders {
            post.ask(address, self.id, Question::End);
        }
    }

    pub(super) fn cut(&self) -> Option<Result<Cut, String>> {
        let cut = Some(&self.attempt.cut).filter(|it| !it.parts.is_empty());
        self.failure.clone().map(Err).or(cut.cloned().map(Ok))
    }

    /// Runs the steps of an attempt. The error is the reason to end it.
    fn freeze(&mut self, state: &State, post: &mut Post) -> Result<(), String> {
        let (attempt, hold_ms) = (&mut self.attempt, self.cutter.hold_ms());
        if let Some(number) = attempt.void.or(attempt.step.late(post.now_us).copied()) {
            let trouble = match (attempt.void, self.cutter.step) {
                (Some(_), _) => "is slow, has a new leader, or takes another backup",
                (_, CutStep::Find) => "has no leader, runs a long script, or runs an older release",
                _ => "has not answered",
            };
            return Err(format!("shard {number} {trouble}"));
        }
        let (leaders, step) = (&attempt.leaders, &mut attempt.step);
        if step.is_empty() {
            if leaders.is_empty() {
                step.add(state.roster().shards().map(|it| it.0), 0);
            } else if let Some(shares) = self.cutter.advance()? {
                attempt.cut.parts = shares.iter().map(|it| it.has_departed_keys).collect();
                attempt.keep.add(leaders.iter().map(|it| it.1.clone()), 0);
            } else {
                step.add(leaders.iter().map(|it| it.0), 0);
            }
        }
        let question = match self.cutter.step {
            CutStep::Find => Question::Find,
            CutStep::Mark => Question::Mark { hold_ms },
            CutStep::Release => Question::Release,
        };
        step.ask(post.now_us, |number, _| {
            let leader = leaders.iter().find(|it| it.0 == *number).map(|it| &it.1);
            let shard = state.roster().get(*number).filter(|_| leader.is_none());
            let members = shard.iter().flat_map(|it| &it.contact.members);
            for address in members.map(|it| &it.peer_address).chain(leader) {
                post.ask(address, self.id, question);
            }
        });
        Ok(())
    }

    /// Keeps all states alive, and asks for the next piece once the last is taken.
    fn read(&mut self, post: &mut Post) {
        let (attempt, id, now_us) = (&mut self.attempt, self.id, post.now_us);
        let (number, address, next) = &attempt.leaders[0];
        (attempt.keep).ask(now_us, |leader, _| post.ask(leader, id, Question::Keep));
        attempt.read.add(attempt.piece.is_none().then_some(()), 0);
        (attempt.read).ask(now_us, |_, _| post.ask(address, id, Question::Read(*next)));
        let trouble = match attempt.void == Some(*number) {
            true => "has run short of memory, or has restarted",
            false if attempt.read.late(now_us).is_some() => "is gone",
            false => return,
        };
        self.failure = Some(format!("the node that sent shard {number} {trouble}"));
        self.end(post);
    }
}
