//! DBSIZE, KEYS, SCAN, RANDOMKEY and the commands on one slot, while keys are lent.

use std::collections::BTreeSet;

use super::Shards;
use super::loans::{keys, store};
use super::plain::{Plain, lines};
use crate::common::show;

/// Returns the records of loans in all groups, and the number that have ever begun.
fn loans(shards: &mut Shards) -> (u64, u64) {
    let all = (1..=shards.groups.len()).map(|group| store(shards, group).loan_figures());
    all.fold((0, 0), |sum, it| {
        (sum.0 + it.key_count, sum.1 + it.begun_count)
    })
}

/// Returns a request that gathers some keys in one shard, and changes none. The first key must exist.
fn gathering(keys: &[impl AsRef<str>]) -> String {
    let pairs = keys.iter().map(|key| format!(" {} 1", key.as_ref()));
    format!("MSETNX{}", String::from_iter(pairs))
}

fn sorted(names: impl IntoIterator<Item = impl ToString>) -> Vec<String> {
    let mut names = Vec::from_iter(names.into_iter().map(|it| it.to_string()));
    names.sort();
    names
}

fn list(shards: &mut Shards, plain: Plain, request: &str) -> Vec<String> {
    plain.send(shards, request);
    let reply = plain.value(shards);
    let names = reply.as_slice();
    sorted(
        names
            .unwrap_or_else(|| panic!("{reply:?}"))
            .iter()
            .map(show),
    )
}

/// Runs a whole SCAN, and calls `between` before each page.
fn scan(
    shards: &mut Shards,
    plain: Plain,
    options: &str,
    mut between: impl FnMut(&mut Shards),
) -> Vec<String> {
    let (mut cursor, mut names) = ("0".to_owned(), Vec::new());
    loop {
        between(shards);
        plain.send(shards, &format!("SCAN {cursor} {options}"));
        let reply = plain.value(shards);
        let Some([next, page]) = reply.as_slice() else {
            panic!("{}", show(&reply));
        };
        names.extend(page.as_slice().expect("a page").iter().map(show));
        cursor = show(next);
        if cursor == "0" {
            return sorted(names);
        }
    }
}

#[test]
fn counts_and_lists_have_each_lent_key_once_and_leave_it_lent() {
    let mut shards = Shards::resting(3, 1);
    shards.set_cluster_mode();
    let ([a, b, c], plain) = (keys(&mut shards, "k"), Plain::new(&mut shards, 2));
    let [lent, absent, home] = ["lent", "absent", "home"].map(|it| format!("{{{c}}}{it}"));
    let text = format!("SET {a} 1;RPUSH {b} 1;SET {c} 1;SET {lent} 1;SET {home} 1");
    plain.ask(&mut shards, &text);
    let renew = |shards: &mut Shards| {
        let request = format!("EVAL return(0) 5 {a} {b} {c} {lent} {absent}");
        assert_eq!(plain.ask(shards, &request), "0");
    };
    renew(&mut shards);
    let (before, slot) = (loans(&mut shards), kv::key_slot(c.as_bytes()));
    assert!(before.0 > 0);
    let (all, of_slot) = (
        sorted([&a, &b, &c, &lent, &home]),
        sorted([&c, &lent, &home]),
    );
    let text = format!("DBSIZE;CLUSTER COUNTKEYSINSLOT {slot}");
    assert_eq!(plain.ask(&mut shards, &text), "5;3");
    assert_eq!(list(&mut shards, plain, "KEYS *"), all);
    assert_eq!(list(&mut shards, plain, "KEYS *nt"), [&lent[..]]);
    renew(&mut shards);
    for count in [0, 1, 2, 3, 9] {
        let request = format!("CLUSTER GETKEYSINSLOT {slot} {count}");
        let names = BTreeSet::from_iter(list(&mut shards, plain, &request));
        assert_eq!(names.len(), count.min(3));
        assert!(names.iter().all(|it| of_slot.contains(it)), "{names:?}");
    }
    for (options, expected) in [
        ("COUNT 1", all.clone()),
        ("TYPE list", sorted([&b])),
        ("TYPE STRING MATCH {*", sorted([&lent, &home])),
        ("TYPE hash", Vec::new()),
    ] {
        assert_eq!(scan(&mut shards, plain, options, renew), expected);
    }
    let drawn = BTreeSet::from_iter((0..100).map(|_| {
        renew(&mut shards);
        plain.ask(&mut shards, "RANDOMKEY")
    }));
    assert_eq!(sorted(drawn), all);
    let text = "SCAN 0 COUNT 0;SCAN x;CLUSTER GETKEYSINSLOT 1 -1";
    assert_eq!(
        plain.ask(&mut shards, text),
        "-ERR syntax error;-ERR invalid cursor;-ERR Invalid slot or number of keys"
    );
    assert_eq!(loans(&mut shards), before);
}

#[test]
fn a_key_counts_once_at_each_moment_of_its_loan() {
    let mut shards = Shards::resting(3, 1);
    let (all, writer) = (keys::<3>(&mut shards, "k"), Plain::new(&mut shards, 1));
    writer.ask(&mut shards, &lines(3, |at| format!("SET {} 1", all[at])));
    let plain = Plain::new(&mut shards, 3);
    // Each delay lets the requests meet the loan at other moments.
    for delay_ms in (0..100).step_by(10) {
        let begun_count = loans(&mut shards).1;
        writer.send(&mut shards, &gathering(&all));
        shards.run_ms(delay_ms);
        shards.run_until("the keys have left and returned", |shards| {
            assert_eq!(plain.ask(shards, "DBSIZE"), "3");
            assert_eq!(list(shards, plain, "KEYS *"), sorted(&all));
            matches!(loans(shards), (0, count) if count > begun_count)
        });
        assert_eq!(writer.reply(&mut shards), "0");
    }
}

