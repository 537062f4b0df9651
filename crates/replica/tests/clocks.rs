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
