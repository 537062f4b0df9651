//! The audit log names the client and the outcome on every path of a request.

use gateway::{AuditEvent, UserNews};
use kv::users::UsersFile;

use super::subjects::{Node, Subject, Who};
use crate::common::World;
use crate::shards::Shards;

/// Returns a lone node, and one of each of two shards, with the number of shards. The user's client is named `job`.
fn nodes() -> impl Iterator<Item = (Node, usize)> {
    [(1, 1), (2, 1), (2, 2)].into_iter().map(|(count, group)| {
        let mut node = if count == 1 {
            Node::unsharded()
        } else {
            Node::of(Shards::resting(count, 1), group)
        };
        node.grant("+@all ~own* &*");
        node.ask(Who::App, "CLIENT SETNAME job");
        (1..=count).for_each(|it| node.shards.group(it).replica(1).gateway.audit.start());
        (node, count)
    })
}

fn line(event: AuditEvent) -> String {
    let actor = event.actor.unwrap_or_default();
    assert!(actor.address.contains(':'), "{actor:?}");
    let (who, args) = (
        format!("{}/{}", actor.user, actor.name),
        event.args.join(" "),
    );
    let words = [
        who.trim_start_matches("app/job"),
        event.kind.name(),
        &event.command,
        &args,
        event.context.trim_start_matches("toplevel"),
        event.outcome.name(),
    ];
    Vec::from_iter(words.into_iter().filter(|it| !it.is_empty())).join(" ")
}

fn take(world: &mut World, id: u64) -> Vec<String> {
    world
        .replica(id)
        .gateway
        .audit
        .events()
        .0
        .drain(..)
        .map(line)
        .collect()
}

#[test]
fn each_request_has_one_line_without_secrets() {
    let cases = [
        ("SET own secret;GET own;CONFIG GET timeout;ACL LIST", ""),
        ("ACL LOG;ACL LOG RESET", "settings acl|log RESET ok"),
        (
            "SET own 1;FLUSHALL;GET own;FLUSHDB nonsense",
            "flush flushall ok;flush flushdb 0 failed",
        ),
        (
            "MULTI;FLUSHALL;EXEC;MULTI;FLUSHALL;DISCARD",
            "flush flushall multi ok",
        ),
        (
            "SELECT 1;MULTI;SET own a;INCR own;FLUSHDB;PING;EXEC",
            "flush flushdb 1 multi ok",
        ),
        (
            "WATCH own;SET own 1;MULTI;FLUSHDB;EXEC",
            "flush flushdb 1 multi failed",
        ),
        (
            "SELECT 0;EVAL redis.call('select',2)redis.call('flushdb') 0;EVAL nonsense 0",
            "flush flushdb 2 lua ok",
        ),
        (
            "GET other;EVAL redis.pcall('set','other','secret') 1 own",
            "refusal get key other denied;refusal set key other lua denied",
        ),
        (
            "ACL SETUSER ann on >secret +@all;ACL SETUSER ann secret;ACL DELUSER ann",
            "users acl|setuser ann on >(redacted) +@all ok;users acl|setuser failed;users acl|deluser ann ok",
        ),
        (
            "CONFIG SET maxmemory 1gb;CONFIG SET timeout 0 secret 1",
            "settings config|set maxmemory ok;settings config|set timeout (redacted) failed",
        ),
        (
            "QUORATE PROMOTE 9;QUORATE FEED CREATE own-feed MATCH own*",
            "members quorate|promote 9 failed;copy quorate|feed CREATE own-feed MATCH own* ok",
        ),
        (
            "QUORATE FEED LIST;QUORATE FEED DELETE own-feed",
            "definitions quorate|feed DELETE own-feed ok",
        ),
        (
            "FT.CREATE i PREFIX 1 own SCHEMA t TAG;FT.ALIASADD a i;FT._LIST;FT.DROPINDEX i DD",
            "definitions ft.create i ok;definitions ft.aliasadd a i ok;flush ft.dropindex i DD ok",
        ),
        (
            "FT.CREATE j PREFIX 1 own SCHEMA t TAG;FT.DROP j KEEPDOCS",
            "definitions ft.create j ok;definitions ft.drop j KEEPDOCS ok",
        ),
        (
            "FUNCTION LOAD #!lua\nsecret;FUNCTION LOAD secret;FUNCTION DELETE lib;SCRIPT FLUSH",
            "definitions function|load #!lua failed;definitions function|load failed;\
             definitions function|delete lib failed;definitions script|flush ok",
        ),
        (
            "CLIENT KILL USER app ID 999;CLIENT UNBLOCK 999;SLOWLOG RESET",
            "clients client|kill USER app ID 999 ok;clients client|unblock 999 ok;settings slowlog|reset ok",
        ),
        (
            "AUTH secret secret;AUTH app secret",
            "(redacted)/job login auth denied;login auth ok",
        ),
        (
            "CONFIG SET requirepass secret",
            "users config|set requirepass ok",
        ),
        (
            "ACL SETUSER app -sync;SYNC",
            "users acl|setuser app -sync ok;copy sync denied",
        ),
        (
            "RESET;GET own;FLUSHALL",
            "/ refusal get auth denied;/ flush flushall denied",
        ),
    ];
    for (mut node, count) in nodes() {
        for (requests, expected) in cases {
            let replies = node.ask(Who::App, requests);
            let mut lines =
                Vec::from_iter((1..=count).flat_map(|it| take(node.shards.group(it), 1)));
            let mut expected = Vec::from_iter(expected.split_terminator(';'));
            lines.sort();
            expected.sort_unstable();
            assert_eq!(
                lines, expected,
                "shard {} of {count}: {requests}: {replies}",
                node.group
            );
        }
    }
}

