//! Logs clients in, and out again when the users change. [`crate::users`] has the idea.

mod files;

use std::sync::Arc;

use bytes::Bytes;
use group::entry::batch::push_caller;
use kv::users::{CHANGE, Caller, DEFAULT_NAME, Sha256, User, UserId};
use raft::LogIndex;

use crate::client::{ClientId, ClientPort};
use crate::commands::{COMMANDS, excludes_users};
use crate::common_state::{doubts_users, owns_common_state};
use crate::connection::Connection;
use crate::connection::blocked::Awaited;
use crate::connection::login::Round;
use crate::node::{Gateway, Node};

/// The effect of a change of users on one connection.
enum Verdict {
    Stays,
    /// The connection starts over, logged in only if the default user needs no password.
    StartsOver,
    Closes,
}

impl Node<'_> {
    /// Makes a connection its certificate's user, or else the default user, logged in if that needs no password.
    /// On the Sentinel port, it becomes a Sentinel client if that needs no password.
    pub(crate) fn reset_login(&mut self, client: ClientId) {
        let is_open = self.gateway.config.sentinel.password.is_none();
        match self.connection(client).info.port {
            ClientPort::Data | ClientPort::Direct | ClientPort::Relayed => {
                if !self.log_in_by_certificate(client) {
                    self.log_in(client, &self.default_user(), None);
                    let login = &mut self.connection(client).login;
                    login.is_certificate_pending |= !login.certified_names.is_empty();
                }
            }
            ClientPort::Sentinel => self.connection(client).log_in_to_sentinel(is_open),
        }
    }

    /// Takes the names of a client's verified certificate, before its first request.
    pub fn client_certified(&mut self, client: ClientId, names: Vec<String>) {
        if let Some(connection) = self
            .gateway
            .connections
            .find_mut(client)
            .filter(|it| !excludes_users(it))
        {
            connection.login.certified_names = names;
            self.gateway.access.has_certificate_logins = true;
            self.connection(client).login.is_certificate_pending =
                !self.log_in_by_certificate(client);
        }
    }

    /// Logs a client in as the first user that its certificate names, and that is on. Returns false if there is none.
    pub(crate) fn log_in_by_certificate(&mut self, client: ClientId) -> bool {
        let proof = Some(Sha256::CERTIFICATE);
        let connection = self.gateway.connections.find(client);
        let names = connection.iter().flat_map(|it| &it.login.certified_names);
        let Some(user) = names
            .filter_map(|it| self.user(it.as_bytes()))
            .find(|it| it.accepts_proof(proof))
        else {
            return false;
        };
        self.log_in(client, &user, proof);
        self.gateway.auditor().record_certificate(client);
        true
    }

    /// Begins a provisional login.
    pub(crate) fn log_in(&mut self, client: ClientId, user: &User, password: Option<Sha256>) {
        let is_accepted = user.accepts_proof(password);
        let round = is_accepted.then(|| match doubts_users(self.group) {
            true => Round::NEVER,
            false => self.gateway.access.rounds.next(),
        });
        self.connection(client).log_in(user, password, round);
    }

    /// Confirms the logins whose read index is at most `applied`, and wakes the requests that wait for that.
    pub fn confirm_logins(&mut self, applied: LogIndex) {
        if !self.awaits_acl_file() && self.gateway.access.rounds.confirm(applied) {
            self.gateway.connections.wake_stalled();
        }
    }

    /// Brings all connections in line with the users, before the next command is applied.
    pub(crate) fn users_changed(&mut self) {
        let default = self.default_user();
        let connections = self.gateway.connections.iter();
        let verdicts = Vec::from_iter(
            connections.map(|(client, connection)| (client, self.judge(connection, &default))),
        );
        for (client, verdict) in verdicts {
            match verdict {
                Verdict::Stays => {
                    let users = self.group.store().users();
                    let login = &mut self.gateway.connection(client).login;
                    let user = users.by_id(login.user()).unwrap_or(&default);
                    login.hidden_databases = user.hidden_databases();
                }
                Verdict::StartsOver => self.log_in(client, &default, None),
                Verdict::Closes => self.gateway.force_disconnect(client),
            }
        }
        let users = self.group.store().users();
        let requirepass = (self.gateway.requirepass()).filter(|_| !self.offers_new_password());
        let access = &mut self.gateway.access;
        if access.rounds.has_caught_up() && owns_common_state(self.group) {
            // The next change, of another node, may hide that this node's own was applied.
            access.sources.pending(users, requirepass);
            access.sources.review_file(users);
        }
    }

    /// Returns true while this process applies the entries that were committed before it was first up to date.
    pub(crate) fn is_replaying_users(&self) -> bool {
        let consensus = self.group.consensus();
        !self.gateway.access.rounds.has_caught_up() && consensus.applied < consensus.commit
    }

    fn judge(&self, connection: &Connection, default: &Arc<User>) -> Verdict {
        let login = &connection.login;
        let user = match self.group.store().users().by_id(login.user()) {
            _ if connection.is_closing() || excludes_users(connection) => return Verdict::Stays,
            _ if !connection.is_authenticated() => return Verdict::StartsOver,
            None if login.user() != UserId::DEFAULT => return Verdict::Closes,
            // A restored shard may have known another user under this id.
            Some(user) if user.name() != login.name() => return Verdict::Closes,
            user => user.unwrap_or(default),
        };
        if !self.gateway.access.rounds.is_confirmed(login.round()) && !login.is_accepted_by(user) {
            // The rest of a replay may bring the password back, so the client must offer it again.
            let may_return = login.has_password() && !self.gateway.access.rounds.has_caught_up();
            return match may_return || connection.has_lasting_request() {
                true => Verdict::Closes,
                false => Verdict::StartsOver,
            };
        }
        match connection.may_continue_as(user, &COMMANDS) {
            true => Verdict::Stays,
            false => Verdict::Closes,
        }
    }

    /// Finds a user by its name.
    pub(crate) fn user(&self, name: &[u8]) -> Option<Arc<User>> {
        match name {
            DEFAULT_NAME => Some(self.default_user()),
            _ => self.group.store().users().named(name).cloned(),
        }
    }

    /// The default user of the log. Without one, this node's `requirepass` wins over the one in the log.
    pub(crate) fn default_user(&self) -> Arc<User> {
        let users = self.group.store().users();
        let initial = || {
            Arc::new(User::initial(
                self.gateway.requirepass().or(users.requirepass()),
            ))
        };
        users
            .by_id(UserId::DEFAULT)
            .map_or_else(initial, Arc::clone)
    }

    /// The default user's password, if this node was given it in the clear: CONFIG GET requirepass.
    pub(crate) fn clear_requirepass(&self) -> Vec<u8> {
        let default = self.default_user();
        let known = [
            &self.gateway.access.clear_password,
            &self.gateway.settings.requirepass,
        ];
        let is_valid = |text: &&Bytes| {
            !default.takes_any_password() && default.accepts(Some(Sha256::of(text)))
        };
        known
            .into_iter()
            .flatten()
            .find(is_valid)
            .map(|text| text.to_vec())
            .unwrap_or_default()
    }

    /// Returns true if the default user does not ask for this node's `requirepass`.
    pub(crate) fn ignores_requirepass(&self) -> bool {
        let (default, own) = (self.default_user(), self.gateway.requirepass());
        own.is_some() && self.is_ready() && (default.takes_any_password() || !default.accepts(own))
    }

    /// Returns true if certificates name users, and one whose user is deleted would get all rights.
    pub(crate) fn has_open_fallback(&self) -> bool {
        let default = self.default_user();
        self.gateway.access.has_certificate_logins
            && default.accepts(None)
            && default.is_unrestricted()
    }

    /// Returns true if this node has an `acl-file`, and the log that it has applied has never had one.
    pub(crate) fn awaits_acl_file(&self) -> bool {
        self.gateway.access.sources.has_file()
            && self.group.store().users().files().is_empty()
            && owns_common_state(self.group)
    }
}

