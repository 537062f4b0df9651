//! The clients of healthy nodes do not suffer from a stalled node of another shard.

use super::Shards;
use super::plain::{Plain, key_of};

#[test]
fn reads_leave_a_node_that_makes_no_progress() {
    let mut shards = Shards::resting(2, 3);
    let key = key_of(&mut shards, 2);
    let [reader, writer] = [(); 2].map(|()| Plain::new(&mut shards, 1));
    for id in 1..=3 {
        for is_cut in [true, false] {
            match is_cut {
                true => shards.group(2).isolate(id),
                false => shards.group(2).node(id).disk_stalled = true,
            }
            // A node with a hung disk goes on until the leader's window is full.
            for _ in 0..300 {
                let count = writer.ask(&mut shards, &format!("INCR {key}"));
                assert!(!count.starts_with('-'), "{count}");
                assert_eq!(reader.ask(&mut shards, &format!("GET {key}")), count);
            }
            let direct = shards.client(1, 1);
            let slots = crate::common::show(&shards.call(1, direct, &["CLUSTER", "SLOTS"]));
            assert!(
                is_cut || !slots.contains(&format!("127.0.0.2 900{id}")),
                "{slots}"
            );
            shards.group(2).node(id).disk_stalled = false;
            shards.group(2).heal();
            shards.run_ms(3_000);
        }
    }
}

#[test]
fn relayed_requests_leave_a_node_that_is_behind_on_a_full_disk() {
    let mut shards = Shards::resting(2, 3);
    let key = key_of(&mut shards, 2);
    let client = Plain::new(&mut shards, 1);
    for id in 1..=3 {
        let now = shards.group(2).now;
        shards
            .group(2)
            .replica(id)
            .at(now)
            .group_mut()
            .set_disk_full(true);
        shards.run_until("another leader", |it| it.leader(2) != id);
        shards.show(2, &format!("SET {key} 0"));
        shards.run_until("it refuses", |it| {
            it.group(2).replica(id).group().refusal().is_some()
        });
        assert_eq!(client.ask(&mut shards, &format!("INCR {key}")), "1");
        // The relay may learn of the condition only with the reply to this read.
        let reply = client.ask(&mut shards, &format!("GET {key}"));
        assert!(reply == "1" || reply.starts_with("-DISKFULL"), "{reply}");
        assert_eq!(client.ask(&mut shards, &format!("GET {key}")), "1");
        let now = shards.group(2).now;
        shards
            .group(2)
            .replica(id)
            .at(now)
            .group_mut()
            .set_disk_full(false);
        shards.run_ms(3_000);
    }
}

#[test]
fn a_wait_in_a_shard_that_stays_cut_off_ends() {
    let mut shards = Shards::resting(2, 1);
    let key = key_of(&mut shards, 2);
    let workers = [
        format!("BLPOP {key} 0"),
        format!("XREAD BLOCK 0 STREAMS {key} $"),
    ]
    .map(|line| {
        let worker = Plain::new(&mut shards, 1);
        worker.send(&mut shards, &line);
        worker
    });
    shards.run_ms(500);
    shards.cut.extend([(1, 2), (2, 1)]);
    for worker in workers {
        assert!(worker.reply(&mut shards).starts_with('-'));
    }
}

#[test]
fn messages_come_from_another_node_while_a_disk_hangs() {
    let mut shards = Shards::resting(2, 3);
    let subscriber = Plain::new(&mut shards, 1);
    assert_eq!(
        subscriber.ask(&mut shards, "SUBSCRIBE news"),
        "[subscribe news 1]"
    );
    let hung = shards.leader(2);
    shards.group(2).node(hung).disk_stalled = true;
    shards.show(2, "PUBLISH other first");
    shards.run_until("another leader", |it| it.leader(2) != hung);
    assert_eq!(shards.show(2, "PUBLISH news late"), "1");
    assert_eq!(subscriber.reply(&mut shards), "[message news late]");
}

#[test]
fn a_read_fails_as_soon_on_a_link_that_is_cut_in_one_direction_as_in_both() {
    let waits_ms = [&[(1, 2)][..], &[(1, 2), (2, 1)]].map(|cut| {
        let mut shards = Shards::resting(2, 1);
        let read = format!("EXISTS {}", key_of(&mut shards, 2));
        let reader = Plain::new(&mut shards, 1);
        assert_eq!(reader.ask(&mut shards, &read), "0");
        shards.cut.extend(cut);
        let began_us = shards.group(1).local_now(1).mono_us;
        assert!(reader.ask(&mut shards, &read).starts_with("-CLUSTERDOWN"));
        (shards.group(1).local_now(1).mono_us - began_us) / 1_000
    });
    assert!(waits_ms[0] <= waits_ms[1] + 100, "{waits_ms:?}");
}
