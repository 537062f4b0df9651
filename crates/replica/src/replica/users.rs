//! A replica's duties about users: it sends its files to the log, and reports changes.

use bytes::Bytes;
use kv::users::{CHANGE, NodeChange};
use raft::EntryKind;

use crate::COMMANDS;
use crate::users::sources::UserNews;

use super::Replica;

impl Replica {
    /// Takes the contents of a file about users. The first `acl-file` must come before the first client.
    pub fn user_news(&mut self, news: UserNews) {
        let access = &mut self.gateway.access;
        access.next_offer_us = 0;
        match news {
            UserNews::File { file, request } => access.sources.note_file(file, request),
            UserNews::Reset { token, password } => access.sources.note_reset(&token, &password),
            UserNews::Requirepass(password) => {
                self.gateway.settings.requirepass = Some(password.into())
            }
        }
    }

    /// A number that rises with each ACL LOAD. The shell answers a new one with [`UserNews::File`].
    pub fn acl_file_request(&self) -> u64 {
        self.gateway.access.sources.requested()
    }

    pub(super) fn tick_users(&mut self) {
        self.offer_files();
        if !std::mem::take(&mut self.gateway.access.has_changed) {
            return;
        }
        self.report_users();
        // A node writes its commit index only with further entries. After this one, a node that restarts without a
        // quorum applies the change too. Only a leader's proposal is taken, and a new leader appends an entry anyway.
        if let Some(time_ms) = self.group.stamp_ms() {
            let _ = self
                .group
                .raft
                .propose(EntryKind::Noop, Bytes::new(), time_ms);
        }
    }

    /// Sends the changes of this node's files that the log lacks.
    fn offer_files(&mut self) {
        let now_us = self.gateway.now.mono_us;
        let may_send = now_us >= self.gateway.access.next_offer_us
            && self.is_ready()
            && !self.group.consensus.disk_full
            && self.group.machine.feature_level() >= CHANGE.feature_level
            && (self.gateway.access.rounds.has_caught_up() || self.node().awaits_acl_file());
        if !may_send {
            return;
        }
        let (users, requirepass) = (self.group.machine.store.users(), self.gateway.requirepass());
        let changes = self.gateway.access.sources.pending(users, requirepass);
        for args in Vec::from_iter(changes.iter().map(NodeChange::to_args)) {
            self.gateway.send_user_change(&args);
            self.gateway.access.next_offer_us =
                now_us + self.gateway.config.request_timeout_ms * 1000;
        }
    }

    fn report_users(&mut self) {
        let default = self.node().default_user();
        let users = self.group.machine.store.users();
        let setuser = COMMANDS.lookup_full_name(b"acl|setuser");
        let mut present = users
            .iter()
            .chain([&default])
            .filter(|user| user.can_log_in());
        if !present.any(|user| setuser.is_some_and(|spec| user.check(spec, &[]).is_ok())) {
            tracing::warn!(
                "no user may run ACL SETUSER; to get back in, write a password into RESET-PASSWORD in a data directory"
            );
        }
    }
}
