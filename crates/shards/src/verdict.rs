//! Decides which shard gets each slot after a lost shard was replaced.

use crate::message::Report;
use crate::roster::{ShardId, Status};
use crate::slots::{SlotRange, SlotSet};
use crate::state::{Standing, State, Step, Transfer};

#[derive(Debug)]
pub(crate) enum Verdict {
    /// No shard has the data of these slots or the last changes of their lent keys, and the operator has not accepted that.
    Lacking(SlotSet),
    Grant(Step),
}

/// Returns the verdict once all shards know the roster and their moves have stopped.
///
/// A slot stays with the shard that serves it. Any other slot goes to the holder with the highest epoch, which
/// has the newest data. A holder is a closed shard, or a source whose range departed to a lost shard.
/// `lost_by` returns the slots in which a home has lost changes of lent keys, once that is known.
pub(crate) fn decide<'a>(
    state: &State,
    report_of: impl Fn(ShardId) -> Option<&'a Report>,
    lost_by: impl Fn(ShardId) -> Option<&'a SlotSet>,
) -> Option<Verdict> {
    let roster = state.roster();
    if roster.is_settled() {
        return None;
    }
    let reports = roster.shards().map(|(number, _)| {
        let report = report_of(number).filter(|it| has_stopped(state, it))?;
        Some((number, report))
    });
    let mut reports: Vec<(ShardId, &Report)> = reports.collect::<Option<_>>()?;
    reports.sort_by_key(|(_, report)| std::cmp::Reverse(report.epoch));
    let mut free = SlotSet::from(SlotRange::ALL);
    let mut grants = Vec::new();
    for (number, report) in &reports {
        let served = (report.standing == Standing::Open).then(|| report.slots.clone());
        let served = served.unwrap_or_default();
        free = free.without(&served);
        grants.push((*number, served));
    }
    for ((_, report), (_, granted)) in reports.iter().zip(&mut grants) {
        let mut held = report.slots.clone();
        held.extend(report.transfer.and_then(|it| it.departed()));
        granted.extend(held.within(&free).ranges().iter().copied());
        free = free.without(&held);
    }
    let mut shards = roster.shards();
    if let Some((heir, _)) = shards.find(|(_, it)| it.status == Status::Pending && it.accepts_loss)
    {
        let (_, granted) = grants.iter_mut().find(|(number, _)| *number == heir)?;
        granted.extend(free.ranges().iter().copied());
    } else {
        for (home, report) in &reports {
            if report.standing == Standing::Open {
                free.extend(lost_by(*home)?.ranges().iter().copied());
            }
        }
        if !free.is_empty() {
            return Some(Verdict::Lacking(free));
        }
    }
    // A replaced shard must not serve by old users, and a replaced first shard must not order changes of them.
    let mut versions = reports.iter().map(|(_, it)| it.figures.common_version);
    let version = versions.next()?;
    if versions.any(|other| other != version) {
        return None;
    }
    let epochs = reports.iter().map(|(_, it)| it.epoch.max(it.map_epoch));
    Some(Verdict::Grant(Step::Grant {
        roster_hash: state.roster_hash(),
        epoch: epochs.max()?.saturating_add(1),
        slots: grants,
    }))
}

/// Returns true if the slots of a shard can no longer change without a grant.
fn has_stopped(state: &State, report: &Report) -> bool {
    report.roster_hash == state.roster_hash()
        && match report.transfer {
            _ if report.standing == Standing::Closed => true,
            Some(Transfer::Outgoing(it)) => !state.roster().is_current(it.to, it.life),
            Some(Transfer::Incoming(_)) => false,
            None => true,
        }
}
