//! Parses and checks a client's requests, and groups them into runs.
//!
//! A connection's replies and effects keep their order by three rules:
//!
//! - A write may follow writes in flight, because batches are applied in order.
//! - Any other command may join a run that has a write, and executes when that run is applied.
//!   Otherwise it waits until the connection has nothing in flight.
//! - A command that changes the connection, such as HELLO, SELECT or SUBSCRIBE, runs alone. Nothing
//!   follows a blocking command until it is answered.
//!
//! A waiting request stays in the input buffer, which serves as the queue. The shell keeps further
//! requests while that buffer is full.

mod access;
mod audit;
mod catch_up;
mod drain;
pub(crate) mod large;
mod levels;
mod limits;
mod loaders;
mod local;
mod multi;
mod pops;
mod settings;
mod sharded;
mod sidecars;
mod unblock;

use std::ops::ControlFlow;

use buggify::Point;
use group::entry::batch::HEADER_LENGTH;
use group::entry::command::{encoded_length, push_command};
use group::{Requests, Rules};
use kv::users::{Context, Denial, Reason, supplied};
use kv::{Bound, CommandFlags, CommandSpec, Handler, error_text};
use large::Size;
use limits::Partial;
use multi::leaves_queue;
use resp::{Limits, RequestParser};
use smallvec::SmallVec;

use crate::client::ClientId;
use crate::commands::kinds::{Kind, kind};
use crate::commands::{self, COMMANDS, Schedule, SessionCommand};
use crate::connection::CatchUp;
use crate::connection::account::FREE_BYTES;
use crate::drain::is_preamble;
use crate::duties::QUORATE_SET;
use crate::errors::{self, Failure};
use crate::node::Node;
use crate::outbox::plan::{Mark, Plan};
use crate::stats::timing::RequestKind;

type Request<'a> = SmallVec<&'a [u8], 8>;

/// The most reads in a run that has a write. They cannot wait for their client to take the replies.
const LOGGED_READS_MAX: usize = 1_024;

/// The run that is being built.
#[derive(Debug, Default)]
struct Run {
    target: Target,
    /// The start of the run in the plan of reads.
    mark: Mark,
    read_count: usize,
    /// The expected size of the replies to its pops.
    popped_bytes: usize,
    /// The read index that was requested after the current request had arrived.
    caught_up: Option<CatchUp>,
    /// The bytes of input from the current request on.
    input_bytes: usize,
    /// True if the current request begins the input that has just arrived, and no older input waits.
    is_first: bool,
    /// True if no input follows the current request.
    is_last: bool,
}

/// The destination of a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Target {
    /// The run is empty.
    #[default]
    Undecided,
    /// The run has only reads so far.
    Reads,
    /// The run has a write.
    Log,
}

/// The result of trying to start a request.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Taken {
    Yes,
    /// The request stays in the input. The end of the client's runs, or a tick, wakes the client.
    No,
}

/// The result of parsing a client's input.
struct Started {
    /// The number of bytes consumed.
    bytes: usize,
    /// True if the rest must wait. False if it is only incomplete.
    stalled: bool,
}

