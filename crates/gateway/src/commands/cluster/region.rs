//! QUORATE REGION: the steps of a switchover, a failover and a rejoin. Each replies with the node's [`RegionReport`].

use std::collections::BTreeSet;
use std::str::FromStr;

use group::Takeover;
use group::entry::roster::is_address;
use group::{ChangeRefusal, RegionRole, StandbyLag};
use kv::facts::ServedEarly;
use raft::{EntryId, NodeId};

use crate::commands::prelude::*;
use crate::commands::reply::Fields;
use crate::node::GroupRequest;
use crate::region_step::{RegionStep, Rejoin};
use crate::report::written;
use crate::{record, values};

pub(super) const REGION: CommandSpec = subcommand(761, "quorate", "region", -3)
    .in_group(Group::Cluster, "7.0.0")
    .flags(&[ADMIN, NOSCRIPT, STALE, NO_MULTI, ALLOW_BUSY])
    .level(levels::REGIONS)
    .docs(
        "Takes one step of \"quorate switchover\", \"quorate failover\" or \"quorate rejoin\".",
        "O(N), N being the number of nodes",
        "<STATE | SWITCHOVER region | MEET id peer-address [id peer-address ...] | SEAL era | FORK era term index | REJOIN id token [id peer-address ...]>",
    )
    .shards(kv::ShardRule::Local)
    .like(Equivalent::ChangeNode)
    .facts(&audited_by(super::quorate::kind_of_step).served(ServedEarly::AfterFailover))
    .session(&deferred(begin));

record! {
    /// A node's region, and all that a failover must know of its log.
    #[derive(Default)]
    pub struct RegionReport;
    pub(crate) fn of(group: &group::Group, own: NodeId);
    /// The node's region by its log, and by its settings.
    "name" pub name: String = group.region(own).into();
    "configured" pub configured: String = group.configured_region().into();
    /// The region of the voters, unless they are in none or in two.
    "active" pub active: Option<String> = group.active_region().map(Into::into);
    "role" pub role: RegionRole = group.region_role();
    "node" pub node: u64 = own.0;
    "start" pub incarnation: u64 = group.config().incarnation;
    /// The members of its region that can take over.
    "nodes" pub nodes: BTreeSet<u64> = numbers(group.nodes_of(group.region(own)));
    /// All voters, also the outgoing ones.
    "voters" pub voters: BTreeSet<u64> = numbers(group.raft().conf().all_voters());
    "standbys" pub standbys: BTreeSet<u64> = numbers(group.raft().standbys().iter().copied());
    /// The members without which a failover has gone on.
    "left_behind" pub left_behind: BTreeSet<u64> = numbers(group.members().keys().copied().filter(|it| group.is_left_behind(*it)));
    "leader" pub leader: Option<u64> = group.raft().leader().map(|it| it.0);
    "era" pub era: u64 = group.raft().term().era().into();
    "next_era" pub next_era: u64 = group.next_era().into();
    "last" pub last: EntryId = group.raft().last();
    "last_time_ms" pub last_time_ms: u64 = group.raft().last_time_ms();
    "committed" pub committed: EntryId = group.raft().committed();
    "applied" pub applied: u64 = group.consensus().applied.0;
    "synced" pub is_synced: bool = group.raft().is_synced();
    /// True if it takes or applies no entries for lack of memory, also because its spill disk takes no writes.
    "overfull" pub is_overfull: bool = group.is_standby(own) && !group.conditions_allow(|it| it.takeover != Takeover::LacksMemory);
    /// The index and the time of the last entry before the latest failover.
    "kept" pub kept: Option<(u64, u64)> = group.last_fork().map(|it| (it.index, it.time_ms));
    /// The reason why it can take no part in a failover.
    "obstacle" pub obstacle: Option<String> = group.failover_obstacle().map(|it| it.to_string());
    /// The nodes to which it is connected. Release 0.6.0 lacks this field and all later ones.
    "links" pub links: Option<BTreeSet<u64>> = Some(numbers(group.linked_peers()));
    "last_led" pub last_led: Option<EntryId> = Some(group.last_led());
    /// A leader of the other region that it hears although it has left that era, and the era.
    "old_leader" pub old_leader: Option<(u64, u64)> = group.old_leader().map(|(id, era)| (id.0, era.into()));
    /// Its peer address, unless its log lists it as a member there.
    "new_address" pub new_address: Option<String> = group.new_address().map(Into::into);
    "disk_hangs" pub has_hung_disk: bool = !group.conditions_allow(|it| it.takeover != Takeover::AwaitsDisk);
    /// True for a node of a shard without a direct port.
    "lacks_port" pub lacks_port: bool = group.store().shards().is_sharded() && group.config().direct_addr.is_empty();
    /// On the leader, the standbys to which a switchover would give no vote now.
    "unready" pub unready: BTreeSet<u64> = numbers(group.unready_standbys());
}