impl Gateway {
    /// Names a client as the caller of the next record of the batch that is being gathered.
    pub(crate) fn name_caller(&mut self, client: ClientId) {
        if let Some(connection) = self.connections.find(client) {
            let is_confirmed = self.access.rounds.is_confirmed(connection.login.round());
            let caller = connection.login.caller(is_confirmed);
            push_caller(self.outbox.gathering().records(), &caller);
        }
    }

    /// Returns the encoded caller of a connected client's next write.
    pub(crate) fn caller(&self, client: ClientId) -> Vec<u8> {
        let connection = self
            .connections
            .find(client)
            .expect("the client is connected");
        self.caller_of(connection).encode().to_vec()
    }

    #[inline]
    pub(crate) fn caller_of(&self, connection: &Connection) -> Caller {
        let is_confirmed = self.access.rounds.is_confirmed(connection.login.round());
        connection.login.caller(is_confirmed)
    }

    /// Puts a change of users into the log that no client waits for.
    pub(crate) fn send_user_change(&mut self, args: &[Vec<u8>]) {
        self.outbox
            .push_own(CHANGE.id, args.iter().map(Vec::as_slice));
    }

    /// The digest of this node's `requirepass`.
    pub(crate) fn requirepass(&self) -> Option<Sha256> {
        self.settings.requirepass.as_deref().map(Sha256::of)
    }

    /// Closes a connection, and ends its wait at once so that it is handed nothing more.
    fn force_disconnect(&mut self, client: ClientId) {
        let awaits_shards = matches!(self.awaited(client), Some(Awaited::Shards));
        let connection = self.connection(client);
        connection.log_out();
        if awaits_shards && !connection.has_lasting_request() {
            // The connection closes after that reply.
            return;
        }
        if connection.waits_for_data() {
            self.blocked.abandon(&mut self.connections, client);
        }
        self.connections.close(client);
    }
}
