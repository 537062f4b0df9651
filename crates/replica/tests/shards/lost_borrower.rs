//! The loss of a borrower takes only the changes of its keys, and only with the operator's consent.

use kv::export::LentValues;
use shards::Standing;

use super::Shards;
use super::anchors::{fill, three_shards};
use super::common::{await_open, back_up, restore};
use super::loans::{await_returns, keys, store};
use super::plain::Plain;
use crate::common::Stored;

/// Asks a shard that lives to enrol group 4 in the place of a lost one.
fn replace(shards: &mut Shards, lost: usize, option: &str) {
    let line = format!("QUORATE SHARD ADD 127.0.0.4:8001 REPLACE {lost}{option}");
    assert_eq!(
        shards.show(if lost == 1 { 2 } else { 1 }, &line),
        lost.to_string()
    );
}

/// Returns shards in which one has a large list, that list, and a set of another shard.
fn with_anchor(anchor: usize) -> (Shards, Plain, String, String) {
    let mut shards = three_shards();
    let (keys, plain) = (keys::<3>(&mut shards, "k"), Plain::new(&mut shards, 2));
    let (list, set) = (keys[anchor - 1].clone(), keys[3 - anchor].clone());
    fill(&mut shards, plain, &list, 100);
    plain.ask(&mut shards, &format!("SADD {set} old;EXPIRE {set} 1000"));
    (shards, plain, list, set)
}

#[test]
fn a_key_that_was_only_read_survives_without_consent() {
    for lost in [1, 3] {
        let (mut shards, plain, list, set) = with_anchor(lost);
        let backup = back_up(&mut shards, lost);
        plain.ask(
            &mut shards,
            &format!("MULTI;RPUSH {list} x;SCARD {set};EXEC"),
        );
        assert!(store(&mut shards, lost).loaned_keys().eq([set.as_bytes()]));
        shards.group(lost).crash(1);
        let new = restore(&mut shards, &backup, true);
        replace(&mut shards, lost, "");
        await_open(&mut shards, new);
        let text = format!("SMEMBERS {set};PERSIST {set};SMOVE {set} {list} none");
        assert!(
            plain
                .ask(&mut shards, &text)
                .starts_with("[old];1;-WRONGTYPE")
        );
        await_returns(&mut shards, &[4 - lost, 2, new]);
    }
}

#[test]
fn a_written_key_needs_consent_and_is_then_as_it_was_lent() {
    for (lost, write) in [(1, "SADD # new"), (3, "SADD # new"), (3, "DEL #")] {
        let (mut shards, plain, list, set) = with_anchor(lost);
        let backup = back_up(&mut shards, lost);
        let write = write.replace('#', &set);
        plain.ask(&mut shards, &format!("MULTI;LLEN {list};{write};EXEC"));
        shards.group(lost).crash(1);
        let new = restore(&mut shards, &backup, true);
        replace(&mut shards, lost, "");
        shards.run_ms(3_000);
        assert_eq!(shards.state(new).standing(), Standing::Closed);
        let overview = shards
            .group(2)
            .replica(1)
            .gateway
            .shards_overview()
            .cloned();
        let lacking = overview.expect("it has a leader").lacking;
        assert!(lacking.slots().eq([kv::key_slot(set.as_bytes())]));
        replace(&mut shards, lost, " ACCEPT-LOSS");
        await_open(&mut shards, new);
        assert_eq!(plain.ask(&mut shards, &format!("SMEMBERS {set}")), "[old]");
    }
}

#[test]
fn a_replacement_that_has_the_loan_returns_its_state_of_the_key() {
    for lost in [1, 3] {
        let (mut shards, plain, list, set) = with_anchor(lost);
        plain.ask(
            &mut shards,
            &format!("MULTI;LLEN {list};SREM {set} old;SADD {set} new;EXEC"),
        );
        let backup = back_up(&mut shards, lost);
        shards.group(lost).crash(1);
        let new = restore(&mut shards, &backup, true);
        replace(&mut shards, lost, "");
        shards.run_ms(3_000);
        assert_eq!(shards.state(new).standing(), Standing::Closed);
        replace(&mut shards, lost, " ACCEPT-LOSS");
        await_open(&mut shards, new);
        assert_eq!(plain.ask(&mut shards, &format!("SMEMBERS {set}")), "[new]");
    }
}

