//! Profiles, which select the faults of a run.

use crate::report::FaultClass;

/// A selection of faults. Which of them are on in a run, and how often they strike, is drawn from the
/// seed (swarm testing: a run with few faults goes deeper than one with all).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Profile {
    /// All that the promise covers: storage faults only where a quorum keeps each committed entry.
    Default,
    /// Features and faults that each seed draws independently, with an operator who runs the tools.
    All,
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
    /// Several shards that come and go, with faults of their links and most faults of a single cluster.
    Shards,
    /// One shard grows to a hundred and shrinks to forty, without faults.
    ManyShards,
    /// Links that stay narrow and disks that stay slow.
    Slow,
    /// The same with two shards.
    SlowShards,
    /// Two regions that switch over, with faults of the network and of processes.
    Switchover,
    /// The same faults, while one region is cut off and the other fails over.
    Failover,
    /// Applications behind sidecars, while their nodes are killed, frozen and cut off.
    Sidecars,
}

impl Profile {
    /// All profiles.
    pub const ALL: &[Profile] = &[
        Profile::Default,
        Profile::All,
        Profile::Calm,
        Profile::Network,
        Profile::Crash,
        Profile::Disk,
        Profile::Ruin,
        Profile::Clock,
        Profile::Client,
        Profile::Shards,
        Profile::ManyShards,
        Profile::Slow,
        Profile::SlowShards,
        Profile::Switchover,
        Profile::Failover,
        Profile::Sidecars,
    ];

    /// Its name on a command line.
    pub fn name(self) -> &'static str {
        match self {
            Profile::Default => "default",
            Profile::All => "all",
            Profile::Calm => "calm",
            Profile::Network => "network",
            Profile::Crash => "crash",
            Profile::Disk => "disk",
            Profile::Ruin => "ruin",
            Profile::Clock => "clock",
            Profile::Client => "client",
            Profile::Shards => "shards",
            Profile::ManyShards => "many-shards",
            Profile::Slow => "slow",
            Profile::SlowShards => "slow-shards",
            Profile::Switchover => "switchover",
            Profile::Failover => "failover",
            Profile::Sidecars => "sidecars",
        }
    }

    /// Returns true if its runs can have several groups.
    pub fn has_shards(self) -> bool {
        self.is_deployment()
            || matches!(
                self,
                Profile::Shards | Profile::ManyShards | Profile::SlowShards
            )
    }

    /// Returns true if its runs have applications, and an operator with the real tools.
    pub fn is_deployment(self) -> bool {
        matches!(self, Profile::All | Profile::Sidecars)
    }

    /// Returns the default duration of a run. A second of shards holds many moves.
    pub fn duration_us(self) -> u64 {
        match self {
            Profile::Shards | Profile::Slow | Profile::Switchover | Profile::Failover => 10_000_000,
            Profile::Sidecars => 8_000_000,
            Profile::All => 30_000_000,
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
            _ if class.is_of_deployment() => self == Profile::All,
            Profile::Default => !class.is_of_shards(),
            // No removal of members is known to be safe if any number of disks may be lost.
            Profile::Ruin => (!is_members && class <= F::DeadPromoted) || class.is_of_store(),
            Profile::Calm | Profile::ManyShards | Profile::Slow | Profile::SlowShards => false,
            Profile::Network => is_network || is_members || class == F::Buggify,
            Profile::Switchover | Profile::Failover => {
                is_network
                    || is_process
                    || matches!(class, F::SlowDisk | F::HungDisk | F::MemoryShort)
                    || class.is_of_store()
            }
            Profile::Sidecars => is_network || is_process,
            Profile::Crash => is_process || is_members || class == F::Buggify,
            Profile::Disk => is_disk || is_process || class == F::Buggify,
            Profile::Clock => is_clock || class == F::Crash || class == F::Buggify,
            Profile::Client => is_client || class == F::Crash || class == F::Buggify,
            // Its operator changes the members and replaces disks with the tools.
            Profile::All => {
                Profile::Shards.allows(class)
                    && !is_members
                    && !matches!(class, F::WipedDisk | F::ShardRestored | F::ShardKept)
            }
            // The clients of shards have their own faults. A single node on an old or empty directory is
            // a lost shard, which the cluster of shards injects itself.
            Profile::Shards => {
                let is_mislaid = matches!(class, F::OldDisk | F::Unmounted | F::DirectoriesSwapped);
                class == F::SlowReader || !(is_client || is_mislaid)
            }
        }
    }
}
