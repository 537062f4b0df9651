//! Checks the rights of the current command's caller, at that position of the log.

use std::cell::{Cell, RefCell};

use smallvec::SmallVec;

use super::change::{CHANGE, UserChange};
use super::databases::HiddenDatabases;
use super::denial::{Context, Denial, Reason};
use super::password::Sha256;
use super::{User, UserId, Users};
use crate::runtime::{CommandSpec, CommandTable, ShardRule, State, loans};
use crate::system::FeedDefinition;

/// The most refusals of one script that are kept for ACL LOG.
const SCRIPT_DENIALS_MAX: usize = 16;

/// The sender of a write, as the log names it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Caller {
    /// The user.
    pub user: UserId,
    /// The gateway's evidence of the login.
    pub proof: Proof,
}

/// The evidence that a client has logged in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Proof {
    /// The gateway knows that its users were current at the login. A later change of passwords does not end it.
    Confirmed,
    /// The gateway's users may have been old. The password, or the lack of one, must still be accepted.
    Password(Option<Sha256>),
}

impl Caller {
    /// The caller of a write that names none.
    pub const DEFAULT: Caller = Caller {
        user: UserId::DEFAULT,
        proof: Proof::Confirmed,
    };

    /// `u64 user | u8 0` if confirmed, else `u64 user | u8 1 | digest of the password, if any`; little-endian.
    pub fn encode(&self) -> SmallVec<u8, 64> {
        let mut bytes = SmallVec::from(&self.user.0.to_le_bytes());
        bytes.push(u8::from(self.proof != Proof::Confirmed));
        if let Proof::Password(Some(password)) = &self.proof {
            bytes.extend_from_slice_copy(password.as_bytes());
        }
        bytes
    }

    /// Returns `None` if the bytes are malformed.
    pub fn decode(bytes: &[u8]) -> Option<Caller> {
        if bytes.is_empty() {
            return Some(Caller::DEFAULT);
        }
        let (user, proof) = bytes.split_first_chunk()?;
        let proof = match proof.split_first()? {
            (0, []) => Proof::Confirmed,
            (1, digest) => Proof::Password(Sha256::from_bytes(digest)),
            _ => return None,
        };
        Some(Caller {
            user: UserId(u64::from_le_bytes(*user)),
            proof,
        })
    }

    fn is_accepted(&self, users: &Users, feature_level: u32) -> bool {
        match (self.proof, users.by_id(self.user)) {
            (Proof::Confirmed, _) => true,
            (Proof::Password(proof), Some(user)) if feature_level >= levels::LOGINS => {
                user.accepts_proof(proof)
            }
            (Proof::Password(password), Some(user)) => user.accepts(password),
            // The gateway has compared the password with its own `requirepass`, which may differ from the log's.
            (Proof::Password(password), None) => {
                password.is_some() || users.requirepass().is_none()
            }
        }
    }
}

/// The flushes that a script has called.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ScriptFlushes(u32);

impl ScriptFlushes {
    /// Each lower bit stands for FLUSHDB in that database.
    const ALL_BIT: u8 = 30;
    const SWAP_BIT: u8 = 31;

    #[inline]
    pub fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// Returns the name of each command, with the database of a FLUSHDB.
    pub fn calls(self) -> impl Iterator<Item = (&'static str, Option<u8>)> {
        (0..=Self::SWAP_BIT)
            .filter(move |bit| self.0 & (1 << bit) != 0)
            .map(|bit| match bit {
                Self::ALL_BIT => ("flushall", None),
                Self::SWAP_BIT => ("swapdb", None),
                database => ("flushdb", Some(database)),
            })
    }
}

/// The user of the command that runs. Not part of the state: it is set before each command.
#[derive(Debug, Default)]
pub(crate) struct Acting {
    /// The caller of the record that is being applied; `None` if its login is not valid.
    writer: Option<UserId>,
    /// The user by which the commands of a script are checked.
    user: Cell<UserId>,
    script_denials: RefCell<Vec<Denial>>,
    /// The database of the last command that was checked by a user's rules.
    database: Cell<u8>,
    script_flushes: Cell<ScriptFlushes>,
    /// The effects of the last change of users that has come from a file.
    pub(super) user_changes: RefCell<Vec<UserChange>>,
}

impl State {
    #[inline]
    pub(crate) fn users(&self) -> &Users {
        &self.users
    }

    /// Begins a write or a transaction of a batch. `caller` comes from
    /// [`Caller::encode`](crate::users::Caller::encode), or is empty for the default user.
    #[inline]
    pub fn begin_record(&mut self, caller: &[u8]) {
        self.acting.writer = self.user_of(caller);
    }

