//! Lets a node drive its search indexes: see [`SearchJob`].

use resp::Protocol;

use super::Store;
use crate::runtime::indexes::{IndexName, IndexStatus, IndexTotals, Query, QueryTicket, SearchJob};
use crate::system::SEARCH_TIMEOUT;

impl Store {
    /// Queues a query with the shares of all shards, one after the other. `seed` is random.
    pub fn join_shares(
        &self,
        args: Vec<Vec<u8>>,
        (database, protocol, seed): (u8, Protocol, u64),
        shares: Vec<u8>,
    ) -> QueryTicket {
        let mut workers = self.local.workers.borrow_mut();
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
        self.local.workers.borrow().are_needed(&self.state)
    }

    /// Returns the number of indexes in all databases.
    #[inline]
    pub fn index_count(&self) -> usize {
        self.state.indexes.catalogue.definitions().len()
    }

    /// Returns the bytes of the changes that wait for all indexes.
    #[inline]
    pub fn index_backlog_bytes(&self) -> u64 {
        self.local.workers.borrow().backlog_bytes()
    }

    /// Returns the longest backlog of a database's finished indexes: of those that cover a key, or of all.
    pub fn index_backlog_bytes_of(&self, database: u8, key: Option<&[u8]>) -> Option<u64> {
        (self.local.workers.borrow()).backlog_bytes_of(database, key)
    }

    /// Returns the number of changed documents that have not yet joined the queues of their indexes.
    pub fn noted_count(&self) -> usize {
        self.local.workers.borrow().noted_count(&self.state)
    }

    /// Returns true while a search would wait long for an index, or lack its partitions. A starting node is not ready until then.
    pub fn are_indexes_behind(&self) -> bool {
        self.local.workers.borrow().are_behind(&self.state)
    }

    /// Adds the jobs that should run now, and the answers that need none. Call it after each turn.
    pub fn take_search_jobs(
        &self,
        now_ms: u64,
        is_wanted: &dyn Fn(QueryTicket) -> bool,
        taken: (&mut Vec<SearchJob>, &mut Vec<(QueryTicket, Vec<u8>)>),
    ) {
        let mut workers = self.local.workers.borrow_mut();
        workers.cursors.expire(now_ms);
        workers.take_jobs(&self.state, is_wanted, taken);
    }

    /// Adds the jobs that free unloaded indexes. Call it instead of [`Store::take_search_jobs`] while a command is paused.
    pub fn take_last_search_jobs(&self, jobs: &mut Vec<SearchJob>) {
        self.local.workers.borrow_mut().take_last_jobs(jobs);
    }

    /// Unloads the indexes whose documents a paused write has changed, because they keep the old ones alive.
    pub fn unload_changed_indexes(&self) {
        (self.local.workers.borrow_mut()).unload_changed(&self.state);
    }

    /// Takes a job that has run. Returns the reply to its query, if it has one.
    pub fn end_search_job(&self, now_ms: u64, job: SearchJob) -> Vec<(QueryTicket, Vec<u8>)> {
        let mut answers = Vec::new();
        (self.local.workers.borrow_mut()).end_job(&self.state, (job, now_ms), &mut answers);
        answers
    }

    /// Returns true if [`Store::take_search_jobs`] has more to do.
    #[inline]
    pub fn has_search_work(&self) -> bool {
        self.local.workers.borrow().has_work(&self.state)
    }

    /// Takes the limit of the account from which queries get their memory, and the output of clients in it.
    pub fn limit_queries(&self, limit_bytes: u64, output_bytes: u64) {
        (self.local.workers.borrow_mut()).set_account(limit_bytes, output_bytes);
    }

    /// Returns the memory of cursors, and of the requests and shares of unanswered queries.
    pub fn query_bytes(&self) -> u64 {
        self.local.workers.borrow().query_bytes()
    }

    /// Drops idle cursors, for a node that is short of memory. `now_ms` is the time of [`Store::take_search_jobs`].
    pub fn drop_disposable(&self, now_ms: u64) {
        (self.local.workers.borrow_mut().cursors).drop_idle(now_ms);
    }

    pub fn index_totals(&self) -> IndexTotals {
        self.local.workers.borrow().totals(&self.state)
    }

    /// Takes the bytes by which this node's memory may grow. A full node unloads the indexes that go on growing.
    pub fn fit_indexes(&self, room_bytes: u64) {
        let loose_bytes = self.loose_bytes() * u64::from(self.uses_bales());
        (self.local.workers.borrow_mut()).fit(&self.state, room_bytes, loose_bytes);
    }

    /// Returns true if an index may have grown since [`Store::fit_indexes`].
    pub fn have_indexes_worked(&self) -> bool {
        self.local.workers.borrow().has_worked()
    }

    /// Returns the state of the index for which a query waits.
    pub fn index_status_of(&self, ticket: QueryTicket) -> Option<IndexStatus> {
        self.local.workers.borrow().status_of(ticket)
    }
}
