//! `profiles`: lists the faults of each profile.

use buggify::Canary;
use clap::Args;
use sim::profile::Profile;
use sim::report::FaultClass;

use crate::cli::Exit;

/// Lists the profiles and the classes of faults.
#[derive(Debug, Args)]
pub(crate) struct ProfilesArguments {
    /// List the canaries instead: mistakes that `run --canary` makes.
    #[arg(long)]
    canaries: bool,
}

pub(crate) fn run(arguments: &ProfilesArguments) -> Exit {
    if arguments.canaries {
        for canary in Canary::ALL {
            let (row, name) = (canary.row(), canary.name());
            say!("{row:>3}  {name:<36}{}", canary.summary());
        }
        return Exit::Fine;
    }
    say!("profiles");
    for profile in Profile::ALL {
        say!("  {:<13}{}", profile.name(), summary(*profile));
    }
    say!("\nclasses of faults, and the profiles besides default and ruin that have them");
    for class in FaultClass::ALL {
        let profiles: Vec<&str> = Profile::ALL
            .iter()
            .filter(|profile| !matches!(profile, Profile::Default | Profile::Ruin))
            .filter(|profile| profile.allows(*class))
            .map(|profile| profile.name())
            .collect();
        say!("  {:<28}{}", class.label(), profiles.join(" "));
    }
    Exit::Fine
}

fn summary(profile: Profile) -> &'static str {
    match profile {
        Profile::Default => "all faults under which a quorum keeps each committed entry",
        Profile::All => "every feature with every other, and an operator who makes mistakes",
        Profile::Calm => "no faults, only load",
        Profile::Network => "packets lost, late, doubled; links cut; partitions",
        Profile::Crash => "processes that end and start, power that fails",
        Profile::Disk => "crashes, and disk faults that leave a quorum intact",
        Profile::Ruin => {
            "damage on any number of disks: nodes may stop, but must not serve wrong data"
        }
        Profile::Clock => "clocks that drift, jump and stand still, and crashes",
        Profile::Client => "clients that leave, give up, burst; and crashes",
        Profile::Shards => "shards that come and go, while links, nodes and whole shards fail",
        Profile::Switchover => {
            "two regions that switch over; faults of the network and of processes"
        }
        Profile::Failover => {
            "the same faults, while one region is cut off and the other fails over"
        }
        Profile::Sidecars => {
            "applications behind sidecars, whose nodes die, freeze and are cut off"
        }
        Profile::Slow => "links that stay narrow, disks that stay slow, and large values",
        Profile::SlowShards => "the same between two shards; --duration has no effect",
        Profile::ManyShards => {
            "a hundred shards come and sixty go, under load; --duration has no effect"
        }
    }
}
