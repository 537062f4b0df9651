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

/// The arguments of [`Replica::open`]. It has no defaults, so that no shell can forget a field.
#[derive(Debug)]
pub struct Startup<'a> {
    pub config: Config,
    pub now: Now,
    /// The node's one spill. Load `snapshot` and each received snapshot with it too.
    pub spill: Arc<Spill>,
    /// The newest intact snapshot, if any.
    pub snapshot: Option<LoadedSnapshot>,
    /// The log, from [`crate::storage::recovered`].
    pub recovered: Recovered,
    /// Its membership entries, from [`crate::storage::memberships`].
    pub memberships: &'a [wal::Record],
    /// Its size, which counts towards the next snapshot. See [`wal::GroupLog::places`].
    pub places: &'a [(u64, u64)],
    /// See [`Replica::configure_cluster`].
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

impl Replica {
    /// Starts a replica from the newest intact snapshot, if any, and the log after it.
    ///
    /// Fails if the configuration is inconsistent or the log does not continue the snapshot.
    pub fn new(
        config: Config,
        recovered: Recovered,
        snapshot: Option<LoadedSnapshot>,
        now: Now,
    ) -> Result<Self, StartError> {
        let spill = snapshot.as_ref().map(|it| Arc::clone(it.store().spill()));
        let output_limits = OutputLimits::new(config.output_bytes_max);
        Replica::open(Startup {
            config,
            now,
            spill: spill.unwrap_or_else(Spill::in_memory),
            snapshot,
            recovered,
            memberships: &[],
            places: &[],
            cluster_settings: Vec::new(),
            output_limits,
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
        })
    }

    /// Starts a replica with all its settings. It fails as [`Replica::new`] does.
    ///
    /// # Panics
    /// Panics if the snapshot was loaded with another spill, because its data would never reach the node's disk.
    pub fn open(startup: Startup<'_>) -> Result<Self, StartError> {
        let Startup {
            config,
            now,
            spill,
            snapshot,
            recovered,
            memberships,
            places,
            cluster_settings,
            output_limits,
            parameters,
            placement,
            region,
            drain_times,
            unready_client_timeout_us,
            holds_feature_level,
            upgraded_ms,
            protection,
            handles_revocation,
            large_write_bytes_max,
        } = startup;
        if let Some(snapshot) = &snapshot {
            let is_same = Arc::ptr_eq(snapshot.store().spill(), &spill);
            assert!(is_same, "the snapshot was loaded with another spill");
        }
        let mut group = Group::with_spill(config, &COMMANDS, recovered, snapshot, spill, now)?;
        let mut gateway = Gateway::new(&group, now);
        group.check_own_numbers(gateway.outbox.next_sequence());
        group.allow_large_writes(large_write_bytes_max);
        group.set_placement(placement);
        group.set_region(region);
        group.recover_regions(memberships);
        group.log_recovered(places);
        if handles_revocation {
            group.allow_revocation();
        }
        gateway.duties.configured.values = cluster_settings;
        gateway.configure_node(output_limits, parameters);
        gateway.drain.times = drain_times;
        gateway.dismissal.timeout_us = unready_client_timeout_us;
        gateway.hold_feature_level(holds_feature_level, upgraded_ms);
        gateway.sharded.agent.terms_mut().protection = protection;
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
