//! Refuses a shard's latest state if it does not fit those of the other shards, because their archives end earlier.
//!
//! A restore of all shards would then lose the keys that were lent in between. A restore of one lost shard passes,
//! because the archives of the others have gone on.

use archive::{Point, TimelineId};
use kv::export::{InFlight, LoanRecords};
use server::inspect::time_text;
use shards::{ShardId, loans::Stored as _};

use crate::{
    archived::{Archive, Replayed},
    failure::Failure,
};

/// Returns the latest state of a shard, unless it does not fit. Only one shard is in memory at a time.
pub(super) fn check(
    archive: &Archive,
    timeline: TimelineId,
    replayed: Replayed,
) -> Result<Replayed, Failure> {
    let (store, end) = (replayed.state.store(), replayed.position);
    // A shard has no peers before its first loan.
    if store.peers().is_empty() {
        return Ok(replayed);
    }
    let (own, all) = (store.shards(), Archive::open(archive.address())?);
    let listed = own.roster().shards().map(|(number, _)| number);
    let others = listed.filter(|it| Some(*it) != own.number());
    let others = Vec::from_iter(others.map(|number| (number, all.of_shard(number))));
    let ends_later = |other: &Archive| {
        let spans = other.catalog().spans();
        spans.last().is_some_and(|it| it.to.time_ms > end.time_ms)
    };
    if others.iter().all(|(_, it)| ends_later(it)) {
        return Ok(replayed);
    }
    let (mut records, mut common_ms) = (vec![LoanRecords::of(store)], end.time_ms);
    drop(replayed);
    for (number, other) in &others {
        eprintln!("note: replaying shard {number} too, to check that no lent key is lost");
        match latest_of(other) {
            Ok((loans, time_ms)) => {
                records.push(loans);
                common_ms = common_ms.min(time_ms);
            }
            Err(failure) => warn(*number, failure),
        }
    }
    let before = end.index().next();
    if let Err(reason) = InFlight::among(&records) {
        let clocks = archive.clocks(timeline.origin);
        return Err(Failure::usage(format!(
            "the shards' archives end at different moments, at which {reason}; nothing was written: restore every \
             shard with --time {}, or, if the others still run, this one with --before {before}",
            time_text(
                clocks
                    .time_for(common_ms)
                    .unwrap_or_else(|| clocks.to_wall(common_ms))
            )
        )));
    }
    let (_, replayed) = archive.state_in(Some(timeline.number), Point::Before(before))?;
    Ok(replayed)
}

/// Returns the loans at the end of a shard's newest timeline, and their time.
fn latest_of(archive: &Archive) -> Result<(LoanRecords, u64), Failure> {
    let newest = archive.catalog().spans().pop();
    let (_, replayed) = archive.state_in(newest.map(|it| it.timeline.number), Point::Latest)?;
    let loans = LoanRecords::of(replayed.state.store());
    Ok((loans, replayed.position.time_ms))
}

fn warn(number: ShardId, failure: Failure) {
    eprintln!(
        "quorate: warning: shard {number} cannot be read: {}; if it is lost too, lent keys may be lost with it",
        failure.into_line()
    );
}