#[test]
fn a_key_that_came_and_went_during_its_loan_stays_absent_at_a_restored_home() {
    let mut shards = three_shards();
    let ([a, b, _], plain) = (keys(&mut shards, "k"), Plain::new(&mut shards, 1));
    plain.ask(&mut shards, &format!("MSET {a} 1 {b} 1"));
    let mut home = back_up(&mut shards, 2).load();
    let mut values = LentValues::of(home.store()).expect("it has lent");
    values.add_store(store(&mut shards, 1));
    assert_eq!(home.add_lent_values(values), Ok(0));
    let state = home.freeze();
    let (meta, head, blocks) = (
        state.meta,
        state.head,
        state.frozen.blocks().map(Result::unwrap).collect(),
    );
    assert_eq!(plain.ask(&mut shards, &format!("DEL {b}")), "1");
    shards.group(2).crash(1);
    let new = restore(&mut shards, &Stored { meta, head, blocks }, true);
    replace(&mut shards, 2, "");
    await_open(&mut shards, new);
    assert_eq!(plain.ask(&mut shards, &format!("GET {b}")), "nil");
}

#[test]
fn a_restored_home_keeps_the_later_of_two_returns() {
    for (earlier, later) in [(1, 3), (3, 1)] {
        let mut shards = three_shards();
        let (keys, plain) = (keys::<3>(&mut shards, "k"), Plain::new(&mut shards, 1));
        for group in [earlier, later] {
            fill(&mut shards, plain, &keys[group - 1], 100);
        }
        let backup = back_up(&mut shards, 2);
        let count_at = |it: usize| format!("MULTI;LLEN {};INCR {};EXEC", keys[it - 1], keys[1]);
        plain.ask(&mut shards, &count_at(earlier));
        // The earlier borrower never hears that its return has arrived.
        shards.run_until("the key leaves", |it| {
            !store(it, earlier).state().loans.is_in_use()
        });
        shards.cut.insert((2, earlier));
        shards.run_until("it is back", |it| !store(it, 2).state().loans.is_in_use());
        let client = Plain::new(&mut shards, later);
        assert!(client.ask(&mut shards, &count_at(later)).ends_with(" 2]"));
        assert!(store(&mut shards, earlier).loan_figures().unconfirmed_bytes > 0);
        shards.group(2).crash(1);
        let new = restore(&mut shards, &backup, true);
        replace(&mut shards, 2, "");
        await_open(&mut shards, new);
        shards.cut = [(earlier, new)].into();
        shards.run_ms(1_000);
        shards.cut.clear();
        await_returns(&mut shards, &[1, 3, new]);
        assert_eq!(plain.ask(&mut shards, &format!("GET {}", keys[1])), "2");
    }
}

#[test]
fn the_returns_of_a_restored_home_do_not_hide_a_loan_that_it_has_forgotten() {
    let mut shards = three_shards();
    let (lists, counters) = (keys::<3>(&mut shards, "k"), keys::<3>(&mut shards, "n"));
    let plain = Plain::new(&mut shards, 1);
    for list in &lists[1..] {
        fill(&mut shards, plain, list, 100);
    }
    let borrow = |by: usize, from: usize| {
        let (list, counter) = (&lists[by - 1], &counters[from - 1]);
        format!("MULTI;RPUSH {list} x;INCR {counter};EXEC")
    };
    plain.ask(&mut shards, &borrow(2, 3));
    assert!((store(&mut shards, 2).loaned_keys()).eq([counters[2].as_bytes()]));
    let backup = back_up(&mut shards, 2);
    assert!(plain.ask(&mut shards, &borrow(3, 2)).ends_with(" 1]"));
    shards.group(2).crash(1);
    let new = restore(&mut shards, &backup, true);
    replace(&mut shards, 2, " ACCEPT-LOSS");
    await_open(&mut shards, new);
    await_returns(&mut shards, &[1, 3, new]);
    assert_eq!(plain.ask(&mut shards, &format!("GET {}", counters[1])), "1");
}
