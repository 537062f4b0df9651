//! Users in a cluster: the same on every node, also on one that lags, starts or joins.

use crate::common::{Client, Fate, World, show};
use gateway::UserNews;
use group::PeerMessage;
use kv::users::UsersFile;
use raft::Message;

const NOAUTH: &str = "-NOAUTH";
const NO_KEY: &str = "-NOPERM No permissions to access a key";

fn ask(world: &mut World, client: Client, line: &str) -> String {
    world.show(client, &Vec::from_iter(line.split(' ')))
}

/// Asserts the beginning of each reply.
#[track_caller]
fn expect(world: &mut World, client: Client, lines: &[(&str, &str)]) {
    for (line, beginning) in lines {
        let reply = ask(world, client, line);
        assert!(reply.starts_with(beginning), "{line}: {reply}");
    }
}

/// The same on a new connection, which is returned.
#[track_caller]
fn visit(world: &mut World, node: u64, lines: &[(&str, &str)]) -> Client {
    let client = world.client(node);
    expect(world, client, lines);
    client
}

/// Three nodes with the user ann. Returns the default user at the leader and ann at a follower.
fn with_ann(rules: &str) -> (World, Client, Client) {
    let mut world = World::ready(3);
    let (leader, follower) = (world.leader(), world.follower());
    let admin = visit(
        &mut world,
        leader,
        &[(&format!("ACL SETUSER ann on >hunter2 {rules}"), "OK")],
    );
    let ann = visit(&mut world, follower, &[("AUTH ann hunter2", "OK")]);
    world.run_ms(50);
    (world, admin, ann)
}

fn assert_replicas_equal(world: &mut World) {
    world.run_ms(200);
    let hashes = [1, 2, 3].map(|id| world.replica(id).group().machine().state_hash());
    assert_eq!(hashes, [hashes[0]; 3]);
}

/// Heals the network and returns the replies that a client still gets.
fn healed(world: &mut World, client: Client, count: usize) -> Vec<String> {
    world.heal();
    world
        .pipeline_rest(client, count)
        .iter()
        .map(show)
        .collect()
}

fn is_closed(world: &mut World, client: Client) -> bool {
    world.node(client.node).closed.contains(&client.id)
}

#[test]
fn a_gateway_that_lags_does_nothing_that_was_just_forbidden() {
    let requests: [&[&[&str]]; 4] = [
        &[&["SET", "k", "new"]],
        &[&["GET", "k"]],
        &[&["SUBSCRIBE", "news"]],
        &[&["MULTI"], &["DEL", "k"], &["EXEC"]],
    ];
    for requests in requests {
        let (mut world, admin, ann) = with_ann("~* &* +@all");
        world.isolate(ann.node);
        expect(
            &mut world,
            admin,
            &[
                ("ACL SETUSER ann resetkeys resetchannels", "OK"),
                ("SET k old", "OK"),
            ],
        );
        world.send(ann, requests);
        let replies = healed(&mut world, ann, requests.len());
        assert!(
            replies[requests.len() - 1].contains("-NOPERM"),
            "{replies:?}"
        );
        expect(&mut world, admin, &[("GET k", "old")]);
        assert_replicas_equal(&mut world);
    }
}

#[test]
fn a_node_that_is_cut_off_hands_out_no_backup() {
    let (mut world, admin, ann) = with_ann("~* +@all");
    world.isolate(ann.node);
    expect(
        &mut world,
        admin,
        &[("ACL SETUSER ann resetpass -@admin", "OK")],
    );
    let refused = ("QUORATE BACKUP BEGIN", "-NOQUORUM");
    expect(&mut world, ann, &[refused]);
    visit(&mut world, ann.node, &[("AUTH ann hunter2", "OK"), refused]);
    world.send(ann, &[&["QUORATE", "BACKUP", "BEGIN"]]);
    assert!(healed(&mut world, ann, 1)[0].starts_with("-NOPERM"));
}

