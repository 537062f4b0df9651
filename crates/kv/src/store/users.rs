//! Checks the rights of callers: see [`crate::users`].

use super::Store;
use crate::runtime::CommandSpec;
use crate::runtime::users::{Denial, ScriptFlushes, User, UserChange, UserId, Users};

impl Store {
    /// The users at this position of the log.
    #[inline]
    pub fn users(&self) -> &Users {
        self.state.users()
    }

    /// Begins a write or a transaction of a batch. `caller` comes from
    /// [`Caller::encode`](crate::users::Caller::encode), or is empty for the default user.
    #[inline]
    pub fn begin_record(&mut self, caller: &[u8]) {
        self.state.begin_record(caller);
    }

    /// Checks a write of the record that was begun last: see [`Store::authorize`].
    ///
    /// # Errors
    /// Returns the missing right. Every replica finds the same.
    #[inline(always)]
    pub fn authorize_write(&self, spec: &CommandSpec, args: &[&[u8]]) -> Result<(), Denial> {
        self.state.authorize_write(spec, 0, args)
    }

    /// Checks the command that is executed next. If it runs a script, the script acts as this user.
    /// `None` is a client that is not logged in.
    ///
    /// # Errors
    /// Returns the missing right.
    #[inline]
    pub fn authorize(
        &self,
        user: Option<UserId>,
        spec: &CommandSpec,
        args: &[&[u8]],
    ) -> Result<(), Denial> {
        self.state.authorize(user, spec, 0, args)
    }

    /// Checks the command, the keys and the channels of a request, by the rules of the cluster's feature level.
    ///
    /// # Errors
    /// Returns the missing right.
    pub fn check_user(
        &self,
        user: &User,
        spec: &CommandSpec,
        args: &[&[u8]],
    ) -> Result<(), Denial> {
        self.state.check_user(user, spec, 0, args)
    }

    /// Takes the refusals that the last command has met while it ran: those of its script, or of its search index.
    #[inline]
    pub fn take_script_denials(&self) -> Vec<Denial> {
        self.state.take_script_denials()
    }

    /// Removes all users and passwords, outside of any log: for a backup that founds a new cluster.
    pub fn remove_users(&mut self) {
        self.state.remove_users();
    }
}

/// The checks above assume database 0. These take the request's own.
impl Store {
    #[inline(always)]
    pub fn authorize_write_in(
        &self,
        spec: &CommandSpec,
        database: u8,
        args: &[&[u8]],
    ) -> Result<(), Denial> {
        self.state.authorize_write(spec, database, args)
    }

    #[inline]
    pub fn authorize_in(
        &self,
        user: Option<UserId>,
        spec: &CommandSpec,
        database: u8,
        args: &[&[u8]],
    ) -> Result<(), Denial> {
        self.state.authorize(user, spec, database, args)
    }

    pub fn check_user_in(
        &self,
        user: &User,
        spec: &CommandSpec,
        database: u8,
        args: &[&[u8]],
    ) -> Result<(), Denial> {
        self.state.check_user(user, spec, database, args)
    }

    /// Takes the effects of the last change of users, if it has come from a file.
    pub fn take_user_changes(&self) -> Vec<UserChange> {
        self.state.take_user_changes()
    }

    /// Returns the user that was authorized last, and the flushes of its script.
    #[inline]
    pub fn script_flushes(&self) -> (UserId, ScriptFlushes) {
        self.state.script_flushes()
    }
}