#[test]
fn a_client_that_takes_no_reply_is_still_named() {
    let mut world = World::ready(3);
    let id = world.follower();
    world.replica(id).gateway.audit.start();
    let cases: [(&[&str], _); 2] = [
        (&["FLUSHALL"], "unknown"),
        (&["EVAL", "redis.call('flushall')", "0"], "lua ok"),
    ];
    for (request, outcome) in cases {
        for leaves in [true, false] {
            let client = world.client(id);
            world.call(client, &["CLIENT", "SETNAME", "job"]);
            world.send(
                client,
                &[
                    &["CLIENT", "REPLY", if leaves { "ON" } else { "OFF" }],
                    request,
                ],
            );
            if leaves {
                world.replica(id).gateway.client_disconnected(client.id);
            }
            world.run_ms(100);
            assert_eq!(
                take(&mut world, id),
                [format!("default/job flush flushall {outcome}")]
            );
        }
    }
}

#[test]
fn a_flood_of_refusals_is_counted_and_hides_no_flush() {
    let (mut node, _) = nodes().next().expect("a node");
    node.ask(Who::Admin, "CONFIG SET requirepass secret");
    node.ask(Who::App, &format!("RESET{}", ";GET k".repeat(3_000)));
    node.ask(Who::Admin, "FLUSHALL");
    let (events, lost_count) = node.shards.group(1).replica(1).gateway.audit.events();
    assert_eq!(events.len() as u64 + *lost_count, 3_002);
    assert!(*lost_count >= 1_000 && events.last().is_some_and(|it| it.command == "flushall"));
}

#[test]
fn a_flush_of_a_script_has_a_line_after_its_request_has_timed_out() {
    let mut world = World::ready(3);
    let (id, leader) = (world.follower(), world.leader());
    world.replica(leader).gateway.audit.start();
    let client = world.client(leader);
    let others = Vec::from_iter((1..=3).filter(|it| *it != leader));
    others.iter().for_each(|it| world.kill(*it));
    assert!(
        world
            .show(client, &["EVAL", "redis.call('flushall')", "0"])
            .contains("UNCERTAIN")
    );
    world.start(id);
    world.replica(id).gateway.audit.start();
    world.run_until("the line", |it| {
        !it.replica(leader).gateway.audit.events().0.is_empty()
    });
    world.run_ms(500);
    let events = world.replica(leader).gateway.audit.events().0.split_off(0);
    let lines = events
        .iter()
        .map(|it| (&*it.command, it.actor.as_ref().map(|it| &*it.user)));
    assert_eq!(Vec::from_iter(lines), [("flushall", Some("default"))]);
    assert_eq!(take(&mut world, id), [""; 0]);
}

#[test]
fn many_rules_hide_no_grant() {
    let (mut node, _) = nodes().next().expect("a node");
    node.ask(
        Who::App,
        &format!("ACL SETUSER ann {}+@all", "on ".repeat(100)),
    );
    assert!(take(node.shards.group(1), 1)[0].ends_with("on +@all ok"));
}

#[test]
fn without_an_audit_log_a_pipeline_of_flushes_takes_one_entry() {
    let mut world = World::ready(1);
    let client = world.client(1);
    world.call(client, &["SET", "k", "v"]);
    let before = world.replica(1).raft().commit();
    let pair: [&[&str]; 2] = [&["FLUSHDB"], &["SET", "k", "v"]];
    world.pipeline(client, &pair.repeat(10));
    assert_eq!(world.replica(1).raft().commit(), before.next());
}

