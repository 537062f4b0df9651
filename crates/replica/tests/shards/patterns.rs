//! DBSIZE, RANDOMKEY and large sorts, which use a listing as KEYS does.

use super::Shards;
use super::loans::{await_returns, eval, keys};
use super::plain::Plain;
use super::transactions::exec;

/// Fills a list with the elements 0 to 9, until a pattern names over 50,000 keys for it.
fn fill_list(shards: &mut Shards, plain: Plain) {
    let elements = Vec::from_iter((0..50_010).map(|at| (at % 10).to_string()));
    let reply = plain.ask(shards, &format!("RPUSH list {}", elements.join(" ")));
    assert_eq!(reply, "50010");
}

#[test]
fn a_script_or_transaction_counts_and_picks_the_keys_of_all_shards() {
    let mut shards = Shards::resting(3, 1);
    let ([a, b, c], plain) = (keys(&mut shards, "k"), Plain::new(&mut shards, 3));
    let login = "ACL SETUSER app on nopass ~* +@all -keys -scan;AUTH app any";
    assert_eq!(
        plain.ask(&mut shards, &format!("SET {b} 1;{login}")),
        "OK;OK;OK"
    );
    assert_eq!(
        eval(&mut shards, plain, "return redis.call('randomkey')", "0"),
        b
    );
    let text = format!("RANDOMKEY;SET {a} 1;DBSIZE;SET {c} 1;DBSIZE");
    assert_eq!(exec(&mut shards, plain, &text), format!("[{b} OK 2 OK 3]"));
    for (text, reply) in [
        ("EVAL return(redis.call('dbsize')) 0", "3"),
        ("EVAL_RO return(redis.call('dbsize')) 0", "3"),
        ("MULTI;DBSIZE;DBSIZE;EXEC", "OK;QUEUED;QUEUED;[3 3]"),
    ] {
        await_returns(&mut shards, &[1, 2, 3]);
        assert_eq!(plain.ask(&mut shards, text), reply);
    }
    let direct = shards.show(1, "EVAL return(redis.call('dbsize')) 0");
    assert!(
        direct.starts_with("-ERR a sharded cluster allows no"),
        "{direct}"
    );
}

#[test]
fn a_large_sort_finds_the_keys_of_its_patterns() {
    let mut shards = Shards::resting(3, 1);
    let plain = Plain::new(&mut shards, 3);
    fill_list(&mut shards, plain);
    // A small value would travel with any loan.
    let values = Vec::from_iter((0..10).map(|at| at.to_string().repeat(5_000)));
    for (at, value) in values.iter().enumerate() {
        plain.ask(&mut shards, &format!("SET w[{at}]? {value}"));
    }
    let login = "ACL SETUSER app on nopass ~* +sort +sort_ro;AUTH app any";
    assert_eq!(plain.ask(&mut shards, login), "OK;OK");
    for name in ["SORT", "SORT_RO"] {
        let text = format!("{name} list BY nosort GET w[*]? LIMIT 0 10");
        let reply = plain.ask(&mut shards, &text);
        assert!(reply == format!("[{}]", values.join(" ")), "{reply:.200}");
        await_returns(&mut shards, &[1, 2, 3]);
    }
}