#[test]
fn a_login_by_old_users_is_void_and_an_earlier_one_stays() {
    let (mut world, admin, ann) = with_ann("~* +@all");
    let idle = world.client(ann.node);
    world.run_ms(50);
    world.isolate(ann.node);
    expect(
        &mut world,
        admin,
        &[
            ("ACL SETUSER ann resetpass >new", "OK"),
            ("CONFIG SET requirepass x", "OK"),
        ],
    );
    let late = visit(&mut world, ann.node, &[("AUTH ann hunter2", "OK")]);
    let (writer, reader) = (world.client(ann.node), world.client(ann.node));
    for client in [late, writer, ann, idle] {
        world.send(client, &[&["INCR", "n"]]);
    }
    world.send(reader, &[&["GET", "n"]]);
    for client in [late, writer, reader] {
        assert!(healed(&mut world, client, 1)[0].starts_with(NOAUTH));
        expect(&mut world, client, &[("PING", NOAUTH)]);
    }
    expect(&mut world, admin, &[("GET n", "2")]);
    assert_replicas_equal(&mut world);
}

#[test]
fn a_gateway_that_lags_refuses_nothing_that_was_just_allowed() {
    let (mut world, admin, ann) = with_ann("+@all");
    world.isolate(ann.node);
    expect(
        &mut world,
        admin,
        &[
            ("ACL SETUSER ann ~k", "OK"),
            ("ACL SETUSER bob on >b", "OK"),
        ],
    );
    let bob = world.client(ann.node);
    world.send(ann, &[&["SET", "k", "v"]]);
    world.send(bob, &[&["AUTH", "bob", "b"]]);
    assert_eq!(healed(&mut world, ann, 1), ["OK"]);
    assert_eq!(healed(&mut world, bob, 1), ["OK"]);
}

#[test]
fn a_node_that_lags_or_starts_asks_for_no_password_that_was_removed() {
    for restarts in [false, true] {
        let (mut world, admin, ann) = with_ann("+ping");
        expect(&mut world, admin, &[("CONFIG SET requirepass x", "OK")]);
        world.run_ms(50);
        world.isolate(ann.node);
        let removal = [("ACL SETUSER default nopass", "OK"), ("SET k v", "OK")];
        expect(&mut world, admin, &removal);
        if restarts {
            world.kill(ann.node);
            world.start(ann.node);
            world.run_ms(1_000);
        }
        let (reader, greeter) = (world.client(ann.node), world.client(ann.node));
        world.send(reader, &[&["GET", "k"]]);
        world.send(greeter, &[&["HELLO", "2"]]);
        assert_eq!(healed(&mut world, reader, 1), ["v"]);
        let greeting = healed(&mut world, greeter, 1);
        assert!(greeting[0].starts_with("[server"), "{greeting:?}");
    }
}

fn withhold_entries(world: &mut World, node: u64) {
    world.fate = Box::new(move |_, to, message| match message {
        PeerMessage::Raft(Message::AppendEntries(it)) if to == node && !it.entries.is_empty() => {
            Fate::IsLost
        }
        _ => Fate::Arrives,
    });
}

#[test]
fn a_node_that_lags_for_long_refuses_nobody_by_its_old_users() {
    for (lag_ms, expected) in [(1_000, "OK"), (6_000, "-LOADING")] {
        let (mut world, admin, ann) = with_ann("+@all");
        expect(&mut world, admin, &[("CONFIG SET requirepass x", "OK")]);
        world.run_ms(50);
        withhold_entries(&mut world, ann.node);
        let changes = [
            ("ACL SETUSER default nopass", "OK"),
            ("ACL SETUSER ann resetpass >new ~k", "OK"),
        ];
        expect(&mut world, admin, &changes);
        let clients = [world.client(ann.node), world.client(ann.node), ann];
        world.send(clients[0], &[&["SET", "k", "v"]]);
        world.send(clients[1], &[&["AUTH", "ann", "new"]]);
        world.send(ann, &[&["SET", "k", "v"]]);
        world.run_ms(lag_ms);
        world.fate = Box::new(|_, _, _| Fate::Arrives);
        for client in clients {
            let replies = healed(&mut world, client, 1);
            assert!(replies[0].starts_with(expected), "{lag_ms}: {replies:?}");
        }
    }
}

