//! WAIT counts the copies of the client's own writes, whichever way they took, and never those of other entries.

use gateway::RegionReport;
use group::{PeerMessage, RegionRole};
use raft::Message;
use replica::parse_report;
use shards::Standing;

use super::Shards;
use super::common::{await_open, back_up, restore};
use super::loans::{keys, store};
use super::plain::{Plain, key_of};
use crate::common::Fate;

const WEST: [u64; 3] = [2, 3, 4];
const MAY_BE_LOST: &str = "-UNCERTAIN a shard has failed over or was replaced";

/// Returns two shards, and a key of shard 2. That shard has node 1 in the east, and three standbys.
pub(super) fn with_standbys() -> (Shards, String) {
    let mut shards = Shards::resting(2, 1);
    let world = shards.group(2);
    world.region = |id| if id == 1 { "east" } else { "west" };
    world.kill(1);
    world.start(1);
    shards.run_ms(3_000);
    for id in WEST {
        let line = format!("QUORATE ADD-NODE 127.0.0.2:{}", 8000 + id);
        shards.run_until(&line, |it| !it.show(2, &line).starts_with('-'));
        shards.group(2).join();
        shards.run_until("a standby", |it| {
            it.group(2).replica(id).group().region_role() == RegionRole::Standby
        });
    }
    shards.run_ms(3_000);
    let key = key_of(&mut shards, 2);
    (shards, key)
}

/// Keeps all new entries of shard 2 from these nodes.
fn starve(shards: &mut Shards, ids: &'static [u64]) {
    shards.group(2).fate = Box::new(|_, to, message| match message {
        PeerMessage::Raft(Message::AppendEntries(_)) if ids.contains(&to) => Fate::IsLost,
        _ => Fate::Arrives,
    });
}

fn step(shards: &mut Shards, id: u64, words: &str) -> RegionReport {
    let client = shards.client(2, id);
    let request = Vec::from_iter(["QUORATE", "REGION"].into_iter().chain(words.split(' ')));
    parse_report(&shards.call(2, client, &request)).expect("a report")
}

/// Loses the east of shard 2, and forks the log of node 2. From then on, only the `starved` nodes get no entries.
pub(super) fn fork(shards: &mut Shards, starved: &'static [u64]) {
    shards.group(2).kill(1);
    shards.run_ms(3_000);
    starve(shards, starved);
    let era = step(shards, 2, "STATE").next_era;
    for id in WEST {
        step(shards, id, &format!("SEAL {era}"));
    }
    shards.run_ms(100);
    step(shards, 2, &format!("FORK {era} 0 0"));
    shards.run_until("the shard closes", |it| {
        it.group(2).replica(2).store().shards().standing() == Standing::Closed
    });
    shards.run_ms(1_000);
}

/// Opens the group with this peer address as shard 2, and makes its log longer than the lost one.
pub(super) fn reopen(shards: &mut Shards, (group, address): (usize, &str), key: &str) {
    let line = format!("QUORATE SHARD ADD {address} REPLACE 2 ACCEPT-LOSS");
    shards.run_until(&line, |it| it.show(1, &line) == "2");
    await_open(shards, group);
    shards.run_ms(3_000);
    for _ in 0..20 {
        assert_eq!(shards.show(group, &format!("DEL {key}")), "0");
    }
}

/// Stalls the disk of a follower other than node 1.
fn stall_follower(shards: &mut Shards, group: usize) {
    let slow = if shards.leader(group) == 2 { 3 } else { 2 };
    shards.group(group).node(slow).disk_stalled = true;
}

#[track_caller]
fn assert_may_be_lost(reply: &str) {
    assert!(reply.starts_with(MAY_BE_LOST), "{reply}");
}

#[test]
fn wait_confirms_no_write_that_a_failover_has_dropped() {
    let (mut shards, key) = with_standbys();
    let [idle, busy] = [(); 2].map(|()| Plain::new(&mut shards, 1));
    starve(&mut shards, &WEST);
    for client in [idle, busy] {
        assert_eq!(client.ask(&mut shards, &format!("SET {key} lost")), "OK");
    }
    fork(&mut shards, &[]);
    reopen(&mut shards, (2, "127.0.0.2:8002"), &key);
    // A write in the new log does not hide the lost one.
    assert_eq!(busy.ask(&mut shards, &format!("SET {key} new")), "OK");
    for client in [idle, busy] {
        for wait in ["WAIT 2 1000", "WAIT 2 1000", "WAITAOF 1 2 1000"] {
            assert_may_be_lost(&client.ask(&mut shards, wait));
        }
        let text = format!("SET {key} again;WAIT 2 1000");
        assert_eq!(client.ask(&mut shards, &text), "OK;2");
    }
}

