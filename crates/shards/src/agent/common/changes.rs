//! Takes the changes of this node's clients to the first shard, and waits until all shards have them.
//!
//! The node repeats one question until the answer shows that. The first shard keeps nothing for it but the
//! ledger, so a new leader there can go on.

use crate::agent::Turn;
use crate::agent::host::Host;
use crate::agent::outbox::Output;
use crate::common::{Answer, Change, Note, Outcome, Question, Ticket};
use crate::roster::ShardId;

/// The least interval between two questions. It grows with the age of the change.
const ASK_US: u64 = 10_000;

/// The interval at which a change without an outcome is sent again.
const SEND_US: u64 = 500_000;

/// The wait for a first shard that is known to be silent.
const SILENT_US: u64 = 500_000;

const UNREACHED: &str = "CLUSTERDOWN the first shard does not answer, and only it changes users, functions, \
    settings and indexes; nothing was changed";

const UNCONFIRMED: &str = "UNCERTAIN the first shard did not confirm the change in time, and it may or may not \
    take effect; repeat the command";

#[derive(Debug)]
struct Open {
    asker: (u64, u64),
    change: Change,
    since_us: u64,
    deadline_us: u64,
    ask_us: u64,
    send_us: u64,
    /// The only ticket under which the change may take effect.
    ticket: Option<Ticket>,
    /// The outcome, and the shards that have not reported its version.
    applied: Option<(Outcome, Vec<ShardId>)>,
}

#[derive(Debug, Default)]
pub(super) struct Changes {
    open: Vec<Open>,
}

impl Changes {
    pub(super) fn add(&mut self, asker: (u64, u64), change: Change, now_us: u64, timeout_us: u64) {
        self.open.push(Open {
            asker,
            change,
            since_us: now_us,
            deadline_us: now_us + timeout_us,
            ask_us: now_us,
            send_us: now_us,
            ticket: None,
            applied: None,
        });
    }

    pub(super) fn due_questions(&mut self, now_us: u64) -> Vec<Question> {
        let due = self.open.iter_mut().filter(|it| now_us >= it.ask_us);
        let questions = due.map(|open| {
            open.ask_us = now_us + ASK_US.max((now_us - open.since_us) / 8);
            open.question()
        });
        questions.collect()
    }

    /// Takes an answer from the life `life` of the first shard, and returns the reply.
    pub(super) fn hear(&mut self, answer: Answer, life: u64, now_us: u64) -> Option<Note> {
        let mut open = self.open.iter_mut();
        let open = open.find(|it| it.question() == answer.question)?;
        // The versions of a later life need not contain the change.
        if open.ticket.is_some_and(|it| it.life != life) {
            return None;
        }
        if let Some(outcome) = answer.outcome
            && open.applied.is_none()
        {
            let shards = answer.versions.iter().map(|(shard, _)| *shard);
            open.applied = Some((outcome, shards.collect()));
        }
        if let Some((outcome, late)) = &mut open.applied {
            let lags = |it: &(ShardId, u64), shard| it.0 == shard && it.1 < outcome.version;
            late.retain(|shard| answer.versions.iter().any(|it| lags(it, *shard)));
            return None;
        }
        if answer.ticket.is_some() {
            (open.ticket, open.send_us) = (answer.ticket, now_us);
        }
        let ticket = open.ticket.filter(|_| now_us >= open.send_us)?;
        open.send_us = now_us + SEND_US;
        Some(Note::Change(ticket, open.change.clone()))
    }

    pub(super) fn answer_clients(&mut self, turn: &mut Turn<'_, impl Host>, is_first_silent: bool) {
        self.open.retain(|open| {
            let Some((reply, has_effect)) = open.reply(turn, is_first_silent) else {
                return true;
            };
            turn.outbox.outputs.push(Output::Reply {
                token: open.asker.1,
                reply,
                has_effect,
            });
            false
        });
    }
}

impl Open {
    fn question(&self) -> Question {
        Question {
            asker: self.asker,
            ticket: self.ticket,
        }
    }

    /// Returns the client's reply once it is due, and true if the change is known to have taken effect.
    fn reply(&self, turn: &Turn<'_, impl Host>, is_first_silent: bool) -> Option<(Vec<u8>, bool)> {
        let error = |text: &str| format!("-{text}\r\n").into_bytes();
        let is_overdue = turn.now_us >= self.deadline_us;
        let Some((outcome, late)) = &self.applied else {
            let is_hopeless = is_first_silent && turn.now_us >= self.since_us + SILENT_US;
            return match self.ticket {
                None => (is_overdue || is_hopeless).then(|| (error(UNREACHED), false)),
                Some(_) => is_overdue.then(|| (error(UNCONFIRMED), false)),
            };
        };
        // CONFIG GET reads this node's own copy, so the client must find its change there.
        let is_here = turn.local.figures.common_version >= outcome.version;
        if outcome.is_error() || (late.is_empty() && (is_here || is_overdue)) {
            return Some((outcome.reply.clone(), !outcome.is_error()));
        }
        is_overdue.then(|| (error(&late_error(late)), true))
    }
}

fn late_error(late: &[ShardId]) -> String {
    let numbers = Vec::from_iter(late.iter().map(ShardId::to_string)).join(", ");
    let (noun, verb) = match late {
        [_] => ("shard", "has"),
        _ => ("shards", "have"),
    };
    format!(
        "UNCERTAIN {noun} {numbers} {verb} not confirmed the change, and will get it from the first shard; it \
         took effect on all other shards. See \"quorate status\""
    )
}
