//! The log's time, as each node of a cluster knows it.

use crate::common::{Fate, World};
use replica::PeerMessage;

#[test]
fn a_node_that_does_not_hear_the_leader_goes_on_with_its_time() {
    let mut world = World::ready(3);
    let (leader, deaf) = (world.leader(), world.follower());
    let third = 6 - leader - deaf;
    world.run_ms(2_000);
    // The leader steers the log's time towards two clocks that have jumped, one of which the deaf node cannot see.
    for id in [leader, third] {
        world.nodes[id as usize - 1].clock_offset_ms = -3_600_000;
    }
    world.cut.extend([(third, deaf), (deaf, third)]);
    world.fate = Box::new(move |from, to, message| match message {
        PeerMessage::Raft(_) if (from, to) == (leader, deaf) => Fate::IsLost,
        _ => Fate::Arrives,
    });
    world.run_ms(60_000);
    assert_eq!(world.replica(deaf).raft().leader(), None);
    let time_ms = |id| {
        let replica = world.nodes[id as usize - 1].replica.as_ref();
        replica.and_then(|it| it.log_time_ms()).expect("it knows")
    };
    let apart_ms = time_ms(leader).abs_diff(time_ms(deaf));
    assert!(apart_ms <= 20, "{apart_ms} ms apart");
    let steered_ms = world.now.wall_ms.abs_diff(time_ms(leader));
    assert!((500..=700).contains(&steered_ms), "{steered_ms} ms");
}

#[test]
fn a_node_that_returns_takes_the_time_of_the_new_leader_at_once() {
    // The node also asks once a second, so it returns at two points of that period.
    for away_ms in [30_000, 30_500] {
        let mut world = World::ready(3);
        let away = world.leader();
        world.run_ms(2_000);
        for id in (1..=3).filter(|id| *id != away) {
            world.nodes[id as usize - 1].clock_offset_ms = -3_600_000;
            world.cut.extend([(id, away), (away, id)]);
        }
        world.run_ms(away_ms);
        let apart_ms = |world: &World| {
            let times = (world.nodes.iter()).filter_map(|it| it.replica.as_ref()?.log_time_ms());
            times
                .clone()
                .max()
                .zip(times.min())
                .map(|(late, early)| late - early)
        };
        assert!(apart_ms(&world) > Some(200));
        world.cut.clear();
        while world.replica(away).raft().leader().is_none() {
            world.run_ms(10);
        }
        world.run_ms(30);
        assert!(
            apart_ms(&world) <= Some(20),
            "{:?} ms apart",
            apart_ms(&world)
        );
    }
}
