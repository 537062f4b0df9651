//! Applies a batch. This is the only interpreter of batches, so all replicas follow the same rules.
//!
//! It reports each record to a [`Sink`]. The clients' node passes a sink that makes their replies
//! ([`crate::execute`]), and every other node passes [`Silent`]. A sink can read the group, but cannot change it.

use kv::users::{CHANGE, Denial, NodeChange};
use kv::{CommandFlags, CommandSpec, Estimate, Store, WAIT_NOTE, WriteOutcome};
use raft::LogIndex;
use resp::{Encoder, Protocol};

use crate::COMMANDS;
use crate::batch::{BatchReader, Record, Watches};
use crate::effects::{apply_wait_note, delivery, end_transaction};
use crate::encoding::{Command, MalformedCommand};
use crate::gateway::Gateway;
use crate::group::Group;
use crate::node::Node;
use crate::witness::{Applied, report};

/// A transaction with this many writes left may overdraw its turn. A longer one pauses, so that reads pass it.
const SHORT_WRITES_MAX: u32 = 256;

/// The receiver of a batch's replies.
pub(crate) trait Sink {
    /// Returns the receiver of the writes' effects.
    fn gateway(&mut self) -> &mut Gateway;

    /// Does the sink's own work up to the next write, or the next start or end of a transaction.
    /// Returns false if that takes another turn.
    fn advance(&mut self, _group: &Group) -> bool {
        true
    }

    fn begin_transaction(&mut self, _start: Start) {}

    fn end_transaction(&mut self, _group: &Group) {}

    /// Answers a write that its caller may not run.
    fn deny(&mut self, _group: &Group, _command: &Command<'_>, _denial: &Denial) {}

    /// Begins or continues a write. Returns the receivers of its effects and of its reply.
    fn begin_write(&mut self, group: &Group) -> (&mut Gateway, Encoder<'_>);

    /// Follows [`Sink::begin_write`]. `is_cut` is true if the reply exceeded the encoder's limit. A
    /// stopped write ends its transaction.
    fn end_write(
        &mut self,
        group: &Group,
        command: &Command<'_>,
        outcome: WriteOutcome,
        is_cut: bool,
    );
}

/// The sink of a batch for which no client of this node waits.
pub(crate) struct Silent<'a>(pub(crate) &'a mut Gateway);

impl Sink for Silent<'_> {
    fn gateway(&mut self) -> &mut Gateway {
        self.0
    }

    fn begin_write(&mut self, _: &Group) -> (&mut Gateway, Encoder<'_>) {
        (self.0, Encoder::discard(Protocol::Resp2))
    }

    fn end_write(&mut self, _: &Group, _: &Command<'_>, outcome: WriteOutcome, _: bool) {
        if outcome != WriteOutcome::Paused {
            self.0.note_began(None, false);
        }
    }
}

/// The decision at the start of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Start {
    Runs,
    /// A watched key has changed.
    Overtaken,
    /// The transaction can add data, and the store is full. Holds the reason.
    OutOfMemory(&'static str),
}

/// The place in a batch at which its application continues.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Cursor {
    /// The offset of the next record or command.
    at: usize,
    /// The remaining writes of the open transaction.
    writes_left: Option<u32>,
}

/// Applies a batch from its start, or from the cursor of an earlier turn. Returns a cursor if the
/// batch outlasts this turn.
///
/// Fails on malformed bytes. All replicas then stop at the same record.
pub(crate) fn apply(
    group: &mut Group,
    mut batch: BatchReader<'_>,
    paused: Option<Cursor>,
    sink: &mut impl Sink,
) -> Result<Option<Cursor>, MalformedCommand> {
    let mut writes_left = None;
    if let Some(cursor) = paused {
        batch.go_to(cursor.at);
        writes_left = cursor.writes_left;
    }
    loop {
        let at = batch.position();
        if !sink.advance(group) {
            return Ok(Some(Cursor { at, writes_left }));
        }
        let command = match writes_left {
            Some(0) => {
                if end_transaction(sink.gateway(), group) == WriteOutcome::Paused {
                    return Ok(Some(Cursor { at, writes_left }));
                }
                sink.end_transaction(group);
                writes_left = None;
                continue;
            }
            Some(_) => batch.next_command()?,
            None => {
                let Some(record) = batch.next()? else {
                    return Ok(None);
                };
                let store = &mut group.machine.store;
                store.begin_record(batch.caller());
                if buggify::ENABLED && !store.is_paused() {
                    let data_bytes = store.data_bytes();
                    sink.gateway().applied.push(Applied::Record { data_bytes });
                }
                match record {
                    Record::Command(command) => command,
                    Record::Transaction { watches, writes } => {
                        let start = begin_transaction(store, &mut batch, &watches, writes)?;
                        sink.begin_transaction(start);
                        writes_left = (start == Start::Runs).then_some(writes);
                        continue;
                    }
                }
            }
        };
        match write(group, &command, sink) {
            WriteOutcome::Paused => return Ok(Some(Cursor { at, writes_left })),
            WriteOutcome::Done => writes_left = writes_left.map(|left| left - 1),
            WriteOutcome::Stopped => {
                let skipped = writes_left.take().map_or(0, |left| left - 1);
                report(&mut sink.gateway().applied, || Applied::Stopped { skipped });
                for _ in 0..skipped {
                    batch.next_command()?;
                }
            }
        }
        let store = &group.machine.store;
        if store.is_turn_over() || (writes_left > Some(SHORT_WRITES_MAX) && store.is_turn_used()) {
            let at = batch.position();
            return Ok(Some(Cursor { at, writes_left }));
        }
    }
}

