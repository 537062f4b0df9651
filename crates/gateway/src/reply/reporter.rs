//! Makes the replies to a relayed batch. Every replica does that, so that any of them can send them.
//!
//! The node that has logged the batch also counts its commands, and shows them to its monitors.

use group::entry::command::Command;
use group::{Group, Sink, Start};
use kv::routing::{self, Misses, Need};
use kv::users::{Context, Denial};
use kv::{
    CommandFlags, CommandSpec, Read, ReadEnv, ReadOutcome, ReadResult, SHARD_LOAN, Sequel,
    ShardRule, Store, WAIT_NOTE, WriteOutcome,
};
use resp::Encoder;
use shards::{SlotSet, Standing};

use crate::client::ClientId;
use crate::commands::{COMMANDS, log_denial, log_late_denials};
use crate::errors::{self, is_elsewhere, refused_exec};
use crate::node::Gateway;
use crate::outbox::plan::Plan;
use crate::relayed_replies::RelayedReplies;

use super::relayed::is_script_error;

/// The sink of a relayed batch.
#[derive(Debug)]
pub struct Reporter<'a> {
    gateway: &'a mut Gateway,
    replies: RelayedReplies,
}

impl Gateway {
    /// Returns true if the entry that is being applied holds a relayed batch that takes effect.
    #[inline]
    pub fn is_in_relayed_batch(&self) -> bool {
        self.sharded.reports.current_style().is_some()
    }

    /// Prepares the replies to that batch. It comes with a plan if this node has logged it.
    pub fn begin_relayed_replies(&mut self, plan: Option<&Plan>) {
        let counted = plan.and_then(|plan| plan.first_client().zip(plan.arrived_us));
        let account = &self.connections.account;
        let room_bytes = match counted {
            Some((client, _)) => {
                let inner = self.connections.find(client).and_then(|it| it.inner());
                let relay_bytes_max = inner.and_then(|it| it.reply_bytes_max);
                (account.bytes_max.saturating_sub(account.bytes()))
                    .min(relay_bytes_max.unwrap_or(usize::MAX))
            }
            None => self.connections.account.kept_bytes_max(),
        };
        self.sharded.relayed_replies = RelayedReplies {
            style: self.sharded.reports.current_style().unwrap_or_default(),
            counted,
            bytes_max: room_bytes.min(self.reply_bytes_max()),
            ..RelayedReplies::default()
        };
    }
}

impl<'a> Reporter<'a> {
    /// Begins or continues the batch. End it with [`Reporter::pause`] or [`Reporter::finish`].
    pub fn new(gateway: &'a mut Gateway) -> Self {
        let replies = std::mem::take(&mut gateway.sharded.relayed_replies);
        Reporter { gateway, replies }
    }

    pub fn pause(self) {
        self.gateway.sharded.relayed_replies = self.replies;
    }

    pub fn finish(self) {
        let RelayedReplies { out, ends, .. } = self.replies;
        self.gateway.sharded.reports.end_batch(out, ends);
    }

    fn client(&self) -> Option<ClientId> {
        self.replies.counted.map(|(client, _)| client)
    }

    fn before_command(&mut self, store: &Store) {
        if let Some(client) = self.client() {
            let gateway = &mut *self.gateway;
            (gateway.watchers).before_command(&gateway.connections, Some(client), store);
        }
        self.note_writer();
    }

    fn note_writer(&mut self) {
        (self.gateway.watchers).note_relayed_writer(self.replies.style.quiet_id);
    }

