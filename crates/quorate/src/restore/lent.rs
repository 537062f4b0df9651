//! Adds to a shard's state the keys that it had lent, from its borrowers' backups or archives.

use std::ops::ControlFlow;

use archive::{Point, TimelineId};
use group::LoadedSnapshot;
use kv::export::{BlockKeys, LentValues};

use crate::{
    archived::{Archive, Replayed},
    backup::set::Set,
    failure::Failure,
    progress::{grouped, reading},
    saved::Backup,
};

/// Reads the borrowers' files if this shard had lent keys. Returns true if it has added them.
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
    for borrower in values.borrowers() {
        values.begin_borrower();
        let add = |keys: &BlockKeys| {
            values.add_block(keys);
            ControlFlow::Continue(())
        };
        let file = set
            .part(Some(borrower))
            .and_then(|it| Backup::of_part(set, it));
        let read = file.and_then(|it| it.each_block(add, &mut reading("finding lent keys")));
        let _ = read.map_err(|failure| {
            Failure::running(format!(
                "{}; this shard had lent {} keys to other shards: name its own file to restore it without their changes",
                failure.into_line(),
                grouped(count as u64)
            ))
        })?;
    }
    add_values(state, values, "their files lack them").map(|()| true)
}

/// Replays the borrowers if this shard had lent keys, and then this one again. So only one is in memory at a time.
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
    let all = Archive::open(archive.address())?;
    let mut reason = "an archive ends earlier; a --time that all have reached has them".to_owned();
    for borrower in values.borrowers() {
        eprintln!("note: replaying shard {borrower} too, because this shard had lent keys to it");
        // The time of the last entry gives the same result for --time and for --before.
        match (all.of_shard(borrower)).state_in(None, Point::TimeMs(position.time_ms + 1)) {
            Ok((_, other)) => values.add_store(other.state.store()),
            Err(failure) => {
                reason = format!("shard {borrower} cannot be read: {}", failure.into_line())
            }
        }
    }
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
        "quorate: warning: {} keys were lent to other shards, and lose their last changes unless those still have them: {reason}",
        grouped(count as u64)
    );
}
