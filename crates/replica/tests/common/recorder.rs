//! Writes the logs of clusters that begin at an old feature level into `fixtures/recordings`.
//!
//! `QUORATE_RECORD` turns that on, and names the last released level. No node then knows a higher one, because its rules
//! may still change. A test that waits for a higher level fails, and is recorded all the same.

use std::cell::Cell;
use std::path::Path;
use std::{env, fs, thread};

use archive::{Position, Segment, TimelineId};
use group::{Config, storage};

use super::{GROUP, Node, World};

thread_local! {
    /// The number of clusters that this test has recorded.
    static COUNT: Cell<u32> = const { Cell::new(0) };
}

fn released_level() -> Option<u32> {
    env::var("QUORATE_RECORD").ok()?.parse().ok()
}

pub(super) fn limit_levels(config: &mut Config) {
    let newest = &mut config.feature_levels.newest;
    *newest = released_level().map_or(*newest, |it| it.min(*newest));
}

impl Drop for World {
    fn drop(&mut self) {
        let Some(level) = released_level() else {
            return;
        };
        let mut replicas = self.nodes.iter().filter_map(|it| it.replica.as_ref());
        let is_held = replicas.any(|it| (1..level).contains(&it.config().feature_level_max));
        if (is_held || self.levels.newest < level)
            && let Some((_, bytes)) = self.nodes.iter_mut().filter_map(recording).max()
        {
            COUNT.set(COUNT.get() + 1);
            let test = thread::current().name().unwrap_or("").replace("::", ".");
            let name = format!("tests/fixtures/recordings/{test}-{}", COUNT.get());
            let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(name);
            fs::write(path, bytes).expect("a writable folder");
        }
    }
}

/// Returns a node's last applied entry and its recording, unless its log is cut or an entry is half applied.
fn recording(node: &mut Node) -> Option<(u64, Vec<u8>)> {
    let replica = node.replica.as_ref()?;
    let (store, last) = (replica.group().store(), replica.raft().applied_index().0);
    let hash = (store.applied() == last).then(|| store.state_hash())?;
    let records = node.wal().read(GROUP, 1, last, usize::MAX).ok()?;
    let entries = Vec::from_iter(records.into_iter().flat_map(storage::entry));
    if last == 0 || entries.len() as u64 != last {
        return None;
    }
    let segment = Segment {
        timeline: TimelineId::default(),
        previous: Position::default(),
        entries,
        checks: Vec::new(),
    };
    let (name, bytes) = segment.encode();
    let head = format!("{hash:016x} {name}\n");
    Some((last, [head.as_bytes(), &bytes[..]].concat()))
}
