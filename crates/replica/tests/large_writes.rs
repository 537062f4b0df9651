//! Large writes beside nearly full disks.

use group::DiskSample;

use crate::common::World;

fn report_free_disk(world: &mut World, id: u64, free_bytes: u64) {
    world.replica(id).group_mut().set_disk_sample(DiskSample {
        free_bytes,
        ..DiskSample::default()
    });
    world.run_ms(20);
}

#[test]
fn a_large_write_is_refused_if_any_member_lacks_the_disk_space() {
    let mut world = World::ready(3);
    let (leader, follower) = (world.leader(), world.follower());
    let (client, value) = (world.client(leader), "v".repeat(17 << 20));
    report_free_disk(&mut world, follower, 60 << 20);
    assert_eq!(world.show(client, &["SET", "k", &value]), "OK");
    // The follower's report does not include the first write yet.
    let reply = world.show(client, &["SET", "other", &value]);
    assert!(
        reply.contains("DISKFULL a node's disk is too full"),
        "{reply}"
    );
    assert_eq!(world.show(client, &["DEL", "k", "other"]), "1");
}
