//! The duties of the first shard's leader: grants, removals and the balancer's orders.
//!
//! Every leader can work out the same decisions, and does so for its [`Overview`].

use std::collections::BTreeMap;

use crate::balancer::{self, Load, SLOT_WEIGHT};
use crate::message::{Order, Report};
use crate::overview::{Move, Overview, ShardView};
use crate::roster::{ShardId, Status};
use crate::state::{State, Step, Transfer};
use crate::verdict::{self, Verdict};

use super::Turn;
use super::host::Host;
use super::losses::Losses;
use super::peers::Peers;

/// The time after which an order that has shown no effect counts as lost.
const ORDER_US: u64 = 1_000_000;

/// An order whose move the reports do not show as ended yet.
#[derive(Debug)]
struct Given {
    from: ShardId,
    order: Order,
    /// The version of the target's report before the order.
    target_version: u64,
    at_us: u64,
}

#[derive(Debug, Default)]
pub(super) struct First {
    given: Vec<Given>,
    /// The log time of each drained shard, in the first report that has shown it so.
    drained_ms: BTreeMap<ShardId, u64>,
    /// An index at which the cluster had shards.
    sharded_index: Option<u64>,
}

impl First {
    /// Proposes the steps that are due. Returns new orders, each with its source.
    pub(super) fn poll(
        &mut self,
        turn: &mut Turn<'_, impl Host>,
        peers: &Peers,
        losses: &Losses,
    ) -> Vec<(ShardId, Order)> {
        let (state, now_us) = (turn.state, turn.now_us);
        if let Some(Verdict::Grant(step)) = decide(state, peers, losses) {
            turn.propose(&step);
        }
        self.given.retain(|given| {
            let reports = [given.from, given.order.to].map(|shard| peers.report(state, shard));
            let [Some(source), Some(target)] = reports else {
                return false;
            };
            let has_shown = source.declined_weight >= given.order.weight
                || source.last_move > given.order.last_move
                    && source.transfer.is_none()
                    && target.version > given.target_version;
            !has_shown && now_us < given.at_us + ORDER_US
        });
        let Some(reports) = agreeing_reports(state, peers, now_us) else {
            return Vec::new();
        };
        if let Some(step) = self.next_removal(state, &reports, turn.local.figures.time_ms) {
            turn.propose(&step);
        }
        // Standbys that have missed the first `add-shard` would serve all slots after a failover.
        let sharded_index = *self.sharded_index.get_or_insert(turn.host.applied());
        if state.last_move() == 0 && !turn.host.survives_failover(sharded_index) {
            return Vec::new();
        }
        let mut loads = loads(state, &reports);
        for load in &mut loads {
            let mut given = self.given.iter();
            load.is_busy |= given.any(|it| [it.from, it.order.to].contains(&load.shard));
        }
        let orders = balancer::plan(&loads).into_iter().filter_map(|wish| {
            let order = Order {
                to: wish.to,
                last_move: peers.report(state, wish.from)?.last_move,
                weight: wish.weight,
            };
            self.given.push(Given {
                from: wish.from,
                order,
                target_version: peers.report(state, wish.to)?.version,
                at_us: now_us,
            });
            Some((wish.from, order))
        });
        orders.collect()
    }

    /// Returns the next stage of a leaving shard. It is removed once nothing can be sent to it any more.
    ///
    /// The removal also waits until this log's time has reached one at which the shard was empty. Logs that are cut
    /// at an earlier time still need its slots, and the keys that were returning to it.
    fn next_removal(
        &mut self,
        state: &State,
        reports: &[(ShardId, &Report)],
        time_ms: u64,
    ) -> Option<Step> {
        let drained_ms = &mut self.drained_ms;
        drained_ms.retain(|shard, _| state.roster().status(*shard) == Some(Status::Drained));
        reports.iter().find_map(|(shard, report)| {
            let listed = state.roster().get(*shard)?;
            let is_empty =
                report.slots.is_empty() && report.transfer.is_none() && !report.has_notices;
            let is_addressed = || reports.iter().any(|(_, it)| it.posted_to == Some(*shard));
            let status = match listed.status {
                Status::Leaving if is_empty && state.map().slots_of(*shard).is_empty() => {
                    Status::Drained
                }
                Status::Drained if is_empty && !is_addressed() => {
                    let empty_ms = *drained_ms.entry(*shard).or_insert(report.figures.time_ms);
                    // A shard with a wrong clock gets no slots, and may leave at once.
                    (report.last_move == 0 || time_ms >= empty_ms).then_some(Status::Removed)?
                }
                _ => return None,
            };
            Some(Step::restage(*shard, listed, status))
        })
    }
}

