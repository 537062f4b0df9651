//! The ways in which `spill` and `maxmemory` change, and nodes that spill before the log says so.

use std::sync::Arc;

use group::{ClusterSetting, MemorySample};
use kv::{SPILL, Store};

use crate::common::{TICK_MS, World};

const KIB: u64 = 1 << 10;
const LARGE: u64 = 100 << 20;

/// Half of the data that [`Machines::fill`] writes.
const SMALL: u64 = 500 * KIB;

/// Three nodes that need one byte of memory for each byte of data that has not spilled.
struct Machines {
    world: World,
    total_bytes: [u64; 3],
}

/// Returns a cluster that has spilled some of the keys `k0` to `k99`, each of 10,000 bytes.
pub(crate) fn spilled_world() -> World {
    Machines::spilled().world
}

impl Machines {
    fn new() -> Self {
        let mut world = World::new(3);
        for id in 1..=3 {
            world.node(id).spill_disk = Some(Arc::default());
            world.node(id).snapshots_stalled = true;
            world.kill(id);
            world.start(id);
        }
        world.await_ready();
        Machines {
            world,
            total_bytes: [LARGE; 3],
        }
    }

    /// Returns a cache whose data is twice the memory of each node.
    fn spilled() -> Self {
        let mut machines = Machines::new();
        assert_eq!(
            machines.ask("CONFIG SET spill yes maxmemory-policy allkeys-random"),
            "OK"
        );
        machines.fill();
        (1..=3).for_each(|id| machines.shrink(id));
        machines
    }

    /// Shrinks a node's memory by steps, so that it spills in time.
    fn shrink(&mut self, id: u64) {
        for total_bytes in (SMALL..=3 * SMALL).rev().step_by(50 << 10) {
            self.total_bytes[id as usize - 1] = total_bytes;
            self.run_ms(1_100);
        }
    }

    fn fill(&mut self) {
        for number in 0..100 {
            assert_eq!(
                self.ask(&format!("SET k{number} {}", "v".repeat(10_000))),
                "OK"
            );
        }
    }

    fn run_ms(&mut self, ms: u64) {
        for _ in 0..ms / TICK_MS {
            self.sample();
            self.world.run_ms(TICK_MS);
        }
    }

    /// Runs a tick with only one turn of each node.
    fn run_turn(&mut self) {
        self.sample();
        self.world.now.mono_us += TICK_MS * 1_000;
        self.world.now.wall_ms += TICK_MS;
        for id in 1..=3 {
            let now = self.world.local_now(id);
            self.world.replica(id).tick(now);
        }
        self.world.settle_once();
    }

    fn sample(&mut self) {
        for (id, total_bytes) in (1..).zip(self.total_bytes) {
            let now = self.world.local_now(id);
            let Some(replica) = &mut self.world.node(id).replica else {
                continue;
            };
            let store = replica.group().store();
            while store.spill().read_next() || store.spill().write_next() {}
            let resident_bytes = store.data_bytes() - store.spilled_bytes();
            replica.sample_memory(now, || MemorySample {
                total_bytes,
                free_bytes: total_bytes.saturating_sub(resident_bytes),
                resident_bytes,
                reserve_bytes: Some(100 * KIB),
            });
        }
    }

    fn ask(&mut self, line: &str) -> String {
        let leader = self.world.leader();
        let client = self.world.client(leader);
        self.world.show(client, &Vec::from_iter(line.split(' ')))
    }

    fn configure(&mut self, id: u64, settings: &[(&str, &str)]) {
        let settings = settings
            .iter()
            .map(|(name, text)| ClusterSetting::parse(name, text).expect("valid"));
        self.world.replica(id).gateway.duties.configured.values = settings.collect();
    }

    fn configure_all(&mut self, settings: &[(&str, &str)]) {
        (1..=3).for_each(|id| self.configure(id, settings));
        self.run_ms(1_100);
    }

    fn store(&mut self, id: u64) -> &Store {
        self.world.replica(id).group().store()
    }

    #[track_caller]
    fn assert_held(&mut self, reason: &str) {
        assert_eq!(self.ask("CONFIG GET spill"), "[spill yes]");
        assert_eq!(self.ask("CONFIG GET maxmemory"), "[maxmemory 0]");
        assert_eq!(self.ask("DBSIZE"), "100");
        let status = self.ask("INFO status");
        let line = status.lines().find(|it| it.starts_with("setting_refused:"));
        assert!(line.is_some_and(|it| it.contains(reason)), "{status}");
    }
}

