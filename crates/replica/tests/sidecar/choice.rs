//! The node that a sidecar chooses.

use group::Placement;
use sidecar::Options;

use super::limits::{lose_replies, writer};
use super::shell::Shell;
use super::{Bed, Fault, options};
use crate::shards::Shards;
use crate::{drain, regions};

fn seeds(addresses: &[(u8, u64)]) -> Options {
    let seeds = (addresses.iter()).map(|(host, id)| format!("127.0.0.{host}:{}", 7000 + id));
    Options::new(seeds.collect(), [8; 16])
}

fn chosen(shell: &Shell, now_us: u64) -> Option<u64> {
    let status = shell.sidecar.status(now_us);
    let node = (status.nodes.iter()).find(|it| it.is_chosen && status.is_ready)?;
    Some(node.address.rsplit(':').next()?.parse::<u64>().ok()? - 7000)
}

fn await_leader(bed: &mut Bed) {
    bed.run_until("all sidecars use the leader", |bed| {
        let (leader, now_us) = (bed.world().leader(), bed.now_us());
        let mut shells = [&bed.shell].into_iter().chain(&bed.others);
        shells.all(|it| chosen(it, now_us) == Some(leader))
    });
}

#[test]
fn all_sidecars_agree_whatever_their_seeds_and_faults() {
    let bed = &mut Bed::new();
    let now_us = bed.now_us();
    bed.others = Vec::from_iter((1..=3).map(|id| Shell::new(seeds(&[(1, id)]), now_us)));
    await_leader(bed);
    for fault in [Fault::Kill, Fault::Freeze, Fault::Kill] {
        bed.strike(fault);
        bed.run_ms(2_000);
        await_leader(bed);
        bed.recover();
        bed.run_ms(1_000);
        await_leader(bed);
    }
}

#[test]
fn a_pause_is_shorter_than_two_seconds() {
    for (fault, pause_ms_max) in [(Fault::Cut, 30), (Fault::Kill, 500), (Fault::Freeze, 2_000)] {
        let bed = &mut Bed::new();
        let (app, began_us) = (writer(bed), bed.now_us());
        lose_replies(bed, app, "INCR n", fault);
        assert_eq!(bed.take(app, 1), "1");
        let pause_ms = (bed.now_us() - began_us) / 1_000;
        assert!(pause_ms <= pause_ms_max, "{fault:?}: {pause_ms}");
    }
}

#[test]
fn the_members_are_learnt_with_the_login_of_a_client() {
    let bed = &mut Bed::new();
    let follower = bed.world().follower();
    bed.direct("ACL SETUSER u on >secret allkeys +incr; ACL SETUSER default off");
    bed.restart_sidecar(seeds(&[(1, follower)]));
    assert_eq!(bed.status().nodes.len(), 1);
    let app = bed.connect();
    assert!(bed.ask(app, "INCR n").starts_with("-NOAUTH"));
    assert_eq!(bed.ask(app, "AUTH u secret; INCR n"), "OK; 1");
    await_leader(bed);
    bed.world().crash(follower);
    assert_eq!(bed.ask(app, "INCR n"), "2");
}

#[test]
fn a_name_for_several_nodes_only_leads_to_the_members() {
    let bed = &mut Bed::new();
    let (leader, now_us) = (bed.world().leader(), bed.now_us());
    bed.shell = Shell::new(seeds(&[(1, 0)]), now_us);
    bed.shell.balanced_node = leader;
    await_leader(bed);
    writer(bed);
    assert_eq!(bed.shell.linked_nodes(), [(1, leader)]);
}

#[test]
fn a_sidecar_leaves_a_seed_that_is_cut_off() {
    for has_login in [true, false] {
        let bed = &mut Bed::new();
        if !has_login {
            bed.direct("CONFIG SET requirepass secret");
        }
        let (leader, seed) = (bed.world().leader(), bed.world().follower());
        bed.world().isolate(seed);
        bed.run_ms(3_000);
        bed.shell = Shell::new(seeds(&[(1, 0)]), bed.now_us());
        bed.shell.balanced_node = seed;
        bed.run_ms(100);
        // The seed names no members to a stranger, so the name must lead to another node.
        bed.shell.balanced_node = if has_login { 0 } else { leader };
        bed.await_choice();
    }
}

#[test]
fn a_client_stays_at_the_node_of_its_cursor() {
    let bed = &mut Bed::new();
    let app = bed.connect();
    bed.ask(app, "FT.CREATE i SCHEMA n NUMERIC; HSET a n 1; HSET b n 1");
    let page = bed.ask(app, "FT.AGGREGATE i * LOAD 1 n WITHCURSOR COUNT 1");
    let id = page
        .trim_end_matches(']')
        .rsplit(' ')
        .next()
        .expect("an id");
    let (old, new) = (bed.world().leader(), bed.world().follower());
    let operator = bed.world().client(old);
    let reply = bed.ask_node(operator, &format!("QUORATE TRANSFER {new}"));
    assert_eq!(reply, "OK");
    await_leader(bed);
    bed.run_ms(1_000);
    assert_eq!(bed.shell.linked_nodes(), [(1, old)]);
    let page = bed.ask(app, &format!("FT.CURSOR READ i {id}"));
    assert!(page.ends_with("[n 1]] 0]"), "{page}");
    bed.ask(app, "PING");
    assert_eq!(bed.shell.linked_nodes(), [(1, new)]);
}

