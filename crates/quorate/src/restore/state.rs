//! Reads the state that a restore writes, from a backup or an archive.
//!
//! The state of a shard is closed, because it may own slots that the shard has given away since.

use std::path::Path;

use archive::{Point, TimelineId};
use kv::Frozen;
use replica::{CheckCounts, LoadedSnapshot, inspect::DecoderLoader};
use snapshot::{Meta, Report, Writer};

use super::{latest, lent};
use crate::{
    archived::{Archive, PointArguments},
    backup::{is_of_redis, set::Set, verify_named},
    failure::Failure,
    progress::{Progress, bytes_text, reading},
    saved::{Backup, Saved},
};

/// The state of the old cluster.
pub(super) struct State {
    pub(super) meta: Meta,
    /// Numbers that differ for any two states. Those of a backup must stay as earlier releases have them.
    pub(super) identity: Vec<u64>,
    pub(super) blocks: Blocks,
    pub(super) shard: shards::State,
    /// The number of a shard's keys. That of the head would include the records of its loans.
    pub(super) shard_keys: Option<u64>,
    pub(super) from_archive: Option<FromArchive>,
}

/// The keys of a state.
pub(super) enum Blocks {
    Unread(Backup),
    InMemory(Frozen),
}

/// The facts that only a state from an archive has.
#[derive(Clone, Copy)]
pub(super) struct FromArchive {
    pub(super) timeline: TimelineId,
    pub(super) checks: CheckCounts,
}

impl State {
    /// Finds the state at a place, and checks every byte that it comes from.
    pub(super) fn read(
        place: &Path,
        point: &PointArguments,
        without_users: bool,
    ) -> Result<State, Failure> {
        let state = match Saved::find(place, point)? {
            Some(Saved::Archive(archive)) => {
                State::of_archive(&archive, point.timeline(), point.point(), without_users)
            }
            Some(Saved::Backup(backup)) => State::of_backup(backup, None, without_users),
            Some(Saved::Set(set)) => Backup::of_part(&set, set.part(point.shard())?)
                .and_then(|backup| State::of_backup(backup, Some(&set), without_users)),
            None if is_of_redis(place) => State::of_backup(Backup::File(place.into()), None, false),
            None => Err(Saved::absent(place)),
        }?;
        point.check_shard(state.shard.number())?;
        Ok(state)
    }

    /// The identity depends only on the entry and the state after it. So it is the same from every
    /// snapshot and timeline, and for a time and a position.
    pub(super) fn of_archive(
        archive: &Archive,
        timeline: Option<u64>,
        point: Point,
        without_users: bool,
    ) -> Result<State, Failure> {
        let (timeline, mut replayed) = archive.state_in(timeline, point)?;
        if point == Point::Latest {
            replayed = latest::check(archive, timeline, replayed)?;
        }
        let replayed = lent::add_from_archive(archive, timeline, replayed)?;
        let (origin, last, checks) = (timeline.origin, replayed.position, replayed.checks);
        let (term, index, time_ms) = (last.id.term.0, last.index().0, last.time_ms);
        let hash = replayed.state.rolling_hash();
        let shard = replayed.state.store().shards().clone();
        let shard_keys = shard_keys(&replayed.state);
        let snapshot = freeze(replayed.state, without_users);
        Ok(State {
            meta: Meta {
                cluster: origin.cluster,
                group: server::GROUP.0,
                term,
                index,
                time_ms,
                head: snapshot.head,
            },
            identity: vec![origin.cluster, origin.history, term, index, time_ms, hash],
            blocks: Blocks::InMemory(snapshot.frozen),
            shard,
            shard_keys,
            from_archive: Some(FromArchive { timeline, checks }),
        })
    }

    /// `set` is the backup of all shards of which this one is a part, if the user has named that.
    fn of_backup(backup: Backup, set: Option<&Set>, without_users: bool) -> Result<State, Failure> {
        let (shard, report) = verify(&backup)?;
        let (mut meta, checksum) = (report.meta, report.checksum);
        let mut identity = vec![meta.cluster, meta.term, meta.index, checksum.into()];
        let mut keys = None;
        let blocks = match without_users || shard.is_sharded() {
            false => Blocks::Unread(backup),
            true => {
                let (found, reader) = backup.open()?;
                let loaded = reader.load_with(crate::spill::loader, found, &mut reading("loading"));
                let (mut state, _) = loaded.map_err(Failure::running)?;
                if lent::add_from_backup(set, &mut state)? {
                    // A node that is restored from the file alone differs, and must be refused.
                    identity.push(state.rolling_hash());
                }
                keys = shard_keys(&state);
                let snapshot = freeze(state, without_users);
                meta.head = snapshot.head;
                Blocks::InMemory(snapshot.frozen)
            }
        };
        Ok(State {
            meta,
            identity,
            blocks,
            shard,
            shard_keys: keys,
            from_archive: None,
        })
    }
}

fn shard_keys(state: &LoadedSnapshot) -> Option<u64> {
    let store = state.store();
    let has_departed = store
        .shards()
        .transfer()
        .is_some_and(|it| it.departed().is_some());
    let departed_count = u64::from(has_departed) * store.transit_digest().key_count;
    (store.shards().is_sharded()).then(|| store.client_data().0 + departed_count)
}

fn freeze(mut state: LoadedSnapshot, without_users: bool) -> replica::Snapshot {
    state.close_shard();
    match without_users {
        true => state.without_users(),
        false => state.freeze(),
    }
}

/// Checks every byte, and returns the state that the backup has as a shard.
fn verify(backup: &Backup) -> Result<(shards::State, Report), Failure> {
    if let Backup::File(file) = backup
        && is_of_redis(file)
    {
        verify_named(file)?;
    }
    let (meta, reader) = backup.open()?;
    let loaded = reader.load::<DecoderLoader>(meta, &mut reading("checking"));
    let (decoder, report) = loaded.map_err(Failure::running)?;
    Ok((decoder.shards().clone(), report))
}

impl Blocks {
    /// Writes all blocks, and shows the progress.
    pub(super) fn write_to(self, writer: &mut Writer) -> Result<(), Failure> {
        let mut progress = Progress::new();
        let mut write = |block: Vec<u8>| {
            progress.show(|| format!("writing the snapshot: {}", bytes_text(writer.bytes())));
            writer.block(&block).map_err(Failure::running)
        };
        match self {
            Blocks::InMemory(frozen) => frozen.compressed_blocks().try_for_each(write),
            Blocks::Unread(backup) => {
                let (_, mut reader) = backup.open()?;
                while let Some(block) = reader.next_block().map_err(Failure::running)? {
                    write(block)?;
                }
                Ok(())
            }
        }
    }
}
