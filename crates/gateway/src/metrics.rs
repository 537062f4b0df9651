//! Figures for monitoring, as plain numbers: the shell gives them names and a format.

use group::Group;
use raft::Role;

use crate::node::Gateway;

/// A replica's metrics. Counters start at 0 with the process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Metrics {
    /// The term this node is in.
    pub term: u64,
    pub role: Role,
    /// The leader it knows, 0 for none.
    pub leader: u64,
    pub commit_index: u64,
    pub applied_index: u64,
    /// The last index of the log.
    pub last_index: u64,
    /// The first index of the log: those before it are in snapshots only.
    pub first_index: u64,
    /// The last index that the newest snapshot of this node contains, 0 for none.
    pub snapshot_index: u64,
    /// The size of the newest snapshot.
    pub snapshot_bytes: u64,
    /// Its completion time in Unix milliseconds, or the state's time for a loaded snapshot.
    pub snapshot_wall_ms: u64,
    /// Bytes of the entries applied since it was cut.
    pub log_bytes_since_snapshot: u64,
    /// True if a snapshot is requested or being written.
    pub snapshot_running: bool,
    /// True if the last snapshot failed.
    pub snapshot_failed: bool,
    /// Snapshots of this node that became durable.
    pub snapshots_taken: u64,
    /// Snapshots of other nodes that replaced this one's state.
    pub snapshots_installed: u64,
    /// The cluster's feature level, 0 before it is known.
    pub feature_level: u64,
    /// The highest level that this node supports.
    pub feature_level_known: u64,
    /// The number of leader changes.
    pub leader_changes: u64,
    /// Connected voters, including this node.
    pub members_connected: u64,
    /// Voters.
    pub members: u64,
    /// Connected clients.
    pub clients: u64,
    /// Clients connected since the start.
    pub clients_total: u64,
    /// Clients refused for lack of room.
    pub clients_rejected: u64,
    /// Refused logins and commands, by [`ACL_REASONS`](crate::ACL_REASONS).
    pub acl_denied: [u64; 4],
    /// Commands run for clients.
    pub commands: u64,
    /// Entries applied.
    pub entries_applied: u64,
    /// Entries that were not applied, because a snapshot was loaded that contains them.
    pub entries_by_snapshot: u64,
    /// Batches of this gateway applied.
    pub batches_applied: u64,
    /// Batches of this gateway that were not applied, because a snapshot was installed that contains
    /// them.
    pub batches_by_snapshot: u64,
    /// Batches handed over more than once.
    pub batches_resent: u64,
    /// Batches of this gateway that are not applied.
    pub batches_unapplied: u64,
    /// The size of those batches.
    pub unapplied_bytes: u64,
    /// Groups of reads that were confirmed.
    pub read_rounds: u64,
    /// Groups of reads that wait.
    pub reads_waiting: u64,
    /// Commands answered with NOQUORUM.
    pub no_quorum: u64,
    /// Commands answered with UNCERTAIN.
    pub uncertain: u64,
    /// Keys in all databases.
    pub keys: u64,
    /// Keys with an expiry.
    pub keys_with_expiry: u64,
    /// Keys that expired.
    pub keys_expired: u64,
    /// Keys evicted to stay within `maxmemory`.
    pub keys_evicted: u64,
    /// The size of the data, as `maxmemory` counts it.
    pub data_bytes: u64,
    /// `maxmemory`; 0 means no limit.
    pub max_memory_bytes: u64,
    /// `maxmemory-policy` allows eviction, and a volatile policy has keys to choose from.
    pub can_evict: bool,
    /// The node has caught up, and the cluster settings of its configuration are in the log.
    pub has_current_settings: bool,
    /// Reads that found their key.
    pub keyspace_hits: u64,
    /// Reads that missed their key.
    pub keyspace_misses: u64,
    /// True while writes are refused for lack of disk space.
    pub disk_full: bool,
    /// True while this node's memory is nearly full, so that the cluster refuses new data.
    pub memory_full: bool,
    /// The bytes by which the data may still grow on the tightest member, if the log says so.
    pub memory_room_bytes: Option<u64>,
    /// The newest entry after which a majority was found to have this node's data.
    pub state_agreed_index: u64,
    /// Differences found between this node's data and other members'.
    pub state_mismatches: u64,
    /// Members whose data differs from this node's.
    pub members_differing: u64,
    /// The offset of this node's wall clock from the voters' median, or 0 if it is unknown.
    pub clock_off_ms: i64,
    /// Members whose wall clocks are more than a second from the median.
    pub clocks_off: u64,
    /// True if the node can serve reads now.
    pub ready: bool,
}

