//! CLIENT LIST, KILL and PAUSE on the ordinary port reach the clients of all shards.

use std::collections::BTreeSet;

use gateway::ClientInfo;

use super::Shards;
use super::plain::{Plain, key_of};
use crate::common::Client;

/// Connects a client from an address, which is also its name.
fn connect(shards: &mut Shards, group: usize, node: u64, address: &str) -> Plain {
    let info = ClientInfo {
        peer_addr: address.into(),
        ..ClientInfo::default()
    };
    let world = shards.group(group);
    let now = world.now;
    let id = world.replica(node).client_connected(now, info);
    let id = id.expect("room");
    let plain = Plain(group, Client { node, id });
    plain.ask(shards, &format!("CLIENT SETNAME {address}"));
    plain
}

/// Returns one field of each line of a list.
fn fields<'a>(list: &'a str, prefix: &str) -> Vec<&'a str> {
    let words = list.split([' ', '\n']);
    words.filter_map(|it| it.strip_prefix(prefix)).collect()
}

fn names(shards: &mut Shards, plain: Plain, request: &str) -> String {
    fields(&plain.ask(shards, request), "name=").join(" ")
}

fn is_closed(shards: &mut Shards, Plain(group, client): Plain) -> bool {
    let node = shards.group(group).node(client.node);
    node.closed.contains(&client.id)
}

#[test]
fn a_list_has_each_client_of_each_shard_and_no_inner_session() {
    let mut shards = Shards::resting(2, 3);
    let keys = [1, 2].map(|group| key_of(&mut shards, group));
    let workers = [(1, 1), (1, 2), (2, 1), (2, 3)].map(|(group, node)| {
        let plain = connect(&mut shards, group, node, &format!("w:{group}{node}"));
        for key in &keys {
            plain.ask(&mut shards, &format!("GET {key};SET {key} 1"));
        }
        plain
    });
    let id = workers[0].ask(&mut shards, "CLIENT ID");
    for (request, expected) in [
        ("CLIENT LIST", "w:21 w:23 w:11 w:12"),
        ("CLIENT LIST SKIPME yes NOT-NAME w:11", "w:23 w:12"),
        (&format!("CLIENT LIST ID {id}"), "w:11"),
        ("CLIENT LIST LOCAL", "w:21"),
    ] {
        assert_eq!(names(&mut shards, workers[2], request), expected);
    }
    let direct = shards.show(2, "CLIENT LIST IP w");
    let direct = BTreeSet::from_iter(fields(&direct, "name="));
    assert_eq!(direct, ["w:21", "w:23"].into());
    let kill = "CLIENT KILL LOCAL TYPE normal";
    assert_eq!(workers.map(|it| it.ask(&mut shards, kill)), ["0"; 4]);
    assert_eq!(workers[0].ask(&mut shards, "CLIENT KILL IP w"), "3");
    let closed = workers.map(|it| is_closed(&mut shards, it));
    assert_eq!(closed, [false, true, true, true]);
}

#[test]
fn a_pause_holds_the_writes_of_every_shard() {
    let mut shards = Shards::resting(2, 1);
    let [one, two] = [1, 2].map(|it| connect(&mut shards, it, 1, &format!("w:{it}")));
    let key = key_of(&mut shards, 2);
    assert_eq!(one.ask(&mut shards, "CLIENT PAUSE 60000 WRITE"), "OK");
    two.send(&mut shards, &format!("SET {key} 1"));
    shards.run_ms(200);
    assert_eq!(one.ask(&mut shards, &format!("EXISTS {key}")), "0");
    assert_eq!(one.ask(&mut shards, "CLIENT UNPAUSE"), "OK");
    assert_eq!(two.reply(&mut shards), "OK");
}

