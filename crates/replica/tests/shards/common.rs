//! Users, functions and settings are equal on all shards, whichever shard or link fails.

use gateway::{COMMANDS, UserNews};
use group::{ClusterSetting, Config};
use kv::users::UsersFile;
use raft::NodeId;
use shards::Standing;
use vfs::MemVfs;

use super::Shards;
use crate::common::{Client, Stored, show};

const WRONGPASS: &str = "-WRONGPASS";
const LACKS_USERS: &str = "-LOADING this shard does not have the cluster's users";

/// A connection to one node of a group.
type Connection = (usize, Client);

fn library(reply: &str) -> String {
    format!("#!lua name=lib\nredis.register_function('f', function() return '{reply}' end)")
}

/// Asserts the beginning of each reply.
#[track_caller]
fn expect(shards: &mut Shards, (group, client): Connection, lines: &[(&str, &str)]) {
    for (line, beginning) in lines {
        let reply = show(&shards.call(group, client, &Vec::from_iter(line.split(' '))));
        assert!(reply.starts_with(beginning), "{group}: {line}: {reply}");
    }
}

/// The same on a new connection to node 1 of a group, which is returned.
#[track_caller]
fn visit(shards: &mut Shards, group: usize, lines: &[(&str, &str)]) -> Connection {
    let connection = (group, shards.client(group, 1));
    expect(shards, connection, lines);
    connection
}

fn call(shards: &mut Shards, group: usize, request: &[&str]) -> String {
    let client = shards.client(group, 1);
    show(&shards.call(group, client, request))
}

fn is_closed(shards: &mut Shards, (group, client): Connection) -> bool {
    let node = shards.group(group).node(client.node);
    node.closed.contains(&client.id)
}

fn key_of(shards: &mut Shards, group: usize) -> String {
    let mut keys = (0..).map(|number| format!("key{number}"));
    keys.find(|key| shards.owner(key) == group).expect("a key")
}

pub fn await_open(shards: &mut Shards, group: usize) {
    shards.run_until("the shard opens", |it| {
        it.state(group).standing() == Standing::Open
    });
}

/// Takes a snapshot of a group with one node.
pub fn back_up(shards: &mut Shards, group: usize) -> Stored {
    let world = shards.group(group);
    let now = world.now;
    world.replica(1).at(now).group_mut().request_snapshot();
    world.settle();
    world.node(1).stored.clone().expect("a snapshot")
}

/// Starts a closed group from the backup of a shard, and returns the group's number.
pub fn restore(shards: &mut Shards, backup: &Stored, has_users: bool) -> usize {
    let mut state = backup.load();
    state.close_shard();
    let snapshot = match has_users {
        true => state.freeze(),
        false => state.without_users(),
    };
    let group = shards.start_group();
    let members = [(NodeId(1), format!("127.0.0.{group}:8001"))].into();
    let world = shards.group(group);
    world.crash(1);
    world.node(1).vfs = MemVfs::new(1);
    world.node(1).stored = Some(Stored {
        head: group::adopt(&snapshot.head, &members).expect("a head"),
        blocks: snapshot.frozen.blocks().map(Result::unwrap).collect(),
        meta: snapshot.meta,
    });
    world.start(1);
    shards.run_ms(4_000);
    group
}

#[test]
fn a_revoked_user_is_refused_everywhere_once_the_change_is_answered() {
    let mut shards = Shards::resting(3, 3);
    let keys = [1, 2, 3].map(|group| key_of(&mut shards, group));
    let admin = (2, shards.client(2, 3));
    expect(
        &mut shards,
        admin,
        &[("ACL SETUSER ann on >pw ~* +@all", "OK")],
    );
    let mut logins = Vec::new();
    for (group, node) in (1..=3).flat_map(|group| (1..=3).map(move |node| (group, node))) {
        let (ann, get) = (
            (group, shards.client(group, node)),
            format!("GET {}", keys[group - 1]),
        );
        expect(&mut shards, ann, &[("AUTH ann pw", "OK"), (&get, "nil")]);
        logins.push((ann, get));
    }
    expect(&mut shards, admin, &[("ACL SETUSER ann -get", "OK")]);
    for (ann, get) in &logins {
        expect(&mut shards, *ann, &[(get, "-NOPERM")]);
    }
    // The user that deletes itself still gets the reply.
    expect(&mut shards, logins[8].0, &[("ACL DELUSER ann", "1")]);
    for group in 1..=3 {
        assert!(shards.show(group, "AUTH ann pw").starts_with(WRONGPASS));
    }
    shards.run_until("all are logged out", |shards| {
        logins.iter().all(|(ann, _)| is_closed(shards, *ann))
    });
}

