//! The groups that a cluster enrols, the nodes that a shard gains, and shards that return at other addresses.

use group::{Config, PeerMessage};
use raft::Message;
use shards::{Protection, ShardId};

use super::Shards;
use crate::common::{Fate, show};

/// Gives a node a peer address on the host 127.0.0.`HOST`, and `shard-of` on the host `FIRST`, unless that is 0.
pub(super) fn at<const HOST: u8, const FIRST: u8>(config: &mut Config) {
    let address = format!("127.0.0.{HOST}:8001");
    config.members.insert(config.node, address);
    config.shard_of = (FIRST > 0).then(|| format!("127.0.0.{FIRST}:8001"));
}

fn archiving<const KEEP_MS: u64, const LAG_MS: u64>(config: &mut Config) {
    config.archive = Some(archive::Config {
        lag_ms: LAG_MS,
        keep_ms: Some(KEEP_MS),
        log_bytes_max: 1 << 20,
        segment_bytes: 1 << 20,
        snapshot_log_bytes_min: 1 << 20,
    });
}

impl Shards {
    /// Restarts a group of one node with other settings.
    pub(super) fn reconfigure(&mut self, group: usize, config: fn(&mut Config)) {
        let world = self.group(group);
        world.crash(1);
        world.config = config;
        world.start(1);
    }

    /// Starts a group of one node that has had these settings from the beginning.
    pub(super) fn start_with(&mut self, config: fn(&mut Config)) -> usize {
        self.config = config;
        self.start_group()
    }

    fn ask_to_add(&mut self, group: usize, asked: usize) -> String {
        self.show(asked, &format!("QUORATE SHARD ADD 127.0.0.{group}:8001"))
    }

    /// Takes a group to the host of another, which stays down.
    pub(super) fn relocate(&mut self, from: usize, to: usize, config: fn(&mut Config)) {
        self.group(to).crash(1);
        self.groups.swap(from - 1, to - 1);
        self.reconfigure(to, config);
    }

    /// Runs until the shards rest, and the log of each lists them at these hosts.
    pub(super) fn await_hosts(&mut self, hosts: &[usize]) {
        let expected = Vec::from_iter(hosts.iter().map(|it| format!("127.0.0.{it}:8001")));
        self.run_until("each log has all addresses", |shards| {
            hosts.iter().all(|group| {
                let listed = shards.state(*group).roster().shards();
                let addresses = listed.map(|(_, it)| &it.contact.members[0].peer_address);
                addresses.eq(&expected)
            })
        });
        self.rest();
    }

    fn weak_shards(&mut self, group: usize) -> Vec<(ShardId, &'static str)> {
        self.group(group)
            .replica(1)
            .gateway
            .sharded
            .agent
            .weak_shards()
            .collect()
    }
}

#[track_caller]
fn assert_refused(reply: &str, reason: &str) {
    assert!(
        reply.contains(reason) && reply.contains("Nothing was changed"),
        "{reply}"
    );
}

#[test]
fn a_shard_joins_only_the_cluster_that_it_names() {
    let mut shards = Shards::new(1, |_| {});
    let other = shards.start_with(at::<2, 0>);
    let new = shards.start_with(|_| {});
    let elsewhere = "names 127.0.0.1:8001 in --shard-of, which belongs to another cluster";
    assert_refused(&shards.ask_to_add(new, other), elsewhere);
    assert!(!shards.state(other).is_sharded());

    let lost = shards.start_with(at::<4, 9>);
    assert_refused(&shards.ask_to_add(lost, 1), "where no node answers");
    assert!(!shards.state(1).is_sharded());

    assert_eq!(shards.ask_to_add(new, 1), "2");
    shards.reconfigure(lost, at::<4, 2>);
    assert_refused(&shards.ask_to_add(lost, 1), "belongs to another cluster");
    // Any node of the cluster will do, under any of its names.
    shards.reconfigure(lost, |it| it.shard_of = Some("127.0.0.03:8001".to_owned()));
    assert_eq!(shards.ask_to_add(lost, 1), "3");
}

#[test]
fn a_shard_joins_only_with_the_settings_that_keep_the_guarantees() {
    let mut shards = Shards::new(1, archiving::<60_000, 1_000>);
    let new = shards.start_with(|_| {});
    let refuses = |shards: &mut Shards, config: fn(&mut Config), setting: &str| {
        shards.reconfigure(new, config);
        assert_refused(&shards.ask_to_add(new, 1), &format!("--{setting}."));
    };
    refuses(&mut shards, |_| {}, "archive");
    refuses(&mut shards, archiving::<59_000, 1_000>, "archive-keep");
    refuses(&mut shards, archiving::<60_000, 2_000>, "archive-lag");
    let larger = |config: &mut Config| {
        archiving::<60_000, 1_000>(config);
        config.entry_bytes_max *= 2;
    };
    refuses(&mut shards, larger, "max-entry-size");

    shards.reconfigure(new, archiving::<90_000, 500>);
    let protect = |shards: &mut Shards, group, protection| {
        shards
            .group(group)
            .replica(1)
            .gateway
            .sharded
            .agent
            .terms_mut()
            .protection = protection;
    };
    protect(&mut shards, 1, Protection::Certificates);
    assert_refused(&shards.ask_to_add(new, 1), "--tls-cert");
    protect(&mut shards, new, Protection::Tls);
    assert_refused(&shards.ask_to_add(new, 1), "--tls-client-auth");
    assert!(!shards.state(1).is_sharded());
    protect(&mut shards, new, Protection::Certificates);
    assert_eq!(shards.ask_to_add(new, 1), "2");
}