    /// Returns the user of an encoded [`Caller`] whose login is valid.
    #[inline(always)]
    pub(crate) fn user_of(&self, caller: &[u8]) -> Option<UserId> {
        let caller = Caller::decode(caller)
            .filter(|caller| caller.is_accepted(&self.users, self.feature_level()));
        caller.map(|caller| caller.user)
    }

    /// Checks a write of the record that was begun last. Every replica finds the same missing right.
    #[inline]
    pub fn authorize_write(
        &self,
        spec: &CommandSpec,
        database: u8,
        args: &[&[u8]],
    ) -> Result<(), Denial> {
        let writer = self.acting.writer;
        if spec.id == CHANGE.id {
            // The arguments name the client's command. A node's own change names none, and needs no right.
            return self
                .commands()
                .lookup_request(args)
                .map_or(Ok(()), |sent| self.authorize(writer, sent, database, args));
        }
        self.authorize(writer, spec, database, args)
            .or_else(|denial| match &*spec.full_name() {
                // The link to a source acts for no user, and no client can send its commands.
                _ if spec.container == "source" || self.following.open_step().is_some() => Ok(()),
                // Neither does the agent of a shard.
                _ if spec.container == "shard" => Ok(()),
                // A relay also lists keys for other commands, and no client sees that reply.
                "keys" if loans::is_listing(self) => {
                    let pattern = args.last().copied().unwrap_or_default();
                    let requests: [&[&[u8]]; 5] = [
                        &[b"SCAN", b"0", b"MATCH", pattern],
                        &[b"DBSIZE"],
                        &[b"RANDOMKEY"],
                        &[b"SORT", pattern, b"BY", pattern],
                        &[b"SORT_RO", pattern, b"BY", pattern],
                    ];
                    let is_allowed = |sent: &[&[u8]]| {
                        let spec = self.commands().lookup(sent[0]).unwrap_or(spec);
                        self.authorize(writer, spec, database, sent).is_ok()
                    };
                    requests
                        .into_iter()
                        .any(is_allowed)
                        .then_some(())
                        .ok_or(denial)
                }
                // The leader writes its configuration under an empty name, which no client can send.
                "quorate|set" if matches!(args, [b"", ..]) => Ok(()),
                // A gateway turns CONFIG SET of a cluster's setting into this command.
                "quorate|set" => self
                    .commands()
                    .lookup_full_name(b"config|set")
                    .map_or(Err(denial), |sent| {
                        self.authorize(writer, sent, database, args)
                    }),
                _ => Err(denial),
            })
    }

    /// Checks the command that is executed next. If it runs a script, the script acts as this user.
    /// `None` is a client that is not logged in.
    #[inline]
    pub fn authorize(
        &self,
        user: Option<UserId>,
        spec: &CommandSpec,
        database: u8,
        args: &[&[u8]],
    ) -> Result<(), Denial> {
        let Some(user) = user else {
            return Err(Denial::new(Reason::Login, spec.full_name().as_bytes()));
        };
        self.acting.user.set(user);
        self.acting.script_flushes.take();
        self.acting.script_denials.borrow_mut().clear();
        self.check_acting(spec, database, args)
    }

    /// Takes the refusals that the last command has met while it ran: those of its script, or of its search index.
    #[inline]
    pub fn take_script_denials(&self) -> Vec<Denial> {
        self.acting.script_denials.take()
    }

    /// Notes a command that a script has run, if it is a flush.
    #[inline]
    pub(crate) fn note_script_flush(&self, spec: &CommandSpec, database: u8) {
        let bit = match spec.shard_rule {
            ShardRule::FlushDatabase => database,
            ShardRule::FlushAll => ScriptFlushes::ALL_BIT,
            ShardRule::SwapDatabases => ScriptFlushes::SWAP_BIT,
            _ => return,
        };
        self.acting
            .script_flushes
            .update(|it| ScriptFlushes(it.0 | (1 << bit)));
    }

    /// Returns the user that was authorized last, and the flushes of its script.
    #[inline]
    pub fn script_flushes(&self) -> (UserId, ScriptFlushes) {
        (self.acting.user.get(), self.acting.script_flushes.get())
    }

    /// Checks a command that a script calls. The error is the reply.
    pub(crate) fn authorize_in_script(
        &self,
        spec: &CommandSpec,
        database: u8,
        args: &[&[u8]],
    ) -> Result<(), String> {
        self.check_acting(spec, database, args).map_err(|denial| {
            let error = match self.answers_as_redis_8() {
                true => denial.error(Context::Script),
                false => denial.old_script_error(),
            };
            let mut denials = self.acting.script_denials.borrow_mut();
            if denials.len() < SCRIPT_DENIALS_MAX {
                denials.push(denial);
            }
            error
        })
    }