#[test]
fn a_change_that_the_first_add_shard_overtakes_is_refused() {
    let mut shards = Shards::new(3, |_| {});
    visit(&mut shards, 1, &[("ACL SETUSER ann on >pw +@all", "OK")]);
    shards.start_group();
    let late = shards.leader(1) % 3 + 1;
    let changes: [&[&str]; 3] = [
        &["ACL", "DELUSER", "ann"],
        &["FUNCTION", "LOAD", &library("a")],
        &["CONFIG", "SET", "maxmemory", "1gb"],
    ];
    let clients = changes.map(|_| shards.group(1).client(late));
    shards.group(1).isolate(late);
    for (client, change) in clients.into_iter().zip(changes) {
        shards.group(1).send(client, &[change]);
    }
    // The node first waits a moment for current users, and then sends the changes.
    shards.run_ms(1_200);
    assert_eq!(shards.show(1, "QUORATE SHARD ADD 127.0.0.2:8001"), "2");
    shards.group(1).heal();
    for client in clients {
        let reply = show(&shards.reply(1, client));
        assert!(reply.starts_with("-TRYAGAIN"), "{reply}");
    }
    assert_eq!(shards.show(1, "AUTH ann pw"), "OK");
    expect(&mut shards, (1, clients[0]), &[("ACL DELUSER ann", "1")]);
    assert!(shards.show(2, "AUTH ann pw").starts_with(WRONGPASS));
}

#[test]
fn the_late_shard_is_named_and_catches_up() {
    let mut shards = Shards::resting(3, 1);
    visit(&mut shards, 1, &[("ACL SETUSER ann on >pw +@all", "OK")]);
    let ann = visit(&mut shards, 3, &[("AUTH ann pw", "OK")]);
    shards.cut.insert((1, 3));
    let late = "-UNCERTAIN shard 3 has not confirmed the change";
    visit(
        &mut shards,
        2,
        &[("ACL DELUSER ann", late), ("AUTH ann pw", WRONGPASS)],
    );
    // A repetition changes nothing, but it must not promise more than the first.
    visit(&mut shards, 1, &[("ACL DELUSER ann", late)]);
    shards.cut.clear();
    shards.run_until("ann is logged out", |it| is_closed(it, ann));
}

#[test]
fn the_first_shard_checks_the_rights_that_a_late_shard_still_grants() {
    let mut shards = Shards::resting(2, 1);
    visit(&mut shards, 1, &[("ACL SETUSER ann on >pw +@all", "OK")]);
    let ann = visit(&mut shards, 2, &[("AUTH ann pw", "OK")]);
    shards.cut.insert((1, 2));
    visit(
        &mut shards,
        1,
        &[("ACL SETUSER ann -acl", "-UNCERTAIN shard 2")],
    );
    shards.cut.clear();
    expect(&mut shards, ann, &[("ACL SETUSER ann +acl", "-NOPERM")]);
}

#[test]
fn a_shard_restarts_and_serves_without_the_first() {
    let mut shards = Shards::resting(2, 1);
    let key = key_of(&mut shards, 2);
    assert_eq!(
        call(&mut shards, 2, &["FUNCTION", "LOAD", &library("one")]),
        "lib"
    );
    let changes = [
        ("CONFIG SET maxmemory 1gb timeout 77", "OK"),
        ("CONFIG GET timeout", "[timeout 77]"),
        ("CONFIG SET requirepass secret", "OK"),
    ];
    visit(&mut shards, 2, &changes);
    shards.group(1).crash(1);
    shards.group(2).crash(1);
    shards.group(2).start(1);
    shards.leader(2);
    let unreached = "-CLUSTERDOWN the first shard does not answer";
    let lines = [
        (&*format!("GET {key}"), "-NOAUTH"),
        ("AUTH secret", "OK"),
        (&format!("FCALL f 1 {key}"), "one"),
        ("CONFIG GET maxmemory", "[maxmemory 1073741824]"),
        ("FUNCTION FLUSH", unreached),
    ];
    let admin = visit(&mut shards, 2, &lines);
    shards.group(1).start(1);
    shards.rest();
    expect(&mut shards, admin, &[lines[2], ("FUNCTION FLUSH", "OK")]);
}

