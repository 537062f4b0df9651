//! Lets a node drive its search indexes: see [`SearchJob`].

use std::cell::{Ref, RefMut};

use resp::Protocol;

use super::Store;
use crate::runtime::indexes::{IndexName, IndexTotals, Query, QueryTicket, SearchJob, Workers};
use crate::system::SEARCH_TIMEOUT;

impl Store {
    #[inline]
    pub fn workers(&self) -> Ref<'_, Workers> {
        self.local.workers.borrow()
    }

    /// Other calls of the store borrow the workers too, so keep the result for one call only.
    #[inline]
    pub fn workers_mut(&self) -> RefMut<'_, Workers> {
        self.local.workers.borrow_mut()
    }

    /// Queues a query with the shares of all shards, one after the other. `seed` is random.
    pub fn join_shares(
        &self,
        args: Vec<Vec<u8>>,
        (database, protocol, seed): (u8, Protocol, u64),
        shares: Vec<u8>,
    ) -> QueryTicket {
        let mut workers = self.workers_mut();
        let query = workers.admit(&args, shares.len()).map(|charge| Query {
            args,
            database,
            protocol,
            budget: workers.budget(&self.state),
            timeout_ms: self.setting(&SEARCH_TIMEOUT),
            seed,
            portion: None,
            _charge: charge,
        });
        workers.queue_join(query, shares)
    }

    /// Returns the name of the index that a name or an alias stands for.
    pub fn index_name(&self, database: u8, name: &[u8]) -> Option<Vec<u8>> {
        let found = (self.state.indexes.catalogue).find(&IndexName::new(database, name));
        found.map(|(name, _)| name.name().to_vec())
    }

    /// Returns true if a database that `selects` accepts has an index.
    pub fn has_index_in(&self, selects: impl Fn(u8) -> bool) -> bool {
        let mut all = self.state.indexes.catalogue.definitions();
        all.any(|(name, _)| selects(name.database()))
    }

    /// Returns false while this node has no index, so that the other calls have nothing to do.
    #[inline]
    pub fn has_indexes(&self) -> bool {
        self.workers().are_needed(&self.state)
    }

    /// Returns the number of indexes in all databases.
    #[inline]
    pub fn index_count(&self) -> usize {
        self.state.indexes.catalogue.definitions().len()
    }

    /// Returns the number of changed documents that have not yet joined the queues of their indexes.
    pub fn noted_count(&self) -> usize {
        self.workers().noted_count(&self.state)
    }

    /// Returns true while a search would wait long for an index, or lack its partitions. A starting node is not ready until then.
    pub fn are_indexes_behind(&self) -> bool {
        self.workers().are_behind(&self.state)
    }

    /// Adds the jobs that should run now, and the answers that need none. Call it after each turn.
    pub fn take_search_jobs(
        &self,
        now_ms: u64,
        is_wanted: &dyn Fn(QueryTicket) -> bool,
        taken: (&mut Vec<SearchJob>, &mut Vec<(QueryTicket, Vec<u8>)>),
    ) {
        let mut workers = self.workers_mut();
        workers.cursors.expire(now_ms);
        workers.take_jobs(&self.state, is_wanted, taken);
    }

    /// Unloads the indexes whose documents a paused write has changed, because they keep the old ones alive.
    pub fn unload_changed_indexes(&self) {
        self.workers_mut().unload_changed(&self.state);
    }

    /// Takes a job that has run. Returns the reply to its query, if it has one.
    pub fn end_search_job(&self, now_ms: u64, job: SearchJob) -> Vec<(QueryTicket, Vec<u8>)> {
        let mut answers = Vec::new();
        (self.workers_mut()).end_job(&self.state, (job, now_ms), &mut answers);
        answers
    }

    /// Returns true if [`Store::take_search_jobs`] has more to do.
    #[inline]
    pub fn has_search_work(&self) -> bool {
        self.workers().has_work(&self.state)
    }

    pub fn index_totals(&self) -> IndexTotals {
        self.workers().totals(&self.state)
    }

    /// Takes the bytes by which this node's memory may grow. A full node unloads the indexes that go on growing.
    pub fn fit_indexes(&self, room_bytes: u64) {
        let loose_bytes = self.loose_bytes() * u64::from(self.uses_bales());
        self.workers_mut().fit(&self.state, room_bytes, loose_bytes);
    }
}