#[test]
fn a_node_that_lags_for_long_lets_no_retired_password_administer_it() {
    for (lag_ms, expected) in [(1_000, NOAUTH), (6_000, "-LOADING")] {
        let (mut world, admin, ann) = with_ann("+@all");
        expect(&mut world, admin, &[("CONFIG SET requirepass x", "OK")]);
        world.run_ms(50);
        withhold_entries(&mut world, ann.node);
        let retirement = ("ACL SETUSER ann resetpass >new", "OK");
        expect(&mut world, admin, &[retirement]);
        let late = visit(&mut world, ann.node, &[("AUTH ann hunter2", "OK")]);
        expect(&mut world, ann, &[("CONFIG GET timeout", "[timeout")]);
        world.send(late, &[&["CONFIG", "GET", "timeout"]]);
        world.run_ms(lag_ms);
        world.fate = Box::new(|_, _, _| Fate::Arrives);
        let replies = healed(&mut world, late, 1);
        assert!(replies[0].starts_with(expected), "{lag_ms}: {replies:?}");
    }
}

#[test]
fn no_write_follows_a_request_that_it_depends_on_and_that_got_loading() {
    for first in [&["MULTI"][..], &["WATCH", "n"], &["SELECT", "1"]] {
        let (mut world, admin, ann) = with_ann("+ping");
        expect(&mut world, admin, &[("CONFIG SET requirepass x", "OK")]);
        world.run_ms(50);
        withhold_entries(&mut world, ann.node);
        expect(&mut world, admin, &[("ACL SETUSER default nopass", "OK")]);
        let client = world.client(ann.node);
        world.send(client, &[first, &["INCR", "n"]]);
        let replies = world.pipeline_rest(client, 1);
        assert!(show(&replies[0]).starts_with("-LOADING"), "{replies:?}");
        world.fate = Box::new(|_, _, _| Fate::Arrives);
        world.run_ms(1_000);
        expect(&mut world, admin, &[("EXISTS n", "0")]);
        assert!(is_closed(&mut world, client), "{first:?}");
    }
}

#[test]
fn a_node_that_lags_refuses_no_new_password_during_an_election() {
    let (mut world, admin, ann) = with_ann("+ping");
    world.isolate(ann.node);
    expect(&mut world, admin, &[("ACL SETUSER ann >new", "OK")]);
    world.kill(admin.node);
    world.run_until("the leader is missed", |it| {
        it.replica(ann.node).group().consensus().leader.is_none()
    });
    world.send(ann, &[&["AUTH", "ann", "new"]]);
    assert_eq!(healed(&mut world, ann, 1), ["OK"]);
}

#[test]
fn a_replay_leaves_no_client_logged_out_whose_password_came_back() {
    let (mut world, admin, ann) = with_ann("+ping");
    world.kill(ann.node);
    let changes = [("ACL SETUSER ann off", "OK"), ("ACL SETUSER ann on", "OK")];
    expect(&mut world, admin, &changes);
    world.isolate(ann.node);
    world.start(ann.node);
    world.run_ms(50);
    let early = visit(&mut world, ann.node, &[("AUTH ann hunter2", "OK")]);
    world.heal();
    world.await_ready();
    assert!(is_closed(&mut world, early));
}

