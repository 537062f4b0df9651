//! The failover of a cluster with shards. Each shard forks its own log, which closes it. Then all are enrolled anew.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use management::config::Address;
use management::status::NodeInfo;
use replica::Failover;
use serde_json::json;
use shards::{ShardId, ShardView};

use super::{Arguments, json_of, take_over, text_of};
use crate::admin::Admin;
use crate::console::{Console, Waiting};
use crate::outcome::{Failure, Outcome};
use crate::regions::{NODE_TIMEOUT, leader_of, step};
use crate::sharding::{Leader, View, ask_view, reopen};
use crate::survey;

const WARNING: &str = "each shard loses its own last writes, so a write across shards can be torn, unless WAIT has confirmed it";

const STILL_CLOSED: &str = "It is still closed. To finish the failover, run this command with --yes --accept-loss instead of --dry-run.";

/// The time within which the others stop hearing a shard that has died.
const SILENCE_TIME: Duration = Duration::from_millis(2 * ShardView::SILENT_MS_MAX);

/// Below [`levels::TIMELESS_RECONCILING`], a drill fails if the shards' times differ by more. Such shards serve no key
/// after a failover until they have reached the later time.
const CLOCK_GAP_MS_MAX: u64 = 5_000;

#[derive(Default)]
pub(super) struct Shards {
    /// The seeds of each shard. No shard knows the standbys of another.
    seeds: BTreeMap<u32, Vec<Address>>,
    /// The shards that any seed lists, and those among them that any knows to be removed.
    listed: BTreeSet<u32>,
    removed: BTreeSet<u32>,
    /// The client addresses that the seeds know of each shard.
    addresses: BTreeMap<u32, BTreeSet<Address>>,
    /// The shards that a seed calls closed.
    closed: BTreeSet<u32>,
    /// The seeds whose shard is unknown, each with the reason.
    unplaced: Vec<(Address, String)>,
}

/// The result of one step in all shards.
#[derive(Default)]
struct Outcomes {
    done: BTreeMap<u32, Failover>,
    /// The removed shards in which the step has failed, each with the reason. Their keys are elsewhere.
    skipped: BTreeMap<u32, String>,
}

/// Takes the answer of each seed. Returns `None` unless a seed belongs to a shard.
pub(super) fn find(
    answers: &[(&Address, Result<View, Failure>)],
    console: &dyn Console,
) -> Option<Shards> {
    let views = || answers.iter().filter_map(|it| it.1.as_ref().ok());
    if !views().any(View::is_sharded) {
        return None;
    }
    let numbered = Vec::from_iter(views().filter(|it| it.own != 0));
    let mut shards = Shards::default();
    for view in &numbered {
        shards.listed.extend(view.numbers());
        for number in view.numbers() {
            let known = shards.addresses.entry(number).or_default();
            known.extend(view.addresses_of(number).iter().cloned());
        }
        shards.removed.extend(view.removed_numbers());
        shards.closed.extend(view.is_closed().then_some(view.own));
    }
    for (seed, answer) in answers {
        let number = match answer {
            Ok(view) if view.own != 0 => Ok(view.own),
            Ok(view) => missed_number((seed, view), &numbered, console)
                .ok_or_else(|| format!("no shard lists {seed}")),
            Err(failure) => Err(failure.to_string()),
        };
        let seed = (*seed).clone();
        match number {
            Ok(number) => shards.seeds.entry(number).or_default().push(seed),
            Err(reason) => shards.unplaced.push((seed, reason)),
        }
    }
    (!shards.seeds.is_empty()).then_some(shards)
}

