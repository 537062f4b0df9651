//! A restore reaches the state that the cluster had at that point.
//!
//! The restore is the product's: its plan, its decoding and its replay. The expected position comes from
//! the ledger, and the expected state from the hashes of running nodes.

use std::path::Path;

use archive::{Catalog, Name, Point, Segment};
use group::{LoadedSnapshot, ReplayError, SnapshotLoader};
use raft::{EntryKind, LogIndex};
use vfs::{MemVfs, Vfs};

use crate::judges::archive::Contents;
use crate::judges::{Shadow, Violation};

/// A restore, and its expected result.
#[derive(Clone, Copy, Debug)]
pub struct Restore {
    pub point: Point,
    pub timeline: Option<u64>,
    /// The last entry that the state must contain.
    pub index: LogIndex,
    /// The state hash of the nodes after that entry, if one was taken.
    pub hash: Option<u64>,
}

impl Restore {
    /// Restores the point, and returns the number of entries that were replayed.
    ///
    /// # Errors
    /// If the restore fails, or reaches another state.
    pub fn check(&self, contents: &Contents, shadow: &Shadow) -> Result<u64, Violation> {
        self.run(contents, shadow).map_err(|reason| Violation {
            property: "archive_restore",
            detail: format!(
                "a restore to {:?}, which is the state after {}: {reason}",
                self.point, self.index
            ),
        })
    }

    fn run(&self, contents: &Contents, shadow: &Shadow) -> Result<u64, String> {
        let catalog: Catalog = contents.objects().collect();
        let plan = catalog.plan(self.point, self.timeline);
        let plan = plan.map_err(|error| format!("there is no plan: {error:?}"))?;
        let snapshot = load(contents, &plan.snapshot.name)?;
        let start = snapshot.meta.last.index;
        let mut replay = replica::replay(snapshot, self.point).map_err(|it| it.to_string())?;
        let mut damage = None;
        let segments = plan.segments.iter().map_while(|object| {
            let bytes = contents.get(&object.name)?;
            let segment = Segment::decode(&object.name, bytes);
            damage = (segment.as_ref().err()).map(|error| format!("{} {error}", object.name));
            segment.ok()
        });
        match (replay.run(segments), damage) {
            (_, Some(damage)) => return Err(damage),
            (Ok(()), None) => {}
            (Err(ReplayError::NoVerdict { index }), None)
                if !has_verdict(shadow, index, plan.span.to.index()) =>
            {
                return Ok(0);
            }
            (Err(error), None) => return Err(error.to_string()),
        }
        let reached = replay.position().index();
        if reached != self.index {
            return Err(format!("it ends after {reached}"));
        }
        let hash = replay.finish().machine().state_hash();
        match self.hash {
            Some(known) if known != hash => Err(format!(
                "it has the state {hash:016x}, but the nodes had {known:016x}"
            )),
            _ => Ok(reached.0 - start.0),
        }
    }
}

fn load(contents: &Contents, name: &Name) -> Result<LoadedSnapshot, String> {
    let bytes = contents.get(name).ok_or("the plan's snapshot is absent")?;
    let (vfs, path) = (MemVfs::new(0), Path::new("/snapshot"));
    let written = (vfs.create(path)).and_then(|mut file| file.write_all_at(0, bytes));
    written.map_err(|error| error.to_string())?;
    // Each shard is group 1 of its own cluster.
    let owner = (name.timeline.origin.cluster, 1);
    let loaded = snapshot::load::<SnapshotLoader>(&vfs, path, owner, &mut |_, _| true);
    let (state, _) = loaded.map_err(|error| format!("{name}: {error}"))?;
    Ok(state)
}

/// Returns true if a verdict on a script was committed after `script`, and up to `end`.
fn has_verdict(shadow: &Shadow, script: LogIndex, end: LogIndex) -> bool {
    let entries = shadow.ledger().entries().iter();
    let mut later = entries.take(end.0 as usize).skip(script.0 as usize);
    later.any(|entry| entry.held.kind() == Some(EntryKind::ScriptVerdict))
}
