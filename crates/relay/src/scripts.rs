//! The sources of recent scripts.
//!
//! A plain client believes that it talks to one server, and some send a source only once on each socket. So the
//! relay turns EVALSHA into EVAL for a shard that may lack the script. That shard [decides](kv::users::supplied) whether
//! a flush has come between.

use std::collections::BTreeMap;

use kv::ScriptDigest;
use kv::users::supplied::{split_flush_count, with_flush_count};
use shards::ShardId;

/// As in a shard, the least recently used script makes room.
pub(crate) const SCRIPTS_MAX: usize = 500;
const SOURCE_BYTES_MAX: usize = 32 << 20;

#[derive(Debug)]
struct Script {
    /// It ends with the count of flushes.
    source: Vec<u8>,
    /// The shards that have run it.
    shards: Vec<ShardId>,
    used: u64,
}

#[derive(Debug, Default)]
pub(crate) struct Scripts {
    scripts: BTreeMap<ScriptDigest, Script>,
    source_bytes: usize,
    use_count: u64,
    /// The flushes that this node has applied. All sources were sent or stored after those.
    flush_count: u64,
}

impl Scripts {
    /// Forgets all sources if this node has applied a further flush.
    pub(crate) fn follow_flushes(&mut self, flush_count: u64) {
        if flush_count != self.flush_count {
            self.flush_count = flush_count;
            self.clear();
        }
    }

    pub(crate) fn clear(&mut self) {
        (self.scripts, self.source_bytes) = (BTreeMap::new(), 0);
    }

    /// Notes a source that a shard has shown, unless that shard had not applied the last flush.
    pub(crate) fn note_shown(&mut self, digest: ScriptDigest, text: &[u8]) {
        let (source, flush_count) = split_flush_count(text);
        if flush_count >= self.flush_count {
            self.note(digest, || Some(source.to_vec()));
        }
    }

    /// Notes the use of a script. `source` is called if the script is new here.
    pub(crate) fn note(&mut self, digest: ScriptDigest, source: impl FnOnce() -> Option<Vec<u8>>) {
        self.use_count += 1;
        if let Some(script) = self.scripts.get_mut(&digest) {
            script.used = self.use_count;
            return;
        }
        let Some(source) = source() else { return };
        let source = with_flush_count(source, self.flush_count);
        self.source_bytes += source.len();
        while (self.scripts.len() >= SCRIPTS_MAX || self.source_bytes > SOURCE_BYTES_MAX)
            && let Some((&oldest, _)) = self.scripts.iter().min_by_key(|(_, it)| it.used)
        {
            self.source_bytes -= self.scripts.remove(&oldest).map_or(0, |it| it.source.len());
        }
        let (shards, used) = (Vec::new(), self.use_count);
        let script = Script {
            source,
            shards,
            used,
        };
        self.scripts.insert(digest, script);
    }

    pub(crate) fn source(&self, digest: &ScriptDigest) -> Option<&[u8]> {
        Some(&self.scripts.get(digest)?.source)
    }

    /// Returns the source of a script that a shard may lack.
    pub(crate) fn source_for(&self, digest: &ScriptDigest, shard: ShardId) -> Option<&[u8]> {
        let script = self.scripts.get(digest)?;
        (!script.shards.contains(&shard)).then_some(&script.source)
    }

    pub(crate) fn set_loaded(&mut self, digest: &ScriptDigest, shard: ShardId, is_loaded: bool) {
        if let Some(script) = self.scripts.get_mut(digest) {
            script.shards.retain(|known| *known != shard);
            script.shards.extend(is_loaded.then_some(shard));
        }
    }
}
