//! Sends the users of this node's files to the log, and reports changes of users.

use kv::users::{Sha256, UsersFile};

use crate::audit::{AuditKind, RULES_MAX, shortened, text};
use crate::commands::COMMANDS;
use crate::common_state::owns_common_state;
use crate::node::{Gateway, Node};
use crate::users::sources::UserNews;

impl Gateway {
    /// Takes the contents of a file about users. The first `acl-file` must come before the first client.
    pub fn user_news(&mut self, news: UserNews) {
        let access = &mut self.access;
        (access.next_offer_us, access.next_setting_us) = (0, 0);
        match news {
            UserNews::File { file, request } => access.sources.note_file(file, request),
            UserNews::Baseline(file) => access.sources.note_baseline(file),
            UserNews::Reset { token, password } => access.sources.note_reset(&token, &password),
            UserNews::Requirepass(password) => {
                let old = self
                    .settings
                    .requirepass
                    .replace(password.into())
                    .as_deref()
                    .map(Sha256::of);
                access.replaced_passwords.extend(old);
            }
        }
    }

    /// Returns the contents of `acl-file` once they are settled, for [`UserNews::Baseline`] at the next start.
    pub fn take_acl_baseline(&mut self) -> Option<UsersFile> {
        self.access.sources.take_baseline()
    }

    /// Returns a number that rises with each ACL LOAD. The shell answers a new one with `UserNews::File`.
    pub fn acl_file_request(&self) -> u64 {
        self.access.sources.requested()
    }
}

impl Node<'_> {
    /// Offers this node's files to the log. Returns true if the users have changed since the last call.
    pub fn tick_users(&mut self) -> bool {
        let store = self.group.store();
        let access = &mut self.gateway.access;
        if access.has_changed && access.sources.is_offering_file() {
            // The change may be this node's own, for which a later edit waits.
            access.next_offer_us = 0;
        }
        if owns_common_state(self.group) {
            self.offer_requirepass();
            self.offer_files();
        } else if !store.shards().is_first() && store.state().common_version() != 0 {
            self.gateway.access.sources.pass_over(store.users());
        }
        let has_changed = std::mem::take(&mut self.gateway.access.has_changed);
        if has_changed {
            self.report_users();
        }
        has_changed
    }

    /// Records this node's `requirepass` in the log, where a new one replaces the password of the default user.
    fn offer_requirepass(&mut self) {
        let now_us = self.gateway.now.mono_us;
        if now_us < self.gateway.access.next_setting_us
            || self.group.machine().feature_level() < levels::PASSWORD_SETTINGS
            || !self.may_offer()
        {
            return;
        }
        let (users, node) = (self.group.store().users(), self.gateway.config.node.0);
        let own = self.gateway.requirepass();
        let Some(change) = users.setting_change(node, own) else {
            return;
        };
        // Only an edit counts, so the log needs the password that the file had before.
        let old = self.gateway.access.replaced_passwords.first().copied();
        let earlier = old
            .filter(|_| old != own)
            .and_then(|_| users.setting_change(node, old));
        if earlier.is_some() || self.offers_new_password() {
            (self.gateway)
                .auditor()
                .record_file(AuditKind::Users, "requirepass", Vec::new());
        }
        for args in earlier.into_iter().chain([change]) {
            self.gateway.send_user_change(&args);
        }
        self.gateway.access.next_setting_us = now_us + self.gateway.timeout_us();
    }

    fn may_offer(&self) -> bool {
        self.is_ready()
            && !self.group.consensus().disk_full
            && (self.gateway.access.rounds.has_caught_up() || self.awaits_acl_file())
    }

    /// Sends the changes of this node's files that the log lacks.
    fn offer_files(&mut self) {
        let now_us = self.gateway.now.mono_us;
        if now_us < self.gateway.access.next_offer_us || !self.may_offer() {
            return;
        }
        let (users, requirepass) = (self.group.store().users(), self.gateway.requirepass());
        let level = self.group.machine().feature_level();
        let (is_new, has_records) = (
            self.offers_new_password(),
            level >= levels::PASSWORD_SETTINGS,
        );
        let access = &mut self.gateway.access;
        let new = requirepass.filter(|_| !has_records);
        let replacement = access
            .replaced_passwords
            .iter()
            .find_map(|old| users.password_change(*old, new?));
        if replacement.is_none() {
            access.replaced_passwords.clear();
        }
        let requirepass = requirepass.filter(|_| replacement.is_none() && !is_new);
        let others = access.sources.pending(users, requirepass).into_iter();
        let mut changes = Vec::from_iter(others.map(|(file, it)| (file, Vec::new(), it.to_args())));
        if let Some((names, args)) = access.sources.pending_file(users) {
            let names = shortened(names.iter().map(|it| text(it)), RULES_MAX);
            // A reset must win over the file's line for the default user.
            let place = changes
                .iter()
                .take_while(|it| it.0 == "requirepass")
                .count();
            changes.insert(place, ("acl-file", names, args));
        }
        changes.extend(replacement.map(|it| ("requirepass", Vec::new(), it)));
        for (file, names, args) in changes {
            self.gateway
                .auditor()
                .record_file(AuditKind::Users, file, names);
            self.gateway.send_user_change(&args);
            self.gateway.access.next_offer_us = now_us + self.gateway.timeout_us();
        }
    }

    /// Returns true while this node's `requirepass` is about to replace the password of the default user.
    pub(crate) fn offers_new_password(&self) -> bool {
        let (users, node) = (self.group.store().users(), self.gateway.config.node.0);
        let own = self.gateway.requirepass();
        own.is_some_and(|it| users.takes_setting(node, it)) && owns_common_state(self.group)
    }

    fn report_users(&mut self) {
        let default = self.default_user();
        let users = self.group.store().users();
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
