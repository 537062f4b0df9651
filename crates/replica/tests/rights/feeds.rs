//! A feed shows no database that its creator may not select.

use super::subjects::{Node, Subject, Who};

const CREATE: &str = "QUORATE FEED CREATE {t}feed VALUES 1kb";

/// Writes to databases 2, 1 and 0 in several ways, and returns those that the feed shows.
fn shown(node: &mut Node) -> Vec<u8> {
    node.ask(Who::Admin, "XTRIM {t}feed MAXLEN 0");
    let writes = "SET b 1;MULTI;DEL b;EXEC;EVAL redis.call('set','b',1) 1 b;FLUSHDB";
    let text = format!("SELECT 2;{writes};SWAPDB 2 3;SELECT 1;{writes};SELECT 0;SET b last");
    let replies = node.ask(Who::Admin, &text);
    assert!(!replies.contains('-'), "{replies}");
    node.shards.run_ms(1_000);
    let entries = node.ask(Who::App, "XRANGE {t}feed - +");
    Vec::from_iter((0..3).filter(|it| entries.contains(&format!(" db {it} "))))
}

#[test]
fn a_feed_has_the_databases_of_its_creator_and_never_gains_one() {
    let cases: [(&str, &[u8]); 7] = [
        ("+@all db=0,2", &[0, 2]),
        ("+@all db=0 (+@all ~other* db=1)", &[0]),
        ("+@all", &[0, 1, 2]),
        ("+@all -select", &[0]),
        ("+@read +quorate|feed", &[0]),
        ("+@all -select +select|1", &[0, 1]),
        ("+@all -@connection (+select|2)", &[0, 2]),
    ];
    for mut node in [Node::unsharded(), Node::relaying()] {
        for (rules, expected) in cases {
            node.grant(&format!("~* {rules}"));
            for (who, rest) in [
                (Who::App, ""),
                (Who::Admin, ""),
                (Who::Admin, " MAXLEN 99 REPLACE"),
            ] {
                assert_eq!(node.ask(who, &format!("{CREATE}{rest}")), "OK");
                assert_eq!(shown(&mut node), expected, "{rules}{rest}");
            }
            let list = node.ask(Who::Admin, "QUORATE FEED LIST");
            assert_eq!(list.contains("only-dbs [0"), expected.len() < 3, "{list}");
            node.ask(Who::Admin, "QUORATE FEED DELETE {t}feed");
        }
    }
}

#[test]
fn another_user_limits_a_feed_only_by_replacing_it() {
    let mut node = Node::unsharded();
    node.grant("~* +@all -select");
    assert_eq!(
        [Who::Admin, Who::App].map(|who| node.ask(who, CREATE)),
        ["OK"; 2]
    );
    assert_eq!(shown(&mut node), [0, 1, 2]);
    assert_eq!(
        node.ask(Who::App, &format!("{CREATE} MAXLEN 99 REPLACE")),
        "OK"
    );
    assert_eq!(shown(&mut node), [0]);
}