fn decide(state: &State, peers: &Peers, losses: &Losses) -> Option<Verdict> {
    verdict::decide(
        state,
        |it| peers.report(state, it),
        |it| losses.of(state, it),
    )
}

/// Returns the reports of all shards, if all are recent and show this settled roster.
///
/// A shard therefore gets slots only once all others know it, so no replaced shard can overlook it.
fn agreeing_reports<'a>(
    state: &State,
    peers: &'a Peers,
    now_us: u64,
) -> Option<Vec<(ShardId, &'a Report)>> {
    let reports = state.roster().shards().map(|(number, shard)| {
        let heard = peers.get(state, number).filter(|it| it.is_recent(now_us))?;
        let agrees = heard.report.roster_hash == state.roster_hash();
        (agrees && shard.status != Status::Pending).then_some((number, &heard.report))
    });
    reports.collect()
}

fn loads(state: &State, reports: &[(ShardId, &Report)]) -> Vec<Load> {
    let common_version = reports.first().map(|(_, it)| it.figures.common_version);
    let targets = reports
        .iter()
        .filter_map(|(_, it)| Some(it.transfer?.partner()));
    let partners: Vec<ShardId> = targets.collect();
    let load = |(shard, report): &(ShardId, &Report)| {
        let (figures, slot_count) = (report.figures, u64::from(report.slots.count()));
        Load {
            shard: *shard,
            weight: figures.bytes.saturating_add(slot_count * SLOT_WEIGHT),
            bytes: figures.bytes,
            room_bytes: figures.room_bytes,
            has_slots: slot_count > 0,
            is_leaving: state.roster().status(*shard) != Some(Status::Active),
            is_busy: report.transfer.is_some() || partners.contains(shard),
            can_take: figures.room_bytes > 0 && Some(figures.common_version) == common_version,
            declined_weight: report.declined_weight,
        }
    };
    reports.iter().map(load).collect()
}

pub(super) fn overview(state: &State, peers: &Peers, losses: &Losses, now_us: u64) -> Overview {
    let mut overview = Overview::default();
    // A leaving shard declines an order only if even the roomiest shard lacks the room for a slot.
    let is_removal_stuck = state.roster().shards().any(|(number, shard)| {
        let report = peers.report(state, number);
        shard.status == Status::Leaving && report.is_some_and(|it| it.declined_weight > 0)
    });
    for (number, shard) in state.roster().shards() {
        let Some(heard) = peers.last(state, number) else {
            continue;
        };
        let figures = heard.report.figures;
        let age_ms = now_us.saturating_sub(heard.at_us) / 1_000;
        overview.shards.push(ShardView {
            number,
            silent_ms: match heard.is_outdated() {
                true => age_ms.max(ShardView::SILENT_MS_MAX + 1),
                false => age_ms,
            },
            key_count: figures.key_count,
            bytes: figures.bytes,
            has_room: figures.room_bytes > 0
                && !(is_removal_stuck && shard.status == Status::Active),
            level: figures.level,
            common_version: figures.common_version,
            clock_off_ms: heard.clock_off_ms,
        });
        if let Some(Transfer::Outgoing(outgoing)) = heard.report.transfer {
            overview.moves.push(Move {
                from: number,
                to: outgoing.to,
                range: outgoing.range,
                has_departed: outgoing.departed_ms.is_some(),
            });
        }
    }
    if let Some(Verdict::Lacking(slots)) = decide(state, peers, losses) {
        overview.lacking = slots;
    }
    overview.is_resting = agreeing_reports(state, peers, now_us).is_some_and(|reports| {
        let mut loads = loads(state, &reports);
        // A shard that cannot take its share yet does not end the work.
        loads.iter_mut().for_each(|load| load.can_take = true);
        loads.iter().all(|it| !it.is_busy && !it.is_leaving) && balancer::plan(&loads).is_empty()
    });
    overview
}