impl Metrics {
    /// Collects the figures of a node.
    pub fn of(gateway: &Gateway, group: &Group) -> Self {
        let ready = !gateway.is_stopping() && group.is_current();
        let (store, stats) = (group.store(), &gateway.stats);
        let keyspace = store.stats();
        let databases = 0..kv::DATABASE_COUNT;
        let keys_with_expiry = databases
            .clone()
            .map(|db| store.expires_count(db) as u64)
            .sum();
        let last = group.compaction().last();
        Metrics {
            term: group.consensus().term.0,
            role: group.consensus().role,
            leader: group.consensus().leader.map_or(0, |leader| leader.0),
            commit_index: group.consensus().commit.0,
            applied_index: group.consensus().applied.0,
            last_index: group.consensus().last.0,
            first_index: group.consensus().first.0,
            snapshot_index: last.map_or(0, |last| last.last.index.0),
            snapshot_bytes: last.map_or(0, |last| last.bytes),
            snapshot_wall_ms: last.map_or(0, |last| last.wall_ms),
            log_bytes_since_snapshot: group.compaction().log_bytes(),
            snapshot_running: group.compaction().is_running(),
            snapshot_failed: matches!(group.compaction().outcome(), Some(Err(_))),
            snapshots_taken: stats.snapshots_taken,
            snapshots_installed: stats.snapshots_installed,
            entries_by_snapshot: stats.entries_by_snapshot,
            batches_by_snapshot: stats.batches_by_snapshot,
            feature_level: group.machine().feature_level().into(),
            feature_level_known: gateway.config.feature_levels.newest.into(),
            leader_changes: group.consensus().leader_changes,
            members_connected: group
                .members()
                .values()
                .filter(|member| member.connected)
                .count() as u64,
            members: group.members().len() as u64,
            clients: gateway.sessions.count() as u64,
            clients_total: gateway.sessions.total(),
            clients_rejected: stats.rejected_connections,
            acl_denied: stats.acl_log.totals,
            commands: stats.commands_processed,
            entries_applied: stats.entries_applied,
            batches_applied: stats.batches_applied,
            batches_resent: stats.batches_resent,
            batches_unapplied: gateway.outbox.unapplied_count() as u64,
            unapplied_bytes: gateway.outbox.unapplied_bytes() as u64,
            read_rounds: stats.read_rounds,
            reads_waiting: gateway.reads.waiting_count() as u64,
            no_quorum: stats.no_quorum,
            uncertain: stats.uncertain,
            keys: databases.map(|db| store.key_count(db) as u64).sum(),
            keys_with_expiry,
            keys_expired: keyspace.expired_keys,
            keys_evicted: keyspace.evicted_keys,
            data_bytes: store.data_bytes(),
            max_memory_bytes: store.setting(&kv::MAXMEMORY),
            can_evict: match store.setting_text(&kv::MAXMEMORY_POLICY).as_str() {
                "noeviction" => false,
                policy => policy.starts_with("allkeys") || keys_with_expiry > 0,
            },
            has_current_settings: ready && gateway.changed_settings(group).next().is_none(),
            keyspace_hits: keyspace.keyspace_hits,
            keyspace_misses: keyspace.keyspace_misses,
            disk_full: group.consensus().disk_full,
            memory_full: group.is_memory_full(),
            memory_room_bytes: store.memory_room(),
            state_agreed_index: group.consistency().agreed().0,
            state_mismatches: group.consistency().mismatches(),
            members_differing: group.consistency().differing().len() as u64,
            clock_off_ms: group.clock_off_ms(gateway.config.node).unwrap_or(0),
            clocks_off: group.log_clock().off_count() as u64,
            ready,
        }
    }
}