#[test]
fn wait_confirms_no_write_that_a_replaced_shard_has_lost() {
    let mut shards = Shards::resting(2, 1);
    let (plain, key) = (Plain::new(&mut shards, 1), key_of(&mut shards, 2));
    let backup = back_up(&mut shards, 2);
    assert_eq!(plain.ask(&mut shards, &format!("SET {key} lost")), "OK");
    shards.group(2).crash(1);
    let new = restore(&mut shards, &backup, true);
    reopen(&mut shards, (new, "127.0.0.3:8001"), &key);
    assert_may_be_lost(&plain.ask(&mut shards, "WAITAOF 1 0 1000"));
}

/// The client's node follows the new leader, but its state and its roster are still those of the old era.
#[test]
fn a_node_that_has_not_applied_the_failover_confirms_no_lost_write() {
    let (mut shards, key) = with_standbys();
    let plain = Plain(2, shards.group(2).client(3));
    starve(&mut shards, &WEST);
    assert_eq!(plain.ask(&mut shards, &format!("SET {key} lost")), "OK");
    let lost = shards.group(2).replica(1).raft().last_index();
    fork(&mut shards, &[3]);
    assert!(shards.group(2).replica(4).raft().last_index() >= lost);
    assert_eq!(plain.ask(&mut shards, "WAIT 2 300"), "0");
    plain.send(&mut shards, "WAIT 2 0");
    shards.run_ms(100);
    starve(&mut shards, &[]);
    assert_may_be_lost(&plain.reply(&mut shards));
}

/// A closed shard relays nothing, and the client's own session knows none of the relayed writes.
#[test]
fn a_closed_shard_confirms_no_relayed_write() {
    let (mut shards, key) = with_standbys();
    let plain = Plain(2, shards.group(2).client(3));
    starve(&mut shards, &WEST);
    assert_eq!(plain.ask(&mut shards, &format!("SET {key} lost")), "OK");
    fork(&mut shards, &[]);
    let reply = plain.ask(&mut shards, "WAIT 2 300");
    assert!(reply.starts_with("-CLUSTERDOWN"), "{reply}");
}

#[test]
fn a_standby_counts_no_voter_in_its_own_place() {
    let (mut shards, key) = with_standbys();
    let plain = Plain(2, shards.group(2).client(3));
    // One voter and three standbys need a count of 2, which only node 2 gives here.
    starve(&mut shards, &[3, 4]);
    let text = format!("SET {key} 1;WAIT 2 300");
    assert_eq!(plain.ask(&mut shards, &text), "OK;1");
    starve(&mut shards, &[]);
    assert_eq!(plain.ask(&mut shards, "WAIT 3 0"), "3");
}

#[test]
fn wait_on_the_direct_port_counts_the_copies_of_a_write_to_a_lent_key() {
    let mut shards = Shards::resting(2, 3);
    let ([near, far], plain) = (keys(&mut shards, "k"), Plain::new(&mut shards, 1));
    let direct = Plain(2, shards.client(2, 1));
    plain.ask(&mut shards, &format!("MSET {near} 1 {far} 1"));
    assert!(store(&mut shards, 1).loaned_keys().eq([far.as_bytes()]));
    stall_follower(&mut shards, 1);
    let replies = direct.ask(&mut shards, &format!("SET {far} 2;WAITAOF 1 2 300"));
    // The node that answers may be the slow one.
    assert!(["OK;[1 1]", "OK;[0 2]"].contains(&&*replies), "{replies}");
}

#[test]
fn a_relayed_wait_counts_the_copies_of_a_write_that_was_not_relayed() {
    let mut shards = Shards::resting(2, 3);
    let (plain, key) = (Plain::new(&mut shards, 1), key_of(&mut shards, 2));
    assert_eq!(plain.ask(&mut shards, &format!("SET {key} 1")), "OK");
    stall_follower(&mut shards, 1);
    let text = "SELECT 1;SET local 1;WAIT 2 300;SELECT 0;WAIT 2 300";
    assert_eq!(plain.ask(&mut shards, text), "OK;OK;1;OK;1");
}

#[test]
fn wait_in_a_transaction_counts_only_the_copies_that_each_commit_has() {
    let mut shards = Shards::resting(2, 3);
    let [plain, other] = [(); 2].map(|()| Plain::new(&mut shards, 1));
    let key = key_of(&mut shards, 1);
    // This wait makes the node know the members' indexes.
    other.send(&mut shards, "WAIT 9 0");
    stall_follower(&mut shards, 1);
    assert_eq!(plain.ask(&mut shards, &format!("SET {key} 1")), "OK");
    shards.run_ms(100);
    let replies = plain.ask(&mut shards, "MULTI;WAIT 2 0;EXEC");
    assert_eq!(replies, "OK;QUEUED;[1]");
}
