//! Checks a request against the users, and turns a change of users into a write.
//!
//! Reads and writes are checked again when they run, so they never wait here. Two kinds of requests
//! wait for a read index, for a limited time:
//!
//! - those that would be refused, also for lack of a login, or that list users: another node may just have
//!   acknowledged a change, and a node that replays its log passes through all earlier users;
//! - administrative commands of a provisional login, since nothing checks them again.
//!
//! A backup hands out every key. Like a read, it is refused if it gets no read index.

use std::ops::ControlFlow::{self, Break, Continue};

use group::entry::command::Command;
use kv::facts::ServedEarly;
use kv::users::{CHANGE, Context, DEFAULT_NAME, NodeChange, Sha256, hide_passwords};
use kv::{CommandFlags, CommandSpec, Handler};
use resp::{Encoder, Protocol};

use crate::client::ClientId;
use crate::commands::{self, run_session_command};
use crate::common_state::owns_common_state;
use crate::connection::login::Delay;
use crate::node::Node;

use super::{Request, Run, Taken};

/// The longest wait for current users, if no news are awaited. After it, the applied users decide.
const PATIENCE_US: u64 = 500_000;

const CATCHING_UP: &str =
    "LOADING this node is catching up and does not know the users yet, nothing was done; try again";
const AWAITS_FILE: &str = "LOADING the users of acl-file are not in the log yet, nothing was done; that needs a leader and feature level 2";
const BACKUP_UNCONFIRMED: &str = "NOQUORUM no majority confirmed this node's users, nothing was read; without a majority, use `quorate recover` on the data directory";

const LOAD_UNCONFIRMED: &str = "UNCERTAIN the edits of acl-file are not in the log yet; this node applies them once the cluster takes writes";
const LOAD_AT_LATER_SHARD: &str = "ERR acl-file has no effect on this shard, no user was changed; edit it and send ACL LOAD at a node of the first shard";
const LOAD_WITHOUT_EDITS: &str = "ERR acl-file differs from the files that the cluster has applied, and has no edit since this node joined, so no user \
    was changed; edit it, or apply all of it with ACL LOAD FORCE, which brings back any old password in it";

/// The arguments of [`CHANGE`].
type Change = Vec<Vec<u8>>;

/// The write that carries a change of users.
pub(super) fn as_write(change: &Change) -> (&'static CommandSpec, Request<'_>) {
    (&CHANGE, change.iter().map(Vec::as_slice).collect())
}