    /// Counts a command that has its reply, and ends it.
    fn after_command(&mut self, store: &Store, command: &Command<'_>) {
        let (replies, gateway) = (&mut self.replies, &mut *self.gateway);
        let reply = replies.out.get(replies.command_start..).unwrap_or_default();
        // The relay does not look into the reply to EXEC.
        let is_of_script = reply.starts_with(b"-")
            && replies.transaction.is_none()
            && is_script_error(store, true, command);
        // The relay sends a command that has missed again, and it counts then.
        let has_missed = reply.strip_prefix(b"-").is_some_and(is_elsewhere)
            && !is_script_error(store, true, command);
        if let Some((client, arrived_us)) = replies.counted {
            if ![WAIT_NOTE, SHARD_LOAN.id].contains(&command.id)
                && !has_missed
                && let Some(connection) = gateway.connections.find_mut(client)
            {
                connection.select(command.db.into());
                let is_in_transaction = replies.transaction.is_some();
                if !log_late_denials(gateway, client, (store, command.id), is_in_transaction) {
                    let times = (
                        gateway.now.since_us(arrived_us),
                        gateway.timing.count_request(),
                    );
                    gateway.note_call(client, command.id, &command.args, reply, times);
                }
            }
            let (connections, now) = (&mut gateway.connections, gateway.now);
            let shown = Some(client).filter(|_| !has_missed && command.id != SHARD_LOAN.id);
            (gateway.watchers).after_command(connections, now, shown, &command.args, store);
        }
        if gateway.audit.is_on() && gateway.audit.is_own_batch() && !has_missed {
            // These remain if the lane's session has ended meanwhile.
            gateway.audit.lost_count += store.take_script_denials().len() as u64;
        }
        if is_of_script {
            replies.out[replies.command_start] = relay::SCRIPT_ERROR;
        }
    }

    fn end_command(&mut self) {
        match &mut self.replies.transaction {
            Some((count, _)) => {
                *count += 1;
                // The store may hold the events until the transaction ends.
                self.note_writer();
            }
            None => self.end_record(),
        }
        self.replies.command_start = self.replies.out.len();
    }

    fn end_record(&mut self) {
        let replies = &mut self.replies;
        let has_write = std::mem::take(&mut replies.has_write);
        if replies.is_cut {
            replies.fail_record(errors::reply_too_large(has_write).as_bytes());
        }
        replies.ends.push(replies.out.len() as u64);
        (replies.command_start, replies.transaction) = (replies.out.len(), None);
        self.gateway.sharded.reports.end_record();
        self.gateway.watchers.note_relayed_writer(None);
    }

    /// Adds the slots that a flush of database 0 has covered.
    fn note_cover(&mut self, store: &Store, command: &Command<'_>) {
        let spec = COMMANDS.by_id(command.id);
        let is_flush = spec.is_some_and(|spec| {
            spec.key_specs.is_empty()
                && spec.accepts_argument_count(command.args.len())
                && routing::need(spec, command.db, &command.args) == Ok(Need::Flush)
        });
        if is_flush && self.replies.transaction.is_none() {
            let note = match store.shards().standing() {
                Standing::Open => relay::cover_note(store.shards().slots(), 0),
                _ => relay::cover_note(&SlotSet::default(), 0),
            };
            self.replies.out.extend(note);
        }
    }

    /// Adds the note that a relay needs behind its KEYS. A client's own KEYS of database 0 never enters the log.
    fn note_listing(&mut self, store: &Store, spec: &CommandSpec, command: &Command<'_>) {
        let replies = &mut self.replies;
        if spec.shard_rule() == ShardRule::KeyList
            && (command.db, replies.transaction) == (0, None)
            && replies.out.get(replies.command_start) == Some(&b'*')
        {
            let listing = store.listing(command.args[1]);
            replies.out.extend(relay::listing_note(&listing));
        }
    }
}

/// Returns true if the relay undoes a command whose reply was too large.
#[cold]
fn goes_back(store: &Store, command: &Command<'_>) -> bool {
    let is_blocking_pop = |it: &CommandSpec| {
        it.may_pop() && it.flags.contains(CommandFlags::BLOCKING) && it.key_specs.len() == 1
    };
    store.feature_level() >= levels::RETURNED_POPS
        && COMMANDS.by_id(command.id).is_some_and(is_blocking_pop)
}

