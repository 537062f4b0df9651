//! Keeps `masterauth`, the password of the servers that the cluster follows, out of the log.
//!
//! The log reaches backups and the archive. So it gets a token, which says nothing about the password.
//! The nodes hold the password in memory, and repeat it to each other, so that it survives restarts and changes of
//! the leader. It is gone once all nodes have stopped, as a value of CONFIG SET is in Redis.

use std::collections::VecDeque;

use group::{Config, Group, Notice, Now, PeerMessage, SourcePassword};
use kv::following::is_login;
use raft::NodeId;

use super::QUORATE_SET;
use crate::common_state::owns_common_state;
use crate::outbox::Outbox;

const NAME: &str = "masterauth";

const REPEAT_INTERVAL_US: u64 = 1_000_000;

/// The start of a token. Below [`levels::HELD_PASSWORDS`], the log has the password itself.
const TOKEN_PREFIX: &str = "\0held:";

/// The most passwords that a node holds: the one in force, and those on their way into the log.
const HELD_MAX: usize = 16;

/// The passwords that a node knows.
#[derive(Debug)]
pub struct SourcePasswords {
    /// The last one was heard of most recently.
    held: VecDeque<SourcePassword>,
    /// The start of the tokens of this process.
    own_prefix: String,
    token_count: u64,
    next_repeat_us: u64,
}

impl SourcePasswords {
    pub(super) fn new(config: &Config, started: Now) -> Self {
        let (node, incarnation, start_ms) = (config.node, config.incarnation, started.wall_ms);
        SourcePasswords {
            held: VecDeque::new(),
            own_prefix: format!("{TOKEN_PREFIX}{node}-{incarnation}-{start_ms}"),
            token_count: 0,
            next_repeat_us: 0,
        }
    }

    /// Takes a password from this node's client, or from a member.
    pub fn hold(&mut self, password: SourcePassword) {
        let held = &mut self.held;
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
        let mut held = self.held.iter();
        held.find(|it| it.token == value)
            .map(|it| it.password.clone())
    }

    /// Returns the arguments of a QUORATE SET with tokens in the place of its passwords, and the password that counts.
    /// Call [`SourcePasswords::share`] once the request is allowed.
    pub(crate) fn hide(
        &mut self,
        group: &Group,
        args: &[&[u8]],
    ) -> Option<(Vec<Vec<u8>>, Option<SourcePassword>)> {
        if !holds_passwords(group) || !is_login(args.get(2..)?) {
            return None;
        }
        let (mut words, mut last) = (Vec::from_iter(args.iter().map(|it| it.to_vec())), None);
        for [name, value] in words[2..].as_chunks_mut().0 {
            if name.eq_ignore_ascii_case(NAME.as_bytes()) && !value.is_empty() {
                let hidden = last.insert(self.with_token(value));
                value.clone_from(&hidden.token);
            }
        }
        Some((words, last))
    }

    /// Holds a password, and tells it to the other members.
    pub(crate) fn share(
        &mut self,
        group: &Group,
        password: SourcePassword,
        messages: &mut Vec<(NodeId, PeerMessage)>,
    ) {
        for (&id, member) in group.members() {
            if id != group.config().node && member.connected {
                messages.push((id, Notice::SourcePassword(password.clone()).into()));
            }
        }
        self.hold(password);
    }

    /// Returns the password in force if it is time to share it again. The leader also replaces one that an earlier
    /// feature level has stored.
    pub(crate) fn tick(
        &mut self,
        group: &Group,
        outbox: &mut Outbox,
        now_us: u64,
    ) -> Option<SourcePassword> {
        if now_us < self.next_repeat_us {
            return None;
        }
        self.next_repeat_us = now_us + REPEAT_INTERVAL_US;
        let token = (group.store().source_login(NAME)).filter(|_| holds_passwords(group))?;
        if token.starts_with(TOKEN_PREFIX.as_bytes()) {
            let password = self.password_for(token.clone())?;
            return Some(SourcePassword { token, password });
        }
        let raft = group.raft();
        if !raft.is_leader() || !raft.has_applied_current_term() || !owns_common_state(group) {
            return None;
        }
        let hidden = self.with_token(&token);
        // The empty name marks a write of the node itself.
        let args: [&[u8]; 4] = [b"", b"SET", NAME.as_bytes(), &hidden.token];
        outbox.push_own(QUORATE_SET, args.into_iter());
        Some(hidden)
    }

    /// A request that must wait comes again, and then gets the same token.
    fn with_token(&mut self, password: &[u8]) -> SourcePassword {
        if let Some(known) = self.held.iter().find(|it| it.password == password) {
            return known.clone();
        }
        self.token_count += 1;
        SourcePassword {
            token: format!("{}-{}", self.own_prefix, self.token_count).into(),
            password: password.to_vec(),
        }
    }
}

fn holds_passwords(group: &Group) -> bool {
    group.machine().feature_level() >= levels::HELD_PASSWORDS
}