#[test]
fn scripts_and_functions_have_their_callers_rights_on_every_replica() {
    let (mut world, admin, ann) = with_ann("~a +@all");
    let library =
        "#!lua name=l\nredis.register_function('f', function() return redis.call('set','b',1) end)";
    assert_eq!(world.show(admin, &["FUNCTION", "LOAD", library]), "l");
    let refused = "-ERR ACL failure in script: No permissions to access a key";
    expect(
        &mut world,
        ann,
        &[
            (
                "EVAL for\ti=1,2e5\tdo\tend;redis.call('set','a',1);redis.call('set','b',1) 0",
                refused,
            ),
            ("EVAL_RO redis.call('get','b') 0", refused),
            ("FCALL f 0", refused),
            (
                "EVAL return{redis.acl_check_cmd('get','a'),redis.acl_check_cmd('get','b')} 0",
                "[1 nil]",
            ),
            (
                "ACL LOG",
                "[[count 3 reason key context lua object b username ann",
            ),
            (
                "EVAL redis.call('sort','a','get','*') 0",
                "-ERR GET option of SORT denied",
            ),
            ("SORT_RO a BY *", "-ERR BY option of SORT denied"),
            ("MGET a b", NO_KEY),
        ],
    );
    expect(
        &mut world,
        admin,
        &[("MGET a b", "[1 nil]"), ("FCALL f 0", "OK")],
    );
    assert_replicas_equal(&mut world);
}

#[test]
fn lost_rights_close_the_connections_that_depend_on_them() {
    let (mut world, admin, ann) = with_ann("~* &* +@all");
    let requests: [&[&str]; 4] = [
        &["SUBSCRIBE", "a"],
        &["SUBSCRIBE", "b"],
        &["BLPOP", "a", "0"],
        &["BLPOP", "b", "0"],
    ];
    let clients = requests.map(|request| {
        let client = visit(&mut world, ann.node, &[("AUTH ann hunter2", "OK")]);
        world.send(client, &[request]);
        world.run_ms(50);
        world.replies(client);
        client
    });
    let narrow = [
        "ACL",
        "SETUSER",
        "ann",
        "resetkeys",
        "resetchannels",
        "~a",
        "&a",
    ];
    world.pipeline(
        admin,
        &[
            &["MULTI"],
            &narrow,
            &["PUBLISH", "b", "m"],
            &["RPUSH", "b", "e"],
            &["EXEC"],
        ],
    );
    world.run_ms(50);
    assert_eq!(
        clients.map(|client| is_closed(&mut world, client)),
        [false, true, false, true]
    );
    assert!(
        clients
            .iter()
            .all(|client| world.replies(*client).is_empty())
    );
    expect(&mut world, admin, &[("LRANGE b 0 -1", "[e]")]);

    // A new user of the same name is another user.
    world.isolate(ann.node);
    expect(
        &mut world,
        admin,
        &[
            ("ACL DELUSER ann bob", "1"),
            ("ACL SETUSER ann on >other ~* +@all", "OK"),
        ],
    );
    world.send(ann, &[&["SET", "a", "v"]]);
    world.heal();
    assert_replicas_equal(&mut world);
    assert!(is_closed(&mut world, ann));
    expect(&mut world, admin, &[("EXISTS a", "0")]);
}

#[test]
fn a_node_that_restarts_without_a_quorum_knows_the_users() {
    for has_snapshot in [false, true] {
        let (mut world, admin, ann) = with_ann("+ping +save");
        expect(&mut world, admin, &[("ACL SETUSER default off", "OK")]);
        world.run_ms(50);
        if has_snapshot {
            expect(&mut world, ann, &[("SAVE", "OK")]);
        }
        (1..=3).for_each(|id| world.crash(id));
        world.start(ann.node);
        let lines = [
            ("INFO", NOAUTH),
            ("AUTH ann hunter2", "OK"),
            ("PING", "PONG"),
            ("INFO", "-NOPERM"),
        ];
        visit(&mut world, ann.node, &lines);
    }
}

#[test]
fn a_node_that_missed_a_new_password_is_not_open_when_it_returns() {
    let (mut world, admin, ann) = with_ann("+ping");
    world.crash(ann.node);
    expect(&mut world, admin, &[("CONFIG SET requirepass x", "OK")]);
    world.isolate(ann.node);
    world.start(ann.node);
    world.run_ms(50);
    let early = world.client(ann.node);
    world.send(early, &[&["INFO"]]);
    assert!(healed(&mut world, early, 1)[0].starts_with(NOAUTH));
}

