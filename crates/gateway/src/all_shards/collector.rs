//! Freezes all shards at one moment, and then reads their states in turn.
//!
//! The collector takes the steps of `quorate backup`. It finds all leaders, lets each set a [mark](group::MarkStep),
//! and releases them once all have answered. If a mark is void, it pauses and tries again.
//!
//! A file needs several passes over the data. The collector reads all states again for each, and holds
//! only one piece. So this node needs no room for the other shards' keys.

use shards::{ShardId, State};

use super::wire::{Answer, Body, Post, Question};

/// The longest pause of writes in the first attempts, and in later ones for shards that are slow or far away.
const HOLD_MS: u64 = 200;
const LONG_HOLD_MS: u64 = 1_000;
const SHORT_ATTEMPTS: u64 = 5;

/// The longest wait for the answers to a step, and for a piece.
const STEP_US_MAX: u64 = 1_500_000;
pub(super) const SILENT_US_MAX: u64 = 10_000_000;

/// The time after which no further attempt begins.
const PATIENCE_US: u64 = 15_000_000;

const ASK_AGAIN_US: u64 = 100_000;
const READ_AGAIN_US: u64 = 500_000;

/// The facts about the frozen states that a file needs.
#[derive(Clone, Debug)]
pub(crate) struct Cut {
    /// The log time of the first shard.
    pub(crate) time_ms: u64,
    /// [`shards::Share::has_departed_keys`] of each shard, in the order of reading.
    pub(crate) parts: Vec<bool>,
}

#[derive(Debug)]
pub(super) struct Collector {
    /// Names the present attempt.
    id: u64,
    attempt_count: u64,
    began_us: u64,
    stage: Stage,
    /// The end of the pause, or of the wait for the stage's answers.
    deadline_us: u64,
    ask_us: u64,
    keep_us: u64,
    parts: Vec<Part>,
    /// The piece that the client's copy has not taken yet.
    piece: Option<Vec<u8>>,
}

#[derive(Debug)]
enum Stage {
    Pausing,
    Finding,
    Marking,
    Releasing,
    /// Holds the index of the part that has its turn.
    Reading(Cut, usize),
    Failed(String),
}

/// The progress of an attempt in one shard.
#[derive(Debug)]
struct Part {
    number: ShardId,
    /// The peer address of its leader.
    leader: Option<String>,
    state: Option<State>,
    /// The log time of its confirmed mark.
    time_ms: Option<u64>,
    next_piece: u64,
    is_void: bool,
}

impl Collector {
    pub(super) fn new(id: u64, now_us: u64) -> Collector {
        Collector {
            id,
            attempt_count: 0,
            began_us: now_us,
            stage: Stage::Pausing,
            deadline_us: now_us,
            ask_us: now_us,
            keep_us: now_us,
            parts: Vec::new(),
            piece: None,
        }
    }

    /// Takes an answer from a node of a shard. Repeated and outdated answers have no effect.
    pub(super) fn take(
        &mut self,
        (shard, address): (ShardId, String),
        answer: Answer,
        now_us: u64,
    ) {
        let Some(index) = self.parts.iter().position(|it| it.number == shard) else {
            return;
        };
        let (part_count, part) = (self.parts.len(), &mut self.parts[index]);
        match (&mut self.stage, answer) {
            (Stage::Finding, Answer::Leads) => part.leader = Some(address),
            (Stage::Marking, Answer::Marked(bytes)) => part.state = State::from_bytes(&bytes),
            (Stage::Releasing, Answer::Confirmed { time_ms }) => part.time_ms = Some(time_ms),
            (
                Stage::Reading(_, turn),
                Answer::Piece {
                    number,
                    bytes,
                    is_last,
                },
            ) if (*turn, number) == (index, part.next_piece) && self.piece.is_none() => {
                part.next_piece += 1;
                *turn = (index + usize::from(is_last)) % part_count;
                (self.piece, self.ask_us) = (Some(bytes), now_us);
                self.deadline_us = now_us + SILENT_US_MAX;
            }
            (_, Answer::Void) => part.is_void = true,
            _ => {}
        }
    }

    /// Returns the next bytes of the states, or the reason why there are no more.
    pub(super) fn take_piece(&mut self) -> Option<Result<Vec<u8>, String>> {
        match &self.stage {
            Stage::Failed(reason) => Some(Err(reason.clone())),
            _ => self.piece.take().map(Ok),
        }
    }

    /// Goes on to the next stage, and asks the questions that are due.
    pub(super) fn poll(&mut self, state: &State, post: &mut Post) {
        match self.stage {
            Stage::Pausing if post.now_us >= self.deadline_us => self.begin_attempt(state, post),
            Stage::Pausing | Stage::Failed(_) => {}
            Stage::Reading(_, turn) => self.read(turn, post),
            Stage::Finding | Stage::Marking | Stage::Releasing => {
                if let Err(reason) = self.advance(post.now_us) {
                    self.end_attempt(reason, post);
                }
            }
        }
        if post.now_us >= self.ask_us {
            self.ask(state, post);
        }
    }

    /// Lets the leaders drop their marks and states.
    pub(super) fn end(&self, post: &mut Post) {
        self.tell_leaders(Question::End, post);
    }

    pub(super) fn id(&self) -> u64 {
        self.id
    }