#[test]
fn cluster_clients_send_each_change_to_all_shards() {
    let mut shards = Shards::resting(3, 1);
    let clients = [1, 2, 3].map(|group| (group, shards.client(group, 1)));
    let broadcast = |shards: &mut Shards, request: &[&str]| {
        for (group, client) in clients {
            shards.group(group).send(client, &[request]);
        }
        clients.map(|(group, client)| show(&shards.reply(group, client)))
    };
    let (one, two) = (library("one"), library("two"));
    assert_eq!(
        broadcast(&mut shards, &["FUNCTION", "LOAD", &one]),
        ["lib"; 3]
    );
    let taken = "-ERR Library 'lib' already exists";
    assert_eq!(
        broadcast(&mut shards, &["FUNCTION", "LOAD", &two]),
        [taken; 3]
    );
    assert_eq!(
        broadcast(&mut shards, &["FUNCTION", "LOAD", "REPLACE", &two]),
        ["lib"; 3]
    );
    assert_eq!(
        broadcast(&mut shards, &["FUNCTION", "LOAD", &one]),
        [taken; 3]
    );
    assert_eq!(
        broadcast(&mut shards, &["FCALL_RO", "g", "0"]),
        ["-ERR Function not found"; 3]
    );
    assert_eq!(broadcast(&mut shards, &["FCALL", "f", "0"]), ["two"; 3]);
    assert_eq!(
        broadcast(&mut shards, &["ACL", "SETUSER", "ann", ">old"]),
        ["OK"; 3]
    );
    assert_eq!(
        broadcast(&mut shards, &["ACL", "SETUSER", "ann", "<old"]),
        ["OK"; 3]
    );
    assert_eq!(
        broadcast(&mut shards, &["FUNCTION", "DELETE", "lib"]),
        ["OK"; 3]
    );
    assert_eq!(broadcast(&mut shards, &["FUNCTION", "LIST"]), ["[]"; 3]);
    shards.run_ms(10_100);
    let lines = [
        ("FUNCTION DELETE lib", "-ERR Library not found"),
        ("MULTI", "OK"),
        ("FUNCTION FLUSH", "-ERR a transaction cannot change users"),
        ("EXEC", "-EXECABORT"),
    ];
    expect(&mut shards, clients[0], &lines);
}

#[test]
fn a_late_copy_of_a_change_undoes_nothing() {
    let mut shards = Shards::resting(2, 1);
    let client = shards.client(2, 1);
    let mut copies = Vec::new();
    for (name, is_lost, expected) in [("arrives", false, "OK"), ("is-lost", true, "-UNCERTAIN")] {
        shards.group(2).send(client, &[&["ACL", "SETUSER", name]]);
        let mut reply = None;
        shards.run_until("the reply", |shards| {
            let links = &mut shards.group(2).links;
            let has_name = |bytes: &[u8]| bytes.windows(name.len()).any(|it| it == name.as_bytes());
            copies.extend(links.iter().filter(|it| has_name(&it.2)).cloned());
            links.retain(|it| !(is_lost && has_name(&it.2)));
            reply = shards.group(2).reply(client);
            reply.is_some()
        });
        assert!(reply.is_some_and(|it| show(&it).starts_with(expected)));
    }
    assert_eq!(shards.show(1, "ACL DELUSER arrives is-lost"), "1");
    assert!(copies.len() >= 2);
    shards.group(2).links.append(&mut copies);
    shards.run_ms(1_000);
    assert_eq!(
        [1, 2].map(|it| shards.show(it, "ACL USERS")),
        ["[default]"; 2]
    );
}

#[test]
fn a_new_shard_is_no_open_door() {
    let mut shards = Shards::new(1, |_| {});
    let admin = visit(&mut shards, 1, &[("CONFIG SET requirepass secret", "OK")]);
    shards.start_group();
    let lines = [
        ("PING", "PONG"),
        ("QUORATE SHARD STATUS", "[standing"),
        ("SUBSCRIBE news", LACKS_USERS),
        ("MONITOR", LACKS_USERS),
        ("ACL SETUSER eve on nopass +@all", LACKS_USERS),
        ("QUORATE SHARD ADD 127.0.0.3:8001", LACKS_USERS),
        (
            "QUORATE SHARD ADD 127.0.0.3:8001 REPLACE 1 ACCEPT-LOSS",
            LACKS_USERS,
        ),
    ];
    let replace = "QUORATE SHARD ADD 127.0.0.3:8001 REPLACE 1";
    let early = visit(&mut shards, 2, &[("PING", "PONG")]);
    visit(&mut shards, 2, &lines);
    visit(&mut shards, 2, &[(replace, LACKS_USERS)]);
    visit(&mut shards, 2, &[("PUBLISH news x", "-CLUSTERDOWN")]);
    expect(
        &mut shards,
        admin,
        &[("QUORATE SHARD ADD 127.0.0.2:8001", "2")],
    );
    await_open(&mut shards, 2);
    shards.group(1).crash(1);
    shards.run_ms(4_000);
    visit(&mut shards, 2, &lines);
    visit(&mut shards, 2, &[("PUBLISH news x", LACKS_USERS)]);
    // Only the first shard's own standbys could take its place.
    shards.start_group();
    let refusal = "-ERR this shard does not have the cluster's users yet, so it cannot let";
    visit(&mut shards, 2, &[(replace, refusal)]);
    shards.group(1).start(1);
    shards.run_until("it has slots", |it| !it.state(2).slots().is_empty());
    expect(
        &mut shards,
        early,
        &[("DBSIZE", "-NOAUTH"), ("AUTH secret", "OK")],
    );
}