#[test]
fn all_leaders_name_a_shard_that_restarts_without_its_archive() {
    let mut shards = Shards::new(1, archiving::<60_000, 1_000>);
    shards.add();
    shards.add();
    for (config, expected) in [
        ((|_| {}) as fn(&mut Config), &[(ShardId(2), "archive")][..]),
        (archiving::<60_000, 1_000>, &[]),
    ] {
        shards.reconfigure(2, config);
        shards.run_until("all agree", |shards| {
            (1..=3).all(|group| shards.weak_shards(group) == expected)
        });
    }
}

#[test]
fn all_shards_return_at_new_addresses() {
    let mut shards = Shards::resting(3, 1);
    for _ in 4..=6 {
        shards.start_group();
    }
    shards.relocate(1, 4, at::<4, 0>);
    shards.relocate(2, 5, at::<5, 4>);
    shards.relocate(3, 6, at::<6, 4>);
    shards.await_hosts(&[4, 5, 6]);
}

#[test]
fn all_shards_return_at_the_addresses_of_each_other() {
    let mut shards = Shards::resting(3, 1);
    shards.groups.rotate_right(1);
    shards.reconfigure(2, at::<2, 0>);
    shards.reconfigure(3, at::<3, 2>);
    shards.reconfigure(1, at::<1, 2>);
    shards.await_hosts(&[2, 3, 1]);
}

#[test]
fn a_shard_that_moves_before_it_hears_of_its_enrolment_still_opens() {
    let mut shards = Shards::new(1, |_| {});
    let (new, later) = (shards.start_group(), shards.start_group());
    assert_eq!(shards.ask_to_add(new, 1), "2");
    assert!(!shards.state(new).is_member());
    shards.relocate(new, later, at::<3, 1>);
    shards.run_until("it has slots", |it| !it.state(later).slots().is_empty());
}

#[test]
fn a_shard_at_the_address_of_another_takes_none_of_its_pieces() {
    let mut shards = Shards::resting(2, 1);
    let target = shards.add();
    let sends = |shards: &Shards, group| shards.state(group).outgoing().is_some();
    shards.run_until("a move begins", |it| sends(it, 1) || sends(it, 2));
    match sends(&shards, 1) {
        true => shards.relocate(2, target, at::<3, 1>),
        false => shards.relocate(1, target, at::<3, 0>),
    }
    for _ in 0..300 {
        shards.run_ms(10);
        assert_eq!(shards.state(target).incoming(), None);
    }
}

#[test]
fn a_shard_at_the_address_of_another_serves_none_of_its_relayed_requests() {
    let mut shards = Shards::resting(3, 1);
    let client = shards.group(1).client(1);
    shards.call(1, client, &["SELECT", "1"]);
    shards.call(1, client, &["SET", "key", "first"]);
    shards.groups.swap(0, 1);
    shards.reconfigure(1, at::<1, 2>);
    shards.reconfigure(2, at::<2, 0>);
    // The third shard still takes host 1 for the first shard.
    shards.cut.insert((2, 3));
    shards.run_ms(1_000);
    let client = shards.group(3).client(1);
    shards.call(3, client, &["SELECT", "1"]);
    shards.group(3).send(client, &[&["GET", "key"]]);
    shards.run_ms(300);
    shards.cut.clear();
    assert_eq!(show(&shards.reply(3, client)), "first");
}

#[test]
fn a_listed_shard_replaces_no_other() {
    let mut shards = Shards::resting(3, 1);
    let reply = shards.show(1, "QUORATE SHARD ADD 127.0.0.3:8001 REPLACE 2");
    assert_refused(&reply, "is shard 3 of this cluster");
}

#[test]
fn a_new_node_relays_before_its_log_lists_it() {
    let mut shards = Shards::resting(2, 1);
    assert_eq!((shards.owner("b"), shards.owner("a")), (1, 2));
    // These values fill an append, so that the later entries need another.
    let set = format!("SET b {}", "x".repeat(250_000));
    for _ in 0..5 {
        assert_eq!(shards.show(1, &set), "OK");
    }
    let end = shards.group(1).replica(1).raft().last_index().0;
    let added = shards.show(1, "QUORATE ADD-NODE 127.0.0.1:8002 LEARNER");
    assert_eq!(added, "2");
    shards.group(1).fate = Box::new(move |_, _, message| match message {
        PeerMessage::Raft(Message::AppendEntries(append))
            if append.prev.index.0 + append.entries.len() as u64 > end =>
        {
            Fate::IsLost
        }
        _ => Fate::Arrives,
    });
    let node = shards.group(1).join();
    shards.run_until("it knows the shards", |shards| {
        let state = shards.group(1).replica(node).store().shards();
        !state.map().slots_of(ShardId(2)).is_empty()
    });
    let client = shards.group(1).client(node);
    assert_eq!(show(&shards.call(1, client, &["INCR", "a"])), "1");
}