    pub(super) fn cut(&self) -> Option<Result<Cut, String>> {
        match &self.stage {
            Stage::Reading(cut, _) => Some(Ok(cut.clone())),
            Stage::Failed(reason) => Some(Err(reason.clone())),
            _ => None,
        }
    }

    fn begin_attempt(&mut self, state: &State, post: &Post) {
        let parts = state.roster().shards().map(|(number, _)| Part {
            number,
            leader: None,
            state: None,
            time_ms: None,
            next_piece: 0,
            is_void: false,
        });
        self.parts = parts.collect();
        self.attempt_count += 1;
        self.enter(Stage::Finding, post.now_us);
    }

    fn enter(&mut self, stage: Stage, now_us: u64) {
        (self.stage, self.ask_us, self.deadline_us) = (stage, now_us, now_us + STEP_US_MAX);
    }

    /// Enters the next stage if all shards have answered. The error is the reason to end the attempt.
    fn advance(&mut self, now_us: u64) -> Result<(), String> {
        if let Some(Part { number, .. }) = self.parts.iter().find(|it| it.is_void) {
            return Err(format!(
                "shard {number} is slow, has a new leader, or takes another backup"
            ));
        }
        let late = self.unanswered().next().map(|it| it.number);
        let next = match (late, &self.stage) {
            (Some(_), _) if now_us < self.deadline_us => return Ok(()),
            (Some(number), Stage::Finding) => {
                return Err(format!(
                    "shard {number} has no leader, runs a long script, or runs an older release"
                ));
            }
            (Some(number), _) => return Err(format!("shard {number} has not answered")),
            (None, Stage::Finding) => Stage::Marking,
            (None, Stage::Marking) => Stage::Releasing,
            (None, _) => {
                let states = Vec::from_iter(self.parts.iter_mut().filter_map(|it| it.state.take()));
                let shares = shards::shares(&states)?;
                let cut = Cut {
                    time_ms: self.parts[0].time_ms.unwrap_or(0),
                    parts: shares.iter().map(|it| it.has_departed_keys).collect(),
                };
                self.enter(Stage::Reading(cut, 0), now_us);
                self.deadline_us = now_us + SILENT_US_MAX;
                return Ok(());
            }
        };
        self.enter(next, now_us);
        Ok(())
    }

    fn end_attempt(&mut self, reason: String, post: &mut Post) {
        self.end(post);
        self.parts.clear();
        self.id = raft::Random::new(self.id).next_u64();
        // The attempts pause writes for at most a third of the time, and two collectors fall out of step.
        let hold_us = self.hold_ms() * 1_000;
        self.deadline_us = post.now_us + 2 * hold_us + self.id % hold_us;
        self.stage = match post.now_us < self.began_us + PATIENCE_US {
            true => Stage::Pausing,
            false => Stage::Failed(reason),
        };
    }

    /// Keeps all states alive, and gives up if the shard that has its turn does not answer.
    fn read(&mut self, turn: usize, post: &mut Post) {
        if post.now_us >= self.keep_us {
            self.keep_us = post.now_us + READ_AGAIN_US;
            self.tell_leaders(Question::Keep, post);
        }
        let Part {
            number, is_void, ..
        } = self.parts[turn];
        if self.piece.is_some() {
            self.deadline_us = post.now_us + SILENT_US_MAX;
        } else if is_void || post.now_us >= self.deadline_us {
            self.end(post);
            self.stage = Stage::Failed(format!("the node that sent shard {number} is gone"));
        }
    }

    fn ask(&mut self, state: &State, post: &mut Post) {
        let hold_ms = self.hold_ms();
        let (question, interval_us) = match self.stage {
            Stage::Finding => (Question::Find, ASK_AGAIN_US),
            Stage::Marking => (Question::Mark { hold_ms }, ASK_AGAIN_US),
            Stage::Releasing => (Question::Release, ASK_AGAIN_US),
            Stage::Reading(_, turn) if self.piece.is_none() => {
                (Question::Read(self.parts[turn].next_piece), READ_AGAIN_US)
            }
            _ => return,
        };
        self.ask_us = post.now_us + interval_us;
        for part in self.unanswered() {
            let shard = state.roster().get(part.number);
            let members = shard.iter().flat_map(|it| &it.contact.members);
            let members = members.filter(|_| part.leader.is_none());
            for address in members.map(|it| &it.peer_address).chain(&part.leader) {
                post.send(address, self.id, Body::Question(question));
            }
        }
    }

    fn tell_leaders(&self, question: Question, post: &mut Post) {
        for address in self.parts.iter().filter_map(|it| it.leader.as_ref()) {
            post.send(address, self.id, Body::Question(question));
        }
    }

    /// Returns the parts that the stage waits for.
    fn unanswered(&self) -> impl Iterator<Item = &Part> {
        let parts = self.parts.iter().enumerate();
        let parts = parts.filter(|(index, part)| match self.stage {
            Stage::Finding => part.leader.is_none(),
            Stage::Marking => part.state.is_none(),
            Stage::Releasing => part.time_ms.is_none(),
            Stage::Reading(_, turn) => *index == turn,
            Stage::Pausing | Stage::Failed(_) => false,
        });
        parts.map(|(_, part)| part)
    }

    fn hold_ms(&self) -> u64 {
        match self.attempt_count <= SHORT_ATTEMPTS {
            true => HOLD_MS,
            false => LONG_HOLD_MS,
        }
    }
}
