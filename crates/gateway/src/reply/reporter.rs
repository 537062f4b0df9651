//! Makes the replies to a relayed batch. Every replica does that, so that any of them can send them.
//!
//! It also keeps the replies to the records of sidecars for their branches, as the [keeper](super::keeper) does.
//! The node that has logged the batch also counts its commands, and shows them to its monitors.

use group::entry::batch::Numbered;
use group::entry::command::Command;
use group::{Group, Sink, Start};
use kv::routing::{self, Need};
use kv::users::Denial;
use kv::{
    ClientSession, CommandFlags, CommandSpec, ReadOutcome, Rejection, SHARD_LOAN, SessionNote,
    ShardRule, Store, WAIT_NOTE, WriteOutcome,
};
use resp::Encoder;
use shards::{SlotSet, Standing};

use crate::client::ClientId;
use crate::commands::{COMMANDS, log_denial, log_late_denials};
use crate::node::Gateway;
use crate::outbox::plan::Plan;
use crate::recorder::{Owner, Recorder};

use super::relayed::is_script_error;

/// The sink of a relayed batch.
#[derive(Debug)]
pub struct Reporter<'a> {
    gateway: &'a mut Gateway,
    recorder: Recorder,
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
        let style = self.sharded.reports.current_style().unwrap_or_default();
        let bytes_max = room_bytes.min(self.reply_bytes_max());
        (self.sharded.recorder).begin(Owner::Relay(counted), style, bytes_max);
    }
}

impl<'a> Reporter<'a> {
    /// Begins or continues the batch. End it with [`Reporter::pause`] or [`Reporter::finish`].
    pub fn new(gateway: &'a mut Gateway) -> Self {
        let recorder = std::mem::take(&mut gateway.sharded.recorder);
        Reporter { gateway, recorder }
    }

    pub fn pause(self) {
        self.gateway.sharded.recorder = self.recorder;
    }

    pub fn finish(self) {
        let Recorder { out, ends, .. } = self.recorder;
        self.gateway.sharded.reports.end_batch(out, ends);
    }

    fn client(&self) -> Option<ClientId> {
        self.recorder.lane().map(|(client, _)| client)
    }

    fn before_command(&mut self, store: &Store) {
        if let Some(client) = self.client() {
            let gateway = &mut *self.gateway;
            (gateway.watchers).before_command(&gateway.connections, Some(client), store);
        }
        self.note_writer();
    }

    fn note_writer(&mut self) {
        (self.gateway.watchers).note_relayed_writer(self.recorder.style.quiet_id);
    }

    /// Counts a command that has its reply, and ends it.
    fn after_command(
        &mut self,
        store: &Store,
        command: &Command<'_>,
        rejection: Option<&Rejection>,
    ) {
        let (recorder, gateway) = (&mut self.recorder, &mut *self.gateway);
        let reply = recorder
            .out
            .get(recorder.command_start..)
            .unwrap_or_default();
        // The relay does not look into the reply to EXEC.
        let is_of_script = reply.starts_with(b"-")
            && !recorder.is_in_transaction()
            && is_script_error(store, command, rejection);
        // The relay sends a command that has missed again, and it counts then.
        let has_missed = rejection.is_some_and(Rejection::is_elsewhere);
        if recorder.request.is_some() && !recorder.is_in_transaction() {
            // A note stands for a pop that was withheld or withdrawn. The relay supplies a missing script.
            let lacks_script = !is_of_script && reply.starts_with(b"-NOSCRIPT");
            recorder.is_void = has_missed || lacks_script || command.id == WAIT_NOTE;
        }
        if let Some((client, arrived_us)) = recorder.lane() {
            if ![WAIT_NOTE, SHARD_LOAN.id].contains(&command.id)
                && !has_missed
                && let Some(connection) = gateway.connections.find_mut(client)
            {
                connection.select(command.db.into());
                let is_in_transaction = recorder.is_in_transaction();
                if !log_late_denials(gateway, client, (store, command.id), is_in_transaction) {
                    let times = (
                        gateway.now.since_us(arrived_us),
                        gateway.timing.count_request(),
                    );
                    gateway.note_call(client, command.id, &command.args, reply, times);
                }
            }
            let (connections, now) = (&mut gateway.connections, gateway.now);
            let shown = (!has_missed && command.id != SHARD_LOAN.id).then_some(client);
            (gateway.watchers).after_command(connections, now, shown, &command.args, store);
        }
        if gateway.audit.is_on() && gateway.audit.is_own_batch() && !has_missed {
            // These remain if the lane's session has ended meanwhile.
            gateway.audit.lost_count += store.state().take_script_denials().len() as u64;
        }
        if is_of_script {
            recorder.out[recorder.command_start] = relay::SCRIPT_ERROR;
        }
    }