impl Node<'_> {
    /// Starts the requests in a client's bytes. They are parsed in place; only incomplete or stalled ones are copied.
    #[inline]
    pub fn receive(&mut self, client: ClientId, bytes: &[u8]) {
        if !self.gateway.drain.is_stopping() {
            self.advance(client, bytes);
        }
    }

    /// Continues with the clients that were woken, and sends the reads that found an expired key to the log.
    pub fn run_runnable(&mut self) {
        self.serve_held();
        // Clients that are woken meanwhile wait for the next round.
        for _ in 0..self.gateway.connections.runnable().len() {
            if let Some(client) = self.gateway.connections.take_runnable() {
                self.advance(client, &[]);
            }
        }
        if !self.gateway.reads.for_log.is_empty() {
            let reads = std::mem::take(&mut self.gateway.reads.for_log);
            self.gateway.outbox.gathering().plan.append(reads);
        }
    }

    /// Starts as many requests as possible, first from the stored input and then from `fresh`.
    /// Stores the rest.
    fn advance(&mut self, client: ClientId, fresh: &[u8]) {
        let Some(connection) = self.gateway.connections.find_mut(client) else {
            return;
        };
        connection.wait.is_paused = false;
        if !fresh.is_empty() {
            connection.heard_us = self.gateway.now.mono_us;
        }
        let (mut parser, mut stored, start) = connection.input.take(fresh.len());
        if start == stored.len() {
            stored.clear();
            let started = self.start_requests(client, &mut parser, fresh, true);
            stored.extend_from_slice(&fresh[started.bytes..]);
            self.store_input(client, parser, stored, 0, started.stalled);
        } else if stored.try_reserve(fresh.len()).is_err() {
            match connection.has_run_in_flight() {
                false => self.refuse_connection(client, limits::NO_MEMORY),
                // An error would be taken for the reply to a command in flight.
                true => self.gateway.connections.close(client),
            }
        } else {
            stored.extend_from_slice(fresh);
            let started = self.start_requests(client, &mut parser, &stored[start..], false);
            let start = start + started.bytes;
            self.store_input(client, parser, stored, start, started.stalled);
        }
    }

    /// Stores the unconsumed input, and resumes reading the socket if there is room.
    fn store_input(
        &mut self,
        client: ClientId,
        parser: RequestParser,
        input: Vec<u8>,
        start: usize,
        stalled: bool,
    ) {
        let Some(connection) = self.gateway.connections.find_mut(client) else {
            return;
        };
        connection.wait.held_since_us = connection.wait.held_since_us.filter(|_| stalled);
        if connection.input.taken_bytes > FREE_BYTES {
            connection.holdings.outdate();
        }
        connection.input.put_back(parser, input, start, stalled);
        let has_ended_upload = connection.has_ended_upload();
        let needs_audit = connection.holdings.needs_audit();
        if connection.input.resume() {
            self.gateway.connections.resume(client);
        }
        if needs_audit {
            self.gateway.connections.schedule_audit(client);
        }
        if has_ended_upload {
            self.gateway.connections.end_upload(client);
        }
    }

    fn start_requests(
        &mut self,
        client: ClientId,
        parser: &mut RequestParser,
        input: &[u8],
        is_fresh: bool,
    ) -> Started {
        let mut run = Run {
            caught_up: self.take_caught_up(client),
            ..Run::default()
        };
        let mut at = 0;
        let stalled = loop {
            if !self.may_start(client) {
                break true;
            }
            let limits = match self.connection(client).is_authenticated() {
                true => Limits::AUTHENTICATED,
                false => Limits::UNAUTHENTICATED,
            };
            let parsed = match parser.is_discarding() {
                true => Ok(None),
                false => parser.parse(&input[at..], &limits),
            };
            let length = match parsed {
                Ok(Some(length)) => length,
                Ok(None) => match self.judge_partial(client, &mut run, parser, &input[at..]) {
                    Partial::Skip(bytes) => {
                        at += bytes;
                        continue;
                    }
                    Partial::Incomplete => break false,
                    Partial::Stalled => break true,
                },
                Err(error) => {
                    if self.protocol_error(client, &mut run, &error) {
                        at = input.len();
                    } else {
                        parser.rewind();
                    }
                    break true;
                }
            };
            run.caught_up.take_if(|it| at + length > it.input_bytes);
            run.is_first = is_fresh && at == 0;
            (run.input_bytes, run.is_last) = (input.len() - at, at + length == input.len());
            if self.start_parsed(client, &mut run, parser, &input[at..]) == Taken::No {
                parser.rewind();
                break true;
            }
            at += length;
        };
        if let Some(caught_up) = run.caught_up {
            self.keep_caught_up(client, caught_up, at);
        }
        self.end_run(client, &run);
        Started { bytes: at, stalled }
    }

    /// Starts the request that `parser` has found at the start of `input`.
    fn start_parsed(
        &mut self,
        client: ClientId,
        run: &mut Run,
        parser: &RequestParser,
        input: &[u8],
    ) -> Taken {
        let source = parser.source(input);
        let ranges = parser.args().iter();
        let mut request: Request<'_> = ranges.map(|range| &source[range.clone()]).collect();
        let Some(name) = request.first_mut() else {
            self.skip_nothing(client, run);
            return Taken::Yes;
        };
        if let Some(unmarked) = supplied::unmarked_name(name)
            && !self.connection(client).uses_marks()
        {
            *name = unmarked;
        }
        let connection = self.connection(client);
        if name.first() == Some(&crate::resumption::SIGN)
            || connection.attachment.is_some()
            || connection.deadline.is_some()
        {
            return self.start_for_sidecar(client, run, &request);
        }
        self.start(client, run, &request)
    }

    /// Lets an empty request count as a sign of life and use up CLIENT REPLY SKIP, as in Redis.
    fn skip_nothing(&mut self, client: ClientId, run: &Run) {
        let now_us = self.gateway.now.mono_us;
        let connection = self.connection(client);
        connection.active_us = now_us;
        if run.target == Target::Undecided && !connection.has_run_in_flight() {
            connection.reply_mode.begin();
            connection.reply_mode.end();
        }
    }

    /// Returns true if this client may start a request now.
    fn may_start(&mut self, client: ClientId) -> bool {
        let now_us = self.gateway.now.mono_us;
        let limits = self.gateway.room.limits;
        let Some((connection, account)) = self.gateway.connections.find_with_account(client) else {
            return false;
        };
        if !connection.takes_requests() {
            return false;
        }
        let unread_bytes = connection.output.unwritten_bytes();
        if limits.stops_requests(unread_bytes, connection.is_authenticated())
            // The output of a listener or a replica may never become empty.
            || (account.stops_requests(unread_bytes) && !connection.is_listener() && !connection.is_attached)
        {
            return false;
        }
        if connection.is_asleep(now_us)
            || connection.dismissed_us.is_some()
            || self.gateway.dismissal.has_stood_still(now_us)
        {
            self.gateway.connections.stall(client);
            return false;
        }
        true
    }

    /// Checks one request, and adds it to the run or answers it.
    fn start(&mut self, client: ClientId, run: &mut Run, args: &[&[u8]]) -> Taken {
        let now_us = self.gateway.now.mono_us;
        let connection = self.connection(client);
        connection.active_us = now_us;
        let spec = match find_command(args) {
            Ok(spec) => spec,
            Err(reply) => {
                let reply = self.fail_transaction(client, args[0], reply);
                let taken = self.reply_error(client, run, &reply);
                if taken == Taken::Yes {
                    self.gateway.stats.count_error(&reply);
                }
                return taken;
            }
        };
        connection.uses_data = !spec.flags.contains(CommandFlags::ADMIN)
            && (connection.uses_data || !matches!(spec.handler, Handler::Session));
        if self.gateway.dismissal.has_thawed() && self.stops_stale_write(client, spec) {
            return Taken::No;
        }
        let audited =
            match audit::may_be_audited(spec).then(|| self.begin_audit(client, run, spec, args)) {
                None => audit::Audited::No,
                Some(ControlFlow::Continue(audited)) => audited,
                Some(ControlFlow::Break(taken)) => return taken,
            };
        let taken = self.start_command(client, run, spec, args);
        if audited != audit::Audited::No {
            self.end_audit(client, run, (audited, taken), spec, args);
        }
        taken
    }

    /// Returns true if a request must not start, because it changes something and may have waited through a freeze.
    #[cold]
    fn stops_stale_write(&mut self, client: ClientId, spec: &CommandSpec) -> bool {
        let is_change = matches!(kind(spec.id), Kind::Write | Kind::Exec)
            || (spec.flags.contains(CommandFlags::ADMIN) && !is_preamble(spec));
        let (now_us, gateway) = (self.gateway.now.mono_us, &mut *self.gateway);
        let connection = gateway.connections.connected(client);
        let is_stopped = is_change && gateway.dismissal.stops_change(connection, now_us);
        if is_stopped {
            gateway.connections.stall(client);
        }
        is_stopped
    }

    /// Adds a request whose command is known to the run, or answers it.
    fn start_command(
        &mut self,
        client: ClientId,
        run: &mut Run,
        spec: &'static CommandSpec,
        args: &[&[u8]],
    ) -> Taken {
        let change = match self.admit(client, run, spec, args) {
            ControlFlow::Continue(change) => change,
            ControlFlow::Break(taken) => return taken,
        };
        let write = self.settings_write(client, spec, args);
        if (write.is_some() || spec.id == QUORATE_SET) && !self.keep_local_config(client, run, args)
        {
            return Taken::No;
        }
        let write = change.as_ref().map(access::as_write).or(write);
        let (spec, args) = match &write {
            Some((spec, args)) => (*spec, &args[..]),
            None => (spec, args),
        };
        let hidden =
            (spec.id == QUORATE_SET).then(|| self.gateway.duties.passwords.hide(self.group, args));
        let (words, password) = hidden.flatten().unzip();
        let words = (words.as_ref()).map(|it| Vec::from_iter(it.iter().map(Vec::as_slice)));
        let args = words.as_deref().unwrap_or(args);
        let refusal = match self.refusal(client, spec, args) {
            Some(refusal) => Some(refusal),
            // With shards, this node's part of the index stands for the others.
            None if self.outruns_index(client, spec, args) => return Taken::No,
            None => match self.check_state(client, run, spec, args) {
                ControlFlow::Continue(None) if spec.id == QUORATE_SET => {
                    self.review().check_requested_settings(args)
                }
                ControlFlow::Continue(refusal) => refusal,
                ControlFlow::Break(taken) => return taken,
            },
        };
        if let Some(refusal) = refusal {
            if commands::sentinel_ignores(self.connection(client), spec) {
                return self.reply_literal(client, run, b"+OK\r\n");
            }
            if refusal == commands::NOAUTH && self.may_join(client, run) {
                let denial = Denial::new(Reason::Login, spec.full_name().as_bytes());
                self.gateway
                    .auditor()
                    .record_denial(client, &denial, Context::Request, None);
            }
            let refusal = self.fail_transaction(client, args[0], refusal.into_bytes());
            let taken = self.reply_error(client, run, &refusal);
            if taken == Taken::Yes {
                self.gateway.stats.count_rejection(spec.id, &refusal);
            }
            return taken;
        }
        if self.is_paused(client, spec, args) {
            return Taken::No;
        }
        if let Some(password) = password.flatten() {
            let gateway = &mut *self.gateway;
            (gateway.duties.passwords).share(self.group, password, &mut gateway.errands.messages);
        }
        self.connection(client).last_command = Some(spec);
        if let Some(taken) = self.start_common(client, run, spec, args) {
            return taken;
        }
        let connection = self.connection(client);
        let kind = kind(spec.id);
        if connection.multi().is_some() && !leaves_queue(spec, kind) {
            return self.queue(client, run, spec, kind, args);
        }
        if matches!(kind, Kind::Read | Kind::Write | Kind::Exec) && self.gateway.holds_requests() {
            let now_us = self.gateway.now.mono_us;
            self.connection(client)
                .wait
                .held_since_us
                .get_or_insert(now_us);
            self.gateway.connections.stall(client);
            return Taken::No;
        }
        match kind {
            Kind::Write | Kind::Read => {
                let taken = match kind {
                    Kind::Write => self.start_write(client, run, spec, args),
                    _ => self.start_read(client, run, spec, args),
                };
                // A blocking command or a search also holds back the requests after it.
                let may_wait = spec.flags.contains(CommandFlags::BLOCKING);
                if (may_wait || spec.is_query())
                    && taken == Taken::Yes
                    && run.target != Target::Undecided
                {
                    self.connection(client).run_alone();
                }
                if may_wait && matches!(kind, Kind::Write) {
                    self.gateway.blocked.keys.pops.expect_pop();
                    self.connection(client).may_have_pops = true;
                }
                taken
            }
            Kind::Session(SessionCommand {
                begin: Some(begin), ..
            }) => self.start_deferred(client, run, spec, begin, args),
            Kind::Session(_) if commands::needs_counts(self, client, spec, args) => {
                self.start_deferred(client, run, spec, commands::begin_counts, args)
            }
            Kind::Session(command) => match self.start_unblock(client, run, spec, args) {
                Some(taken) => taken,
                None => self.start_session(client, run, spec, command.schedule, args),
            },
            Kind::Unwatch => self.start_session(client, run, spec, Schedule::Alone, args),
            // EXEC carries the watched versions, so it cannot start before WATCH has run.
            Kind::Watch => self.start_session(client, run, spec, Schedule::ReadAlone, args),
            Kind::Multi => self.start_multi(client, run),
            Kind::Exec => self.start_exec(client, run),
            Kind::Discard => self.start_discard(client, run),
            Kind::Unsupported => self.reply_error(client, run, unsupported(spec).as_bytes()),
        }
    }

    /// Returns true if CLIENT PAUSE holds this command back until the pause ends. As in Redis,
    /// invalid commands fail at once, and a paused write is not queued in a transaction.
    fn is_paused(&mut self, client: ClientId, spec: &CommandSpec, args: &[&[u8]]) -> bool {
        let Some(pause) = self.gateway.pause_in_force() else {
            return false;
        };
        let store = self.group.store();
        let connection = self.gateway.connection(client);
        let writes = match connection.multi() {
            Some(multi) if spec.name == "exec" => {
                commands::transaction::is_paused_as_write(multi, store)
            }
            _ => store.is_paused_as_write(spec, args),
        };
        // A replica's acknowledgements must arrive during a pause.
        connection.wait.is_paused = writes || !(pause.writes_only || connection.is_attached);
        connection.wait.is_paused
    }

    /// Returns the error reply if the client may not run this command now.
    fn refusal(&mut self, client: ClientId, spec: &CommandSpec, args: &[&[u8]]) -> Option<String> {
        let connection = self.gateway.connections.find(client)?;
        if !connection.is_authenticated() && !commands::allowed_without_authentication(spec) {
            let refusal = match connection.is_sentinel_client() {
                true => commands::sentinel_refusal(self, connection, spec, args),
                false => Some(commands::NOAUTH.to_owned()),
            };
            if refusal.is_some() {
                return refusal;
            }
        }
        if connection.in_subscriber_mode() && !commands::allowed_in_subscriber_mode(spec) {
            return Some(commands::subscriber_mode_error(spec));
        }
        if (spec.container == "cluster" || spec.name == "asking")
            && let Some(refusal) = commands::check_cluster_command(self, client)
        {
            return Some(refusal.to_owned());
        }
        if let Some(error) = self.group.refusal()
            && self.is_refused_at_once(client, spec)
        {
            return Some(error.to_owned());
        }
        if self.gateway.busy_script().is_some() && !commands::allowed_while_busy(spec, args)
            // The script may have ended in this turn.
            && self.group.store().paused_command().is_some()
            // The request's own shard decides.
            && !(self.relays_for(client) && self.connection(client).db() == 0 && !spec.key_specs.is_empty())
        {
            return self.gateway.busy_error().map(str::to_owned);
        }
        None
    }

    /// Returns true if a node that refuses reads and writes refuses this command before it is
    /// routed or queued.
    #[cold]
    fn is_refused_at_once(&mut self, client: ClientId, spec: &CommandSpec) -> bool {
        let may_return = |it: Rules| !matches!(it.requests, Requests::RefusedForGood(_));
        let is_for_good = !self.group.conditions_allow(may_return);
        match kind(spec.id) {
            Kind::Read | Kind::Write => is_for_good || self.connection(client).multi().is_none(),
            Kind::Exec => is_for_good,
            _ => {
                is_for_good
                    && spec.container == "cluster"
                    && matches!(spec.name, "slots" | "shards" | "nodes")
            }
        }
    }

    /// Returns the plan that holds the current run.
    fn plan(&mut self, run: &Run) -> &mut Plan {
        match run.target {
            Target::Log => &mut self.gateway.outbox.gathering().plan,
            Target::Reads | Target::Undecided => self.gateway.reads.gathering(),
        }
    }

    /// Sends the run through the log, with the steps that it already has.
    fn target_log(&mut self, run: &mut Run) {
        if run.target == Target::Reads {
            let plan = &mut self.gateway.outbox.gathering().plan;
            self.gateway.reads.gathering().move_tail(run.mark, plan);
        }
        run.target = Target::Log;
    }

    /// Marks an empty run as a run of reads.
    fn target_reads(&mut self, run: &mut Run) {
        if run.target == Target::Undecided {
            run.target = Target::Reads;
            run.mark = self.gateway.reads.gathering().mark();
        }
    }

    /// Returns true if a write of this size must wait for earlier ones.
    #[inline]
    fn lacks_room_for(&self, bytes: usize) -> bool {
        let outbox = &self.gateway.outbox;
        // A steady stream of small writes must not starve a large one.
        let bytes = bytes.min(self.gateway.config.entry_bytes_max);
        let is_full = outbox.unapplied_bytes() + bytes > self.gateway.config.unapplied_bytes_max
            && outbox.unapplied_count() > 0;
        is_full || self.outruns_samples()
    }

    /// Returns true if a write must wait until the memory that earlier ones take has been measured.
    #[inline]
    fn outruns_samples(&self) -> bool {
        let window = self.group.write_window_bytes();
        window.is_some_and(|bytes| self.gateway.outbox.unapplied_bytes() > bytes)
    }

    /// Returns true if a write must wait while a member frees memory. `None` stands for several commands.
    #[inline]
    fn holds_back(&self, command: Option<&CommandSpec>) -> bool {
        let can_grow = |it: &CommandSpec| {
            it.flags.contains(CommandFlags::DENYOOM) || matches!(it.bound, Bound::Script)
        };
        self.group.holds_producers() && command.is_none_or(can_grow)
    }

    /// Returns true if holding a write back any longer could make it time out.
    fn has_waited_long(&mut self, client: ClientId) -> bool {
        let since_us = self.connection(client).input.waiting_since_us;
        since_us.is_some_and(|it| self.gateway.now.since_us(it) >= self.gateway.timeout_us() / 2)
    }

    /// Returns true if a request other than a write may join the run.
    fn may_join(&mut self, client: ClientId, run: &Run) -> bool {
        run.target != Target::Undecided || !self.connection(client).has_run_in_flight()
    }

    /// Returns true if the client has no request in flight or in this run.
    fn is_alone(&mut self, client: ClientId, run: &Run) -> bool {
        run.target == Target::Undecided && !self.connection(client).has_run_in_flight()
    }

    /// Returns true if a write may join the run. It may follow writes in flight, but not reads.
    fn may_write(&mut self, client: ClientId, run: &Run) -> bool {
        run.target == Target::Log
            || (self.connection(client).may_write() && run.read_count <= LOGGED_READS_MAX)
    }

    fn start_read(
        &mut self,
        client: ClientId,
        run: &mut Run,
        spec: &CommandSpec,
        args: &[&[u8]],
    ) -> Taken {
        let is_full = run.target == Target::Log && run.read_count >= LOGGED_READS_MAX;
        if is_full {
            return Taken::No;
        }
        if self.is_numbered(client)
            && let Some(taken) = self.start_numbered_read(client, run, spec, args)
        {
            return taken;
        }
        if !self.may_join(client, run) {
            return Taken::No;
        }
        run.read_count += 1;
        let db = self.connection(client).db();
        self.target_reads(run);
        self.plan(run).read(client, spec.id, db, args);
        Taken::Yes
    }

    fn start_write(
        &mut self,
        client: ClientId,
        run: &mut Run,
        spec: &CommandSpec,
        args: &[&[u8]],
    ) -> Taken {
        let forecast = spec
            .may_pop()
            .then(|| self.forecast(client, Some((spec, args))));
        let promised_bytes = match forecast.flatten().map(|it| self.admit_pop(client, run, it)) {
            None => 0,
            Some(ControlFlow::Continue(bytes)) => bytes,
            Some(ControlFlow::Break(taken)) => return taken,
        };
        let bytes = encoded_length(args.iter().copied());
        if let Some(taken) = self.refuse_write(
            client,
            run,
            Some(spec),
            Size {
                bytes,
                count: args.len(),
            },
        ) {
            return taken;
        }
        let db = self.connection(client).db();
        self.target_log(run);
        self.name_request(client, true);
        self.gateway.promise(promised_bytes);
        let gathering = self.gateway.outbox.gathering();
        gathering.plan.write(client);
        // Reserve first, so that an option after a large value does not double the buffer. The
        // margin that `push_command` asks for would double it too.
        gathering.records().reserve(bytes + bytes / 1024);
        push_command(gathering.records(), spec.id, db, args.iter().copied());
        Taken::Yes
    }

    /// Refuses a write that cannot be put into the log now; closes the batch if it is full.
    fn refuse_write(
        &mut self,
        client: ClientId,
        run: &mut Run,
        command: Option<&CommandSpec>,
        size: Size,
    ) -> Option<Taken> {
        let bytes = size.bytes;
        if !self.may_write(client, run) {
            return Some(Taken::No);
        }
        if let Some(text) = self.size_error(bytes + HEADER_LENGTH) {
            return Some(self.reply_error(client, run, text.as_bytes()));
        }
        if size.is_large()
            && let Some(error) = self.refuse_large(client, run, size)
        {
            return Some(
                error.map_or(Taken::No, |it| self.reply_error(client, run, it.as_bytes())),
            );
        }
        if self.lacks_space_for(command, bytes) {
            return Some(self.reply_error(client, run, errors::disk_full().as_bytes()));
        }
        let now_us = self.gateway.now.mono_us;
        let timeout_us = self.gateway.timeout_us();
        if self.lacks_room_for(bytes) || (self.holds_back(command) && !self.has_waited_long(client))
        {
            return Some(self.wait_for_room(client, run));
        }
        let gathered = self.gateway.outbox.gathering().bytes();
        let is_full = gathered + bytes > self.gateway.config.batch_bytes_max
            || buggify::point(Point::BatchClosedEarly);
        if gathered > 0 && is_full {
            self.gateway.outbox.close_batch(now_us, timeout_us);
        }
        let connection = self.connection(client);
        connection.input.waiting_since_us = None;
        let limit_us = match connection.deadline {
            Some(crate::resumption::Deadline::At(limit_us)) => {
                self.is_numbered(client).then_some(limit_us)
            }
            _ => None,
        };
        self.gateway.outbox.limit_next(limit_us, now_us, timeout_us);
        None
    }

    /// Makes a write wait for room in the outbox, until its deadline.
    fn wait_for_room(&mut self, client: ClientId, run: &mut Run) -> Taken {
        let now_us = self.gateway.now.mono_us;
        let connection = self.connection(client);
        let waited_us = now_us - *connection.input.waiting_since_us.get_or_insert(now_us);
        if waited_us < self.gateway.timeout_us() {
            self.gateway.connections.stall(client);
            return Taken::No;
        }
        let waited_ms = waited_us / 1000;
        let failure = Failure::NeverHanded { waited_ms };
        let text = match (self.group.consensus().leader, self.group.cause()) {
            (Some(_), None) => errors::backlog(waited_ms),
            (_, cause) => failure.of_write(cause),
        };
        let taken = self.reply_error(client, run, text.as_bytes());
        if taken == Taken::Yes {
            self.gateway.stats.count_failure(failure);
        }
        taken
    }

    /// Ends the current run, which is then in flight.
    fn end_run(&mut self, client: ClientId, run: &Run) {
        if run.target == Target::Undecided {
            return;
        }
        let now_us = self.gateway.now.mono_us;
        let plan = self.plan(run);
        plan.end_run(client);
        plan.arrived_us.get_or_insert(now_us);
        let connection = self.connection(client);
        connection.begin_run(run.target == Target::Log);
        if let Some(since_us) = connection.wait.held_since_us.take() {
            let kind = if run.target == Target::Log {
                RequestKind::Write
            } else {
                RequestKind::Read
            };
            let count = self.plan(run).last_run_length();
            self.gateway
                .timing
                .add(kind, 0, count * (now_us - since_us));
        }
    }
}

/// Looks up a request's command and checks its arity. The error is the reply's text.
#[inline]
pub(crate) fn find_command(args: &[&[u8]]) -> Result<&'static CommandSpec, Vec<u8>> {
    let Some(spec) = COMMANDS.lookup(args[0]) else {
        return Err(error_text::unknown_command(args));
    };
    let spec = match (spec.subcommands.is_empty(), args.get(1)) {
        (false, Some(name)) => match spec.subcommand(name) {
            Some(subcommand) => subcommand,
            None => return Err(error_text::unknown_subcommand(args)),
        },
        _ => spec,
    };
    if !spec.accepts_argument_count(args.len()) {
        return Err(error_text::wrong_number_of_arguments(spec).into_bytes());
    }
    Ok(spec)
}

/// Returns the reply to a command without an implementation.
fn unsupported(spec: &CommandSpec) -> String {
    error_text::refused(spec).unwrap_or_else(|| format!("ERR '{}' is not supported", spec.name))
}
