//! Keeps `masterauth`, the password of the servers that the cluster follows, out of the log.
//!
//! The log reaches backups and the archive. So it gets a token, which says nothing about the password.
//! The nodes hold the password in memory, and repeat it to each other, so that it survives restarts and changes of
//! the leader. It is gone once all nodes have stopped, as a value of CONFIG SET is in Redis.

use std::collections::VecDeque;

use group::{Notice, SourcePassword};
use kv::following::is_login;

use crate::node::{Gateway, Node};
use crate::settings::QUORATE_SET;
use crate::users::shards::owns_common_state;

const NAME: &str = "masterauth";

/// The start of a token. Below [`levels::HELD_PASSWORDS`], the log has the password itself.
const TOKEN_PREFIX: &str = "\0held:";

/// The most passwords that a node holds: the one in force, and those on their way into the log.
const HELD_MAX: usize = 16;

const REPEAT_INTERVAL_US: u64 = 1_000_000;

/// The passwords that a node knows.
#[derive(Debug, Default)]
pub(crate) struct SourcePasswords {
    /// The last one was heard of most recently.
    held: VecDeque<SourcePassword>,
    token_count: u64,
    next_repeat_us: u64,
}

impl Gateway {
    /// Takes a password from this node's client, or from a member.
    pub fn hold_password(&mut self, password: SourcePassword) {
        let held = &mut self.source_passwords.held;
        held.retain(|it| it.token != password.token);
        if held.len() == HELD_MAX {
            held.pop_front();
        }
        held.push_back(password);
    }

    /// Returns the password for the stored value of `masterauth`, if this node knows it.
    pub fn password_for(&self, value: Vec<u8>) -> Option<Vec<u8>> {
        if !value.starts_with(TOKEN_PREFIX.as_bytes()) {
            return Some(value);
        }
        let mut held = self.source_passwords.held.iter();
        held.find(|it| it.token == value)
            .map(|it| it.password.clone())
    }

    /// A request that must wait comes again, and then gets the same token.
    fn with_token(&mut self, password: &[u8]) -> SourcePassword {
        let passwords = &mut self.source_passwords;
        if let Some(known) = passwords.held.iter().find(|it| it.password == password) {
            return known.clone();
        }
        passwords.token_count += 1;
        let (node, start_ms) = (self.config.node, self.started.wall_ms);
        let (incarnation, count) = (self.config.incarnation, passwords.token_count);
        SourcePassword {
            token: format!("{TOKEN_PREFIX}{node}-{incarnation}-{start_ms}-{count}").into(),
            password: password.to_vec(),
        }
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
