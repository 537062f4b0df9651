//! The failover of a cluster with shards. Each shard forks its own log, which closes it. Then all are enrolled anew.

use std::collections::{BTreeMap, BTreeSet};

use management::config::Address;
use replica::internal::Failover;
use serde_json::json;
use shards::ShardId;

use super::{Arguments, json_of, take_over, text_of};
use crate::admin::Admin;
use crate::console::{Console, Waiting};
use crate::outcome::{Failure, Outcome};
use crate::regions::leader_of;
use crate::sharding::{Leader, ask_view, reopen};

const WARNING: &str = "each shard keeps another moment, so a write across shards can be torn, and a lent key can \
    return to the value that it had before its loan";

#[derive(Default)]
pub(super) struct Shards {
    /// The seeds of each shard. No shard knows the standbys of another.
    seeds: BTreeMap<u32, Vec<Address>>,
    /// The shards that any seed lists, unless the first shard has removed them.
    listed: BTreeSet<u32>,
}

/// Returns `None` unless a seed belongs to a shard.
pub(super) fn find(seeds: &[Address], console: &dyn Console) -> Option<Shards> {
    let (mut shards, mut removed) = (Shards::default(), Vec::new());
    for seed in seeds {
        if let Some(view) = ask_view(seed, console).ok().filter(|it| it.own != 0) {
            shards.seeds.entry(view.own).or_default().push(seed.clone());
            shards.listed.extend(view.numbers());
            removed.extend(
                view.removed_numbers()
                    .filter(|_| view.own == ShardId::FIRST.0),
            );
        }
    }
    shards.listed.retain(|it| !removed.contains(it));
    (!shards.seeds.is_empty()).then_some(shards)
}

impl Shards {
    pub(super) fn fail_over(
        &self,
        arguments: &Arguments,
        console: &dyn Console,
    ) -> Result<Outcome, Failure> {
        if !arguments.dry_run && !arguments.accept_loss {
            return Err(Failure::usage(format!(
                "with shards, {WARNING}: add --accept-loss; nothing was changed"
            )));
        }
        let mut outcomes = self.each(|seeds| take_over(arguments, seeds, console, true))?;
        if arguments.dry_run {
            self.must_be_whole()?;
        } else {
            outcomes = self.fork(arguments, console)?;
            self.open(arguments, console, &outcomes).map_err(|reason| {
                Failure::running(format!("shards have failed over, but are still closed: {reason}; then repeat this command"))
            })?;
        }
        let (mut lines, mut list) = (Vec::new(), Vec::new());
        for (number, failover) in outcomes {
            lines.push(format!("Shard {number}: {}", text_of(arguments, failover)));
            let mut json = json_of(arguments, failover);
            json["shard"] = number.into();
            list.push(json);
        }
        lines.push(format!("In a failover, {WARNING}."));
        let is_changed = list.iter().any(|it| it["changed"] == true);
        let json = json!({"region": arguments.region, "changed": is_changed, "shards": list});
        Ok(Outcome::new(lines.join("\n"), json))
    }

    /// Fails over the shards without a leader. The others stay where they are.
    fn fork(
        &self,
        arguments: &Arguments,
        console: &dyn Console,
    ) -> Result<BTreeMap<u32, Failover>, Failure> {
        let outcomes = self.each(|seeds| {
            take_over(arguments, seeds, console, false).or_else(|failure| {
                let led = take_over(arguments, seeds, console, true)
                    .ok()
                    .filter(|it| it.old_leader.is_some());
                led.map(|it| Failover { kept: None, ..it }).ok_or(failure)
            })
        });
        match outcomes {
            Ok(all) if all.values().all(|it| it.old_leader.is_some()) => Err(Failure::running(
                "each shard still has its leader: use `quorate switchover`, or stop the other region first; nothing was changed",
            )),
            Ok(all) => Ok(all),
            Err(failure) => Err(Failure::running(format!(
                "{}; shards with lower numbers may have failed over, and stay closed until this command succeeds",
                failure
            ))),
        }
    }

    fn each(
        &self,
        work: impl Fn(&[Address]) -> Result<Failover, Failure>,
    ) -> Result<BTreeMap<u32, Failover>, Failure> {
        let mut outcomes = BTreeMap::new();
        for (number, seeds) in &self.seeds {
            let in_shard = |it: Failure| Failure::running(format!("in shard {number}, {}", it));
            outcomes.insert(*number, work(seeds).map_err(in_shard)?);
        }
        Ok(outcomes)
    }

    fn must_be_whole(&self) -> Result<(), Failure> {
        match self.listed.iter().find(|it| !self.seeds.contains_key(it)) {
            Some(number) => Err(Failure::running(format!(
                "--cluster names no running node of shard {number}, so add one, or replace that shard with `quorate add-shard --replace`"
            ))),
            None => Ok(()),
        }
    }

    fn open(
        &self,
        arguments: &Arguments,
        console: &dyn Console,
        outcomes: &BTreeMap<u32, Failover>,
    ) -> Result<(), Failure> {
        self.must_be_whole()?;
        let (mut leaders, mut waiting) =
            (BTreeMap::new(), Waiting::new(console, arguments.timeout));
        for ((number, seeds), failover) in self.seeds.iter().zip(outcomes.values()) {
            let mut admin = Admin::new(seeds.clone(), console);
            let mut node = leader_of(&mut admin)?;
            while failover
                .kept
                .zip(node.region())
                .is_some_and(|((index, _), it)| it.applied <= index)
            {
                let obstacle = format!("shard {number} still applies its log");
                if !waiting.pause(&obstacle) {
                    return Err(Failure::running(obstacle));
                }
                node = leader_of(&mut admin)?;
            }
            let peer_address = node
                .members
                .remove(&node.id)
                .map(|it| it.peer_addr)
                .unwrap_or_default();
            leaders.insert(
                *number,
                Leader {
                    address: admin.seed().clone(),
                    peer_address,
                },
            );
        }
        reopen(&leaders, console, &mut waiting)
    }
}
