//! Keeps a command on the ordinary port of a sharded cluster from answering for one shard.

use std::ops::ControlFlow::{self, Break, Continue};

use kv::{CommandFlags, CommandSpec, ShardRule as Rule};

use crate::client::ClientId;
use crate::commands::is_only_shard;
use crate::node::Node;

impl Node<'_> {
    /// Breaks with the refusal of a request, or with `None` if it runs on this node although it has a rule.
    pub(super) fn judge_for_cluster(
        &mut self,
        client: ClientId,
        spec: &CommandSpec,
    ) -> ControlFlow<Option<String>> {
        let name = || spec.full_name().replace('|', " ").to_uppercase();
        let rule = spec.shard_rule;
        match rule {
            // Only this node knows a script that merely reads.
            Rule::EachAny
                if spec.flags.contains(CommandFlags::ALLOW_BUSY)
                    && self.gateway.busy_script().is_some() =>
            {
                Break(None)
            }
            _ if rule != Rule::ShardChannels && is_only_shard(self) => Continue(()),
            Rule::Direct => Break(Some(format!(
                "ERR {} covers only one shard, nothing was read; send it to each shard's direct port, \
                 such as {}",
                name(),
                self.gateway.config.direct_addr
            ))),
            _ if rule.needs_all_shards() && self.connection(client).multi().is_some() => {
                Break(Some(format!(
                    "ERR {} concerns all shards, and a transaction runs in one, nothing was done; send the \
                     command alone",
                    name()
                )))
            }
            Rule::ShardChannels => Break(None),
            _ => Continue(()),
        }
    }
}
