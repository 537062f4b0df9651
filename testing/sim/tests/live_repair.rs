//! Running nodes repair their logs in the simulator.

use sim::profile::Profile;
use sim::report::{FaultClass, RunOptions};
use sim::world;
use sim::world::condition::{Condition, all_hold};

#[test]
fn running_nodes_repair_their_logs_alone_and_in_a_cluster() {
    for nodes in [1, 3] {
        let conditions = [
            Condition::Nodes(nodes),
            Condition::Every(8, FaultClass::BitFlip),
        ];
        let seeds = (1..).filter(|&seed| all_hold(&conditions, seed, Profile::Default));
        let mut count = 0;
        let has_repaired = seeds.take(20).any(|seed| {
            let mut options = RunOptions::new(seed, Profile::Default);
            options.duration_us = 20_000_000;
            let report = world::run(&options);
            assert!(
                report.failure.is_none(),
                "seed {seed}: {:?}",
                report.failure
            );
            count += report.log_repairs;
            count >= 3
        });
        assert!(has_repaired, "{nodes} nodes: only {count} repairs");
    }
}