/// Returns true if no watched key has changed.
pub(crate) fn watches_hold(store: &Store, watches: &Watches<'_>) -> bool {
    watches
        .iter()
        .all(|(db, key, version)| store.version(*db, key) == *version)
}

/// Begins the transaction whose `writes` come next in the batch, or skips them.
fn begin_transaction(
    store: &mut Store,
    batch: &mut BatchReader<'_>,
    watches: &Watches<'_>,
    writes: u32,
) -> Result<Start, MalformedCommand> {
    let first = batch.position();
    let (mut estimate, mut can_grow) = (Estimate::default(), false);
    for _ in 0..writes {
        let command = batch.next_command()?;
        let spec = COMMANDS.by_id(command.id);
        can_grow |= spec.is_some_and(|spec| spec.flags.contains(CommandFlags::DENYOOM));
        if let Some(spec) = spec.filter(|spec| spec.accepts_argument_count(command.args.len())) {
            estimate.add(spec, &command.args);
        }
    }
    if can_grow && store.is_full() {
        return Ok(Start::OutOfMemory(store.memory_error()));
    }
    if !watches_hold(store, watches) {
        return Ok(Start::Overtaken);
    }
    batch.go_to(first);
    store.begin_transaction_of(&estimate);
    Ok(Start::Runs)
}

/// Begins or continues one write.
fn write(group: &mut Group, command: &Command<'_>, sink: &mut impl Sink) -> WriteOutcome {
    let spec = COMMANDS.by_id(command.id);
    let store = &group.machine.store;
    // A paused command was checked when it began.
    if let Some(spec) = spec.filter(|_| !store.is_paused())
        && let Err(denial) = store.authorize_write(spec, &command.args)
    {
        sink.deny(group, command, &denial);
        return WriteOutcome::Done;
    }
    let (gateway, mut out) = sink.begin_write(group);
    let outcome = execute(gateway, group, spec, command, &mut out);
    let is_cut = out.is_cut();
    sink.end_write(group, command, outcome, is_cut);
    outcome
}

/// Executes one write. `spec` is `None` for a note, or a command of a newer release.
fn execute(
    gateway: &mut Gateway,
    group: &mut Group,
    spec: Option<&CommandSpec>,
    command: &Command<'_>,
    out: &mut Encoder<'_>,
) -> WriteOutcome {
    if command.id == WAIT_NOTE {
        apply_wait_note(gateway, group, command, out);
        return WriteOutcome::Done;
    }
    let Some(spec) = spec.filter(|spec| spec.accepts_argument_count(command.args.len())) else {
        out.error("ERR the log holds a command that this version does not know");
        return WriteOutcome::Done;
    };
    let (store, mut delivery) = delivery(gateway, group);
    let outcome = store.write(spec, command.db, &command.args, &mut delivery, out);
    if spec.id == CHANGE.id {
        note_user_change(&mut Node::new(gateway, group), command);
    }
    outcome
}

/// Acts on a change of users that was just applied.
fn note_user_change(node: &mut Node<'_>, command: &Command<'_>) {
    let index = node.group.machine.store.applied();
    if NodeChange::is_reset(&command.args) {
        tracing::warn!(index, "the default user was reset by a file RESET-PASSWORD");
    }
    // A login from before this entry is not judged by its passwords. The first acl-file judges all.
    if node.gateway.access.rounds.has_caught_up() {
        node.confirm_logins(LogIndex(index - 1));
    }
    node.users_changed();
    node.gateway.access.has_changed = true;
}