#[test]
fn a_scan_has_each_key_once_while_keys_leave_and_return_between_its_pages() {
    let mut shards = Shards::resting(3, 1);
    let ([a, b, _], plain) = (keys(&mut shards, "k"), Plain::new(&mut shards, 3));
    // Half of the keys share a slot, so pages end among them.
    let names = (0..40).flat_map(|at| [format!("{{{b}}}{at}"), format!("x{at}")]);
    let all = sorted(names.chain([a.clone()]));
    plain.ask(&mut shards, &lines(81, |at| format!("SET {} 1", all[at])));
    let mut page = 0;
    let listed = scan(&mut shards, plain, "COUNT 2", |shards| {
        page += 1;
        let some = all.iter().skip(page % 5).step_by(5);
        let request = gathering(&Vec::from_iter([&a].into_iter().chain(some)));
        assert_eq!(plain.ask(shards, &request), "0");
        shards.run_ms(150 * (page as u64 % 8));
    });
    assert_eq!(listed, all);
    assert!(page > 15, "{page}");
}

#[test]
fn a_page_that_takes_several_turns_has_its_lent_keys() {
    let mut shards = Shards::resting(2, 1);
    let ([a, b], plain) = (keys(&mut shards, "k"), Plain::new(&mut shards, 1));
    let all = sorted((0..30_000).map(|at| format!("{{{b}}}{at}")));
    for some in all.chunks(1_000) {
        assert_eq!(plain.ask(&mut shards, &gathering(some)), "1");
    }
    let some = Vec::from_iter(all.iter().step_by(300).chain([&a]));
    let renew = |shards: &mut Shards| assert_eq!(plain.ask(shards, &gathering(&some)), "0");
    assert!(scan(&mut shards, plain, "COUNT 25000", renew) == all);
}

#[test]
fn a_lent_key_that_has_expired_is_not_listed() {
    let mut shards = Shards::resting(2, 1);
    let ([a, b], plain) = (keys(&mut shards, "k"), Plain::new(&mut shards, 2));
    let text = format!("SET {b} 1 PX 500;{};KEYS *", gathering(&[&b, &a]));
    assert_eq!(plain.ask(&mut shards, &text), format!("OK;0;[{b}]"));
    shards.run_ms(500);
    assert_eq!(plain.ask(&mut shards, "KEYS *;RANDOMKEY"), "[];nil");
    assert!(loans(&mut shards).0 > 0);
}

#[test]
fn a_scan_needs_no_other_right_and_a_refused_count_recalls_nothing() {
    let mut shards = Shards::resting(2, 1);
    let (all, writer) = (keys::<2>(&mut shards, "k"), Plain::new(&mut shards, 1));
    let plain = Plain::new(&mut shards, 2);
    let login = "ACL SETUSER app on nopass -@all +scan;AUTH app any";
    assert_eq!(plain.ask(&mut shards, login), "OK;OK");
    assert_eq!(writer.ask(&mut shards, &gathering(&all)), "1");
    let before = loans(&mut shards);
    let listed = scan(&mut shards, plain, "TYPE string", |_| {});
    assert_eq!(listed, sorted(&all));
    assert!(plain.ask(&mut shards, "DBSIZE").starts_with("-NOPERM"));
    assert_eq!(loans(&mut shards), before);
}

#[test]
fn a_shard_that_is_down_fails_only_the_counts_that_need_it() {
    let mut shards = Shards::resting(3, 1);
    shards.set_cluster_mode();
    let ([a, b, _], plain) = (keys(&mut shards, "k"), Plain::new(&mut shards, 2));
    assert_eq!(plain.ask(&mut shards, &gathering(&[&a, &b])), "1");
    shards.group(3).crash(1);
    for key in [a, b] {
        let count = format!("CLUSTER COUNTKEYSINSLOT {}", kv::key_slot(key.as_bytes()));
        assert_eq!(plain.ask(&mut shards, &count), "1");
    }
    let refusal = plain.ask(&mut shards, "DBSIZE");
    assert!(refusal.starts_with("-CLUSTERDOWN shard 3 "), "{refusal}");
}

#[test]
fn a_count_fails_while_the_holder_of_a_lent_key_is_down() {
    let mut shards = Shards::resting(2, 1);
    shards.set_cluster_mode();
    let ([a, b], plain) = (keys(&mut shards, "k"), Plain::new(&mut shards, 2));
    assert_eq!(plain.ask(&mut shards, &gathering(&[&a, &b])), "1");
    shards.group(1).crash(1);
    let count = format!("CLUSTER COUNTKEYSINSLOT {}", kv::key_slot(b.as_bytes()));
    let refusal = plain.ask(&mut shards, &count);
    assert!(refusal.starts_with("-CLUSTERDOWN shard 1 "), "{refusal}");
}

#[test]
fn a_node_that_has_missed_the_removal_of_a_shard_counts_all_keys() {
    let mut shards = Shards::resting(2, 3);
    let [a, b] = [1, 2].map(|group| super::plain::key_of(&mut shards, group));
    let follower = shards.group(1).follower();
    let plain = Plain(1, shards.group(1).client(follower));
    assert_eq!(plain.ask(&mut shards, &format!("MSET {a} 1 {b} 2")), "OK");
    shards.group(1).isolate(follower);
    assert_eq!(shards.show(1, "QUORATE SHARD REMOVE 2"), "2");
    shards.run_until("it retires", |it| {
        it.state(2).standing() == shards::Standing::Retired
    });
    plain.send(&mut shards, "DBSIZE");
    shards.run_ms(200);
    shards.group(1).heal();
    assert_eq!(plain.reply(&mut shards), "2");
}
