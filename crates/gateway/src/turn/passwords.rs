//! Puts a token in the place of `masterauth`, and tells the members [the password](crate::source_password).

use group::{Notice, SourcePassword};
use kv::following::is_login;

use crate::node::{Gateway, Node};
use crate::settings::QUORATE_SET;
use crate::source_password::TOKEN_PREFIX;
use crate::users::shards::owns_common_state;

const NAME: &str = "masterauth";

const REPEAT_INTERVAL_US: u64 = 1_000_000;

impl Gateway {
    /// Takes a password from this node's client, or from a member.
    pub fn hold_password(&mut self, password: SourcePassword) {
        self.source_passwords.hold(password);
    }

    /// Returns the password for the stored value of `masterauth`, if this node knows it.
    pub fn password_for(&self, value: Vec<u8>) -> Option<Vec<u8>> {
        self.source_passwords.password_for(value)
    }

    fn with_token(&mut self, password: &[u8]) -> SourcePassword {
        (self.source_passwords).with_token(password, &self.config, self.started.wall_ms)
    }
}

impl Node<'_> {
    /// Returns the arguments of a QUORATE SET with tokens in the place of its passwords, and the password that counts.
    /// Call [`Node::share_password`] once the request is allowed.
    pub(crate) fn without_password(
        &mut self,
        args: &[&[u8]],
    ) -> Option<(Vec<Vec<u8>>, Option<SourcePassword>)> {
        if !self.holds_passwords() || !is_login(args.get(2..)?) {
            return None;
        }
        let (mut words, mut last) = (Vec::from_iter(args.iter().map(|it| it.to_vec())), None);
        for [name, value] in words[2..].as_chunks_mut().0 {
            if name.eq_ignore_ascii_case(NAME.as_bytes()) && !value.is_empty() {
                let hidden = last.insert(self.gateway.with_token(value));
                value.clone_from(&hidden.token);
            }
        }
        Some((words, last))
    }

    /// Holds a password, and tells it to the other members.
    pub(crate) fn share_password(&mut self, password: SourcePassword) {
        for (&id, member) in self.group.members() {
            if id != self.gateway.config.node && member.connected {
                let notice = Notice::SourcePassword(password.clone());
                self.gateway.send_to_peer(id, notice.into());
            }
        }
        self.gateway.hold_password(password);
    }

    /// Repeats the password in force. The leader also replaces one that an earlier feature level has stored.
    pub(crate) fn tick_source_password(&mut self, may_write: bool) {
        let (now_us, passwords) = (self.gateway.now.mono_us, &mut self.gateway.source_passwords);
        if now_us < passwords.next_repeat_us || !may_write {
            return;
        }
        passwords.next_repeat_us = now_us + REPEAT_INTERVAL_US;
        let stored = self.group.store().source_login(NAME);
        let Some(token) = stored.filter(|_| self.holds_passwords()) else {
            return;
        };
        let raft = self.group.raft();
        if token.starts_with(TOKEN_PREFIX.as_bytes()) {
            if let Some(password) = self.gateway.password_for(token.clone()) {
                self.share_password(SourcePassword { token, password });
            }
        } else if raft.is_leader()
            && raft.has_applied_current_term()
            && owns_common_state(self.group)
        {
            let hidden = self.gateway.with_token(&token);
            // The empty name marks a write of the node itself.
            let args: [&[u8]; 4] = [b"", b"SET", NAME.as_bytes(), &hidden.token];
            self.gateway.outbox.push_own(QUORATE_SET, args.into_iter());
            self.share_password(hidden);
        }
    }

    fn holds_passwords(&self) -> bool {
        self.group.machine().feature_level() >= levels::HELD_PASSWORDS
    }
}