#[test]
fn a_node_that_joins_is_not_open_before_it_has_the_users() {
    let (mut world, admin, _) = with_ann("+ping");
    expect(&mut world, admin, &[("CONFIG SET requirepass x", "OK")]);
    let id = world.join();
    visit(
        &mut world,
        id,
        &[("SHUTDOWN", "-LOADING"), ("AUTH ann hunter2", "-LOADING")],
    );
    let early = world.client(id);
    world.send(early, &[&["SET", "k", "v"]]);
    expect(
        &mut world,
        admin,
        &[("QUORATE ADD-NODE 127.0.0.1:8004", "4")],
    );
    assert!(healed(&mut world, early, 1)[0].starts_with(NOAUTH));
    expect(&mut world, early, &[("AUTH x", "OK"), ("EXISTS k", "0")]);
}

#[test]
fn requirepass_is_each_nodes_own_until_a_command_changes_the_default_user() {
    let mut world = World::ready_with(3, |config| {
        config.requirepass = (config.node.0 < 3).then(|| format!("p{}", config.node.0));
    });
    world.run_ms(100);
    visit(&mut world, 3, &[("PING", NOAUTH)]);
    visit(
        &mut world,
        2,
        &[
            ("AUTH p1", "-WRONGPASS"),
            ("AUTH p2", "OK"),
            ("SET k v", "OK"),
        ],
    );
    let admin = visit(
        &mut world,
        1,
        &[("AUTH p1", "OK"), ("ACL SETUSER default -keys", "OK")],
    );
    visit(
        &mut world,
        2,
        &[
            ("PING", NOAUTH),
            ("AUTH p2", "-WRONGPASS"),
            ("AUTH p1", "OK"),
        ],
    );
    expect(
        &mut world,
        admin,
        &[
            ("CONFIG SET timeout soon requirepass x", "-ERR"),
            ("CONFIG GET requirepass", "[requirepass p1]"),
            ("CONFIG SET timeout 77 requirepass x", "OK"),
            ("CONFIG GET requirepass", "[requirepass x]"),
            ("CONFIG GET timeout", "[timeout 77]"),
        ],
    );
    visit(
        &mut world,
        2,
        &[
            ("AUTH x", "OK"),
            ("CONFIG GET requirepass", "[requirepass ]"),
        ],
    );
}

#[test]
fn an_old_copy_of_a_file_undoes_nothing_and_a_revert_does() {
    let (mut world, admin, _) = with_ann("+ping");
    let mut users_after = |node, text: &str| {
        let file = Ok(UsersFile::parse(&gateway::COMMANDS, text.as_bytes()).expect("a good file"));
        world
            .replica(node)
            .gateway
            .user_news(UserNews::File { file, request: 0 });
        world.run_ms(100);
        ask(&mut world, admin, "ACL USERS")
    };
    assert_eq!(users_after(1, "user old"), "[ann default old]");
    assert_eq!(users_after(1, "user new"), "[ann default new]");
    assert_eq!(users_after(2, "user old"), "[ann default new]");
    assert_eq!(users_after(2, "user new"), "[ann default new]");
    assert_eq!(users_after(1, "user old"), "[ann default old]");
}

fn give_file(world: &mut World, node: u64, text: &str) {
    let file = Ok(UsersFile::parse(&gateway::COMMANDS, text.as_bytes()).expect("a good file"));
    world
        .replica(node)
        .gateway
        .user_news(UserNews::File { file, request: 0 });
}