#[test]
fn no_two_shards_share_an_id_although_clients_connect_before_their_shard_joins() {
    let mut shards = Shards::new(1, |_| {});
    let first = connect(&mut shards, 1, 1, "w:1");
    shards.start_group();
    let early = connect(&mut shards, 2, 1, "w:2");
    let id = first.ask(&mut shards, "CLIENT ID");
    let old_id = early.ask(&mut shards, "CLIENT ID");
    shards.show(1, "QUORATE SHARD ADD 127.0.0.2:8001");
    shards.add();
    shards.rest();
    let late = connect(&mut shards, 3, 1, "w:3");
    let list = late.ask(&mut shards, "CLIENT LIST");
    let ids = fields(&list, "id=");
    assert_eq!(BTreeSet::from_iter(&ids).len(), 3, "{list}");
    assert_eq!(ids[1], id);
    assert!(!ids.contains(&old_id.as_str()), "{list}");
    let requests =
        format!("CLIENT TRACKING on REDIRECT {old_id};CLIENT KILL ID {old_id} SKIPME no");
    assert_eq!(early.ask(&mut shards, &requests), "OK;0");
    assert_eq!(early.ask(&mut shards, &format!("CLIENT KILL ID {id}")), "1");
    let closed = [first, early, late].map(|it| is_closed(&mut shards, it));
    assert_eq!(closed, [true, false, false]);
}

#[test]
fn an_id_or_an_address_kills_its_client_in_any_shard() {
    let mut shards = Shards::resting(3, 1);
    let [one, two, three] = [1, 2, 3].map(|it| connect(&mut shards, it, 1, &format!("w:{it}")));
    let twins = [2, 3].map(|group| connect(&mut shards, group, 1, "twin:1"));
    let reply = one.ask(&mut shards, "CLIENT KILL ADDR twin:1");
    assert!(reply.starts_with("-ERR several clients"), "{reply}");
    let id = two.ask(&mut shards, "CLIENT ID");
    let kills = format!("CLIENT KILL ID {id};CLIENT KILL ID {id};CLIENT KILL w:3;CLIENT KILL w:3");
    assert_eq!(one.ask(&mut shards, &kills), "1;0;OK;-ERR No such client");
    let closed = [one, two, three, twins[0], twins[1]].map(|it| is_closed(&mut shards, it));
    assert_eq!(closed, [false, true, true, false, false]);
}

#[test]
fn a_lost_question_is_repeated_and_a_silent_shard_is_named() {
    let mut shards = Shards::resting(2, 1);
    let [one, two] = [1, 2].map(|it| connect(&mut shards, it, 1, &format!("w:{it}")));
    let id = two.ask(&mut shards, "CLIENT ID");
    shards.cut.insert((1, 2));
    one.send(&mut shards, "CLIENT LIST");
    shards.run_ms(100);
    shards.cut.clear();
    assert_eq!(fields(&one.reply(&mut shards), "name="), ["w:1", "w:2"]);
    shards.cut.insert((1, 2));
    for (request, error) in [
        ("CLIENT LIST", "-CLUSTERDOWN no node of shard 2"),
        ("CLIENT KILL w:2", "-CLUSTERDOWN no node of shard 2"),
        (&format!("CLIENT KILL ID {id}"), "-UNCERTAIN"),
        (
            "CLIENT KILL IP w",
            "-UNCERTAIN no answer has come from node 1 of shard 2",
        ),
        (
            "CLIENT PAUSE 1",
            "-UNCERTAIN the pause has begun at all nodes but node 1 of shard 2",
        ),
    ] {
        let reply = one.ask(&mut shards, request);
        assert!(reply.starts_with(error), "{reply}");
    }
}

#[test]
fn a_restarted_node_answers_for_all_shards_before_it_has_replayed_its_log() {
    let mut shards = Shards::resting(2, 3);
    let subscriber = connect(&mut shards, 1, 1, "w:1");
    subscriber.ask(&mut shards, "SUBSCRIBE news");
    let node = shards.leader(2) % 3 + 1;
    shards.group(2).crash(node);
    shards.group(2).start(node);
    let [lister, counter] = [(); 2].map(|()| Plain(2, shards.group(2).client(node)));
    lister.send(&mut shards, "CLIENT LIST TYPE pubsub");
    counter.send(&mut shards, "PUBSUB NUMSUB news");
    assert_eq!(fields(&lister.reply(&mut shards), "name="), ["w:1"]);
    assert_eq!(counter.reply(&mut shards), "[news 1]");
}
