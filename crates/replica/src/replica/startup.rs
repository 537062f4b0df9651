//! Starts a replica from its recovered data and its settings.

use std::collections::VecDeque;
use std::sync::Arc;

use gateway::{COMMANDS, Gateway};
use group::storage::RecoveredLog;
use group::{Config, Group, LoadedSnapshot, Now, StartError};
use kv::Spill;
use raft::Recovered;

use super::Replica;
use super::stage::Stage;
use super::upkeep::Upkeep;
use crate::apply_position::ApplyPosition;

/// The arguments of [`Replica::open`]: a node's configuration, and the data that it has recovered.
#[derive(Debug)]
pub struct Startup {
    pub config: Config,
    pub now: Now,
    /// The node's one spill. Load `snapshot` and each received snapshot with it too.
    pub spill: Arc<Spill>,
    /// The newest intact snapshot, if any.
    pub snapshot: Option<LoadedSnapshot>,
    pub recovered: RecoveredLog,
    /// The wall-clock time since which the node has run this release. `None` stands for this start.
    pub upgraded_ms: Option<u64>,
}

impl Startup {
    /// Returns the start of a node without a disk, for tests and benchmarks.
    pub fn plain(
        config: Config,
        recovered: Recovered,
        snapshot: Option<LoadedSnapshot>,
        now: Now,
    ) -> Self {
        let spill = snapshot.as_ref().map(|it| Arc::clone(it.store().spill()));
        Startup {
            config,
            now,
            spill: spill.unwrap_or_else(Spill::in_memory),
            snapshot,
            recovered: RecoveredLog {
                raft: recovered,
                ..RecoveredLog::default()
            },
            upgraded_ms: None,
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
    pub fn open(startup: Startup) -> Result<Self, StartError> {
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
        let gateway = Gateway::new(&group, now, startup.upgraded_ms);
        group.check_own_numbers(gateway.outbox.next_sequence());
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