/// Takes the lines about users and logins of a node, without their clients.
fn take_effects(world: &mut World, id: u64) -> Vec<String> {
    let events = world.replica(id).gateway.audit.events().0.drain(..);
    let done = events.filter(|it| it.outcome.name() != "unknown");
    let line = |it: AuditEvent| [vec![it.command], it.args].concat().join(" ");
    done.map(line).collect()
}

#[test]
fn each_effect_of_a_file_on_a_user_has_one_line_without_a_password() {
    let mut world = World::ready(3);
    let id = world.follower();
    (1..=3).for_each(|it| world.replica(it).gateway.audit.start());
    let file = |text: &str, request| UserNews::File {
        file: Ok(UsersFile::parse(&gateway::COMMANDS, text.as_bytes()).expect("a good file")),
        request,
    };
    let reset = UserNews::Reset {
        token: [7; 16],
        password: "secret".into(),
    };
    let cases: [(_, &[&str]); 5] = [
        (
            UserNews::Requirepass("first".into()),
            &["user-changed default on #(new) ~* &* +@all"],
        ),
        (reset, &["user-changed default on #(new) ~* &* +@all"]),
        (
            file("user ann on >secret +ping\nuser bob\nuser cid", 0),
            &[
                "user-created ann on #(new) resetchannels -@all +ping",
                "user-created bob off resetchannels -@all",
                "user-created cid off resetchannels -@all",
            ],
        ),
        (
            file("user ann on >secret ~* +@all\nuser cid", 0),
            &[
                "user-changed ann on #(kept) ~* resetchannels +@all",
                "user-deleted bob",
            ],
        ),
        (
            file("user ann on >other ~* +@all\nuser cid", 0),
            &["user-changed ann on #(new) ~* resetchannels +@all"],
        ),
    ];
    for (news, expected) in cases {
        world.replica(id).gateway.user_news(news);
        world.run_ms(500);
        let lines = (1..=3).flat_map(|it| take_effects(&mut world, it));
        assert_eq!(Vec::from_iter(lines), expected);
    }

    let client = world.client(id);
    world.call(client, &["AUTH", "default", "secret"]);
    world.call(client, &["ACL", "DELUSER", "cid"]);
    world.send(client, &[&["ACL", "LOAD", "FORCE"]]);
    world.run_ms(100);
    let request = world.replica(id).gateway.acl_file_request();
    let same = file("user ann on >other ~* +@all\nuser cid", request);
    world.replica(id).gateway.user_news(same);
    world.run_ms(500);
    let mut lines = take_effects(&mut world, id);
    lines.sort();
    let created = "user-created cid off resetchannels -@all";
    assert_eq!(
        lines,
        ["acl|deluser cid", "acl|load FORCE", "auth", created]
    );

    // A start applies the log again.
    world.kill(id);
    world.start(id);
    world.replica(id).gateway.audit.start();
    world.run_ms(2_000);
    assert_eq!(take_effects(&mut world, id), [""; 0]);
}

#[test]
fn a_certificate_without_a_user_is_named_and_warned_of_even_if_no_user_exists() {
    for (request, has_quorum) in [("DBSIZE", true), ("DBSIZE", false), ("FLUSHALL", true)] {
        let mut world = World::ready(3);
        let id = world.follower();
        world.replica(id).gateway.audit.start();
        if !has_quorum {
            world.isolate(id);
        }
        let (client, now) = (world.client(id), world.local_now(id));
        let names = vec!["shop".to_owned()];
        world
            .replica(id)
            .at(now)
            .node()
            .client_certified(client.id, names);
        world.send(client, &[&[request], &["SET", "k", "v"]]);
        world.run_ms(2_000);
        let mut lines = take(&mut world, id);
        lines.retain(|it| it != "default/ flush flushall ok");
        assert_eq!(
            lines,
            ["shop/ login certificate denied"],
            "{request}, {has_quorum}"
        );
        let status = world.replica(id).node().status_report();
        assert!(status.contains("certificate_fallback_open"));
    }
}

#[test]
fn a_request_has_the_user_of_its_certificate_at_a_node_that_lags() {
    let mut world = World::ready(3);
    let (leader, id) = (world.leader(), world.follower());
    world.replica(id).gateway.audit.start();
    world.isolate(id);
    let admin = world.client(leader);
    world.call(admin, &["ACL", "SETUSER", "shop", "on", "+@all"]);
    let (client, now) = (world.client(id), world.local_now(id));
    let names = vec!["shop".to_owned()];
    world
        .replica(id)
        .at(now)
        .node()
        .client_certified(client.id, names);
    world.send(client, &[&["FLUSHALL"]]);
    world.heal();
    world.pipeline_rest(client, 1);
    let expected = ["shop/ login certificate ok", "shop/ flush flushall ok"];
    assert_eq!(take(&mut world, id), expected);
}