    fn end_command(&mut self) {
        match self.recorder.end_command() {
            true => self.end_record(),
            // The store may hold the events until the transaction ends.
            false => self.note_writer(),
        }
    }

    fn end_record(&mut self) {
        if let Some((numbered, user)) = self.recorder.request.take() {
            self.keep(&numbered, user);
        }
        self.recorder.end_record();
        self.gateway.sharded.reports.end_record();
        self.gateway.watchers.note_relayed_writer(None);
    }

    /// Keeps the outcome of a session's record, unless it waits or has had no effect.
    fn keep(&mut self, numbered: &Numbered, user: u64) {
        let (recorder, gateway) = (&self.recorder, &mut *self.gateway);
        let (mut reply, account) = (
            &recorder.out[recorder.record_start()..],
            &gateway.connections.account,
        );
        if recorder.is_void || (reply.is_empty() && !recorder.is_cut) {
            return;
        }
        let is_whole =
            numbered.is_kept && !recorder.is_cut && reply.len() <= account.kept_bytes_max() / 2;
        let unmarked;
        if let [relay::SCRIPT_ERROR, text @ ..] = reply {
            unmarked = [b"-", text].concat();
            reply = &unmarked;
        }
        let kept = &mut gateway.sidecars.kept;
        kept.keep(
            (numbered.id, numbered.slot),
            user,
            is_whole.then_some(reply),
        );
        kept.trim(account.sessions_bytes_max());
    }

    /// Replaces the OK of a fence with the outcomes of its branch.
    #[cold]
    fn note_outcomes(&mut self, store: &Store, command: &Command<'_>) {
        let recorder = &mut self.recorder;
        if let Some(SessionNote::Fence {
            session: id, first, ..
        }) = SessionNote::of_args(&command.args)
            && recorder.out.get(recorder.command_start) == Some(&b'+')
            && let Some(session) = store.session(id)
        {
            let outcomes = self.gateway.sidecars.kept.outcomes(id, session, first);
            recorder.drop_command();
            recorder.extend(&outcomes.to_reply());
        }
    }

    /// Adds the slots that a flush of database 0 has covered.
    fn note_cover(&mut self, store: &Store, command: &Command<'_>) {
        let spec = COMMANDS.by_id(command.id);
        let is_flush = spec.is_some_and(|spec| {
            spec.key_specs.is_empty()
                && spec.accepts_argument_count(command.args.len())
                && routing::need(spec, command.db, &command.args) == Ok(Need::Flush)
        });
        if is_flush && !self.recorder.is_in_transaction() {
            let note = match store.shards().standing() {
                Standing::Open => relay::cover_note(store.shards().slots(), 0),
                _ => relay::cover_note(&SlotSet::default(), 0),
            };
            self.recorder.out.extend(note);
        }
    }