#[test]
fn every_command_that_ends_spilling_gets_the_same_refusal() {
    let mut machines = Machines::spilled();
    let refusal = machines.ask("CONFIG SET spill no");
    assert!(refusal.contains("MiB of memory for the data"), "{refusal}");
    let lines = [
        "QUORATE SET SPILL No",
        "QUORATE SET configured:spill no",
        "CONFIG SET timeout 5 spill no",
    ];
    for line in lines {
        assert_eq!(machines.ask(line), refusal, "{line}");
    }
    let client = machines.world.client(1);
    for line in &lines[..2] {
        let replies = machines.world.pipeline(
            client,
            &[&["MULTI"], &Vec::from_iter(line.split(' ')), &["EXEC"]],
        );
        assert_eq!(crate::common::show(&replies[1]), refusal);
    }
    assert_eq!(machines.ask("CONFIG GET timeout"), "[timeout 0]");
    assert_eq!(machines.ask("CONFIG GET spill"), "[spill yes]");
}

#[test]
fn a_configured_end_of_spilling_waits_until_the_data_fits() {
    let mut machines = Machines::spilled();
    machines.configure_all(&[
        ("spill", "no"),
        ("maxmemory", "5000000"),
        ("lfu-decay-time", "7"),
    ]);
    machines.assert_held("a member lacks 1 MiB");
    assert_eq!(
        machines.ask("CONFIG GET lfu-decay-time"),
        "[lfu-decay-time 7]"
    );
    machines.total_bytes = [LARGE; 3];
    machines.run_ms(3_000);
    assert_eq!(machines.ask("CONFIG GET spill"), "[spill no]");
    assert_eq!(machines.ask("CONFIG GET maxmemory"), "[maxmemory 5000000]");
    assert!(!machines.ask("INFO status").contains("setting_refused"));
}

#[test]
fn a_removed_line_ends_spilling_only_when_that_evicts_nothing() {
    let mut machines = Machines::spilled();
    machines.configure_all(&[("spill", "yes")]);
    machines.configure_all(&[]);
    let status = machines.ask("INFO status");
    let note = "spill yes stays in force without its line, because a member lacks";
    assert!(status.contains(note), "{status}");
    machines.configure_all(&[("maxmemory", "300000")]);
    machines.total_bytes = [LARGE; 3];
    machines.run_ms(3_000);
    machines.assert_held("less than the 1 MiB of data");
    machines.configure_all(&[]);
    assert_eq!(machines.ask("CONFIG GET spill"), "[spill no]");
    assert_eq!(machines.ask("DBSIZE"), "100");
}

#[test]
fn a_configured_end_of_spilling_waits_for_the_memory_of_every_member() {
    let mut machines = Machines::spilled();
    (1..=3).for_each(|id| machines.world.kill(id));
    machines.total_bytes = [LARGE, LARGE, SMALL];
    for id in [1, 2] {
        machines.world.start(id);
        machines.configure(id, &[("spill", "no")]);
    }
    machines.run_ms(5_000);
    machines.assert_held("node 3 has not reported");
}

#[test]
fn a_first_limit_below_data_that_spills_needs_a_command() {
    let mut machines = Machines::spilled();
    machines.configure_all(&[("maxmemory", "300000")]);
    machines.assert_held("less than the 1 MiB of data");
    assert_eq!(machines.ask("CONFIG SET maxmemory 300000"), "OK");
    machines.run_ms(100);
    assert!(!machines.ask("INFO status").contains("setting_refused"));
}

#[test]
fn a_lowered_limit_evicts_data_that_spills() {
    for spill in [&[("spill", "yes")][..], &[]] {
        let mut machines = Machines::spilled();
        for limit in ["2000000", "300000"] {
            machines.configure_all(&[spill, &[("maxmemory", limit)]].concat());
            let reply = machines.ask("CONFIG GET maxmemory");
            assert_eq!(reply, format!("[maxmemory {limit}]"));
        }
        machines.run_ms(1_000);
        assert!(machines.store(1).data_bytes() <= 300_000);
    }
}

