//! Refuses requests that need a higher feature level than the cluster has, before anything is
//! written. [`group::entry::features`] has the rule.
//!
//! This node accepts a request only at a level that it has applied. The entry that raised the level
//! is then committed, so it precedes the request in the log of every later leader.
//!
//! A lagging node must not refuse a request that another node has already served. It therefore
//! applies a read index before it refuses.

use group::entry::features::{self, MemberLevel};
use kv::{CommandSpec, error_text};

use crate::client::ClientId;
use crate::node::Node;

use super::{Run, Target};

/// The result of comparing a request's feature level with the cluster's.
pub(super) enum Level {
    /// The cluster serves the request.
    Suffices,
    /// The request must wait for a read index.
    Unknown,
    /// The level is too low. The text is the error reply.
    TooLow(String),
}

impl Node<'_> {
    /// Compares the level that a request needs with the cluster's.
    pub(super) fn check_level(
        &mut self,
        client: ClientId,
        run: &mut Run,
        spec: &CommandSpec,
        args: &[&[u8]],
    ) -> Level {
        let level = self.group.machine().feature_level();
        // A cluster at the newest level serves every request.
        if level >= kv::FEATURE_LEVEL || spec.level_of(args) <= level.max(1) {
            return Level::Suffices;
        }
        let session = self.session(client);
        if run.target != Target::Undecided || session.runs_in_flight > 0 {
            return Level::Unknown;
        }
        if !std::mem::replace(&mut session.level_asked, true) {
            // An empty run of reads ends when this node has applied its read index.
            self.target_reads(run);
            return Level::Unknown;
        }
        session.level_asked = false;
        let members = self
            .group
            .members()
            .iter()
            .map(|(&id, member)| MemberLevel {
                id,
                version: &member.version,
                known: member.connected.then_some(member.feature_level),
            });
        let max = self.gateway.settings.feature_level_max;
        let reason = features::waits_for(spec.level_of(args), max, members);
        let text = error_text::feature_level(spec, args, level);
        Level::TooLow(format!("{text}: {reason}"))
    }
}