impl RegionReport {
    /// Returns true if the node is in the era of a failover, and has no committed entry of it.
    pub fn awaits_commit(&self) -> bool {
        self.role != RegionRole::Superseded && self.era > self.committed_era()
    }

    /// Returns the end of its log, without the forks that no leader has continued, as far as the node tells.
    pub fn last_led(&self) -> EntryId {
        self.last_led.unwrap_or(self.last)
    }

    pub fn committed_era(&self) -> u64 {
        self.committed.term.era().into()
    }
}

record! {
    /// The leader's view of the standbys: see [`StandbyLag`].
    #[derive(Copy)]
    pub struct StandbyReport;
    pub(crate) fn of(lag: StandbyLag);
    "nodes_up" pub nodes_up: u64 = lag.nodes_up;
    "lag_entries" pub lag_entries: u64 = lag.entries;
    "lag_ms" pub lag_ms: u64 = lag.ms;
}

values! {
    EntryId: |it| format!("{}@{}", it.index.0, it.term.0), |text| {
        let (index, term) = text.split_once('@')?;
        Some(EntryId::new(term.parse().ok()?, index.parse().ok()?))
    };
    RegionRole: |it| it.name().to_owned(), |text| RegionRole::ALL.into_iter().find(|it| it.name() == text);
}

impl Node<'_> {
    /// Answers a step that the group has taken or refused.
    pub fn answer_region_step(&mut self, deferred: Deferred, outcome: Result<(), ChangeRefusal>) {
        let mut fields = Fields::default();
        fields.extend(&written(&RegionReport::of(
            self.group,
            self.gateway.config.node,
        )));
        self.gateway.answer(deferred, |out| match outcome {
            Ok(()) => out.bulk(fields.lines.as_bytes()),
            Err(refusal) => out.error(refusal.to_string()),
        });
    }
}

fn begin(node: &mut Node, deferred: Deferred) {
    match parse(&deferred.args()[2..]) {
        Some(step) => node
            .gateway
            .errands
            .requests
            .push(GroupRequest::Region(step, deferred)),
        None => node.gateway.answer(deferred, |out| out.error(SYNTAX)),
    }
}

fn parse(args: &[&[u8]]) -> Option<RegionStep> {
    let (name, rest) = args.split_first()?;
    Some(match (&name.to_ascii_lowercase()[..], rest) {
        (b"state", []) => RegionStep::State,
        (b"switchover", [region]) => RegionStep::Switchover(read(region)?),
        (b"meet", [_, ..]) => RegionStep::Meet(members(rest)?),
        (b"seal", [era]) => RegionStep::Seal(read(era)?),
        (b"fork", [era, term, index]) => {
            RegionStep::Fork(read(era)?, EntryId::new(read(term)?, read(index)?))
        }
        (b"rejoin", [node, token, others @ ..]) => RegionStep::Rejoin(Rejoin {
            node: positive(node)?,
            token: positive(token)?,
            members: members(others)?,
        }),
        _ => return None,
    })
}

/// Reads pairs of an id and a peer address.
fn members(args: &[&[u8]]) -> Option<Vec<(u64, String)>> {
    let member = |pair: &[&[u8]]| {
        let address = read(pair.get(1)?).filter(|it: &String| is_address(it))?;
        Some((positive(pair[0])?, address))
    };
    args.chunks(2).map(member).collect()
}

fn positive(arg: &[u8]) -> Option<u64> {
    read(arg).filter(|it| *it > 0)
}

fn read<T: FromStr>(arg: &[u8]) -> Option<T> {
    str::from_utf8(arg).ok()?.parse().ok()
}

fn numbers(ids: impl IntoIterator<Item = NodeId>) -> BTreeSet<u64> {
    ids.into_iter().map(|it| it.0).collect()
}
