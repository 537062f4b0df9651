//! Profiles, which select the faults of a run.

use crate::report::FaultClass;

/// A selection of faults. Which of them are on in a run, and how often they strike, is drawn from the
/// seed (swarm testing: a run with few faults goes deeper than one with all).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Profile {
    /// All that the promise covers: storage faults only where a quorum keeps each committed entry.
    Default,
    /// No faults: only load.
    Calm,
    /// The network.
    Network,
    /// Processes that end and start, and power that fails.
    Crash,
    /// Disks, within what the promise covers.
    Disk,
    /// Disks, beyond what the promise covers: the demand is "stop, never lie". There is no liveness
    /// phase.
    Ruin,
    /// Clocks.
    Clock,
    /// Clients.
    Client,
    /// The faults of [`Profile::Default`], and change feeds in every run.
    Feeds,
    /// The faults of [`Profile::Default`], and search indexes in every run.
    Search,
    /// An archive in every run, with the faults of its store, the network, processes and members.
    Archive,
    /// Several shards that come and go, with faults of their links and most faults of a single cluster.
    Shards,
    /// One shard grows to a hundred and shrinks to forty, without faults.
    ManyShards,
    /// Links that stay narrow and disks that stay slow.
    Slow,
    /// The same with two shards.
    SlowShards,
    /// The faults of [`Profile::Default`], and spilling in every run.
    Spill,
    /// The same for [`Profile::Shards`].
    SpillShards,
    /// Two regions that switch over, with faults of the network and of processes.
    Switchover,
    /// The same faults, while one region is cut off and the other fails over.
    Failover,
    /// Shards fail over while slots move, and their standbys lag unequally.
    FailoverShards,
}

impl Profile {
    /// All profiles.
    pub const ALL: &[Profile] = &[
        Profile::Default,
        Profile::Calm,
        Profile::Network,
        Profile::Crash,
        Profile::Disk,
        Profile::Ruin,
        Profile::Clock,
        Profile::Client,
        Profile::Feeds,
        Profile::Search,
        Profile::Archive,
        Profile::Shards,
        Profile::ManyShards,
        Profile::Slow,
        Profile::SlowShards,
        Profile::Spill,
        Profile::SpillShards,
        Profile::Switchover,
        Profile::Failover,
        Profile::FailoverShards,
    ];

    /// Its name on a command line.
    pub fn name(self) -> &'static str {
        match self {
            Profile::Default => "default",
            Profile::Calm => "calm",
            Profile::Network => "network",
            Profile::Crash => "crash",
            Profile::Disk => "disk",
            Profile::Ruin => "ruin",
            Profile::Clock => "clock",
            Profile::Client => "client",
            Profile::Feeds => "feeds",
            Profile::Search => "search",
            Profile::Archive => "archive",
            Profile::Shards => "shards",
            Profile::ManyShards => "many-shards",
            Profile::Slow => "slow",
            Profile::SlowShards => "slow-shards",
            Profile::Spill => "spill",
            Profile::SpillShards => "spill-shards",
            Profile::Switchover => "switchover",
            Profile::Failover => "failover",
            Profile::FailoverShards => "failover-shards",
        }
    }

    /// Returns true if its runs have several groups.
    pub fn has_shards(self) -> bool {
        matches!(
            self,
            Profile::Shards
                | Profile::ManyShards
                | Profile::SpillShards
                | Profile::SlowShards
                | Profile::FailoverShards
        )
    }

    /// Returns the default duration of a run. A second of shards holds many moves.
    pub fn duration_us(self) -> u64 {
        match self {
            Profile::Shards
            | Profile::SpillShards
            | Profile::Slow
            | Profile::Switchover
            | Profile::Failover => 10_000_000,
            _ => 120_000_000,
        }
    }

    /// Returns true if faults of a class may be on.
    pub fn allows(self, class: FaultClass) -> bool {
        use FaultClass as F;
        let is_network = class <= F::SlowLink || class == F::FailedTransfer;
        let is_process =
            (F::Crash..=F::GracefulStop).contains(&class) || class == F::CrashInSnapshot;
        let is_disk = (F::WipedDisk..=F::LostWrite).contains(&class)
            || (F::Unmounted..=F::DirectoriesSwapped).contains(&class)
            || class == F::DamagedSnapshot;
        let is_clock = (F::ClockDrift..=F::ClockFrozen).contains(&class);
        let is_client = (F::ClientDisconnect..=F::Burst).contains(&class);
        let is_members = class.is_of_members();
        match self {
            Profile::Default | Profile::Feeds | Profile::Search | Profile::Spill => {
                !class.is_of_shards()
            }
            // No removal of members is known to be safe if any number of disks may be lost.
            Profile::Ruin => (!is_members && class <= F::DeadPromoted) || class.is_of_store(),
            Profile::Calm
            | Profile::ManyShards
            | Profile::Slow
            | Profile::SlowShards
            | Profile::FailoverShards => false,
            Profile::Network => is_network || is_members || class == F::Buggify,
            Profile::Switchover | Profile::Failover => {
                is_network
                    || is_process
                    || matches!(class, F::SlowDisk | F::HungDisk | F::MemoryShort)
                    || class.is_of_store()
            }
            Profile::Crash => is_process || is_members || class == F::Buggify,
            Profile::Disk => is_disk || is_process || class == F::Buggify,
            Profile::Clock => is_clock || class == F::Crash || class == F::Buggify,
            Profile::Client => is_client || class == F::Crash || class == F::Buggify,
            Profile::Archive => {
                let is_other = matches!(class, F::DiskFull | F::ClockJump | F::Buggify);
                class.is_of_store() || is_network || is_process || is_members || is_other
            }
            // The clients of shards have their own faults. A single node on an old or empty directory is
            // a lost shard, which the cluster of shards injects itself.
            Profile::Shards | Profile::SpillShards => {
                let is_mislaid = matches!(class, F::OldDisk | F::Unmounted | F::DirectoriesSwapped);
                class == F::SlowReader || !(is_client || is_mislaid)
            }
        }
    }
}