impl Node<'_> {
    /// Checks a request, and returns the change of users that it makes, if any. Breaks if the
    /// request is refused or must wait.
    #[inline]
    pub(super) fn admit(
        &mut self,
        client: ClientId,
        run: &mut Run,
        spec: &'static CommandSpec,
        args: &[&[u8]],
    ) -> ControlFlow<Taken, Option<Change>> {
        let is_plain = !matches!(spec.handler, Handler::Session)
            && !spec
                .flags
                .intersects(CommandFlags::BLOCKING.union(CommandFlags::ADMIN));
        // A certificate without a user is reported even if the log has no users.
        if is_plain
            && self.group.store().users().is_empty()
            && !self.awaits_acl_file()
            && !self.gateway.access.has_certificate_logins
        {
            return Continue(None);
        }
        let outcome = self.examine(client, run, spec, args);
        if !matches!(outcome, Break(Taken::No)) {
            self.connection(client).login.delay = None;
        }
        outcome
    }

    fn examine(
        &mut self,
        client: ClientId,
        run: &mut Run,
        spec: &'static CommandSpec,
        args: &[&[u8]],
    ) -> ControlFlow<Taken, Option<Change>> {
        if self.connection(client).login.is_certificate_pending {
            self.settle_certificate(client, run, spec, args)?;
        }
        let store = self.group.store();
        let connection = self.connection(client);
        let logs_in = spec.flags.contains(CommandFlags::NO_AUTH);
        // The caller refuses these requests, unless a Sentinel client may make them.
        if commands::excludes_users(connection) {
            return Continue(None);
        }
        let is_stranger = !connection.is_authenticated();
        if is_stranger && !logs_in {
            self.await_users(client, run, (spec, args), true)?;
            return Continue(None);
        }
        let denial = (store.users().by_id(connection.login.user())).and_then(|user| {
            store
                .state()
                .check_user(user, spec, connection.queued_db(), args)
                .err()
        });
        let (round, connected_us) = (connection.login.round(), connection.connected_us);
        let is_local = matches!(spec.handler, Handler::Session);
        // A wait here would add to the deadline of the reads and writes behind it. PING reveals
        // nothing, and a transaction is checked again when it runs.
        let is_harmless = spec.name == "ping"
            || spec.acl.contains(kv::AclCategories::TRANSACTION)
            || connection.multi().is_some();
        let is_exposed =
            is_local && !is_harmless && !self.gateway.access.rounds.is_confirmed(round);
        let is_admin = is_administrative(spec);
        let would_refuse =
            denial.is_some() || (logs_in && commands::is_wrong_login(self, is_stranger, args));
        let needs_current = would_refuse
            || (is_admin && (is_exposed || spec.container == "acl" || begins_backup(spec, args)))
            || (logs_in && self.offers_new_password())
            || self.awaits_acl_file();
        if needs_current {
            self.await_users(client, run, (spec, args), would_refuse)?;
        } else if is_exposed
            && self.is_catching_up()
            && self.gateway.now.mono_us < connected_us + PATIENCE_US
        {
            // INFO and the like wait only briefly: they show how far the node is.
            self.gateway.connections.stall(client);
            return Break(Taken::No);
        }
        if let Some(denial) = denial {
            let context = match self.connection(client).multi() {
                Some(_) => Context::Transaction,
                None => Context::Request,
            };
            self.connection(client).last_command = Some(spec);
            commands::log_denial(self.gateway, client, &denial, context);
            return Break(self.reject(
                client,
                run,
                spec,
                args,
                denial.error(Context::Request).into(),
            ));
        }
        self.connection(client).login.note_lasting(spec, args);
        if !is_admin {
            return Continue(None);
        }
        match self.change_of(client, run, spec, args)? {
            Ok(change) => Continue(change),
            Err(reply) => Break(self.reject(client, run, spec, args, reply)),
        }
    }

    /// Looks for a certificate's user again with current users, unless the client gives a password.
    #[cold]
    fn settle_certificate(
        &mut self,
        client: ClientId,
        run: &mut Run,
        spec: &CommandSpec,
        args: &[&[u8]],
    ) -> ControlFlow<Taken> {
        let has_password = spec.flags.contains(CommandFlags::NO_AUTH)
            && args.iter().any(|it| it.eq_ignore_ascii_case(b"auth"));
        if !has_password {
            self.await_users(client, run, (spec, args), false)?;
            if !self.log_in_by_certificate(client) {
                let delay = self.connection(client).login.delay;
                let is_certain =
                    delay.is_some_and(|it| self.gateway.access.rounds.is_confirmed(it.round));
                // A client that goes on as the default user is reported even without a quorum.
                let connection = self.connection(client);
                if (is_certain || connection.is_authenticated())
                    && !std::mem::replace(&mut connection.login.is_certificate_logged, true)
                {
                    commands::log_certificate(self.gateway, client);
                }
                // Without a quorum, the user may only be unknown here. The next request looks again.
                if !is_certain {
                    return Continue(());
                }
            }
        }
        self.connection(client).login.is_certificate_pending = false;
        Continue(())
    }

    /// Holds a request until its client has no other in flight, and the users are current or no quorum answers.
    /// Clients take a refusal for final, so only a node without a quorum refuses by users that may be old.
    ///
    /// A provisional login may have used a retired password. It administers only a node that needs its operator to
    /// become current: one without a quorum, or with a state such as a full disk.
    fn await_users(
        &mut self,
        client: ClientId,
        run: &mut Run,
        (spec, args): (&CommandSpec, &[&[u8]]),
        would_refuse: bool,
    ) -> ControlFlow<Taken> {
        self.await_own_runs(client, run)?;
        let now_us = self.gateway.now.mono_us;
        let delay = self.connection(client).login.delay.unwrap_or_else(|| {
            let access = &mut self.gateway.access;
            let loads = (spec.container, spec.name) == ("acl", "load");
            Delay {
                since_us: now_us,
                round: access.rounds.next(),
                file_request: if loads {
                    access.sources.request_file()
                } else {
                    0
                },
            }
        });
        self.connection(client).login.delay = Some(delay);
        let is_confirmed = self.gateway.access.rounds.is_confirmed(delay.round);
        let logs_in = spec.flags.contains(CommandFlags::NO_AUTH);
        if is_confirmed && !(logs_in && self.offers_new_password()) {
            return Continue(());
        }
        let has_leader = self.group.consensus().leader.is_some();
        let awaits_news = if would_refuse {
            // A node that is ready or starting without a leader is in an election.
            (has_leader || self.group.is_ready() || self.group.is_starting())
                && self.gateway.busy_error().is_none()
        } else {
            let round = self.connection(client).login.round();
            has_leader
                && is_administrative(spec)
                && !self.gateway.access.rounds.is_confirmed(round)
                && !self.gateway.holds_requests()
                && self.group.conditions_allow(|it| it.state.is_none())
        };
        let refusal = match self.awaits_acl_file() {
            true => Some(AWAITS_FILE),
            false if begins_backup(spec, args) => Some(BACKUP_UNCONFIRMED),
            false if self.is_step_of_stranded_node(spec) => None,
            false if awaits_news && has_leader => Some(CATCHING_UP),
            false => self.is_catching_up().then_some(CATCHING_UP),
        };
        let patience_us = match refusal {
            Some(_) => self.gateway.timeout_us(),
            None if awaits_news => self.gateway.timeout_us(),
            None if !has_leader || self.gateway.holds_requests() => 0,
            None => PATIENCE_US,
        };
        if now_us < delay.since_us + patience_us {
            self.gateway.connections.stall(client);
            return Break(Taken::No);
        }
        let Some(text) = refusal else {
            return Continue(());
        };
        let taken = self.reject(client, run, spec, args, text.into());
        // The users may arrive during a pipeline, whose rest would run in another database or outside its transaction.
        if taken == Taken::Yes && matches!(spec.name, "multi" | "watch" | "select") {
            self.gateway.connections.quit(client);
        }
        Break(taken)
    }

    /// A node that was superseded before its first commit has no data, and gets users only by rejoining.
    fn is_step_of_stranded_node(&self, spec: &CommandSpec) -> bool {
        spec.facts.served_early == ServedEarly::AfterFailover
            && self.group.is_superseded()
            && self.group.consensus().commit.0 == 0
    }

    fn await_own_runs(&mut self, client: ClientId, run: &Run) -> ControlFlow<Taken> {
        match self.is_alone(client, run) {
            true => Continue(()),
            false => Break(Taken::No),
        }
    }

    /// Returns true if this process has never been up to date, and there is more to apply or no leader had time to say so.
    pub(super) fn is_catching_up(&self) -> bool {
        let consensus = self.group.consensus();
        let has_just_started =
            self.gateway.now.mono_us < self.gateway.started.mono_us + PATIENCE_US;
        let has_just_joined =
            self.gateway.config.is_joined && !self.group.machine().is_bootstrapped();
        !self.gateway.access.rounds.has_caught_up()
            && (consensus.leader.is_some()
                || consensus.applied < consensus.commit
                || has_just_started
                || has_just_joined)
    }

    /// Finds the change of users that a request stands for. The error is its reply.
    fn change_of(
        &mut self,
        client: ClientId,
        run: &Run,
        spec: &CommandSpec,
        args: &[&[u8]],
    ) -> ControlFlow<Taken, Result<Option<Change>, Vec<u8>>> {
        let words = args.iter().map(|arg| arg.to_vec());
        let change = match (spec.container, spec.name) {
            ("acl", "setuser") => {
                if args[2] == DEFAULT_NAME {
                    self.send_requirepass();
                }
                hide_passwords(&commands::COMMANDS, args)
            }
            ("acl", "deluser") => Ok(words.collect()),
            ("acl", "load") => return self.load_file(client, spec, args),
            ("config", "set")
                if args.len().is_multiple_of(2) && args.chunks(2).any(is_requirepass) =>
            {
                self.await_own_runs(client, run)?;
                self.set_requirepass(client, spec, args)
            }
            _ => {
                let refusal = kv::early_refusal(spec, args);
                return Continue(refusal.map_or(Ok(None), Err));
            }
        };
        Continue(change.map(Some))
    }

    /// Does `ACL LOAD [FORCE]`. Without FORCE, it only waits until the node has sent the file's edits, as it does by
    /// itself. The whole file would bring back the passwords and users that commands have retired.
    fn load_file(
        &mut self,
        client: ClientId,
        spec: &CommandSpec,
        args: &[&[u8]],
    ) -> ControlFlow<Taken, Result<Option<Change>, Vec<u8>>> {
        let is_forced = match args[2..] {
            [] => false,
            [word] if word.eq_ignore_ascii_case(b"force") => true,
            _ => return Continue(Err(kv::error_text::wrong_number_of_arguments(spec).into())),
        };
        let delay = self.connection(client).login.delay;
        let (sources, now_us) = (&self.gateway.access.sources, self.gateway.now.mono_us);
        if !sources.has_file() {
            return Continue(Ok(None));
        }
        let unchanged =
            |reason: &str| Continue(Err(format!("ERR {reason}; no user was changed").into()));
        let file = match sources.file_for(delay.map_or(0, |it| it.file_request)) {
            Some(Ok(file)) => file,
            Some(Err(error)) => return unchanged(error),
            None => {
                self.gateway.connections.stall(client);
                return Break(Taken::No);
            }
        };
        let words = args[..2].iter().map(|arg| arg.to_vec());
        let is_known = self.group.store().users().files().contains(&file.digest());
        Continue(match sources.is_file_settled() {
            _ if is_forced => Ok(Some(words.chain(file.to_args()).collect())),
            _ if !owns_common_state(self.group) => Err(LOAD_AT_LATER_SHARD.into()),
            true if !is_known => Err(LOAD_WITHOUT_EDITS.into()),
            true => {
                let has_barrier = self.group.machine().feature_level() >= levels::LOAD_BARRIER;
                Ok(has_barrier.then(|| words.chain([Vec::new()]).collect()))
            }
            false if delay.is_some_and(|it| now_us < it.since_us + self.gateway.timeout_us()) => {
                self.gateway.connections.stall(client);
                return Break(Taken::No);
            }
            false => Err(LOAD_UNCONFIRMED.into()),
        })
    }

    /// The first change of the default user begins with the log's `requirepass`. Makes that this node's own.
    fn send_requirepass(&mut self) {
        let users = self.group.store().users();
        if let Some(own) = self.gateway.requirepass()
            && owns_common_state(self.group)
            && users.named(DEFAULT_NAME).is_none()
            && users.requirepass() != Some(own)
        {
            self.gateway
                .send_user_change(&NodeChange::Requirepass(own).to_args());
        }
    }

    /// Sets the other parameters of a CONFIG SET at this node, and returns the change for `requirepass`.
    fn set_requirepass(
        &mut self,
        client: ClientId,
        spec: &CommandSpec,
        args: &[&[u8]],
    ) -> Result<Change, Vec<u8>> {
        let failed = |reason| {
            Vec::from(format!(
                "ERR CONFIG SET failed (possibly related to argument 'requirepass') - {reason}"
            ))
        };
        let (own, others): (Vec<_>, Vec<_>) = args.chunks(2).partition(|pair| is_requirepass(pair));
        let [&[name, password]] = own[..] else {
            return Err(failed("duplicate parameter"));
        };
        if others.len() > 1 {
            if self.connection(client).multi().is_some() {
                return Err(failed("in a transaction it needs a CONFIG SET of its own"));
            }
            let command = Command {
                id: spec.id,
                db: 0,
                args: others.concat().into(),
            };
            let mut reply = Vec::new();
            run_session_command(
                self,
                client,
                &command,
                &mut Encoder::new(&mut reply, Protocol::Resp2),
            );
            if let Some(error) = reply.strip_prefix(b"-") {
                return Err(error.trim_ascii_end().into());
            }
        }
        let password = crate::settings::password(password);
        let digest = password.as_deref().map(|text| Sha256::of(text).to_string());
        self.gateway.access.clear_password = password;
        Ok(vec![
            args[0].into(),
            args[1].into(),
            name.into(),
            digest.unwrap_or_default().into(),
        ])
    }

    pub(super) fn reject(
        &mut self,
        client: ClientId,
        run: &mut Run,
        spec: &CommandSpec,
        args: &[&[u8]],
        reply: Vec<u8>,
    ) -> Taken {
        let reply = self.fail_transaction(client, args[0], reply);
        self.gateway.stats.count_rejection(spec.id, &reply);
        self.reply_error(client, run, &reply)
    }
}

/// `QUORATE MEMBERS` changes nothing, and tools need it at a node that is behind.
fn is_administrative(spec: &CommandSpec) -> bool {
    spec.flags.contains(CommandFlags::ADMIN) && spec.name != "members"
}

/// Only BEGIN needs current users: READ returns the file that the same connection was allowed to select.
fn begins_backup(spec: &CommandSpec, args: &[&[u8]]) -> bool {
    (spec.container, spec.name) == ("quorate", "backup")
        && args
            .get(2)
            .is_some_and(|step| step.eq_ignore_ascii_case(b"begin"))
}

fn is_requirepass(pair: &[&[u8]]) -> bool {
    pair[0].eq_ignore_ascii_case(b"requirepass")
}