#[test]
fn a_limit_waits_if_it_may_not_be_meant_for_data_that_spills() {
    let setting = |name, text| ClusterSetting::parse(name, text).expect("valid");
    let (spill, lower) = (setting("spill", "yes"), setting("maxmemory", "300000"));
    let share = vec![spill, lower.clone().approximate()];
    let old = [("maxmemory", "2000000"), ("spill", "yes")];
    for (before, command, after) in [
        (&old[..], "PING", vec![lower.clone()]),
        (&old[..1], "CONFIG SET maxmemory 0", vec![lower]),
        (&old[..], "PING", share),
    ] {
        let mut machines = Machines::spilled();
        machines.configure_all(before);
        machines.ask(command);
        (1..=3).for_each(|id| {
            machines.world.replica(id).gateway.duties.configured.values = after.clone()
        });
        machines.run_ms(1_100);
        assert_eq!(machines.ask("DBSIZE"), "100");
        assert!(machines.ask("INFO status").contains("setting_refused"));
    }
}

#[test]
fn a_follower_spills_by_its_configuration_before_it_leads() {
    let mut machines = Machines::new();
    assert_eq!(
        machines.ask("CONFIG SET maxmemory-policy allkeys-random"),
        "OK"
    );
    machines.fill();
    let id = machines.world.follower();
    machines.configure(id, &[("spill", "yes")]);
    machines.run_ms(1_100);
    assert!(!machines.store(id).uses_bales());
    machines.shrink(id);
    assert!(machines.store(id).spilled_bytes() > SMALL);
    assert_eq!(machines.store(id).setting(&SPILL), 0);
    assert_eq!(machines.ask("DBSIZE"), "100");
}

#[test]
fn a_replay_spills_before_it_reaches_the_switch_and_the_state_decides_afterwards() {
    for word in ["yes", "no"] {
        let mut machines = Machines::new();
        let id = machines.world.follower();
        machines.world.kill(id);
        machines.fill();
        // The replay takes many turns, and a sample comes between two of them.
        let script = "local^n=0^for^i=1,400000^do^n=n+i^end^return^redis.call('set','n',n)"
            .replace('^', "\t");
        (0..3).for_each(|_| assert_eq!(machines.ask(&format!("EVAL {script} 0")), "OK"));
        assert_eq!(machines.ask(&format!("CONFIG SET spill {word}")), "OK");
        machines.world.start(id);
        machines.total_bytes[id as usize - 1] = SMALL;
        let has_overflowed = (0..300).any(|_| {
            machines.run_turn();
            machines.store(id).state().overflows()
        });
        assert!(has_overflowed);
        machines.run_ms(3_000);
        let store = machines.store(id);
        assert!(!store.state().overflows() && !store.is_catching_up());
        assert_eq!(store.spills(), word == "yes");
        assert!(store.spilled_bytes() > SMALL);
        let leader = machines.world.leader();
        assert_eq!(
            machines.store(id).rolling_hash(),
            machines.store(leader).rolling_hash()
        );
    }
}

#[test]
fn the_settings_of_memory_wait_together_for_a_level_and_the_status_names_them() {
    let mut machines = Machines {
        world: crate::floor::of_release(SPILL.feature_level - 1, 3, |_| {}),
        total_bytes: [LARGE; 3],
    };
    machines.configure_all(&[("spill", "no"), ("maxmemory", "5000000")]);
    assert_eq!(machines.ask("CONFIG GET maxmemory"), "[maxmemory 5000000]");
    assert!(!machines.ask("INFO status").contains("setting_waits"));

    machines.configure_all(&[
        ("maxmemory", "0"),
        ("spill", "yes"),
        ("lfu-decay-time", "7"),
    ]);
    assert_eq!(machines.ask("CONFIG GET maxmemory"), "[maxmemory 5000000]");
    assert_eq!(
        machines.ask("CONFIG GET lfu-decay-time"),
        "[lfu-decay-time 7]"
    );
    let status = machines.ask("INFO status");
    for line in [
        "setting_waits_0:maxmemory 0 waits with another setting of memory for feature level 8",
        "setting_waits_1:spill yes waits for feature level 8 (release 0.6.0)",
    ] {
        assert!(status.contains(line), "{status}");
    }

    crate::floor::upgrade_together(&mut machines.world, &[1, 2, 3]);
    machines.world.await_ready();
    machines.configure_all(&[("maxmemory", "0"), ("spill", "yes")]);
    assert_eq!(machines.ask("CONFIG GET maxmemory"), "[maxmemory 0]");
    assert_eq!(machines.ask("CONFIG GET spill"), "[spill yes]");
    assert!(!machines.ask("INFO status").contains("setting_waits"));
}