#[test]
fn only_the_files_of_the_first_shard_count() {
    let mut shards = Shards::resting(2, 1);
    for (group, name, limit) in [(1, "ann", "1000000"), (2, "bob", "2000000")] {
        let text = format!("user {name} on nopass +@all");
        let file = Ok(UsersFile::parse(&COMMANDS, text.as_bytes()).expect("a good file"));
        let replica = shards.group(group).replica(1);
        replica
            .gateway
            .user_news(UserNews::File { file, request: 0 });
        replica.gateway.duties.configured.values =
            vec![ClusterSetting::parse("maxmemory", limit).expect("a size")];
    }
    let (token, password) = ([1; 16], b"reset".to_vec());
    shards
        .group(2)
        .replica(1)
        .gateway
        .user_news(UserNews::Reset { token, password });
    shards.run_ms(1_000);
    let lines = [
        ("ACL USERS", "[ann default]"),
        ("CONFIG GET maxmemory", "[maxmemory 1000000]"),
    ];
    visit(&mut shards, 1, &lines);
    visit(&mut shards, 2, &lines);
}

#[test]
fn an_edit_of_a_stale_file_reaches_all_shards_without_its_retired_password() {
    let mut shards = Shards::resting(2, 1);
    let edit = |shards: &mut Shards, text: &str| {
        let file = Ok(UsersFile::parse(&COMMANDS, text.as_bytes()).expect("a good file"));
        let replica = shards.group(1).replica(1);
        replica
            .gateway
            .user_news(UserNews::File { file, request: 0 });
        shards.run_ms(1_000);
    };
    edit(&mut shards, "user app on >old");
    visit(&mut shards, 1, &[("ACL SETUSER app resetpass >new", "OK")]);
    edit(&mut shards, "user app on >old +ping");
    let lines = [
        ("AUTH app old", "-WRONGPASS"),
        ("AUTH app new", "OK"),
        ("PING", "PONG"),
    ];
    visit(&mut shards, 1, &lines);
    visit(&mut shards, 2, &lines);
}

#[test]
fn a_copy_in_many_pieces_survives_restarts() {
    let small_pieces = |config: &mut Config| config.shard_limits.piece_bytes = 100;
    let mut shards = Shards::new(1, small_pieces);
    let text = "x".repeat(3_000);
    assert_eq!(
        call(&mut shards, 1, &["FUNCTION", "LOAD", &library(&text)]),
        "lib"
    );
    shards.add();
    for group in [2, 1] {
        shards.run_ms(400);
        assert!(shards.state(2).slots().is_empty());
        back_up(&mut shards, group);
        shards.group(group).crash(1);
        shards.group(group).start(1);
    }
    shards.rest();
    assert_eq!(shards.show(2, "FCALL f 0"), text);
}

#[test]
fn an_empty_first_shard_takes_the_newest_users_before_it_opens() {
    let mut shards = Shards::resting(3, 1);
    let users = [
        ("ACL SETUSER ann on >pw +@all", "OK"),
        ("ACL SETUSER bob on >pw +@all", "OK"),
    ];
    visit(&mut shards, 1, &users);
    shards.cut.insert((1, 2));
    visit(&mut shards, 1, &[("ACL DELUSER bob", "-UNCERTAIN shard 2")]);
    shards.group(1).crash(1);
    let new = shards.start_group();
    shards.run_ms(4_000);
    assert_eq!(
        shards.show(2, "QUORATE SHARD ADD 127.0.0.4:8001 REPLACE 1 ACCEPT-LOSS"),
        "1"
    );
    await_open(&mut shards, new);
    for group in [2, 3, new] {
        assert_eq!(shards.show(group, "ACL USERS"), "[ann default]");
    }
    shards.rest();
    assert_eq!(shards.show(3, "ACL SETUSER cid"), "OK");
    assert_eq!(shards.show(2, "ACL USERS"), "[ann cid default]");
}