impl Sink for Reporter<'_> {
    type Observer = Gateway;

    fn observer(&mut self) -> &mut Gateway {
        self.gateway
    }

    #[inline]
    fn begin_record(&mut self, origin: &[u8]) {
        let lane = self.client();
        self.gateway.audit.begin_record(lane, origin);
    }

    fn begin_transaction(&mut self, start: Start) {
        let replies = &mut self.replies;
        match start {
            Start::Runs => {
                replies.transaction = Some((0, 0));
                if let Some(client) = self.client() {
                    let gateway = &mut *self.gateway;
                    (gateway.watchers).watch_transaction(
                        &mut gateway.connections,
                        gateway.now,
                        client,
                    );
                }
                return;
            }
            Start::Overtaken => replies.encoder().null_array(),
            Start::OutOfMemory(reason) => replies.fail_record(&refused_exec(reason.as_bytes())),
            Start::Refused(error) => replies.fail_record(error.as_bytes()),
        }
        self.end_record();
    }

    fn end_transaction(&mut self, _: &Group) {
        let (replies, mut head) = (&mut self.replies, Vec::new());
        if let Some((count, _)) = replies.transaction {
            Encoder::new(&mut head, replies.style.protocol).array(count);
            let start = replies.record_start();
            replies.out.splice(start..start, head);
        }
        if let Some(client) = self.client() {
            let gateway = &mut *self.gateway;
            (gateway.watchers).watch_transaction_end(&mut gateway.connections, gateway.now, client);
        }
        self.end_record();
    }

    fn deny(&mut self, _: &Group, command: &Command<'_>, denial: &Denial) {
        let context = match self.replies.transaction {
            Some(_) => Context::Transaction,
            None => Context::Request,
        };
        let error = denial.error(context);
        self.replies.fail_command(error.as_bytes());
        if let Some(client) = self.client() {
            (self.gateway.stats).count_rejection(command.id, error.as_bytes());
            log_denial(self.gateway, client, denial, context);
        }
        self.end_command();
    }

    fn read(&mut self, group: &Group, spec: &CommandSpec, command: &Command<'_>) -> bool {
        let store = group.store();
        self.before_command(store);
        let env = ReadEnv {
            wall_ms: store.time_ms(),
            seed: self.gateway.random.next_u64(),
        };
        let mut read = Read::new(spec, command.db, &command.args, env);
        // Only one replica counts a read as a use of its key.
        read.is_no_touch = self.replies.style.no_touch || self.client().is_none();
        read.is_relayed = true;
        let replies = &mut self.replies;
        let mut steps = replies.transaction.map_or(0, |(_, steps)| steps);
        let steps_before = steps;
        let out = &mut replies.encoder();
        let ReadResult {
            outcome, sequel, ..
        } = store.answer(&read, &mut steps, out);
        replies.is_cut |= out.is_cut();
        replies.transaction.iter_mut().for_each(|it| it.1 = steps);
        let (gateway, steps) = (&mut *self.gateway, steps.saturating_sub(steps_before));
        if gateway
            .timing
            .end_command(&gateway.settings, steps, outcome == ReadOutcome::Paused)
            && replies.counted.is_none()
        {
            gateway.note_foreign_call(command.id, &command.args, gateway.timing.origin);
        }
        if outcome == ReadOutcome::Paused {
            return false;
        }
        // A read in a transaction never blocks.
        if let Some(Sequel::Error(error)) = sequel.as_deref() {
            replies.fail_command(error.as_bytes());
        }
        self.after_command(store, command);
        self.note_listing(store, spec, command);
        self.end_command();
        true
    }

    #[inline]
    fn begin_write(&mut self, group: &Group) -> (&mut Gateway, Encoder<'_>) {
        self.before_command(group.store());
        (self.gateway, self.replies.encoder())
    }

    #[inline]
    fn end_write(
        &mut self,
        group: &Group,
        command: &Command<'_>,
        outcome: WriteOutcome,
        is_cut: bool,
    ) {
        let client = self.client();
        self.gateway.time_write(group, command, outcome, client);
        let (store, replies) = (group.store(), &mut self.replies);
        (replies.is_cut, replies.has_write) = (replies.is_cut | is_cut, true);
        if replies.is_cut && replies.transaction.is_none() {
            replies.has_write = !goes_back(store, command);
        }
        let error = match outcome {
            WriteOutcome::Paused => return,
            WriteOutcome::Done => None,
            WriteOutcome::Stopped => Some(store.take_stop_error()),
        };
        error
            .iter()
            .for_each(|it| replies.fail_command(it.as_bytes()));
        self.after_command(store, command);
        if !store.script_flushes().1.is_empty()
            && self.gateway.audit.is_own_batch()
            && error.is_none()
        {
            self.gateway
                .auditor()
                .record_script(client, command.id, store);
        }
        if let Some(error) = error.filter(|_| self.replies.transaction.is_some()) {
            self.replies.transaction = None;
            match Misses::is_miss(error.as_bytes()) {
                true => self.replies.fail_record(error.as_bytes()),
                false => self.replies.fail_record(&refused_exec(error.as_bytes())),
            }
            return self.end_transaction(group);
        }
        self.note_cover(store, command);
        self.end_command();
    }
}
