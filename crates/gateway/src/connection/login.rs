//! The user of one connection.

use bytes::Bytes;
use kv::users::{Caller, HiddenDatabases, Proof, Sha256, User, UserId};
use kv::{CommandFlags, CommandSpec, CommandTable};

use super::{Connection, Connections};
use crate::audit::{self, Actor, Unanswered, text};
use crate::client::ClientId;

/// A connection's user, and the proof that it gave.
#[derive(Debug, Default)]
pub(crate) struct Login {
    user: UserId,
    /// The user's name; `None` for the default user.
    name: Option<Bytes>,
    /// A copy from the user, which each change of users renews.
    pub(crate) hidden_databases: HiddenDatabases,
    /// The password that the client gave.
    password: Option<Sha256>,
    /// The login is provisional until this round is confirmed.
    round: Round,
    /// True for a Sentinel client. Invariant: the connection is then not authenticated.
    is_sentinel_client: bool,
    /// The wait of the first request in the input.
    pub(crate) delay: Option<Delay>,
    /// The users that the client's certificate may stand for.
    pub(crate) certified_names: Vec<String>,
    /// True if the applied users had none of those names. The first request then waits for current ones.
    pub(crate) is_certificate_pending: bool,
    /// True once the logs have that certificate.
    pub(crate) is_certificate_logged: bool,
    /// The last request that may wait for a key. A change of rights checks it again.
    blocking_request: Vec<Vec<u8>>,
    /// The memory of that request.
    pub(super) request_bytes: usize,
    /// The command by which the client hears of other clients' requests: MONITOR or CLIENT TRACKING.
    feed: Option<&'static CommandSpec>,
}

/// A request that waits for current users, or for `acl-file`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Delay {
    pub(crate) since_us: u64,
    pub(crate) round: Round,
    /// The number of its request for the file; 0 if it is not ACL LOAD.
    pub(crate) file_request: u64,
}

impl Connection {
    /// Makes the connection `user`. It is logged in if there is a `round` to confirm that.
    pub(crate) fn log_in(&mut self, user: &User, password: Option<Sha256>, round: Option<Round>) {
        self.authenticated = round.is_some();
        let login = &mut self.login;
        login.is_sentinel_client = false;
        login.user = user.id();
        login.name = (user.id() != UserId::DEFAULT).then(|| Bytes::copy_from_slice(user.name()));
        login.hidden_databases = user.hidden_databases();
        login.password = password;
        login.round = round.unwrap_or_default();
    }

    /// Makes the connection a Sentinel client if it `is_accepted`. It has no user's rights either way.
    pub(crate) fn log_in_to_sentinel(&mut self, is_accepted: bool) {
        self.authenticated = false;
        self.login.is_sentinel_client = is_accepted;
    }

    /// Returns true if the client may ask what a Sentinel answers, and nothing else.
    pub(crate) fn is_sentinel_client(&self) -> bool {
        self.login.is_sentinel_client
    }

    /// Takes all rights from the connection, also for its requests in flight.
    pub(crate) fn log_out(&mut self) {
        self.authenticated = false;
    }

    /// Returns true if the client has authenticated, or needs no password.
    #[inline]
    pub(crate) fn is_authenticated(&self) -> bool {
        self.authenticated
    }

    /// Returns true if keyspace events and invalidations may tell the client the names in a database.
    pub(crate) fn may_learn_of(&self, database: u8) -> bool {
        !self.login.hidden_databases.contains(database)
    }

    /// Returns true if the client is sent data without another request.
    pub(crate) fn has_lasting_request(&self) -> bool {
        self.is_subscribed() || self.waits_anywhere() || self.login.feed.is_some()
    }

    /// Ends the run of a wait without a reply, and makes its request the next one again. XREAD passes the
    /// form that has an id for each `$`.
    pub(crate) fn repeat_blocking_request(&mut self, resolved: Option<Vec<Vec<u8>>>) {
        let args = resolved.unwrap_or_else(|| self.login.blocking_request.clone());
        self.start_again(&args);
        self.end_run();
    }

    /// Returns true if `user` may make all such requests of this client.
    pub(crate) fn may_continue_as(&self, user: &User, commands: &CommandTable) -> bool {
        let request = Vec::from_iter(self.login.blocking_request.iter().map(Vec::as_slice));
        let waiting = commands
            .lookup_request(&request)
            .filter(|_| self.waits_anywhere());
        let mut channels = self.channels.iter().chain(&self.shard_channels);
        channels.all(|channel| user.allows_channel(channel, false))
            && self.patterns.iter().all(|it| user.allows_channel(it, true))
            && waiting.is_none_or(|spec| user.check_in(spec, self.db(), &request).is_ok())
            && self.login.feed.is_none_or(|it| user.check(it, &[]).is_ok())
    }
}

impl Login {
    /// Remembers a request that keeps sending data to its client. A change of rights checks it again.
    pub(crate) fn note_lasting(&mut self, spec: &'static CommandSpec, args: &[&[u8]]) {
        match spec.name {
            _ if spec.flags.contains(CommandFlags::BLOCKING) => {
                self.blocking_request = args.iter().map(|arg| arg.to_vec()).collect();
                self.request_bytes = args
                    .iter()
                    .map(|arg| size_of::<Vec<u8>>() + arg.len())
                    .sum();
            }
            "monitor" => self.feed = Some(spec),
            "tracking" => self.feed = self.feed.or(Some(spec)),
            _ => {}
        }
    }

    pub(super) fn end_feed(&mut self) {
        self.feed = None;
    }

    #[inline]
    pub(crate) fn user(&self) -> UserId {
        self.user
    }

    /// Returns the round that confirms this login.
    #[inline]
    pub(crate) fn round(&self) -> Round {
        self.round
    }

    /// Returns true if the client gave a password or a certificate.
    pub(crate) fn has_password(&self) -> bool {
        self.password.is_some()
    }

    /// Returns true if `user` accepts the password that the client gave.
    pub(crate) fn is_accepted_by(&self, user: &User) -> bool {
        user.accepts_proof(self.password)
    }

    /// Returns true if the client gave a password, and `user` has got a newer one since.
    pub(crate) fn has_old_password(&self, user: &User) -> bool {
        let given = self.password.filter(|it| *it != Sha256::CERTIFICATE);
        (given.zip(user.newest_password())).is_some_and(|(given, newest)| given != newest)
    }

    /// Returns the caller that this login's writes name in the log.
    #[inline]
    pub(crate) fn caller(&self, is_confirmed: bool) -> Caller {
        let proof = match is_confirmed {
            true => Proof::Confirmed,
            false => Proof::Password(self.password),
        };
        Caller {
            user: self.user,
            proof,
        }
    }

    pub(crate) fn name(&self) -> &[u8] {
        self.name.as_deref().unwrap_or(kv::users::DEFAULT_NAME)
    }
}

/// The number of a read index that confirms logins. The default is confirmed from the start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Round(pub(crate) u64);

impl Round {
    /// The round of a login that stays provisional.
    pub(crate) const NEVER: Round = Round(u64::MAX);
}

impl audit::Clients for Connections {
    fn actor(&self, client: ClientId) -> Option<Actor> {
        let connection = self.find(client)?;
        let user = connection
            .is_authenticated()
            .then(|| connection.login.name());
        Some(Actor {
            user: text(user.unwrap_or_default()),
            address: connection.info.peer_addr.clone(),
            name: text(connection.name.bytes()),
        })
    }

    fn unanswered(&mut self, client: ClientId) -> Option<&mut Option<Box<Unanswered>>> {
        self.find_mut(client).map(|it| &mut it.audited)
    }
}
