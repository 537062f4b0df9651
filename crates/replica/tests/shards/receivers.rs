//! PUBLISH and SPUBLISH count the subscribers of all shards.

use raft::Random;

use super::Shards;
use super::plain::{Plain, key_of};
use crate::common::TICK_MS;

fn at(shards: &mut Shards, group: usize, node: u64) -> Plain {
    Plain(group, shards.group(group).client(node))
}

fn await_count(shards: &mut Shards, publisher: Plain, expected: &str) {
    shards.run_until(expected, |it| {
        publisher.ask(it, "PUBLISH news m") == expected
    });
}

#[test]
fn every_node_counts_a_subscription_from_its_confirmation_on() {
    let mut shards = Shards::resting(2, 3);
    let publishers = [(1, 1), (1, 2), (1, 3), (2, 1), (2, 2)];
    let publishers = publishers.map(|(group, node)| at(&mut shards, group, node));
    for (place, request, expected) in [
        ((2, 1), "SUBSCRIBE news", "1"),
        ((2, 1), "PSUBSCRIBE n*", "2"),
        ((2, 2), "PSUBSCRIBE n*", "3"),
        ((1, 3), "SUBSCRIBE news", "4"),
        ((2, 2), "SSUBSCRIBE news", "4"),
        ((2, 3), "SUBSCRIBE other", "4"),
    ] {
        at(&mut shards, place.0, place.1).ask(&mut shards, request);
        for publisher in publishers {
            publisher.send(&mut shards, "PUBLISH news m");
        }
        let counts = publishers.map(|it| it.reply(&mut shards));
        assert_eq!(counts, [expected; 5], "{request}");
    }
    let leaving = at(&mut shards, 2, 3);
    leaving.ask(&mut shards, "SUBSCRIBE news;UNSUBSCRIBE");
    let requests = "MULTI;PUBLISH news m;EXEC;EVAL return(redis.call('publish','news','m')) 0";
    assert_eq!(publishers[0].ask(&mut shards, requests), "OK;QUEUED;[4];1");
}

#[test]
fn a_relayed_message_counts_each_receiver_once() {
    let mut shards = Shards::resting(2, 1);
    let (key, publisher) = (key_of(&mut shards, 2), Plain::new(&mut shards, 1));
    for group in [1, 2] {
        for verb in ["SUBSCRIBE", "SSUBSCRIBE"] {
            Plain::new(&mut shards, group).ask(&mut shards, &format!("{verb} {key}"));
        }
    }
    let requests = format!("SPUBLISH {key} m;MULTI;SET {key} 1;PUBLISH {key} m;EXEC");
    let replies = publisher.ask(&mut shards, &requests);
    assert_eq!(replies, "2;OK;QUEUED;QUEUED;[OK 2]");
}

#[test]
fn counts_follow_new_restarted_and_silent_nodes() {
    let mut shards = Shards::new(1, |_| {});
    Plain::new(&mut shards, 1).ask(&mut shards, "SUBSCRIBE news");
    shards.add();
    shards.rest();
    let publisher = Plain::new(&mut shards, 2);
    await_count(&mut shards, publisher, "1");
    shards.group(2).crash(1);
    shards.group(2).start(1);
    let publisher = Plain::new(&mut shards, 2);
    await_count(&mut shards, publisher, "1");
    shards.cut.insert((1, 2));
    await_count(&mut shards, publisher, "0");
    // The silent shard delays no further subscription.
    let began_us = shards.group(1).now.mono_us;
    Plain::new(&mut shards, 1).ask(&mut shards, "SUBSCRIBE news");
    assert!(shards.group(1).now.mono_us - began_us < 100_000);
    shards.cut.clear();
    await_count(&mut shards, publisher, "2");
    shards.group(1).crash(1);
    await_count(&mut shards, publisher, "0");
}

#[test]
fn counts_end_right_although_links_lose_repeat_and_reorder_messages() {
    let mut shards = Shards::resting(2, 1);
    let (subscriber, mut random) = (Plain::new(&mut shards, 2), Random::new(5));
    let (mut is_subscribed, mut late) = ([false; 8], [Vec::new(), Vec::new()]);
    for _ in 0..600 {
        let channel = random.next_u64() as usize % is_subscribed.len();
        is_subscribed[channel] ^= true;
        let verb = ["UNSUBSCRIBE", "SUBSCRIBE"][usize::from(is_subscribed[channel])];
        subscriber.send(&mut shards, &format!("{verb} c{channel}"));
        for (world, late) in shards.groups.iter_mut().zip(&mut late) {
            for link in std::mem::take(&mut world.links) {
                let count = [0, 1, 1, 1, 2][random.next_u64() as usize % 5];
                late.extend(std::iter::repeat_n(link, count));
            }
            while !late.is_empty() && !random.next_u64().is_multiple_of(4) {
                let at = random.next_u64() as usize % late.len();
                world.links.push(late.swap_remove(at));
            }
        }
        shards.run_ms(TICK_MS);
    }
    shards.run_ms(1_500);
    let publisher = Plain::new(&mut shards, 1);
    for (channel, is_subscribed) in is_subscribed.into_iter().enumerate() {
        let count = publisher.ask(&mut shards, &format!("PUBLISH c{channel} m"));
        assert_eq!(count, u8::from(is_subscribed).to_string(), "c{channel}");
    }
}
