//! A removed shard learns of its removal and of later changes, although the nodes that it knows are gone.

use shards::{Route, ShardId, ShardView, Standing, Status};

use super::Shards;
use super::joining::at;
use crate::common::{TICK_MS, show};

const REMOVE: &str = "QUORATE SHARD REMOVE 2";

/// Removes shard 2 of two, and moves the first shard to host 3 before shard 2 has heard of either.
fn stranded() -> Shards {
    let mut shards = Shards::resting(2, 1);
    let spare = shards.start_group();
    assert_eq!(shards.show(1, REMOVE), "2");
    shards.run_until("it is removed", |it| {
        it.state(1).roster().status(ShardId(2)) == Some(Status::Removed)
    });
    assert_eq!(shards.state(2).standing(), Standing::Open);
    shards.group(2).crash(1);
    shards.relocate(1, spare, at::<3, 0>);
    shards.run_ms(5_000);
    shards.group(2).start(1);
    shards
}

impl Shards {
    fn await_retirement(&mut self, group: usize) {
        self.run_until("it retires", |it| {
            it.state(group).standing() == Standing::Retired
        });
    }
}

#[test]
fn a_shard_that_knows_no_living_node_learns_of_its_removal() {
    let mut shards = stranded();
    shards.await_retirement(2);
    shards.run_ms(500);
    // No later leader dials the removed shard.
    shards.group(2).crash(1);
    shards.reconfigure(3, at::<3, 0>);
    for _ in 0..500 {
        shards.run_ms(TICK_MS);
        let mut links = shards.group(3).links.iter();
        assert!(links.all(|(_, address, _)| address != "127.0.0.2:8001"));
    }
}

#[test]
fn a_repeated_removal_tells_the_shard_again() {
    let mut shards = stranded();
    // The first shard ends its farewells after ten minutes.
    shards.group(2).crash(1);
    shards.run_ms(600_000);
    shards.group(2).start(1);
    shards.run_ms(10_000);
    assert_eq!(shards.state(2).standing(), Standing::Open);
    assert_eq!(shards.show(3, REMOVE), "2");
    shards.await_retirement(2);
}

#[test]
fn a_removed_shard_sends_no_client_and_no_element_to_a_node_that_has_gone() {
    let mut shards = Shards::resting(4, 1);
    let mut keys = (0..).map(|number| format!("queue{number}"));
    let queue = keys.find(|it| shards.owner(it) == 2).expect("a key");
    shards.show(2, &format!("RPUSH {queue} 1 2"));
    let unread = shards.client(2, 1);
    shards.group(2).node(1).full_sockets.insert(unread.id);
    shards.group(2).send(unread, &[&["BLPOP", &queue, "0"]]);
    assert_eq!(shards.show(1, REMOVE), "2");
    shards.await_retirement(2);
    shards.rest();

    let slot = |key: &str| kv::key_slot(key.as_bytes());
    let is_of_third = |it: &String| shards.state(2).route(slot(it)) == Route::Elsewhere(ShardId(3));
    let key = keys.find(is_of_third).expect("a key");
    assert_eq!(shards.show(1, "QUORATE SHARD REMOVE 3"), "3");
    shards.await_retirement(3);
    shards.relocate(1, 3, at::<3, 0>);
    shards.run_until("it knows the new address", |it| {
        let first = it.state(2).roster().get(ShardId::FIRST).expect("listed");
        first.contact.members[0].peer_address == "127.0.0.3:8001"
    });
    let owner = shards.state(3).map().owner(slot(&key));
    assert_eq!(shards.state(2).route(slot(&key)), Route::Elsewhere(owner));
    let plain = shards.group(2).client(1);
    assert_eq!(show(&shards.call(2, plain, &["INCR", &key])), "1");

    shards
        .group(2)
        .replica(1)
        .gateway
        .client_disconnected(unread.id);
    let owner = shards.owner(&queue);
    shards.run_until("the element arrives", |it| {
        it.show(owner, &format!("LRANGE {queue} 0 -1")) == "[1 2]"
    });
}

#[test]
fn a_removed_shard_tells_the_others_if_the_first_is_lost_with_that_news() {
    let mut shards = Shards::resting(3, 1);
    shards.remove_unnoticed(2, 3);
    shards.group(1).crash(1);
    let heir = shards.start_with(at::<4, 3>);
    shards.run_ms(ShardView::SILENT_MS_MAX + 500);
    shards.group(2).start(1);
    let request = "QUORATE SHARD ADD 127.0.0.4:8001 REPLACE 1 ACCEPT-LOSS";
    assert_eq!(shards.show(3, request), "1");
    shards.run_until("the new first shard opens", |it| {
        it.state(heir).standing() == Standing::Open
    });
    assert_eq!(shards.state(heir).roster().shards().count(), 2);
}
