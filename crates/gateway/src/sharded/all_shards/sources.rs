//! A leader's marks and frozen states, which [collectors](super::collector) read piece by piece.
//!
//! A confirmed state no longer depends on the group, so a change of leader does not end its copy.

use std::collections::{BTreeMap, VecDeque};

use group::{Group, MarkProgress, MarkStep};
use kv::{Blocks, Frozen, Revoked};
use raft::LogIndex;

use super::collector::SILENT_US_MAX;
use super::wire::{Answer, BLOCK_HEAD_BYTES, Body, Post, Question};

/// The most states at a time. Each keeps old values alive.
const SOURCES_MAX: usize = 4;

/// The size of a piece. One turn encodes it, in about a millisecond.
const PIECE_BYTES: usize = 256 << 10;

#[derive(Debug, Default)]
pub(crate) struct Sources {
    /// The sources by the id of their attempt.
    all: BTreeMap<u64, Source>,
    pub(crate) requests: VecDeque<MarkRequest>,
}

/// A change to the group's mark, for an attempt to copy all shards. The replica carries it out.
#[derive(Debug)]
pub enum MarkRequest {
    /// Asks for [`Group::step_mark`], with the result for [`Sharded::mark_stepped`](crate::Sharded::mark_stepped).
    Step(u64, MarkStep),
    /// Asks for [`Group::take_mark`], with the result for [`Sharded::mark_taken`](crate::Sharded::mark_taken).
    Take(u64, LogIndex),
}

/// A collector's question, as it has arrived.
pub(super) struct Request {
    /// The id of the attempt, and the collector's peer address.
    pub(super) id: u64,
    pub(super) address: String,
    pub(super) question: Question,
    /// False while a long command holds requests.
    pub(super) can_pause: bool,
}

#[derive(Debug)]
struct Source {
    /// The collector's peer address.
    address: String,
    heard_us: u64,
    /// True if the collector waits for the end of the mark's last step.
    is_asked: bool,
    stage: Stage,
}

#[derive(Debug)]
enum Stage {
    /// A request waits for the replica. It is true if that releases the mark.
    Asked {
        releases: bool,
    },
    Marked(LogIndex),
    Released(LogIndex),
    /// The group has refused a request.
    Void,
    Frozen(Box<Pieces>),
}

/// Cuts a state into pieces, again and again.
#[derive(Debug)]
struct Pieces {
    frozen: Frozen,
    /// The rest of the present pass.
    blocks: Option<Blocks>,
    /// Encoded blocks, and the number of their bytes that earlier pieces have had.
    encoded: Vec<u8>,
    sent_bytes: usize,
    next_number: u64,
    /// The collector may have missed the last piece.
    last: Option<Answer>,
}

impl Sources {
    /// Takes a collector's question.
    pub(super) fn take(&mut self, group: &Group, request: Request, post: &mut Post) {
        let id = request.id;
        let Some(source) = self.all.get_mut(&id) else {
            return self.begin(group, request, post);
        };
        source.heard_us = post.now_us;
        match (request.question, &mut source.stage) {
            (Question::Release, &mut Stage::Marked(name)) => {
                (self.requests).push_back(MarkRequest::Step(id, MarkStep::Release(name)));
                (source.stage, source.is_asked) = (Stage::Asked { releases: true }, true);
            }
            (Question::Mark { .. } | Question::Release, _) => source.is_asked = true,
            (Question::Read(number), Stage::Frozen(pieces)) => {
                if let Some(piece) = pieces.piece(number) {
                    post.send(&request.address, id, Body::Answer(piece));
                }
            }
            (Question::End, stage) => {
                if let Stage::Marked(name) | Stage::Released(name) = *stage {
                    self.requests.push_back(MarkRequest::Take(id, name));
                }
                self.all.remove(&id);
            }
            _ => {}
        }
    }

    /// Takes the result of [`MarkRequest::Step`].
    pub(crate) fn stepped(&mut self, id: u64, name: Option<LogIndex>) {
        let Some(source) = self.all.get_mut(&id) else {
            // The collector has ended meanwhile.
            return (self.requests).extend(name.map(|name| MarkRequest::Take(id, name)));
        };
        source.stage = match (name, &source.stage) {
            (None, _) => Stage::Void,
            (Some(name), Stage::Asked { releases: true }) => Stage::Released(name),
            (Some(name), _) => Stage::Marked(name),
        };
    }

    /// Takes the result of [`MarkRequest::Take`].
    pub(crate) fn taken(&mut self, id: u64, frozen: Option<Frozen>) {
        if let Some(source) = self.all.get_mut(&id) {
            source.stage =
                frozen.map_or(Stage::Void, |it| Stage::Frozen(Box::new(Pieces::new(it))));
        }
    }

