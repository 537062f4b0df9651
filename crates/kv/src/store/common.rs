//! The [common state](shards::common) of a sharded cluster, as a shard's agent reads it.

use shards::common::{Ledger, Records, Stored};

use super::Store;

impl Stored for Store {
    fn records(&self) -> Records {
        Records(self.state.common_records().into_iter().collect())
    }

    fn ledger(&self) -> Ledger {
        self.state.ledger()
    }

    fn copied_bytes(&self, hash: u64) -> u64 {
        self.state.copied_bytes(hash)
    }
}