/// Returns the shard of a seed whose log has missed its own `add-shard`. It is `None` for a group that holds nothing.
fn missed_number(
    (seed, view): (&Address, &View),
    numbered: &[&View],
    console: &dyn Console,
) -> Option<u32> {
    let node = survey::ask(seed, console, NODE_TIMEOUT).ok()?;
    let addresses = || node.members.values().map(|it| &it.peer_addr);
    let listed = (numbered.iter()).find_map(|it| addresses().find_map(|at| it.number_at(at)));
    if !view.is_sharded() {
        let first = ShardId::FIRST.0;
        return (numbered.is_empty() || listed == Some(first)).then_some(first);
    }
    // An interrupted failover has made the first shard forget all addresses.
    let awaited = numbered.iter().flat_map(|it| it.awaited_numbers());
    let awaited = awaited.filter(|number| numbered.iter().all(|it| it.own != *number));
    listed.or(match Vec::from_iter(BTreeSet::from_iter(awaited))[..] {
        [only] if node.region().is_some_and(|it| it.era > 0) => Some(only),
        _ => None,
    })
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
        self.must_hear_no_lost_shard(console)?;
        if arguments.dry_run {
            self.must_be_whole(arguments.region, console)?;
            self.must_agree_on_time(console)?;
        } else {
            outcomes = self.fork(arguments, console)?;
            self.open(arguments, console, &outcomes.done).map_err(|reason| {
                Failure::running(format!("shards have failed over, but are still closed: {reason}; then repeat this command"))
            })?;
        }
        let left_out = self.warn_of_left_out(&outcomes, console);
        let (mut lines, mut list) = (Vec::new(), Vec::new());
        let is_partial = outcomes.done.values().any(|it| it.old_leader.is_none());
        for (number, failover) in outcomes.done {
            let text = text_of(arguments, failover, is_partial);
            lines.push(format!("Shard {number}: {text}"));
            let has_failed_over = failover.was_active && failover.kept.is_some();
            if arguments.dry_run && has_failed_over && self.closed.contains(&number) {
                lines.push(STILL_CLOSED.to_owned());
            }
            let mut json = json_of(arguments, failover);
            json["shard"] = number.into();
            list.push(json);
        }
        lines.push(format!("In a failover, {WARNING}."));
        let is_changed = list.iter().any(|it| it["changed"] == true);
        let json = json!({
            "region": arguments.region,
            "changed": is_changed,
            "shards": list,
            "left_out": left_out,
        });
        Ok(Outcome::new(lines.join("\n"), json))
    }

    /// Warns of the seeds that may belong to a removed shard, and that the failover cannot retire. Returns them.
    ///
    /// They must not hold the other shards up, because the operator stops a removed shard's nodes.
    fn warn_of_left_out(&self, outcomes: &Outcomes, console: &dyn Console) -> Vec<String> {
        const REMEDY: &str = "stop it, or repeat this command when it is ready";
        let mut left_out = Vec::new();
        for (number, reason) in &outcomes.skipped {
            console.say(&format!(
                "quorate: warning: the removed shard {number} takes no part, so it may not retire: {reason}; {REMEDY}"
            ));
            left_out.extend(self.seeds[number].iter().map(Address::to_string));
        }
        if self.removed.iter().any(|it| !self.seeds.contains_key(it)) {
            for (seed, reason) in &self.unplaced {
                console.say(&format!(
                    "quorate: warning: {reason}; if that node belongs to a removed shard, it may not retire: {REMEDY}"
                ));
                left_out.push(seed.to_string());
            }
        }
        left_out
    }

    /// Refuses if a shard's standbys hear no leader, but another shard does. It then serves, and has only lost their link.
    fn must_hear_no_lost_shard(&self, console: &dyn Console) -> Result<(), Failure> {
        let mut waiting = Waiting::new(console, SILENCE_TIME);
        while let Some((witness, number)) = self.heard_lost_shard(console) {
            if !waiting.pause(&format!("waiting for the silence of shard {number}")) {
                return Err(Failure::running(format!(
                    "shard {number} still has a leader, which shard {witness} hears and its own standbys do not: mend \
                     their link, or stop that shard's voters first; nothing was changed"
                )));
            }
        }
        Ok(())
    }

    /// Returns a shard whose seeds have a leader, and a shard that it hears although that one's seeds have none.
    fn heard_lost_shard(&self, console: &dyn Console) -> Option<(u32, u32)> {
        let is_led = |it: &&Address| {
            step(it, console, "STATE")
                .is_ok_and(|it| it.leader.is_some() || it.old_leader.is_some())
        };
        let led =
            (self.seeds.iter()).filter_map(|(number, it)| Some((*number, it.iter().find(is_led)?)));
        let led = BTreeMap::from_iter(led);
        let lost = Vec::from_iter(self.seeds.keys().filter(|it| !led.contains_key(it)));
        let mut witnesses = led.iter().filter(|_| !lost.is_empty());
        witnesses.find_map(|(witness, seed)| {
            // A standby gets no reports of other shards.
            let view = ask_view(seed, console).ok()?;
            let view = ask_view(view.own_leader()?, console).ok()?;
            Some((*witness, **lost.iter().find(|it| view.hears(***it))?))
        })
    }

    /// Fails over the shards without a leader. The others stay where they are.
    fn fork(&self, arguments: &Arguments, console: &dyn Console) -> Result<Outcomes, Failure> {
        let outcomes = self.each(|seeds| {
            take_over(arguments, seeds, console, false).or_else(|failure| {
                let led = take_over(arguments, seeds, console, true)
                    .ok()
                    .filter(|it| it.old_leader.is_some());
                led.map(|it| Failover { kept: None, ..it }).ok_or(failure)
            })
        });
        match outcomes {
            Ok(all) if all.done.values().all(|it| it.old_leader.is_some()) => {
                Err(Failure::running(
                    "each shard still has its leader: use `quorate switchover`, or stop the other region first; nothing was changed",
                ))
            }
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
    ) -> Result<Outcomes, Failure> {
        let mut outcomes = Outcomes::default();
        for (number, seeds) in &self.seeds {
            let in_shard = |it: Failure| Failure::running(format!("in shard {number}, {}", it));
            match work(seeds) {
                Err(failure) if self.removed.contains(number) => {
                    outcomes.skipped.insert(*number, failure.to_string());
                }
                outcome => _ = outcomes.done.insert(*number, outcome.map_err(in_shard)?),
            }
        }
        Ok(outcomes)
    }

    fn must_be_whole(&self, region: &str, console: &dyn Console) -> Result<(), Failure> {
        let mut members = self.listed.difference(&self.removed);
        let Some(number) = members.find(|it| !self.seeds.contains_key(it)) else {
            return Ok(());
        };
        let unnamed = format!("--cluster names no running node of shard {number}");
        let Some(leader) = self.leader_of_unnamed(*number, console) else {
            return Err(Failure::running(format!(
                "{unnamed}, so add one, or replace that shard with `quorate add-shard PEER-ADDRESS --replace {number}`"
            )));
        };
        let members = leader.members.iter();
        let mut members = members
            .filter(|(id, _)| leader.region_of(**id) == Some(region))
            .peekable();
        Err(Failure::running(match members.peek().is_some() {
            true => match members.find_map(|it| it.1.address.as_ref()) {
                Some(address) => format!("{unnamed}, so add {address}"),
                None => format!("{unnamed}, so start one in {region}, and add it"),
            },
            false => format!(
                "shard {number} has no standby in {region}, so a failover would lose its keys: add standbys with \
                 `quorate invite HOST=ZONE --region {region}` on a machine of that shard"
            ),
        }))
    }

    fn must_agree_on_time(&self, console: &dyn Console) -> Result<(), Failure> {
        let gap = self.seeds.values().flatten().find_map(|seed| {
            // A standby gets no reports of other shards.
            let view = ask_view(seed, console).ok()?;
            let view = ask_view(view.own_leader()?, console).ok()?;
            (view.clock_gap()).filter(|_| view.has_level_below(levels::TIMELESS_RECONCILING))
        });
        match gap.filter(|it| it.2 > CLOCK_GAP_MS_MAX) {
            Some((ahead, behind, apart_ms)) => Err(Failure::running(format!(
                "the time of shard {ahead} is {} s ahead of shard {behind}, so after a failover their keys would be \
                 unavailable for at least that long: finish the upgrade, which removes that wait",
                apart_ms / 1_000
            ))),
            None => Ok(()),
        }
    }

    /// Returns the leader of a shard without a seed, if that shard still runs.
    fn leader_of_unnamed(&self, number: u32, console: &dyn Console) -> Option<NodeInfo> {
        let addresses = Vec::from_iter(self.addresses.get(&number)?.iter().cloned());
        let rows = survey::survey(&addresses, console).into_iter();
        rows.filter_map(|row| row.node.ok())
            .find(NodeInfo::is_leader)
    }

    fn open(
        &self,
        arguments: &Arguments,
        console: &dyn Console,
        outcomes: &BTreeMap<u32, Failover>,
    ) -> Result<(), Failure> {
        self.must_be_whole(arguments.region, console)?;
        let (mut leaders, mut waiting) =
            (BTreeMap::new(), Waiting::new(console, arguments.timeout));
        for (number, failover) in outcomes {
            let mut admin = Admin::new(self.seeds[number].clone(), console);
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
