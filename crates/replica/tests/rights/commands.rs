//! A refused command stays refused in every unit, and under every other name.

use gateway::COMMANDS;
use kv::{CommandFlags, CommandSpec, Group};

use super::rows_of;
use super::subjects::{Node, Subject, Who};

/// The rows that Redis lacks, and that need no equivalent. The commands of modules and most of SENTINEL are Redis's too.
const WITHOUT_EQUIVALENT: &[&str] = &[
    // They concern their own connection.
    "client|capa",
    "client|maint_notifications",
    // It only waits.
    "quorate|drain",
    // It needs the right to read all keys that it shows.
    "quorate|feed",
    // It shows a script, and no data.
    "script|show",
];

/// Returns a request that has the arity of a row.
fn request_of(spec: &CommandSpec) -> String {
    let name = spec.full_name().replace('|', " ");
    let count = spec.arity.unsigned_abs() as usize - name.split(' ').count();
    name + &" 1".repeat(count)
}

fn is_allowed(node: &mut Node, rules: &str, request: &str) -> bool {
    let text = format!("ACL SETUSER app reset ~* {rules};ACL DRYRUN app {request}");
    let replies = node.ask(Who::Admin, &text);
    assert!(
        replies == "OK;OK" || replies.starts_with("OK;User"),
        "{replies}"
    );
    replies == "OK;OK"
}

#[test]
fn a_refused_command_runs_in_no_transaction_or_script() {
    let mut node = Node::unsharded();
    for spec in rows_of(&COMMANDS).filter(|it| !it.flags.contains(CommandFlags::NO_AUTH)) {
        node.grant(&format!("~* &* +@all -{}", spec.full_name()));
        let request = request_of(spec);
        let mut text = format!("{request};EVAL return(redis.pcall(unpack(ARGV))) 0 {request}");
        if spec.group != Group::Transactions {
            text += &format!(";MULTI;{request};EXEC");
        }
        let replies = node.ask(Who::App, &text);
        let replies = Vec::from_iter(replies.split(';'));
        let is_refused = |at: usize| replies[at].contains("has no permissions to run");
        assert!(
            is_refused(0)
                && (is_refused(1) || replies[1].contains("not allowed from script"))
                && (replies.len() == 2 || (is_refused(3) && replies[4].starts_with("-EXECABORT"))),
            "{request}: {replies:?}"
        );
    }
}

#[test]
fn every_row_that_redis_lacks_names_its_equivalents() {
    let fixture = include_str!("../fixtures/redis-8.8.0-commands.txt");
    let is_of_redis = |name: &str| fixture.lines().any(|it| it.split(' ').next() == Some(name));
    for spec in rows_of(&COMMANDS) {
        let name = spec.full_name();
        // Redis has this second name of RESTORE, but lets it pass a rule against the first.
        let is_known = (is_of_redis(&name) && name != "restore-asking")
            || matches!(spec.group, Group::Json | Group::Bloom)
            || spec.container == "debug"
            || spec.group == Group::Search
            || (spec.container == "sentinel" && !spec.flags.contains(CommandFlags::ADMIN));
        let needs_none = is_known || spec.name == "help" || WITHOUT_EQUIVALENT.contains(&&*name);
        assert_eq!(spec.equivalents.is_empty(), needs_none, "{name}");
        assert!(spec.equivalents.iter().all(|it| is_of_redis(it)), "{name}");
    }
}

#[test]
fn a_row_needs_its_equivalents_unless_it_is_granted_by_name() {
    let mut node = Node::unsharded();
    for spec in rows_of(&COMMANDS) {
        let (name, request) = (spec.full_name(), request_of(spec));
        for other in spec.equivalents {
            for (rules, expected) in [
                (format!("+@all -{other}"), false),
                (format!("+@all -{other} +{other}"), true),
                (format!("+@all -{other} +{name}"), true),
                (format!("+@all +{name} -{other}"), true),
                (format!("+{name} +@slow +@fast -{other}"), true),
                (format!("+{name} -{name} +@slow +@fast -{other}"), false),
            ] {
                assert_eq!(
                    is_allowed(&mut node, &rules, &request),
                    expected,
                    "{rules}: {name}"
                );
            }
        }
    }
}

#[test]
fn lists_that_were_written_for_redis_keep_their_meaning() {
    let mut node = Node::unsharded();
    let list = "+@all -config -replicaof -sync -psync";
    for (rules, request, expected) in [
        (list, "QUORATE SET maxmemory 1gb", false),
        (list, "QUORATE BACKUP BEGIN", false),
        (list, "QUORATE FOLLOW ABORT", false),
        (list, "QUORATE ADD-NODE h:1", false),
        (list, "QUORATE SHARD ADD h:1", false),
        (list, "QUORATE SHARD STATUS", true),
        (list, "QUORATE MEMBERS", true),
        ("+@all -config +quorate", "QUORATE SET maxmemory 1gb", true),
        ("+@write", "QUORATE SET maxmemory 1gb", false),
        ("+@admin", "QUORATE SET maxmemory 1gb", true),
        ("+@all -select", "SWAPDB 0 1", false),
        ("+@all -select +swapdb", "SWAPDB 0 1", true),
        ("+@write +select|1", "COPY a b DB 1", true),
        ("+@write +select|1", "COPY a b DB 2", false),
        ("+@write", "MOVE a 2", true),
    ] {
        assert_eq!(
            is_allowed(&mut node, rules, request),
            expected,
            "{rules}: {request}"
        );
    }
    node.grant(list);
    assert!(
        node.ask(Who::App, "QUORATE SET maxmemory 1gb")
            .starts_with("-NOPERM")
    );
    node.grant("+config|set");
    assert_eq!(node.ask(Who::App, "CONFIG SET maxmemory 1gb"), "OK");
}
