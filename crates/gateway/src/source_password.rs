//! Keeps `masterauth`, the password of the servers that the cluster follows, out of the log.
//!
//! The log reaches backups and the archive. So it gets a token, which says nothing about the password.
//! The nodes hold the password in memory, and repeat it to each other, so that it survives restarts and changes of
//! the leader. It is gone once all nodes have stopped, as a value of CONFIG SET is in Redis.

use std::collections::VecDeque;

use group::{Config, SourcePassword};

/// The start of a token. Below [`levels::HELD_PASSWORDS`], the log has the password itself.
pub(crate) const TOKEN_PREFIX: &str = "\0held:";

/// The most passwords that a node holds: the one in force, and those on their way into the log.
const HELD_MAX: usize = 16;

/// The passwords that a node knows.
#[derive(Debug, Default)]
pub(crate) struct SourcePasswords {
    /// The last one was heard of most recently.
    held: VecDeque<SourcePassword>,
    token_count: u64,
    pub(crate) next_repeat_us: u64,
}

impl SourcePasswords {
    /// Takes a password from this node's client, or from a member.
    pub(crate) fn hold(&mut self, password: SourcePassword) {
        let held = &mut self.held;
        held.retain(|it| it.token != password.token);
        if held.len() == HELD_MAX {
            held.pop_front();
        }
        held.push_back(password);
    }

    /// Returns the password for the stored value of `masterauth`, if this node knows it.
    pub(crate) fn password_for(&self, value: Vec<u8>) -> Option<Vec<u8>> {
        if !value.starts_with(TOKEN_PREFIX.as_bytes()) {
            return Some(value);
        }
        let mut held = self.held.iter();
        held.find(|it| it.token == value)
            .map(|it| it.password.clone())
    }

    /// A request that must wait comes again, and then gets the same token.
    pub(crate) fn with_token(
        &mut self,
        password: &[u8],
        config: &Config,
        start_ms: u64,
    ) -> SourcePassword {
        if let Some(known) = self.held.iter().find(|it| it.password == password) {
            return known.clone();
        }
        self.token_count += 1;
        let (node, incarnation, count) = (config.node, config.incarnation, self.token_count);
        SourcePassword {
            token: format!("{TOKEN_PREFIX}{node}-{incarnation}-{start_ms}-{count}").into(),
            password: password.to_vec(),
        }
    }
}
