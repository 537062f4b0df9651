//! A `maxmemory` that is configured as a share of the memory.

use group::ClusterSetting;

use super::{MIB, Machines};
use crate::common::World;

impl Machines {
    /// Returns machines of 640, 576 and 576 MiB with a share of 60 %.
    fn unequal(reserve_bytes: u64) -> Machines {
        let mut machines = Machines::new(World::ready(3));
        machines.total_bytes = vec![640 * MIB, 576 * MIB, 576 * MIB];
        machines.reserve_bytes = reserve_bytes;
        machines.run_ms(6_100);
        (1..=3).for_each(|id| machines.configure_share(id, 60.0));
        machines.run_ms(100);
        machines
    }

    /// Configures a node as its start does.
    fn configure_share(&mut self, id: u64, percent: f64) {
        let bytes = ClusterSetting::share_bytes(self.total_bytes[id as usize - 1], percent);
        let setting = ClusterSetting::parse("maxmemory", &bytes.to_string()).expect("a size");
        (self.world.replica(id)).gateway.duties.configured.values = vec![setting.share(percent)];
    }

    fn restart(&mut self, id: u64, percent: f64) {
        self.world.kill(id);
        self.world.start(id);
        self.configure_share(id, percent);
    }

    fn limit_mib(&mut self) -> u64 {
        let leader = self.world.leader();
        self.world.replica(leader).store().setting(&kv::MAXMEMORY) / MIB
    }

    #[track_caller]
    fn assert_notes(&mut self, words: &str) {
        let leader = self.world.leader();
        let status = self.ask(leader, &["INFO", "status"]);
        assert!(status.contains(words), "{status}");
    }
}

#[test]
fn a_share_is_the_same_under_each_leader_and_undoes_no_config_set() {
    for reserve_bytes in [MIB, 0] {
        let mut machines = Machines::unequal(reserve_bytes);
        assert_eq!(machines.limit_mib(), 384);
        machines.assert_notes("60% of the 640 MiB of node 1, but node 2 has only 576 MiB");
        machines.ask(1, &["CONFIG", "SET", "maxmemory", "100mb"]);
        for id in [2, 1, 3] {
            let leader = machines.world.leader();
            let reply = machines.ask(leader, &["QUORATE", "TRANSFER", &id.to_string()]);
            assert_eq!(reply, "OK");
            machines.run_ms(200);
            assert_eq!((machines.world.leader(), machines.limit_mib()), (id, 100));
        }
    }
}

#[test]
fn a_share_falls_only_when_all_voters_have_told_their_size() {
    let mut machines = Machines::unequal(MIB);
    machines.world.kill(1);
    (2..=3).for_each(|id| machines.restart(id, 50.0));
    machines.world.leader();
    machines.run_ms(1_100);
    assert_eq!(machines.limit_mib(), 384);
    machines.assert_notes("stays at 384 MiB, until node 1 reports its memory");
    machines.world.start(1);
    machines.configure_share(1, 50.0);
    machines.run_ms(1_100);
    assert_eq!(machines.limit_mib(), 320);
}

#[test]
fn other_machines_move_a_share_and_the_status_says_so() {
    let mut machines = Machines::unequal(MIB);
    machines.total_bytes = vec![500 * MIB; 3];
    machines.run_ms(6_100);
    assert_eq!(machines.limit_mib(), 300);
    machines.assert_notes(" MiB to 300 MiB, because the machines");
}

#[test]
fn other_machines_do_not_bring_a_share_back_to_a_cluster_that_spills() {
    let mut machines = Machines::unequal(MIB);
    let reply = machines.ask(1, &["CONFIG", "SET", "spill", "yes", "maxmemory", "0"]);
    assert_eq!(reply, "OK");
    machines.total_bytes = vec![1_280 * MIB; 3];
    let leader = machines.world.leader();
    machines.restart(leader, 60.0);
    machines.run_ms(6_100);
    assert_eq!(machines.limit_mib(), 0);
}

#[test]
fn a_command_outlasts_other_machines_but_not_another_percentage() {
    let mut machines = Machines::unequal(MIB);
    machines.ask(1, &["CONFIG", "SET", "maxmemory", "450mb"]);
    machines.total_bytes = vec![500 * MIB; 3];
    machines.run_ms(6_100);
    assert_eq!(machines.limit_mib(), 450);
    for (percent, limit_mib) in [(60.0, 450), (50.0, 250)] {
        (1..=3).for_each(|id| machines.restart(id, percent));
        machines.world.leader();
        machines.run_ms(1_100);
        assert_eq!(machines.limit_mib(), limit_mib);
    }
    machines.total_bytes = vec![600 * MIB; 3];
    machines.run_ms(6_100);
    assert_eq!(machines.limit_mib(), 300);
}