/// Returns the passwords among `a` to `d` that the user app has, and its rules for keys, channels and commands.
fn state_of_app(world: &mut World) -> String {
    world.run_ms(300);
    let leader = world.leader();
    let Some(user) = world.replica(leader).store().users().named(b"app").cloned() else {
        return "deleted".to_owned();
    };
    let has = |it: &&str| user.accepts(Some(kv::users::Sha256::of(it.as_bytes())));
    let line = String::from_utf8(user.describe()).expect("text");
    let rules = line.split(' ').filter(|it| it.starts_with(['~', '&', '+']));
    Vec::from_iter(["a", "b", "c", "d"].into_iter().filter(has).chain(rules)).join(" ")
}

#[test]
fn only_the_edited_parts_of_a_file_count() {
    let mut world = World::ready(3);
    (1..=3).for_each(|id| give_file(&mut world, id, "user app on >a ~x +get"));
    world.run_ms(300);
    let admin = world.client(1);
    // Node 0 stands for a command.
    for (node, text, expected) in [
        (2, "user app on >a >b ~x +get", "a b ~x +get"),
        (2, "user app on >b ~y +get", "b ~y +get"),
        (1, "user app on >a ~x +get\nuser ann", "b ~y +get"),
        (1, "user app on >a ~x +set\nuser ann", "b ~y +set"),
        (0, "ACL SETUSER app resetpass >c", "c ~y +set"),
        (2, "user app on >b ~y +get\nuser bob", "c ~y +set"),
        (3, "user app on >a >b ~x +get", "c ~y +set"),
        (3, "user app on >a >b >d ~x +get", "c d ~y +set"),
        (3, "user app on >a >b ~x +get", "c ~y +set"),
        (1, "user app on >d ~x +set\nuser ann", "d ~y +set"),
        (0, "ACL DELUSER app", "deleted"),
        (2, "user app on >b ~y +get", "deleted"),
        (2, "user app on >b ~z +get", "~z +get"),
    ] {
        match node {
            0 => assert!(!ask(&mut world, admin, text).starts_with('-')),
            _ => give_file(&mut world, node, text),
        }
        assert_eq!(state_of_app(&mut world), expected, "{text}");
    }
    assert_eq!(ask(&mut world, admin, "ACL USERS"), "[ann app default]");
    assert_replicas_equal(&mut world);
}

#[test]
fn edits_that_wait_at_a_lagging_node_undo_no_later_change() {
    let (mut world, admin, ann) = with_ann("+ping");
    give_file(&mut world, ann.node, "user app on >a +get");
    assert_eq!(state_of_app(&mut world), "a +get");
    world.isolate(ann.node);
    give_file(&mut world, ann.node, "user app on >a >c +set");
    world.run_ms(50);
    give_file(&mut world, ann.node, "user app on >a >d +set");
    expect(&mut world, admin, &[("ACL SETUSER app resetpass >b", "OK")]);
    world.heal();
    world.run_ms(3_000);
    assert_eq!(state_of_app(&mut world), "b d +set");
    assert_replicas_equal(&mut world);
}

/// Sends a form of ACL LOAD, and gives its node a file when that node asks for it.
fn load(world: &mut World, client: Client, request: &[&str], text: &str) -> String {
    world.send(client, &[request]);
    world.run_ms(50);
    let file = Ok(UsersFile::parse(&gateway::COMMANDS, text.as_bytes()).expect("a good file"));
    let replica = world.replica(client.node);
    let request = replica.gateway.acl_file_request();
    replica.gateway.user_news(UserNews::File { file, request });
    show(&world.pipeline_rest(client, 1)[0])
}

#[test]
fn acl_load_revives_nothing_unless_it_is_forced() {
    let held = World::ready_with(3, |config| config.feature_level_max = 10);
    for mut world in [held, World::ready(3)] {
        let (world, old) = (&mut world, "user app on >a +get\nuser intern");
        give_file(world, 1, old);
        assert_eq!(state_of_app(world), "a +get");
        let steps = [
            ("ACL SETUSER app resetpass >b", "OK"),
            ("ACL DELUSER intern", "1"),
            ("ACL SAVE", "OK"),
        ];
        let (admin, new) = (visit(world, 1, &steps), format!("{old}\nuser reports"));
        for (text, users) in [(old, "[app default]"), (&new, "[app default reports]")] {
            assert_eq!(load(world, admin, &["ACL", "LOAD"], text), "OK");
            assert_eq!(ask(world, admin, "ACL USERS"), users);
            assert_eq!(state_of_app(world), "b +get");
        }
        assert_eq!(load(world, admin, &["ACL", "LOAD", "FORCE"], &new), "OK");
        assert_eq!(state_of_app(world), "a +get");
        world.isolate(1);
        let reply = load(world, admin, &["ACL", "LOAD"], old);
        assert!(reply.starts_with("-UNCERTAIN the edits"), "{reply}");
    }
}

