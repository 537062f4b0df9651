//! Decides whether this shard serves an operation, and words the reply if it does not.
//!
//! Only the replicated state decides, so all replicas refuse the same writes.

use shards::{Route, ShardId, Standing};

use super::Store;
use crate::commands::changes_common_state;
use crate::runtime::CommandSpec;
use crate::runtime::routing::{Need, need};

/// Marks the watched version of an absent key. No log position reaches this bit.
const ABSENT: u64 = 1 << 62;

/// The reply to a change of the common state that was sent before the first `add-shard`. Its node would not
/// wait for the other shards.
const SHARDED_MEANWHILE: &str =
    "TRYAGAIN the cluster has just got its second shard, nothing was changed; repeat the command";

impl Store {
    /// Returns the reply to a command that this shard does not serve. An unsharded cluster serves all.
    #[inline]
    pub fn route_error(&self, spec: &CommandSpec, database: u8, args: &[&[u8]]) -> Option<String> {
        match self.shards().is_sharded() {
            false => None,
            true => self.sharded_error(spec, database, args),
        }
    }

    /// Returns the reply to an operation whose data this shard does not serve.
    pub fn need_error(&self, need: Need) -> Option<String> {
        let shards = self.shards();
        match (need, shards.standing()) {
            (Need::Nothing, _) | (_, Standing::Unsharded) => None,
            (Need::Slot(slot), _) => match shards.route(slot) {
                Route::Here => None,
                Route::Arriving(owner) | Route::Elsewhere(owner) => Some(self.moved(slot, owner)),
                Route::Nowhere => Some(self.down_error()),
            },
            (Need::FirstShard, Standing::Open | Standing::Retired) if !shards.is_first() => {
                Some(self.first_shard_error())
            }
            (_, Standing::Open) => None,
            (_, Standing::Closed | Standing::Retired) => Some(self.down_error()),
        }
    }

    /// Returns the reply to a shard that is asked for databases 1 to 15, but is not the first.
    pub fn first_shard_error(&self) -> String {
        let first = self.shards().roster().get(ShardId::FIRST);
        let leader = first.and_then(|first| first.contact.direct_leader());
        format!(
            "ERR databases 1 to 15 are on the first shard, nothing was read or written; connect to {}",
            leader.map_or("one of its nodes", |it| it.client_address.as_str())
        )
    }

    /// Returns the reply of a shard that serves no keys, or knows no owner of a slot.
    pub fn down_error(&self) -> String {
        let (reason, advice) = match (self.shards().standing(), self.shards().number()) {
            (Standing::Closed, Some(number)) => (
                "this shard was recovered or restored, and is still closed",
                format!("run \"quorate add-shard --replace {number}\""),
            ),
            (Standing::Closed | Standing::Unsharded, _) => (
                "this node is not part of a sharded cluster yet",
                "run \"quorate add-shard\"".to_owned(),
            ),
            (Standing::Retired, _) => (
                "this shard was removed or replaced",
                "connect to another shard".to_owned(),
            ),
            (Standing::Open, _) => (
                "this shard knows no owner of the slot",
                "try again, or see \"quorate status\"".to_owned(),
            ),
        };
        format!("CLUSTERDOWN {reason}, nothing was read or written; {advice}")
    }

    /// Returns the number that WATCH compares: usually [`Store::version`].
    ///
    /// A key that arrives at a shard gets a new version. An absent key has none, so it takes the shard's
    /// epoch, which rises with each arrival. A watch therefore fails if its slot has left and returned.
    pub fn watched_version(&self, database: u8, key: &[u8]) -> u64 {
        match self.version(database, key) {
            0 if database == 0 && self.shards().is_sharded() => ABSENT | self.shards().epoch(),
            version => version,
        }
    }

    #[inline(never)]
    fn sharded_error(&self, spec: &CommandSpec, database: u8, args: &[&[u8]]) -> Option<String> {
        if self.state.is_paused() {
            // The command was checked when it began.
            return None;
        }
        match need(spec, database, args) {
            Ok(Need::Nothing) if changes_common_state(spec, args) => {
                // A node's own change names no command, and nobody waits for it.
                let sent = self.commands().lookup_request(args);
                sent.map(|_| SHARDED_MEANWHILE.to_owned())
            }
            Ok(need) => self.need_error(need),
            Err(refusal) => Some(refusal.to_string()),
        }
    }

    fn moved(&self, slot: u16, owner: ShardId) -> String {
        let shard = self.shards().roster().get(owner);
        match shard.and_then(|shard| shard.contact.direct_leader()) {
            // Redis writes an IPv6 address without brackets.
            Some(it) => format!("MOVED {slot} {}", it.direct_address.replace(['[', ']'], "")),
            None => format!(
                "CLUSTERDOWN slot {slot} is on shard {owner}, whose direct address is unknown here, \
                 nothing was read or written; see \"quorate status\""
            ),
        }
    }
}
