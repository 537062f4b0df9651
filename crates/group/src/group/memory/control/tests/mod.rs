mod model;

use kv::SpillState;

use self::model::{Cluster, TICK_US, Write};

const MIB: u64 = 1 << 20;
const TOTAL_BYTES: u64 = 640 * MIB;
const RESERVE_BYTES: u64 = 64 * MIB;

fn cluster() -> Cluster {
    Cluster::new(TOTAL_BYTES, RESERVE_BYTES)
}

fn plain(bytes: u64) -> Write {
    Write {
        logged_bytes: bytes,
        added_bytes: bytes,
    }
}

/// Has the clients of each node send a write this many times at once.
fn burst(cluster: &mut Cluster, write: Write, count: usize) {
    for node in cluster.nodes.iter_mut().filter(|it| !it.is_down) {
        node.waiting.extend(std::iter::repeat_n(write, count));
    }
}

/// Returns the MiB of data, the evicted MiB and the refused writes.
fn outcome(cluster: &Cluster) -> (u64, u64, u64) {
    let state = cluster.state();
    let evicted_mib = state.evicted_bytes.div_ceil(MIB);
    (state.data_bytes / MIB, evicted_mib, state.refused_count)
}

/// A slot moves into a small shard. No gateway holds its pieces back, and they outrun a sample.
#[test]
fn data_that_outruns_a_forecast_evicts_nothing() {
    let mut cluster = Cluster::new(303_104, 32_768);
    for bytes in [27_000, 39_428] {
        cluster.propose(plain(bytes));
        cluster.run_ms(1_100);
    }
    (0..18).for_each(|_| cluster.propose(plain(4_096)));
    cluster.run_ms(3_000);
    let state = cluster.state();
    assert_eq!(
        (state.data_bytes, state.relief.limit_bytes),
        (140_156, None)
    );
}

#[test]
fn the_writers_of_a_burst_that_fits_wait_and_lose_nothing() {
    let mut cluster = cluster();
    burst(&mut cluster, plain(MIB), 170);
    cluster.run_ms(2_000);
    assert_eq!(outcome(&cluster), (510, 0, 0));
    assert!(cluster.stall_us_max <= 100_000, "{}", cluster.stall_us_max);
}

#[test]
fn short_requests_that_add_much_get_a_narrow_window() {
    let mut cluster = cluster();
    let write = Write {
        logged_bytes: 50,
        added_bytes: MIB,
    };
    for count in [10, 160] {
        burst(&mut cluster, write, count);
        cluster.run_ms(2_000);
    }
    assert_eq!(outcome(&cluster), (510, 0, 0));
}

#[test]
fn a_full_cache_evicts_evenly_and_no_writer_waits() {
    for cost_percent in [100, 130, 200] {
        let mut cluster = cluster();
        cluster.cost_percent = cost_percent;
        burst(&mut cluster, plain(MIB), 300);
        cluster.run_ms(10_000);
        for _ in 0..500 {
            burst(&mut cluster, plain(MIB / 4), 1);
            cluster.tick();
            assert!(cluster.state().relief.limit_bytes.is_some());
            assert!(cluster.nodes.iter().all(|it| it.waiting.is_empty()));
        }
        assert_eq!(cluster.state().refused_count, 0, "{cost_percent}");
        let free_mib = (TOTAL_BYTES - cluster.resident_bytes(0)) / MIB;
        assert!((104..=120).contains(&free_mib), "{free_mib}");
    }
}

#[test]
fn a_member_that_lags_delays_a_growing_cache_only_briefly() {
    let mut cluster = cluster();
    cluster.nodes[2].lags = true;
    cluster.nodes[0].waiting.extend([plain(MIB); 500]);
    cluster.run_ms(4_000);
    assert_eq!(outcome(&cluster), (500, 0, 0));
}

#[test]
fn one_bad_spill_disk_costs_no_key() {
    let mut cluster = cluster();
    cluster.spills = true;
    cluster.nodes[2].spill_state = SpillState::Failing;
    for _ in 0..1_000 {
        cluster.nodes[0].waiting.push_back(plain(MIB));
        cluster.tick();
    }
    cluster.run_ms(1_000);
    assert_eq!(outcome(&cluster), (1_000, 0, 0));
    assert!(cluster.nodes[2].conduct.is_aside);
}

/// A source of numbers that follow from a seed.
struct Dice(u64);

impl Dice {
    fn below(&mut self, bound: u64) -> u64 {
        self.0 = (self.0.wrapping_mul(6_364_136_223_846_793_005)).wrapping_add(1);
        (self.0 >> 33) % bound
    }
}

/// Starts or ends one trouble. At most one node is down, and only the last node has a bad disk.
fn disturb(cluster: &mut Cluster, dice: &mut Dice) {
    let node = dice.below(3) as usize;
    let down = cluster.nodes.iter().position(|it| it.is_down);
    match (dice.below(6), down) {
        (0 | 1, _) => burst(cluster, plain(MIB), dice.below(60) as usize),
        (2, _) if !cluster.spills => cluster.nodes[node].copied_bytes = Some(0),
        (2, None) => cluster.nodes[2].spill_state = SpillState::Failing,
        (3, _) => cluster.nodes[node].foreign_bytes = dice.below(24) * MIB,
        (4, None) if !cluster.spills => cluster.kill(cluster.leader.unwrap_or(node)),
        (_, Some(down)) => cluster.start(down),
        _ => {}
    }
}

/// Returns true if some node would have less than two reserves free, even without its snapshot.
fn is_short(cluster: &Cluster) -> bool {
    let data_bytes = cluster.state().data_bytes;
    // Only the keys of a store that spills must stay in memory.
    let fixed_bytes = data_bytes / if cluster.spills { 16 } else { 1 };
    let needed_bytes = fixed_bytes * cluster.cost_percent / 100 + 2 * RESERVE_BYTES;
    (cluster.nodes.iter()).any(|it| needed_bytes + it.foreign_bytes > it.total_bytes)
}

#[test]
fn under_any_trouble_a_cache_lives_and_evicts_only_for_a_lasting_shortage() {
    for seed in 0..40 {
        let (mut cluster, mut dice) = (cluster(), Dice(seed));
        cluster.cost_percent = 100 + dice.below(50);
        cluster.spills = seed % 4 == 3;
        cluster.maxmemory = 300 * MIB * u64::from(seed % 4 == 2);
        cluster.nodes[dice.below(3) as usize].total_bytes -= dice.below(100) * MIB;
        let (mut explained_us, mut evicted_bytes) = (0, 0);
        for tick in 0..30_000_000 / TICK_US {
            if tick % 50 == 49 {
                disturb(&mut cluster, &mut dice);
            }
            // A snapshot takes a second on average.
            for node in &mut cluster.nodes {
                node.copied_bytes = node.copied_bytes.filter(|_| dice.below(100) > 0);
            }
            cluster.tick();
            let state = cluster.state();
            if is_short(&cluster)
                || (cluster.maxmemory > 0 && state.data_bytes >= cluster.maxmemory)
            {
                explained_us = cluster.now_us + 2_000_000;
            }
            let has_evicted =
                std::mem::replace(&mut evicted_bytes, state.evicted_bytes) < state.evicted_bytes;
            assert!(
                (!has_evicted || cluster.now_us <= explained_us) && state.refused_count == 0,
                "seed {seed}, tick {tick}: {state:?}"
            );
        }
        assert!(cluster.state().written_count > 500, "seed {seed}");
    }
}