    /// Reports the steps that have ended, and drops the states of silent collectors.
    pub(super) fn poll(&mut self, group: &Group, post: &mut Post) {
        self.all.retain(|id, source| {
            let answer = source.advance(group, *id, &mut self.requests);
            let is_void = matches!(answer, Some(Answer::Void));
            if let Some(answer) = answer {
                source.is_asked = false;
                post.send(&source.address, *id, Body::Answer(answer));
            }
            !is_void && post.now_us < source.heard_us + SILENT_US_MAX
        });
    }

    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// Takes a question of an attempt that has no source here.
    fn begin(&mut self, group: &Group, request: Request, post: &mut Post) {
        let (id, address, raft) = (request.id, request.address, group.raft());
        let can_mark = request.can_pause && raft.is_leader() && raft.has_applied_current_term();
        match request.question {
            Question::Find if can_mark => post.send(&address, id, Body::Answer(Answer::Leads)),
            Question::Count | Question::Find | Question::Keep | Question::End => {}
            Question::Mark { hold_ms } if can_mark && self.all.len() < SOURCES_MAX => {
                (self.requests).push_back(MarkRequest::Step(id, MarkStep::Set { hold_ms }));
                let source = Source {
                    address,
                    heard_us: post.now_us,
                    is_asked: true,
                    stage: Stage::Asked { releases: false },
                };
                self.all.insert(id, source);
            }
            Question::Mark { .. } | Question::Release | Question::Read(_) => {
                post.send(&address, id, Body::Answer(Answer::Void));
            }
        }
    }
}

impl Source {
    /// Follows the mark, and returns the answer that is due.
    fn advance(
        &mut self,
        group: &Group,
        id: u64,
        requests: &mut VecDeque<MarkRequest>,
    ) -> Option<Answer> {
        let name = match &self.stage {
            Stage::Marked(name) | Stage::Released(name) => *name,
            Stage::Asked { .. } => return None,
            Stage::Void => return Some(Answer::Void),
            Stage::Frozen(pieces) if pieces.frozen.lease().is_revoked() => {
                return Some(Answer::Void);
            }
            Stage::Frozen(pieces) => {
                let time_ms = pieces.frozen.time_ms();
                return self.is_asked.then_some(Answer::Confirmed { time_ms });
            }
        };
        match group.mark_progress(name) {
            MarkProgress::Waiting => None,
            // No batch passes, so the shard's state is still that of the mark.
            MarkProgress::Set => {
                let marked = || Answer::Marked(group.store().shards().to_bytes());
                self.is_asked.then(marked)
            }
            MarkProgress::Confirmed(_) => {
                requests.push_back(MarkRequest::Take(id, name));
                (self.stage, self.is_asked) = (Stage::Asked { releases: false }, true);
                None
            }
            MarkProgress::Snapshot(_) | MarkProgress::Void => Some(Answer::Void),
        }
    }
}

impl Pieces {
    fn new(frozen: Frozen) -> Pieces {
        Pieces {
            frozen,
            blocks: None,
            encoded: Vec::new(),
            sent_bytes: 0,
            next_number: 0,
            last: None,
        }
    }

    /// Returns the next piece, or the last one again. Returns `None` for any other number.
    fn piece(&mut self, number: u64) -> Option<Answer> {
        if self.frozen.lease().is_revoked() {
            return None;
        }
        if number == self.next_number {
            self.fill().ok()?;
            let rest = &self.encoded[self.sent_bytes..];
            let bytes = rest[..rest.len().min(PIECE_BYTES)].to_vec();
            let is_last = self.blocks.is_none() && bytes.len() == rest.len();
            self.sent_bytes += bytes.len();
            self.next_number += 1;
            self.last = Some(Answer::Piece {
                number,
                bytes,
                is_last,
            });
        }
        let is_known = self.next_number.checked_sub(1) == Some(number);
        self.last.as_ref().filter(|_| is_known).cloned()
    }

    /// Encodes blocks if all bytes are sent.
    fn fill(&mut self) -> Result<(), Revoked> {
        if self.sent_bytes < self.encoded.len() {
            return Ok(());
        }
        (self.encoded, self.sent_bytes) = (Vec::new(), 0);
        let mut blocks = (self.blocks.take()).unwrap_or_else(|| self.frozen.clone().blocks());
        while self.encoded.len() + kv::BLOCK_BYTES_TARGET < PIECE_BYTES {
            let Some(block) = blocks.next().transpose()? else {
                self.encoded.extend([0; BLOCK_HEAD_BYTES]);
                return Ok(());
            };
            self.encoded.extend((block.len() as u64).to_le_bytes());
            self.encoded.extend(block);
        }
        self.blocks = Some(blocks);
        Ok(())
    }
}
