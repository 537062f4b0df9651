//! A watch of an absent key sees the key come and go in any shard, and outlasts a loan without that.

use super::Shards;
use super::loans::{await_returns, keys, store};
use super::plain::Plain;

/// Returns true if a transaction runs although `between` has. `KEY` is watched, and `LARGE` draws it to another shard.
fn runs([before, between, write]: [&str; 3], returns: bool) -> bool {
    let mut shards = Shards::resting(2, 1);
    let [large, key] = keys(&mut shards, "k");
    let fill = |text: &str| text.replace("KEY", &key).replace("LARGE", &large);
    let [watcher, other] = [1, 2].map(|group| Plain::new(&mut shards, group));
    other.ask(
        &mut shards,
        &fill("SETRANGE LARGE 100000 x;SET KEY 1;DEL KEY"),
    );
    other.ask(&mut shards, &fill(before));
    assert_eq!(watcher.ask(&mut shards, &fill("WATCH KEY")), "OK");
    other.ask(&mut shards, &fill(between));
    let is_lent = store(&mut shards, 1).loaned_keys().count() > 0;
    assert_eq!(is_lent, [before, between].concat().contains("LARGE"));
    if returns {
        await_returns(&mut shards, &[1, 2]);
    }
    watcher.ask(&mut shards, &fill(&format!("MULTI;{write}")));
    watcher.ask(&mut shards, "EXEC").starts_with('[')
}

const LEND: &str = "MSETNX LARGE 1 KEY 1";
const VISIT: &str = "SET KEY 1;DEL KEY";
const OTHER: &str = "SET {KEY}other 1;DEL {KEY}other";

#[test]
fn a_key_that_comes_and_goes_aborts_wherever_that_happens() {
    let lent_visit = &format!("{LEND};{VISIT}")[..];
    for (texts, returns) in [
        (["PING", VISIT, "SET KEY 2"], false),
        (["PING", VISIT, "APPEND LARGE x"], false),
        (["PING", lent_visit, "APPEND LARGE x"], false),
        (["PING", lent_visit, "SET KEY 2"], true),
        ([LEND, VISIT, "APPEND LARGE x"], false),
        ([LEND, VISIT, "SET KEY 2"], true),
        ([lent_visit, VISIT, "APPEND LARGE x"], false),
    ] {
        assert!(!runs(texts, returns), "{texts:?}");
    }
}

#[test]
fn a_loan_or_another_deletion_aborts_nothing() {
    let lent_visit = &format!("{LEND};{VISIT}")[..];
    for (texts, returns) in [
        (["PING", OTHER, "SET KEY 2"], false),
        (["PING", OTHER, "APPEND LARGE x"], false),
        (["PING", LEND, "APPEND LARGE x"], false),
        (["PING", LEND, "SET KEY 2"], true),
        ([LEND, OTHER, "SET KEY 2"], true),
        ([lent_visit, OTHER, "APPEND LARGE x"], false),
    ] {
        assert!(runs(texts, returns), "{texts:?}");
    }
}