#[test]
fn a_sidecar_stays_in_its_zone_while_that_has_a_node() {
    let bed = &mut Bed::new();
    let near = bed.world().follower();
    let place = |bed: &mut Bed| {
        let placement = Placement::new("near", 0).expect("valid");
        bed.world()
            .replica(near)
            .group_mut()
            .set_placement(placement);
    };
    place(bed);
    let mut options = options();
    options.zone = Some("near".to_owned());
    bed.restart_sidecar(options);
    bed.run_ms(500);
    let app = writer(bed);
    assert_eq!(bed.shell.linked_nodes(), [(1, near)]);
    lose_replies(bed, app, "INCR n", Fault::HalfOpen);
    bed.world().kill(near);
    assert_eq!(bed.take(app, 1), "1");
    bed.world().start(near);
    place(bed);
    bed.run_ms(2_000);
    assert_eq!(bed.ask(app, "INCR n"), "2");
    assert_eq!(bed.shell.linked_nodes(), [(1, near)]);
}

#[test]
fn a_drain_disturbs_no_writer_or_worker_even_without_sessions() {
    for cluster in [Shards::resting(2, 3), Shards::new(3, |_| {})] {
        let bed = &mut Bed::of(cluster);
        drain::set_times(bed.world());
        bed.run_ms(500);
        let [app, worker] = [writer(bed), bed.connect()];
        bed.send(worker, "BLPOP l 0");
        bed.settle();
        let (leader, now) = (bed.world().leader(), bed.world().now);
        bed.world().replica(leader).begin_shutdown(now);
        let mut count = 0;
        while !bed.world().replica(leader).shutdown_finished() {
            count += 1;
            assert_eq!(bed.ask(app, "INCR n"), count.to_string());
            bed.run_ms(50);
        }
        bed.world().crash(leader);
        assert_eq!(bed.ask(app, "RPUSH l job"), "1");
        assert_eq!(bed.take(worker, 1), "[l job]");
    }
}

#[test]
fn a_switchover_is_only_a_pause() {
    let bed = &mut Bed::around(regions::two_regions());
    let [app, subscriber] = [writer(bed), bed.connect()];
    bed.ask(subscriber, "SUBSCRIBE c");
    assert_eq!(bed.shell.linked_nodes(), [(1, 1); 2]);
    regions::change(bed.world(), "QUORATE REGION SWITCHOVER west");
    for count in 1..=40 {
        assert!(
            bed.ask(app, "INCR n; PUBLISH c m")
                .starts_with(&format!("{count}; "))
        );
        assert_eq!(bed.take(subscriber, 1), "[message c m]");
        bed.run_ms(50);
    }
    let leader = bed.world().leader();
    assert_ne!(leader, 1);
    assert_eq!(bed.shell.linked_nodes(), [(1, leader); 2]);
}

#[test]
fn a_failover_closes_all_connections() {
    let bed = &mut Bed::around(regions::two_regions());
    let app = writer(bed);
    regions::lose_the_east(bed.world());
    assert_eq!(bed.take(app, 1), "");
    let app = writer(bed);
    assert_eq!(bed.ask(app, "GET kept"), "1");
}

#[test]
fn a_seed_of_another_cluster_never_gets_a_client() {
    let mut cluster = Shards::new(3, |it| it.shard_of = None);
    cluster.start_group();
    cluster.run_ms(500);
    let stranger = cluster.leader(2);
    let bed = &mut Bed::of(cluster);
    bed.restart_sidecar(seeds(&[(2, stranger), (1, 1), (1, 2)]));
    let app = writer(bed);
    assert_eq!(bed.shell.linked_nodes()[0].0, 1);
    let problem = bed.status().nodes.remove(0).problem;
    assert!(problem.is_some_and(|it| it.contains("another cluster")));

    (1..=3).for_each(|id| bed.world().crash(id));
    bed.run_ms(4_500);
    assert!(!bed.status().is_ready, "{:?}", bed.status());
    (1..=3).for_each(|id| bed.world().start(id));
    assert_eq!(bed.ask(app, "INCR n"), "1");
}

#[test]
fn a_cluster_that_replaces_the_first_gets_only_new_connections() {
    let mut cluster = Shards::new(3, |it| it.shard_of = None);
    cluster.start_group();
    (1..=3).for_each(|id| cluster.group(2).crash(id));
    let bed = &mut Bed::of(cluster);
    bed.restart_sidecar(seeds(&[(1, 1), (2, 1)]));
    let app = writer(bed);
    (1..=3).for_each(|id| bed.world().crash(id));
    (1..=3).for_each(|id| bed.cluster.group(2).start(id));
    assert_eq!(bed.take(app, 1), "");
    writer(bed);
    assert_eq!(bed.shell.linked_nodes()[0].0, 2);
}