fn restart(world: &mut World, node: u64, config: fn(&mut group::Config)) {
    world.kill(node);
    world.config = config;
    world.start(node);
    world.await_ready();
}

#[test]
fn a_new_requirepass_replaces_a_rotated_password_and_a_stale_one_does_not() {
    let mut world = World::ready_with(3, |config| config.requirepass = Some("old".into()));
    world.run_until("the log has the setting of node 2", |world| {
        let old = Some(kv::users::Sha256::of(b"old"));
        world
            .replica(1)
            .store()
            .users()
            .setting_change(2, old)
            .is_none()
    });
    let steps = ["AUTH old", "CONFIG SET requirepass leaked"];
    visit(&mut world, 1, &steps.map(|it| (it, "OK")));
    restart(&mut world, 2, |it| it.requirepass = Some("new".into()));
    let logins = [
        ("AUTH new", "OK"),
        ("AUTH leaked", "-WRONGPASS"),
        ("AUTH old", "-WRONGPASS"),
    ];
    visit(&mut world, 2, &logins);
    restart(&mut world, 3, |it| it.requirepass = Some("leaked".into()));
    restart(&mut world, 2, |it| it.requirepass = Some("old".into()));
    world.run_ms(300);
    (1..=3).for_each(|node| _ = visit(&mut world, node, &logins));
    assert_replicas_equal(&mut world);
}

#[test]
fn an_upgrade_does_not_take_a_retired_requirepass_for_a_new_one() {
    let mut world = World::ready_with(1, |config| {
        (config.requirepass, config.feature_level_max) = (Some("old".into()), 10);
    });
    let steps = ["AUTH old", "CONFIG SET requirepass second"];
    visit(&mut world, 1, &steps.map(|it| (it, "OK")));
    restart(&mut world, 1, |it| it.requirepass = Some("old".into()));
    world.run_ms(3_000);
    visit(
        &mut world,
        1,
        &[("AUTH old", "-WRONGPASS"), ("AUTH second", "OK")],
    );
    restart(&mut world, 1, |it| it.requirepass = Some("new".into()));
    visit(
        &mut world,
        1,
        &[("AUTH second", "-WRONGPASS"), ("AUTH new", "OK")],
    );
}

#[test]
fn a_restart_with_a_retired_requirepass_does_not_bring_it_back() {
    let mut world = World::ready_with(3, |config| config.requirepass = Some("old".into()));
    let steps = [
        "AUTH old",
        "ACL SETUSER default >new",
        "ACL SETUSER default resetpass >new",
    ];
    visit(&mut world, 1, &steps.map(|it| (it, "OK")));
    world.kill(2);
    world.start(2);
    world.run_ms(3_000);
    visit(
        &mut world,
        2,
        &[("AUTH old", "-WRONGPASS"), ("AUTH new", "OK")],
    );
}

fn certified(world: &mut World, node: u64, names: &[&str]) -> Client {
    let (client, now) = (world.client(node), world.local_now(node));
    world
        .replica(node)
        .at(now)
        .node()
        .client_certified(client.id, names.iter().map(ToString::to_string).collect());
    client
}

