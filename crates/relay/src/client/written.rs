//! Remembers a client's last write in each shard, so that WAIT counts the copies of those entries.
//!
//! An index names an entry only within one life of a shard. After a failover or a replacement, the new log reaches
//! the same index with other entries. So each write keeps its shard's identity, which changes with each life.
//!
//! WAIT answers with an error if a write belongs to an earlier life, because a low count would look like a timeout.
//! The error repeats until the client writes again. So a repeated WAIT never confirms a lost write, and the
//! connection stays usable.

use shards::{Roster, ShardId};

use crate::replies;

const MAY_BE_LOST: &str = "UNCERTAIN a shard has failed over or was replaced, so this connection's earlier writes \
    may be lost; check them or write them again";

/// A client's last write in each life of each shard.
#[derive(Debug, Default)]
pub(super) struct LastWrites {
    writes: Vec<LastWrite>,
    /// True if WAIT has reported the doubtful writes, and the client has not written since.
    is_reported: bool,
}

#[derive(Debug)]
struct LastWrite {
    shard: ShardId,
    identity: u64,
    index: u64,
    /// True once the shard is known to have another identity.
    is_doubtful: bool,
}

impl LastWrites {
    /// Notes a write in the log of the shard with this identity.
    #[inline]
    pub(super) fn note(&mut self, (shard, identity): (ShardId, u64), index: u64) {
        if std::mem::take(&mut self.is_reported) {
            self.writes.retain(|it| !it.is_doubtful);
        }
        let mut writes = self.writes.iter_mut();
        match writes.find(|it| (it.shard, it.identity) == (shard, identity)) {
            Some(write) => write.index = write.index.max(index),
            None => self.writes.push(LastWrite {
                shard,
                identity,
                index,
                is_doubtful: false,
            }),
        }
    }

    /// Notes that a node with this identity has counted the copies in a shard. The roster may be older than that node.
    pub(super) fn note_counted(&mut self, shard: ShardId, identity: u64) {
        for write in self.writes.iter_mut().filter(|it| it.shard == shard) {
            write.is_doubtful |= write.identity != identity;
        }
    }

    /// Returns the error that replaces the reply to a WAIT, if a write belongs to an earlier life of its shard.
    pub(super) fn report_doubt(&mut self, roster: &Roster) -> Option<Vec<u8>> {
        for write in &mut self.writes {
            let listed = roster.get(write.shard);
            write.is_doubtful |= listed.is_none_or(|it| it.identity != write.identity);
        }
        self.is_reported = self.writes.iter().any(|it| it.is_doubtful);
        self.is_reported.then(|| replies::error(MAY_BE_LOST))
    }

    /// Returns the index of the last write in the life of a shard that the roster lists.
    pub(super) fn index(&self, shard: ShardId, roster: &Roster) -> Option<u64> {
        let life = (shard, roster.get(shard)?.identity);
        let mut writes = self.writes.iter();
        Some(writes.find(|it| (it.shard, it.identity) == life)?.index)
    }

    pub(super) fn shards(&self) -> impl Iterator<Item = ShardId> {
        self.writes.iter().map(|it| it.shard)
    }
}