#[test]
fn a_restored_first_shard_brings_no_user_or_password_back() {
    let mut shards = Shards::resting(2, 1);
    let users = [
        ("ACL SETUSER ann on >old +@all", "OK"),
        ("ACL SETUSER bob on >pw +@all", "OK"),
    ];
    let admin = visit(&mut shards, 1, &users);
    let backup = back_up(&mut shards, 1);
    expect(
        &mut shards,
        admin,
        &[
            ("ACL DELUSER bob", "1"),
            ("ACL SETUSER ann <old >new", "OK"),
        ],
    );
    shards.group(1).crash(1);
    let new = restore(&mut shards, &backup, true);
    let ann = visit(
        &mut shards,
        new,
        &[("AUTH ann old", "OK"), ("FUNCTION FLUSH", "-CLUSTERDOWN")],
    );
    let bob = visit(&mut shards, new, &[("AUTH bob pw", "OK")]);
    assert_eq!(
        shards.show(2, "QUORATE SHARD ADD 127.0.0.3:8001 REPLACE 1"),
        "1"
    );
    await_open(&mut shards, new);
    assert!(is_closed(&mut shards, bob));
    expect(
        &mut shards,
        ann,
        &[("ACL WHOAMI", "default"), ("AUTH ann new", "OK")],
    );
    assert_eq!(
        [2, new].map(|it| shards.show(it, "ACL USERS")),
        ["[ann default]"; 2]
    );
}

#[test]
fn a_closed_first_shard_without_users_lets_no_stranger_replace_a_shard() {
    let mut shards = Shards::resting(2, 1);
    shards.group(1).crash(1);
    shards.run_ms(4_000);
    let heir = shards.start_group();
    shards.show(
        2,
        &format!("QUORATE SHARD ADD 127.0.0.{heir}:8001 REPLACE 1"),
    );
    shards.run_until("it is enrolled", |it| it.state(heir).number().is_some());
    let backup = back_up(&mut shards, heir);
    shards.group(heir).crash(1);
    shards.group(2).crash(1);
    let first = restore(&mut shards, &backup, false);
    let stranger = shards.start_group();
    let replace = format!("QUORATE SHARD ADD 127.0.0.{stranger}:8001 REPLACE 2");
    let refusal = "-ERR this shard does not have the cluster's users yet, so it cannot let";
    let with_loss = format!("{replace} ACCEPT-LOSS");
    visit(
        &mut shards,
        first,
        &[(&replace, refusal), (&with_loss, LACKS_USERS)],
    );
}

#[test]
fn a_first_shard_that_is_restored_without_users_wipes_none() {
    let mut shards = Shards::resting(2, 1);
    assert_eq!(shards.show(1, "ACL SETUSER ann"), "OK");
    let backup = back_up(&mut shards, 1);
    shards.group(1).crash(1);
    let new = restore(&mut shards, &backup, false);
    assert_eq!(
        shards.show(2, "QUORATE SHARD ADD 127.0.0.3:8001 REPLACE 1"),
        "1"
    );
    shards.rest();
    assert_eq!(shards.show(new, "ACL SETUSER bob"), "OK");
    assert_eq!(shards.show(2, "ACL USERS"), "[ann bob default]");
}

#[test]
fn a_restored_shard_with_a_newer_state_takes_that_of_the_open_first_shard() {
    let mut shards = Shards::resting(2, 1);
    let backups = [1, 2].map(|group| back_up(&mut shards, group));
    assert_eq!(shards.show(1, "ACL SETUSER ann"), "OK");
    let newer = back_up(&mut shards, 2);
    (1..=2).for_each(|group| shards.group(group).crash(1));
    let [first, second] = backups.map(|backup| restore(&mut shards, &backup, true));
    assert_eq!(
        shards.show(first, "QUORATE SHARD ADD 127.0.0.4:8001 REPLACE 2"),
        "2"
    );
    await_open(&mut shards, second);
    shards.group(second).crash(1);
    let third = restore(&mut shards, &newer, true);
    assert_eq!(
        shards.show(first, "QUORATE SHARD ADD 127.0.0.5:8001 REPLACE 2"),
        "2"
    );
    await_open(&mut shards, third);
    assert_eq!(
        [first, third].map(|it| shards.show(it, "ACL USERS")),
        ["[default]"; 2]
    );
}