#[test]
fn a_certificate_logs_in_by_the_current_users_at_a_node_that_lags() {
    for (change, names, reply) in [
        ("ACL SETUSER ann resetpass", ["nobody", "ann"], "OK"),
        ("ACL SETUSER bob on ~* +@all", ["nobody", "bob"], "OK"),
        ("ACL SETUSER ann off", ["nobody", "ann"], NOAUTH),
        ("PING", ["ANN", "ann "], NOAUTH),
    ] {
        let (mut world, admin, ann) = with_ann("~* +@all");
        expect(
            &mut world,
            admin,
            &[("CONFIG SET requirepass secret", "OK")],
        );
        world.run_ms(50);
        world.isolate(ann.node);
        ask(&mut world, admin, change);
        let client = certified(&mut world, ann.node, &names);
        world.send(client, &[&["SET", "k", "v"]]);
        let replies = healed(&mut world, client, 1);
        assert!(replies[0].starts_with(reply), "{change}: {replies:?}");
        expect(
            &mut world,
            client,
            &[("RESET", "RESET"), ("SET k v", reply)],
        );
        assert_replicas_equal(&mut world);
    }
}

#[test]
fn a_certificate_gets_its_user_once_its_node_has_caught_up() {
    let mut world = World::ready(3);
    let (leader, id) = (world.leader(), world.follower());
    world.isolate(id);
    let admin = visit(&mut world, leader, &[("ACL SETUSER ann on +@all", "OK")]);
    world.run_ms(3_000);
    let client = certified(&mut world, id, &["ann"]);
    expect(&mut world, client, &[("PING", "PONG")]);
    world.heal();
    world.run_ms(3_000);
    assert!(world.show(client, &["ACL", "WHOAMI"]).contains("ann"));
    let warns = |world: &mut World| {
        world
            .replica(id)
            .node()
            .status_report()
            .contains("certificate_fallback_open")
    };
    assert!(warns(&mut world));
    expect(
        &mut world,
        admin,
        &[("CONFIG SET requirepass secret", "OK")],
    );
    world.run_until("the end of the warning", |it| !warns(it));
}

#[test]
fn a_password_file_can_change_twice_within_a_moment() {
    let mut world = World::ready_with(1, |config| config.requirepass = Some("first".into()));
    visit(
        &mut world,
        1,
        &[("AUTH first", "OK"), ("ACL SETUSER default on", "OK")],
    );
    for password in ["second", "third"] {
        world
            .replica(1)
            .gateway
            .user_news(UserNews::Requirepass(password.into()));
        world.run_ms(100);
        visit(&mut world, 1, &[(&format!("AUTH {password}"), "OK")]);
    }
}

#[test]
fn a_password_file_stays_in_force_after_a_rotation_or_is_reported() {
    let mut world = World::ready_with(1, |config| config.requirepass = Some("first".into()));
    let store = |world: &mut World, password: &str| {
        world
            .replica(1)
            .gateway
            .user_news(UserNews::Requirepass(password.into()));
        world.run_ms(100);
        world
            .replica(1)
            .node()
            .status_report()
            .contains("requirepass_ignored")
    };
    let admin = visit(
        &mut world,
        1,
        &[("AUTH first", "OK"), ("ACL SETUSER default >second", "OK")],
    );
    assert!(!store(&mut world, "second"));
    visit(
        &mut world,
        1,
        &[
            ("AUTH first", "OK"),
            ("AUTH second", "OK"),
            ("ACL SETUSER default <first", "OK"),
        ],
    );
    assert!(!store(&mut world, "third"));
    visit(
        &mut world,
        1,
        &[("AUTH second", "-WRONGPASS"), ("AUTH third", "OK")],
    );
    expect(
        &mut world,
        admin,
        &[("CONFIG SET requirepass fourth", "OK")],
    );
    assert!(store(&mut world, "second"));
    visit(
        &mut world,
        1,
        &[("AUTH second", "-WRONGPASS"), ("AUTH fourth", "OK")],
    );
    assert!(!store(&mut world, "fifth"));
    visit(
        &mut world,
        1,
        &[("AUTH fourth", "-WRONGPASS"), ("AUTH fifth", "OK")],
    );
}