    /// Checks a command by the rights of the user that was authorized last.
    #[inline]
    pub(crate) fn check_acting(
        &self,
        spec: &CommandSpec,
        database: u8,
        args: &[&[u8]],
    ) -> Result<(), Denial> {
        let id = self.acting.user.get();
        match self.users.by_id(id) {
            None if id == UserId::DEFAULT => Ok(()),
            None => Err(Denial::new(Reason::Login, spec.full_name().as_bytes())),
            Some(user) if user.is_unrestricted() => Ok(()),
            // A step of MIGRATE names its key third, and needs the right to that command.
            Some(user) if spec.container == "migrate" => {
                let key = args.get(2).copied().unwrap_or_default();
                let sent: [&[u8]; 6] = [b"MIGRATE", b"", b"", key, b"", b""];
                let migrate = self.commands().lookup(sent[0]).unwrap_or(spec);
                self.check_at_level(|table| user.check_to_run(table, migrate, database, &sent))
            }
            Some(user) => {
                let args = &*self.without_flush_count(args);
                self.acting.database.set(database);
                self.check_at_level(|table| user.check_to_run(table, spec, database, args))?;
                user.check_feed(self.commands(), spec, database, args)
            }
        }
    }

    /// Checks the right of the request that was authorized last to all keys with these prefixes. A refusal is kept
    /// for ACL LOG, like those of a script.
    pub(crate) fn check_prefixes(
        &self,
        args: &[&[u8]],
        prefixes: &[Vec<u8>],
        writes: bool,
    ) -> Result<(), Denial> {
        // The link to a source acts for no user.
        let user = self.users.by_id(self.acting.user.get());
        let user = user.filter(|it| !it.is_unrestricted() && self.following.open_step().is_none());
        let (Some(user), Some(spec)) = (user, self.commands().lookup_request(args)) else {
            return Ok(());
        };
        let checked =
            user.check_prefixes((spec, self.acting.database.get(), args), prefixes, writes);
        checked.inspect_err(|denial| _ = self.acting.script_denials.replace(vec![denial.clone()]))
    }

    /// Checks the command, the keys and the channels of a request, by the rules of the cluster's feature level.
    pub fn check_user(
        &self,
        user: &User,
        spec: &CommandSpec,
        database: u8,
        args: &[&[u8]],
    ) -> Result<(), Denial> {
        match user.is_unrestricted() {
            true => Ok(()),
            false => self.check_at_level(|table| {
                user.check_with(table, spec, database, &self.without_flush_count(args))
            }),
        }
    }

    /// Returns true if the user that was authorized last may select a database.
    pub(crate) fn allows_select(&self, database: u8) -> bool {
        let (select, number) = (self.commands().lookup(b"select"), database.to_string());
        select.is_none_or(|it| {
            self.check_acting(it, database, &[b"select", number.as_bytes()])
                .is_ok()
        })
    }

    /// Returns the databases whose names that user must not learn.
    pub(crate) fn hidden_databases(&self) -> HiddenDatabases {
        let user = self.users.by_id(self.acting.user.get());
        user.map(|it| it.hidden_databases()).unwrap_or_default()
    }

    /// Returns false if that user's rules for databases forbid what a feed would show of one.
    pub(crate) fn allows_feed_of(&self, database: u8, feed: &FeedDefinition) -> bool {
        let user = self
            .users
            .by_id(self.acting.user.get())
            .filter(|it| it.limits_databases());
        user.is_none_or(|it| it.check_shown(self.commands(), database, feed).is_ok())
    }

    /// Checks a request again in another database, if that user has rules for databases. The error is the reply.
    pub(crate) fn check_also_in(&self, database: u8, args: &[&[u8]]) -> Result<(), String> {
        let user = self
            .users
            .by_id(self.acting.user.get())
            .filter(|it| it.limits_databases());
        match user.zip(self.commands().lookup_request(args)) {
            Some((user, spec)) => user
                .check_in(spec, database, args)
                .map_err(|it| it.error(Context::Request)),
            None => Ok(()),
        }
    }

    /// Runs a check, which gets the command table from [`levels::EFFECTS`] on.
    fn check_at_level(
        &self,
        check: impl Fn(Option<&CommandTable>) -> Result<(), Denial>,
    ) -> Result<(), Denial> {
        match check((self.feature_level() >= levels::EFFECTS).then(|| self.commands())) {
            Err(_) if self.has_old_rules() => check(None),
            checked => checked,
        }
    }
}
