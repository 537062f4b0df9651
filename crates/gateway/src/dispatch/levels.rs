//! The feature level that a request needs. [`group::entry::features`] has the rule.
//!
//! This node accepts a request only at a level that it has applied. The entry that raised the level
//! is then committed, so it precedes the request in the log of every later leader.

use group::entry::features::{self, MemberLevel};
use kv::facts::ServedEarly;
use kv::{CommandSpec, error_text};

use crate::node::Node;

impl Node<'_> {
    /// Returns true if a request needs a higher level than this node has applied.
    #[inline]
    pub(super) fn lacks_level(&self, spec: &CommandSpec, args: &[&[u8]]) -> bool {
        let level = self.group.machine().feature_level();
        // A cluster at the newest level serves every request.
        level < kv::FEATURE_LEVEL
            && spec.level_of(args) > level.max(1)
            && !self.is_step_after_failover(spec)
    }

    /// A failover proves the level of regions. It may have left this node behind before that has applied anything.
    #[cold]
    fn is_step_after_failover(&self, spec: &CommandSpec) -> bool {
        spec.facts.served_early == ServedEarly::AfterFailover && self.group.raft().term().era() > 0
    }

    /// Returns the refusal of such a request. It says what the cluster waits for.
    pub(super) fn level_error(&self, spec: &CommandSpec, args: &[&[u8]]) -> String {
        let members = self.group.members().iter();
        let members = members.map(|(&id, member)| MemberLevel {
            id,
            version: &member.version,
            known: member.connected.then_some(member.feature_level),
        });
        let max = self.gateway.settings.feature_level_max;
        let reason = match self.gateway.settings.holds_feature_level {
            true => "run `quorate finish-upgrade` when all nodes run this release".to_owned(),
            false => features::waits_for(spec.level_of(args), max, members),
        };
        let text = error_text::feature_level(spec, args, self.group.machine().feature_level());
        format!("{text}: {reason}")
    }
}
