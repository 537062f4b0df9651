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
        /// The `Gateway::acl_file_request` that this answers, or 0.
        request: u64,
    },
    /// The contents of `acl-file` from which the node's next edit counts. It must come before the first `File`.
    Baseline(UsersFile),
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

/// The names of the users that a change concerns, and its arguments.
type FileChange = (Vec<Vec<u8>>, Vec<Vec<u8>>);

/// The state of a node's files. Each change is offered to the log until the applied users show it.
#[derive(Debug, Default)]
pub(crate) struct Sources {
    /// The last contents of `acl-file`; `None` without that setting.
    file: Option<Result<UsersFile, String>>,
    /// The digest of the last good contents, and true if they have replaced others while the node ran.
    newest: Option<(Sha256, bool)>,
    /// The last contents that were settled. Only the differences from them are sent.
    baseline: Option<UsersFile>,
    /// The shell has not stored the baseline yet.
    is_baseline_new: bool,
    /// The contents on their way into the log, with the flag of `newest`. Later contents wait for them.
    offered: Option<(UsersFile, bool)>,
    /// The log has taken the last contents, or has passed over them.
    is_file_settled: bool,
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
            Ok(file) if self.newest.map(|it| it.0) != Some(file.digest()) => {
                self.newest = Some((file.digest(), self.newest.is_some()));
                self.is_file_settled = false;
            }
            Ok(_) => {}
            Err(error) => tracing::error!("{error}; no user was changed"),
        }
        self.file = Some(file);
        self.answered = self.answered.max(request);
    }

    pub(crate) fn note_baseline(&mut self, file: UsersFile) {
        self.baseline = Some(file);
    }

    /// Returns the baseline once after each change, for the shell to store.
    pub(crate) fn take_baseline(&mut self) -> Option<UsersFile> {
        std::mem::take(&mut self.is_baseline_new).then(|| self.baseline.clone())?
    }

    pub(crate) fn is_offering_file(&self) -> bool {
        self.offered.is_some()
    }

    /// Settles the offered contents if the log has them, and then turns to the last contents.
    pub(crate) fn review_file(&mut self, users: &Users) {
        let baseline = self.baseline.as_ref();
        if let Some((file, _)) = (self.offered).take_if(|it| users.has_seen(baseline, &it.0, it.1))
        {
            tracing::info!("the users of acl-file are in the log");
            self.settle(file);
        }
        if self.offered.is_none() && !self.is_file_settled {
            self.judge_file(users);
        }
    }

    /// Returns the names of the affected users and the change, if the log lacks an edit of `acl-file`.
    pub(crate) fn pending_file(&mut self, users: &Users) -> Option<FileChange> {
        self.review_file(users);
        let (file, _) = self.offered.as_ref()?;
        Some(
            match self.baseline.as_ref().filter(|_| !users.files().is_empty()) {
                Some(baseline) => {
                    let (names, args) = users.file_edit((baseline, file));
                    (names.into_iter().map(Vec::from).collect(), args)
                }
                // A cluster's first file counts as a whole. So does an unknown one after a restore or an upgrade.
                None => (
                    file.names().map(Vec::from).collect(),
                    NodeChange::File(file, None).to_args(),
                ),
            },
        )
    }

    /// Returns true once the log has taken the edits of the last contents, or has passed over them.
    pub(crate) fn is_file_settled(&self) -> bool {
        self.is_file_settled
    }

    /// Offers the last contents, or settles them.
    fn judge_file(&mut self, users: &Users) {
        let (Some(Ok(file)), Some((digest, was_watched))) = (&self.file, self.newest) else {
            return;
        };
        let baseline = self.baseline.as_ref();
        let is_unedited = baseline.is_some_and(|it| it.digest() == digest);
        if users.has_seen(baseline, file, was_watched) {
            if !is_unedited && users.files().last() != Some(&digest) {
                tracing::warn!(
                    "acl-file has no effect: the cluster has applied a newer one; ACL LOAD FORCE goes back to this one"
                );
            }
        } else if is_unedited && !users.files().is_empty() {
            tracing::warn!(
                "acl-file differs from the files that the cluster has applied, so only later edits of it take effect; \
                 ACL LOAD FORCE applies all of it"
            );
        } else {
            self.offered = Some((file.clone(), was_watched));
            return;
        }
        self.settle(file.clone());
    }

    fn settle(&mut self, file: UsersFile) {
        let digest = Some(file.digest());
        self.is_file_settled = self.newest.map(|it| it.0) == digest;
        self.is_baseline_new |= self.baseline.as_ref().map(UsersFile::digest) != digest;
        self.baseline = Some(file);
    }

    pub(crate) fn note_reset(&mut self, token: &[u8], password: &[u8]) {
        self.reset = Some((Sha256::of(token), Sha256::of(password)));
    }

    /// Asks the shell to read `acl-file` again. Returns the number of the request.
    pub(crate) fn request_file(&mut self) -> u64 {
        self.requested += 1;
        self.requested
    }

    /// The other changes that the log still lacks. `users` are those of a node that has caught up.
    pub(crate) fn pending(
        &mut self,
        users: &Users,
        requirepass: Option<Sha256>,
    ) -> Vec<(&'static str, NodeChange<'static>)> {
        let mut changes = Vec::new();
        if let Some(own) = requirepass
            && self.settled_requirepass != requirepass
        {
            match users.named(DEFAULT_NAME) {
                None if users.requirepass() != requirepass => {
                    changes.push(("requirepass", NodeChange::Requirepass(own)))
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
        self.reset
            .take_if(|(token, _)| users.resets().contains(token));
        changes
            .extend(self.reset.map(|(token, password)| {
                ("reset-password", NodeChange::Reset { token, password })
            }));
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
