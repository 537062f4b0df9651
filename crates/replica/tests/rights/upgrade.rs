//! A user from below feature level 6 keeps exactly its rights when the cluster skips that level.

use gateway::COMMANDS;

use super::commands::request_of;
use super::rows_of;
use super::subjects::{Node, Subject, Who};
use crate::shards::Shards;

const BACKUP: &str = "ACL DRYRUN old QUORATE BACKUP BEGIN";

fn at_level_5(shard_count: usize) -> Shards {
    let mut shards = Shards::new(1, |config| config.feature_level_max = 5);
    let line = "ACL SETUSER old ~* +@all -sync +quorate|backup";
    assert_eq!(shards.show(1, line), "OK");
    for _ in 1..shard_count {
        shards.add();
        shards.rest();
    }
    shards
}

#[test]
fn every_row_has_the_same_verdict_after_the_rise() {
    let mut node = Node::of(at_level_5(1), 1);
    let rows = || rows_of(&COMMANDS).filter(|it| it.feature_level <= 5);
    let others = rows().flat_map(|it| it.equivalents());
    let refusals = String::from_iter(others.map(|name| format!(" -{name}")));
    let lists = [
        &format!("+@all -select{refusals}"),
        "+@all -sync -quorate|backup",
        "+@write +select|1",
        "+get (~* +@admin -psync)",
    ];
    let mut requests = Vec::from_iter(rows().map(request_of));
    requests.extend(["COPY a b DB 2", "MOVE a 2", "SWAPDB 0 2"].map(String::from));
    let mut verdicts = Vec::new();
    for (user, rules) in lists.iter().enumerate() {
        let line = format!("ACL SETUSER {user} ~* {rules}");
        assert_eq!(node.ask(Who::Admin, &line), "OK");
        for request in &requests {
            let line = format!("ACL DRYRUN {user} {request}");
            verdicts.push((node.ask(Who::Admin, &line), line));
        }
    }
    node.shards.raise(1, 7);
    for (verdict, line) in verdicts {
        assert_eq!(node.ask(Who::Admin, &line), verdict, "{line}");
    }
    node.grant("~* +@all -sync");
    assert!(
        node.ask(Who::App, "QUORATE BACKUP BEGIN")
            .starts_with("-NOPERM")
    );
}

#[test]
fn shards_keep_the_rights_in_any_order_and_end_with_equal_users() {
    for order in [[1, 2], [2, 1]] {
        let mut shards = at_level_5(2);
        for group in order {
            shards.raise(group, 7);
            assert_eq!([1, 2].map(|it| shards.show(it, BACKUP)), ["OK"; 2]);
        }
        let [first, second] = [1, 2].map(|it| shards.show(it, "ACL LIST"));
        assert!(
            first.contains("+quorate|backup") && first == second,
            "{first} {second}"
        );
        assert_eq!(shards.show(1, "ACL SETUSER old +@all -sync"), "OK");
        assert!((1..=2).all(|it| shards.show(it, BACKUP).contains("no permissions")));
    }
}

#[test]
fn a_user_that_has_met_level_6_gains_nothing() {
    let mut shards = at_level_5(2);
    for (group, level) in [(1, 6), (1, 7), (2, 7)] {
        shards.raise(group, level);
    }
    assert!(shards.show(1, BACKUP).contains("no permissions"));
    shards.run_ms(60_000);
    assert_eq!(shards.show(2, "SET a 1"), "OK");
    assert!(shards.show(2, BACKUP).contains("no permissions"));
}