    /// Adds the note that a relay needs behind its KEYS. A client's own KEYS of database 0 never enters the log.
    fn note_listing(&mut self, store: &Store, spec: &CommandSpec, command: &Command<'_>) {
        let recorder = &mut self.recorder;
        if spec.shard_rule == ShardRule::KeyList
            && command.db == 0
            && !recorder.is_in_transaction()
            && recorder.out.get(recorder.command_start) == Some(&b'*')
        {
            let listing = store.listing(command.args[1]);
            recorder.out.extend(relay::listing_note(&listing));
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

    fn begin_request(&mut self, numbered: &Numbered, session: &ClientSession) {
        self.gateway.sidecars.kept.begin(numbered, session);
        self.recorder.request = Some((*numbered, session.user));
    }

    fn refuse_request(&mut self, _: &Group) {
        self.recorder.out.extend_from_slice(relay::NO_BRANCH);
        self.end_record();
    }

    fn begin_transaction(&mut self, start: Start, count: u32) {
        if self.recorder.begin_transaction(&start, count) {
            self.end_record();
        } else if let Some(client) = self.client() {
            let gateway = &mut *self.gateway;
            (gateway.watchers).watch_transaction(&mut gateway.connections, gateway.now, client);
        }
    }

    fn end_transaction(&mut self, _: &Group) {
        if let Some(client) = self.client() {
            let gateway = &mut *self.gateway;
            (gateway.watchers).watch_transaction_end(&mut gateway.connections, gateway.now, client);
        }
        self.end_record();
    }

    fn deny(&mut self, _: &Group, command: &Command<'_>, denial: &Denial) {
        self.recorder.deny(denial);
        if let Some(client) = self.client() {
            let context = self.recorder.context();
            let error = denial.error(context);
            (self.gateway.stats).count_rejection(command.id, error.as_bytes());
            log_denial(self.gateway, client, denial, context);
        }
        self.end_command();
    }

    fn read(&mut self, group: &Group, spec: &CommandSpec, command: &Command<'_>) -> bool {
        let store = group.store();
        self.before_command(store);
        let gateway = &mut *self.gateway;
        let (outcome, rejection, steps) =
            (self.recorder).read(store, (spec, command), gateway.random.next_u64());
        let is_paused = outcome == ReadOutcome::Paused;
        if (gateway.timing).end_command(&gateway.settings, steps, is_paused)
            && self.recorder.lane().is_none()
        {
            gateway.note_foreign_call(command.id, &command.args, gateway.timing.origin);
        }
        if is_paused {
            return false;
        }
        self.after_command(store, command, rejection.as_deref());
        self.note_listing(store, spec, command);
        self.end_command();
        true
    }

    #[inline]
    fn begin_write(&mut self, group: &Group) -> (&mut Gateway, Encoder<'_>) {
        self.before_command(group.store());
        (self.gateway, self.recorder.encoder())
    }

    #[inline]
    fn end_write(
        &mut self,
        group: &Group,
        command: &Command<'_>,
        outcome: &WriteOutcome,
        is_cut: bool,
    ) {
        let client = self.client();
        self.gateway.time_write(group, command, outcome, client);
        let (store, recorder) = (group.store(), &mut self.recorder);
        (recorder.is_cut, recorder.has_write) = (recorder.is_cut | is_cut, true);
        if recorder.is_cut && !recorder.is_in_transaction() {
            recorder.has_write = !goes_back(store, command);
        }
        match outcome {
            WriteOutcome::Paused => return,
            WriteOutcome::Done | WriteOutcome::Rejected(_) => {}
            WriteOutcome::Stopped(rejection) => {
                recorder.fail_command(rejection.to_string().as_bytes())
            }
        }
        self.after_command(store, command, outcome.rejection());
        if !store.state().script_flushes().1.is_empty()
            && self.gateway.audit.is_own_batch()
            && !outcome.is_stopped()
        {
            self.gateway
                .auditor()
                .record_script(client, command.id, store);
        }
        if let WriteOutcome::Stopped(rejection) = outcome
            && self.recorder.stop_transaction(rejection)
        {
            self.recorder.is_void = rejection.is_elsewhere();
            return self.end_transaction(group);
        }
        match command.id {
            WAIT_NOTE => self.note_outcomes(store, command),
            _ => self.note_cover(store, command),
        }
        self.end_command();
    }
}
