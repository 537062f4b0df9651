//! Adds to a shard's state the keys that it had lent, from the first shard's backup or archive.

use std::ops::ControlFlow;

use archive::{Point, TimelineId};
use kv::export::{BlockKeys, LentValues};
use replica::LoadedSnapshot;
use shards::ShardId;

use crate::{
    archived::{Archive, Replayed},
    backup::set::Set,
    failure::Failure,
    progress::{grouped, reading},
    saved::Backup,
};

/// Reads the first shard's file if this shard had lent keys. Returns true if it has added them.
pub(super) fn add_from_backup(
    set: Option<&Set>,
    state: &mut LoadedSnapshot,
) -> Result<bool, Failure> {
    let Some(mut values) = LentValues::of(state.store()) else {
        return Ok(false);
    };
    let count = values.key_count();
    let Some(set) = set else {
        warn(
            count,
            "this file lacks them; name the backup's folder and --shard instead",
        );
        return Ok(false);
    };
    let add = |keys: &BlockKeys| {
        values.add_block(keys);
        ControlFlow::Continue(())
    };
    let first = Backup::of_part(set, set.part(Some(ShardId::FIRST))?);
    let read = first.and_then(|it| it.each_block(add, &mut reading("finding lent keys")));
    let _ = read.map_err(|failure| {
        Failure::running(format!(
            "{}; this shard had lent {} keys to that one: name its own file to restore it without them",
            failure.into_line(),
            grouped(count as u64)
        ))
    })?;
    add_values(state, values, "that shard's file lacks them").map(|()| true)
}

/// Replays the first shard if this shard had lent keys, and then this one again. So only one is in memory at a time.
pub(super) fn add_from_archive(
    archive: &Archive,
    timeline: TimelineId,
    replayed: Replayed,
) -> Result<Replayed, Failure> {
    let Some(mut values) = LentValues::of(replayed.state.store()) else {
        return Ok(replayed);
    };
    let position = replayed.position;
    drop(replayed);
    eprintln!("note: replaying the first shard too, because this shard had lent keys to it");
    // The time of the last entry gives the same result for --time and for --before.
    let first = Archive::open(archive.address())?.of_shard(ShardId::FIRST);
    let reason = match first.state_in(None, Point::TimeMs(position.time_ms + 1)) {
        Ok((_, first)) => {
            values.add_store(first.state.store());
            "that shard's archive ends earlier; a --time that both have reached has them".to_owned()
        }
        Err(failure) => format!("that shard cannot be read: {}", failure.into_line()),
    };
    let point = Point::Before(position.index().next());
    let (_, mut replayed) = archive.state_in(Some(timeline.number), point)?;
    add_values(&mut replayed.state, values, &reason).map(|()| replayed)
}

/// `reason` explains the keys that were not found.
fn add_values(state: &mut LoadedSnapshot, values: LentValues, reason: &str) -> Result<(), Failure> {
    if let count @ 1.. = state.add_lent_values(values).map_err(Failure::running)? {
        warn(count, reason);
    }
    Ok(())
}

fn warn(count: usize, reason: &str) {
    eprintln!(
        "quorate: warning: {} keys were lent to the first shard, and are lost unless it still has them: {reason}",
        grouped(count as u64)
    );
}
