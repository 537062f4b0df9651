//! Starts a replica from its recovered data and its settings.

use std::collections::VecDeque;
use std::sync::Arc;

use gateway::DrainTimes;
use gateway::{COMMANDS, ClusterSetting, Gateway, NodeParameter, OutputLimits};
use group::{Config, Group, LoadedSnapshot, Now, Placement, StartError};
use kv::Spill;
use raft::Recovered;
use shards::Protection;

use super::Replica;
use super::stage::Stage;
use super::upkeep::Upkeep;
use crate::apply_position::ApplyPosition;

/// The arguments of [`Replica::open`]. A shell names every field, so that it forgets none.
#[derive(Debug)]
pub struct Startup<'a> {
    pub config: Config,
    pub now: Now,
    /// The node's one spill. Load `snapshot` and each received snapshot with it too.
    pub spill: Arc<Spill>,
    /// The newest intact snapshot, if any.
    pub snapshot: Option<LoadedSnapshot>,
    /// The log, from [`group::storage::recovered`].
    pub recovered: Recovered,
    /// Its membership entries, from [`group::storage::memberships`].
    pub memberships: &'a [wal::Record],
    /// Its size, which counts towards the next snapshot. See [`wal::GroupLog::places`].
    pub places: &'a [(u64, u64)],
    /// The values that this node's configuration gives for settings of the cluster.
    pub cluster_settings: Vec<ClusterSetting>,
    pub output_limits: OutputLimits,
    /// They override `config` and `output_limits`.
    pub parameters: &'a [NodeParameter],
    pub placement: Placement,
    /// Empty if the node has no region.
    pub region: &'a str,
    pub drain_times: DrainTimes,
    /// The value of `unready-client-timeout`, or 0.
    pub unready_client_timeout_us: u64,
    /// The value of `feature-level-hold`.
    pub holds_feature_level: bool,
    /// The wall-clock time since which the node has run this release. `None` stands for this start.
    pub upgraded_ms: Option<u64>,
    /// The shell's protection of the client ports.
    pub protection: Protection,
    /// True if the shell fails a snapshot whose blocks end early. Views then give way if the memory runs short.
    pub handles_revocation: bool,
    /// The limit on a write from feature level 10 on, if it exceeds that of `config`.
    pub large_write_bytes_max: usize,
}

impl Startup<'_> {
    /// Returns the start of a node without further settings, for tests and benchmarks.
    pub fn plain(
        config: Config,
        recovered: Recovered,
        snapshot: Option<LoadedSnapshot>,
        now: Now,
    ) -> Self {
        let spill = snapshot.as_ref().map(|it| Arc::clone(it.store().spill()));
        Startup {
            output_limits: OutputLimits::new(config.output_bytes_max),
            config,
            now,
            spill: spill.unwrap_or_else(Spill::in_memory),
            snapshot,
            recovered,
            memberships: &[],
            places: &[],
            cluster_settings: Vec::new(),
            parameters: &[],
            placement: Placement::default(),
            region: "",
            drain_times: DrainTimes::default(),
            unready_client_timeout_us: 0,
            holds_feature_level: false,
            upgraded_ms: None,
            protection: Protection::None,
            handles_revocation: false,
            large_write_bytes_max: 0,
        }
    }
}

impl Replica {
    /// Starts a replica from the newest intact snapshot, if any, and the log after it.
    ///
    /// Fails if the configuration is inconsistent or the log does not continue the snapshot.
    ///
    /// # Panics
    /// Panics if the snapshot was loaded with another spill, because its data would never reach the node's disk.
    pub fn open(startup: Startup<'_>) -> Result<Self, StartError> {
        let (now, snapshot) = (startup.now, startup.snapshot);
        if let Some(snapshot) = &snapshot {
            let is_same = Arc::ptr_eq(snapshot.store().spill(), &startup.spill);
            assert!(is_same, "the snapshot was loaded with another spill");
        }
        let mut group = Group::new(
            startup.config,
            &COMMANDS,
            startup.recovered,
            snapshot,
            startup.spill,
            now,
        )?;
        let mut gateway = Gateway::new(&group, now);
        group.check_own_numbers(gateway.outbox.next_sequence());
        group.allow_large_writes(startup.large_write_bytes_max);
        group.set_placement(startup.placement);
        group.set_region(startup.region);
        group.recover_regions(startup.memberships);
        group.log_recovered(startup.places);
        if startup.handles_revocation {
            group.allow_revocation();
        }
        gateway.duties.configured.values = startup.cluster_settings;
        gateway.configure_node(startup.output_limits, startup.parameters);
        gateway.drain.times = startup.drain_times;
        gateway.dismissal.timeout_us = startup.unready_client_timeout_us;
        gateway.hold_feature_level(startup.holds_feature_level, startup.upgraded_ms);
        gateway.sharded.agent.terms_mut().protection = startup.protection;
        let mut replica = Replica {
            gateway,
            group,
            unapplied: VecDeque::new(),
            stage: Stage::Ready,
            lookahead: None,
            has_ticked: false,
            lags_for_views: false,
            upkeep: Upkeep::default(),
            apply_position: ApplyPosition::default(),
            clients_checked_us: now.mono_us,
            rejoin: None,
            address_hints: Vec::new(),
        };
        replica.node().begin_keeping();
        Ok(replica)
    }
}
