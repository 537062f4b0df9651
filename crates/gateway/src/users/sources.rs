//! The users and passwords that a node has from its own files, on their way into the log.

use kv::users::{DEFAULT_NAME, NodeChange, Sha256, Users, UsersFile};

/// Something that the shell has read from a file.
#[derive(Debug)]
#[non_exhaustive]
pub enum UserNews {
    /// The contents of `acl-file`.
    File {
        /// The users, or the reason why there are none.
        file: Result<UsersFile, String>,
        /// The `Replica::acl_file_request` that this answers, or 0.
        request: u64,
    },
    /// The password in `requirepass-file`.
    Requirepass(Vec<u8>),
    /// The owner of the machine gives the default user all rights and a new password.
    Reset {
        /// Random bytes.
        token: [u8; 16],
        /// The new password.
        password: Vec<u8>,
    },
}

/// The state of a node's files. Each change is offered to the log until the applied users show it.
#[derive(Debug, Default)]
pub(crate) struct Sources {
    /// The last contents of `acl-file`; `None` without that setting.
    file: Option<Result<UsersFile, String>>,
    /// The digests of the last good contents, and of the good contents before.
    digests: [Option<Sha256>; 2],
    /// The log has taken the last contents, or has passed over them.
    is_file_settled: bool,
    /// The last contents wait for a higher feature level, and a warning has said so.
    is_file_early: bool,
    /// A warning has said that only the first shard applies the file.
    is_file_ignored: bool,
    /// The number of the last ACL LOAD, and of the last for which the file was read.
    requested: u64,
    answered: u64,
    /// The token and the password of a reset.
    reset: Option<(Sha256, Sha256)>,
    /// The `requirepass` that was last compared with the log's.
    settled_requirepass: Option<Sha256>,
}

impl Sources {
    pub(crate) fn note_file(&mut self, file: Result<UsersFile, String>, request: u64) {
        match &file {
            Ok(file) if self.digests[0] != Some(file.digest()) => {
                self.digests = [Some(file.digest()), self.digests[0]];
                (self.is_file_settled, self.is_file_early) = (false, false);
            }
            Ok(_) => {}
            Err(error) => tracing::error!("{error}; no user was changed"),
        }
        self.file = Some(file);
        self.answered = self.answered.max(request);
    }

    /// Returns true while the file waits for a higher feature level.
    pub(crate) fn awaits_level(&self) -> bool {
        self.is_file_early && !self.is_file_settled
    }

    pub(crate) fn note_reset(&mut self, token: &[u8], password: &[u8]) {
        self.reset = Some((Sha256::of(token), Sha256::of(password)));
    }

    /// Asks the shell to read `acl-file` again. Returns the number of the request.
    pub(crate) fn request_file(&mut self) -> u64 {
        self.requested += 1;
        self.requested
    }

    /// The changes that the log still lacks. `users` are those of a node that has caught up.
    pub(crate) fn pending(
        &mut self,
        users: &Users,
        requirepass: Option<Sha256>,
        feature_level: u32,
    ) -> Vec<NodeChange<'_>> {
        let mut changes = Vec::new();
        if let Some(own) = requirepass
            && self.settled_requirepass != requirepass
        {
            match users.named(DEFAULT_NAME) {
                None if users.requirepass() != requirepass => {
                    changes.push(NodeChange::Requirepass(own))
                }
                Some(default) if default.takes_any_password() || !default.accepts(requirepass) => {
                    tracing::warn!(
                        "requirepass has no effect: the default user was changed in the log; use CONFIG SET requirepass"
                    );
                    self.settled_requirepass = requirepass;
                }
                _ => self.settled_requirepass = requirepass,
            }
        }
        if let Some(Ok(file)) = &self.file
            && !self.is_file_settled
        {
            let previous = self.digests[1];
            self.is_file_settled = !users.takes_file(file.digest(), previous);
            if let Some(reason) = file.refusal_at(feature_level) {
                if !std::mem::replace(&mut self.is_file_early, true) {
                    tracing::warn!("{reason}; the file waits for that level");
                }
            } else if !self.is_file_settled {
                changes.push(NodeChange::File(file, previous));
            } else if users.files().last() == Some(&file.digest()) {
                tracing::info!("the users of acl-file are in the log");
            } else {
                tracing::warn!(
                    "acl-file has no effect: the cluster has applied a newer one; ACL LOAD goes back to this one"
                );
            }
        }
        self.reset
            .take_if(|(token, _)| users.resets().contains(token));
        changes.extend(
            self.reset
                .map(|(token, password)| NodeChange::Reset { token, password }),
        );
        changes
    }

    /// Says that this node's files have no effect, because it belongs to a later shard.
    pub(crate) fn pass_over(&mut self, users: &Users) {
        if self.reset.take().is_some() {
            tracing::error!(
                "RESET-PASSWORD has no effect on this shard; write it at a node of the first shard"
            );
        }
        let is_unused = self.has_file() && users.files().is_empty();
        if is_unused && !std::mem::replace(&mut self.is_file_ignored, true) {
            tracing::warn!(
                "acl-file has no effect on this shard; give it to the nodes of the first shard"
            );
        }
    }

    pub(crate) fn requested(&self) -> u64 {
        self.requested
    }

    pub(crate) fn has_file(&self) -> bool {
        self.file.is_some()
    }

    /// The file, once it was read for this request.
    pub(crate) fn file_for(&self, request: u64) -> Option<&Result<UsersFile, String>> {
        self.file.as_ref().filter(|_| self.answered >= request)
    }
}
