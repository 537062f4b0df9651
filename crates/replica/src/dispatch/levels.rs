//! Requests that need a higher feature level than the cluster runs at: refused before anything of them
//! is written. The rule is [`crate::features`].
//!
//! A request that is let through needs a level that this node has applied. So the entry that raised it
//! is committed, and stands in the log of every later leader before whatever this node hands over.
//!
//! A node that lags behind may not have applied the entry yet. It must not refuse what another node has
//! served before: it asks the leader how far the log is committed, and refuses when it has applied so far.

use kv::{CommandSpec, error_text};

use crate::config::ClientId;
use crate::features::{self, MemberLevel};
use crate::node::Node;

use super::{Run, Target};

/// The answer to: does the cluster serve this request at its present level?
pub(super) enum Level {
    /// It does.
    Suffices,
    /// The node is finding out, and the request has to wait.
    Unknown,
    /// It does not. The text says why.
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
        let level = self.group.machine.feature_level();
        // A cluster at the newest level serves everything, and is asked nothing more.
        if level >= kv::FEATURE_LEVEL || spec.level_of(args) <= level.max(1) {
            return Level::Suffices;
        }
        let session = self.session(client);
        if run.target != Target::Undecided || session.runs_in_flight > 0 {
            return Level::Unknown;
        }
        if !std::mem::replace(&mut session.level_asked, true) {
            // A run of reads without a read: it ends when this node has applied what was committed.
            self.target_reads(run);
            return Level::Unknown;
        }
        session.level_asked = false;
        let members = self.group.members.iter().map(|(&id, member)| MemberLevel {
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
