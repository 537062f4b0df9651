//! Valkey's rules for databases. The texts are those of Valkey 9.1.

use gateway::COMMANDS;
use kv::{CommandFlags, ShardRule};

use super::data::data_rows;
use super::requests::generate;
use super::subjects::{Node, Subject, Who};
use crate::common::show;
use crate::shards::Shards;

const REFUSED: &str = "-NOPERM No permissions to access database";

#[test]
fn no_row_runs_in_a_refused_database() {
    let mut node = Node::unsharded();
    node.grant("+@all ~* &* db=1,2,3,4,5,6,7,8,9,10,11,12,13,14,15");
    let mut passed = Vec::new();
    for spec in data_rows(&COMMANDS) {
        let has_no_keys = matches!(spec.container, "script" | "function")
            || spec.name == "help"
            || spec.flags.contains(CommandFlags::PUBSUB)
            || (spec.flags.contains(CommandFlags::ADMIN) && spec.container != "debug");
        if has_no_keys || matches!(spec.shard_rule, ShardRule::SwapDatabases | ShardRule::Feeds) {
            continue;
        }
        let mut requests = generate(&COMMANDS, spec).into_iter().map(|it| it.words);
        let request = requests
            .find(|it| spec.accepts_argument_count(it.len()))
            .expect("a request");
        if show(&node.run(Who::App, &[request])[0]) != REFUSED {
            passed.push(spec.full_name());
        }
    }
    assert!(passed.is_empty(), "{passed:?}");
}

#[test]
fn a_user_works_in_its_own_databases_and_in_no_other() {
    for mut node in [Node::unsharded(), Node::of(Shards::resting(2, 1), 2)] {
        assert_eq!(node.ask(Who::Admin, "QUORATE FEED CREATE other"), "OK");
        node.grant("+@all ~* &* db=2,1");
        for (requests, expected) in [
            (
                "PING;WATCH k;QUORATE FEED CREATE f;SELECT 3;SELECT 0",
                "PONG;!;!;!;!",
            ),
            (
                "MULTI;SELECT 1;SET k v;EXEC;MULTI;GET k;EXEC",
                "OK;QUEUED;QUEUED;[OK OK];OK;QUEUED;[v]",
            ),
            (
                "MOVE k 0;COPY k l DB 3;SWAPDB 1 3;FLUSHALL;MOVE k 2;SWAPDB 1 2;KEYS *",
                "!;!;!;!;1;OK;[k]",
            ),
            (
                "EVAL redis.pcall('select',0)return(redis.call('get','k')) 0",
                "v",
            ),
            (
                "FT.CREATE i SCHEMA t TAG;FT.SEARCH i *;FT.DROPINDEX i DD;FLUSHDB",
                "OK;[0];OK;OK",
            ),
            ("QUORATE FEED CREATE f;QUORATE FEED DELETE other", "OK;!"),
        ] {
            assert_eq!(
                node.ask(Who::App, requests).replace(REFUSED, "!"),
                expected,
                "{requests}"
            );
        }
        for (request, part) in [
            ("QUORATE FEED LIST", "only-dbs [1 2]"),
            ("ACL LIST", "~* &* db=1,2 +@all"),
            ("ACL GETUSER app", "databases db=1,2 selectors"),
            (
                "ACL LOG",
                "reason database context toplevel object flushall",
            ),
            (
                "ACL DRYRUN app SELECT 3",
                "User app has no permissions to access database 3",
            ),
            ("ACL SETUSER app db=1,", "Syntax error"),
            (
                "ACL SETUSER app db=-1",
                "The provided database ID is out of range",
            ),
        ] {
            let reply = node.ask(Who::App, request);
            assert!(reply.contains(part), "{request}: {reply}");
        }
        node.ask(Who::App, "MULTI;SET k late");
        node.ask(Who::Admin, "ACL SETUSER app resetdbs (+get ~* db=1)");
        assert!(node.ask(Who::App, "EXEC").contains("-NOPERM"));
        assert!(!node.ask(Who::App, "GET k").contains(['-', 'a']));
    }
}

#[test]
fn a_user_learns_no_name_of_another_database() {
    for mut node in [
        Node::unsharded(),
        Node::of(Shards::resting(2, 1), 1),
        Node::of(Shards::resting(2, 1), 2),
    ] {
        node.grant("+@all ~* &*");
        node.ask(Who::Admin, "CONFIG SET notify-keyspace-events KEA");
        for request in ["HELLO 3", "CLIENT TRACKING ON BCAST", "PSUBSCRIBE *"] {
            node.ask(Who::App, request);
        }
        // The limit also applies to the subscriptions that exist.
        for (rules, own, other) in [("db=0", 0, 1), ("resetdbs db=1", 1, 0)] {
            node.ask(Who::Admin, &format!("ACL SETUSER app {rules}"));
            for (database, name) in [(own, "mine"), (other, "theirs")] {
                let writes = format!("SET {{a}}{name} v;SET {{b}}{name} v");
                let requests = format!("SELECT {database};{writes}");
                assert_eq!(node.ask(Who::Admin, &requests), "OK;OK;OK");
            }
            node.shards.run_ms(500);
            let pushes = node.ask(Who::App, "PING");
            for part in ["[invalidate [{", "__:{a}mine set]", "__:set {b}mine]"] {
                assert!(pushes.contains(part), "{rules}: {pushes}");
            }
            assert!(!pushes.contains("theirs"), "{rules}: {pushes}");
        }
        let create = "QUORATE FEED CREATE theirs;SELECT 1;QUORATE FEED CREATE mine";
        assert_eq!(node.ask(Who::Admin, create), "OK;OK;OK");
        node.shards.run_ms(500);
        node.ask(Who::App, "RESET");
        node.ask(Who::App, "AUTH app any");
        let feeds = node.ask(Who::App, "QUORATE FEED LIST");
        assert!(
            feeds.contains("mine") && !feeds.contains("theirs"),
            "{feeds}"
        );
    }
}

#[test]
fn the_keys_of_a_slot_are_those_of_the_users_databases() {
    let slot = kv::key_slot(b"t");
    let script = format!("EVAL return(redis.call('cluster','countkeysinslot',{slot})) 0");
    let requests =
        format!("CLUSTER GETKEYSINSLOT {slot} 9;CLUSTER COUNTKEYSINSLOT {slot};{script}");
    let mut node = Node::unsharded();
    node.ask(
        Who::Admin,
        "SET {t}0 v;SELECT 1;SET {t}1 v;SELECT 2;SET {t}2 v",
    );
    for (rules, expected) in [
        ("+@all ~* db=0,2", "[{t}0 {t}2];2;2"),
        ("(+@all ~* db=0,2)", "[{t}0 {t}2];2;2"),
        ("+@all ~*", "[{t}0 {t}1 {t}2];3;3"),
    ] {
        node.grant(rules);
        assert_eq!(node.ask(Who::App, &requests), expected, "{rules}");
    }
}
