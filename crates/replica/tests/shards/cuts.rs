//! A cut of all shards has each key once, at whichever step it catches a loan.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use kv::export::{Contents, CutError, Export, InFlight, KeyReader, LentValues, Survey, Target};
use kv::{Frozen, Store};
use rdb::Element;
use rdb::reader::{Item, RdbError, Reader};
use shards::{ShardId, Standing};

use super::Shards;
use super::common::{await_open, back_up, restore};
use super::plain::{Plain, key_of, lines};
use super::whole::{ask_for_copy, write_copy};
use crate::common::{Stored, TICK_MS, show};

/// The elements of each key in a file. A string has one.
type Keys = BTreeMap<String, Vec<String>>;

/// Returns shards of one node each, whose shipments have one piece.
fn resting(count: usize) -> Shards {
    let mut shards = Shards::new(1, |config| config.shard_limits.piece_bytes = 5_000);
    (1..count).for_each(|_| _ = shards.add());
    shards.rest();
    shards
}

fn store(shards: &Shards, group: usize) -> &Store {
    let replica = shards.groups[group - 1].nodes[0].replica.as_ref();
    replica.expect("it runs").store()
}

fn is_at_rest(shards: &Shards, groups: &[usize]) -> bool {
    let mut figures = groups.iter().map(|it| store(shards, *it).loan_figures());
    figures.all(|it| (it.key_count, it.unconfirmed_bytes) == (0, 0))
}

/// Exports the states of shards that move no slots, and reads the file back.
fn export(states: impl IntoIterator<Item = Frozen>) -> Result<Keys, CutError> {
    let (states, mut survey) = (Vec::from_iter(states), Survey::new(Contents::ALL, 0));
    for frozen in &states {
        survey.begin_part(Some(false));
        survey.add_frozen(frozen).unwrap();
    }
    survey.end_parts()?;
    let mut bytes = Vec::new();
    let mut sink = |piece: &[u8]| {
        bytes.extend_from_slice(piece);
        ControlFlow::Continue(())
    };
    let mut export = Export::new(&survey, Target::Redis70, &mut sink);
    for frozen in states {
        export.begin_part();
        assert!(export.add_frozen(frozen).unwrap().is_continue());
    }
    assert!(export.finish().is_continue());
    let (mut reader, mut keys) = (Reader::new(&bytes[..], None).expect("RDB"), Keys::new());
    while let Some(item) = reader.next_item().expect("an item") {
        let Item::Key(key) = item else { continue };
        let mut elements = Vec::new();
        let mut add = |element: Element<'_>| {
            if let Element::String(bytes) | Element::Item(bytes) = element {
                elements.push(String::from_utf8_lossy(bytes).into_owned());
            }
            Ok::<_, RdbError>(())
        };
        let _ = reader.value(&key, &mut add).expect("a value");
        let name = String::from_utf8(key.name).expect("text");
        assert!(
            keys.insert(name.clone(), elements).is_none(),
            "{name} twice"
        );
    }
    Ok(keys)
}

fn export_now(shards: &Shards, groups: &[usize]) -> Keys {
    export(groups.iter().map(|it| store(shards, *it).freeze())).expect("a cut")
}

fn keys<const N: usize>(pairs: [(&String, &[&str]); N]) -> Keys {
    let owned = |elements: &[&str]| elements.iter().map(|it| it.to_string()).collect();
    Keys::from(pairs.map(|(key, elements)| (key.clone(), owned(elements))))
}

#[test]
fn an_export_has_each_key_once_at_every_step_of_a_loan_and_of_its_return() {
    let mut shards = resting(3);
    let [a, b, list] = [1, 2, 3].map(|group| key_of(&mut shards, group));
    let (plain, all) = (Plain::new(&mut shards, 2), [1, 2, 3]);
    let elements = lines(200, |at| format!("{at:0200}")).replace(';', " ");
    plain.ask(
        &mut shards,
        &format!("SET {a} 10;SET {b} 20;RPUSH {list} {elements}"),
    );
    let before = export_now(&shards, &all);
    let mut after = before.clone();
    let moved = after.get_mut(&list).and_then(Vec::pop).expect("an element");
    let new = format!("{{{b}}}new");
    after.extend(keys([(&a, &["9"]), (&b, &["21"]), (&new, &[&moved])]));

    plain.send(
        &mut shards,
        &format!("MULTI;DECR {a};INCR {b};LMOVE {list} {new} RIGHT LEFT;EXEC"),
    );
    // Each stage has the keys in flight, and says whether the transaction has run.
    let (mut stages, mut piece_counts) = (BTreeSet::new(), BTreeSet::new());
    shards.run_until("the keys are back", |shards| {
        let file = export_now(shards, &all);
        assert!(file == before || file == after, "{:?}", file.keys());
        let in_flight = InFlight::of(all.map(|it| store(shards, it))).expect("a cut");
        let counts = all.map(|it| store(shards, it).key_count(0));
        assert_eq!(
            counts.iter().sum::<usize>() + in_flight.to_store().key_count(0),
            file.len()
        );
        for key in in_flight.keys() {
            stages.insert((String::from_utf8_lossy(key).into_owned(), file == after));
            let pair = shards::loans::Stored::pair(store(shards, 1), ShardId(3));
            piece_counts.insert(pair.map_or(0, |it| it.taken.number));
        }
        file == after && is_at_rest(shards, &all)
    });
    let expected = [
        (&b, false),
        (&b, true),
        (&list, false),
        (&list, true),
        (&new, true),
    ];
    assert_eq!(
        stages,
        expected.map(|(key, has_run)| (key.clone(), has_run)).into()
    );
    assert!(
        piece_counts.len() > 2,
        "a cut has caught a part of the list"
    );
}

#[test]
fn an_export_and_a_restore_have_the_values_that_have_stayed_at_home() {
    let mut shards = resting(2);
    let [a, b] = [1, 2].map(|group| key_of(&mut shards, group));
    let (plain, whole) = (Plain::new(&mut shards, 1), keys([(&b, &["1", "2"])]));
    plain.ask(&mut shards, &format!("RPUSH {b} 1 2"));
    for line in [format!("MSETNX {a} 1 {b} 1"), format!("LCS {a} {b}")] {
        plain.send(&mut shards, &line);
        shards.run_until("the key leaves", |it| !is_at_rest(it, &[2]));
        shards.run_until("it is back", |shards| {
            assert_eq!(export_now(shards, &[1, 2]), whole);
            let mut home = back_up(shards, 2).load();
            if let Some(mut values) = LentValues::of(home.store()) {
                values.add_store(store(shards, 1));
                assert_eq!(home.add_lent_values(values), Ok(0));
                assert_eq!(export([home.store().freeze()]), Ok(whole.clone()));
            }
            is_at_rest(shards, &[1, 2])
        });
    }
}

#[test]
fn states_of_different_moments_are_refused_unless_they_are_a_cut() {
    let mut shards = resting(2);
    let [a, b] = [1, 2].map(|group| key_of(&mut shards, group));
    let plain = Plain::new(&mut shards, 1);
    plain.ask(&mut shards, &format!("SET {a} 10;SET {b} 20"));
    let mut states = [1, 2].map(|_| BTreeMap::new());
    for count in ["9", "8"] {
        plain.send(&mut shards, &format!("MULTI;DECR {a};INCR {b};EXEC"));
        shards.run_until("the key is back", |shards| {
            for (group, states) in (1..).zip(&mut states) {
                let store = store(shards, group);
                let version = (
                    store.state().loans.stamp(),
                    store.loan_figures().unconfirmed_bytes,
                );
                states.insert((version, store.version(0, a.as_bytes())), store.freeze());
            }
            is_at_rest(shards, &[1, 2]) && export_now(shards, &[1, 2])[&a] == [count]
        });
    }
    let mut outcomes = BTreeSet::new();
    for first in states[0].values() {
        for home in states[1].values() {
            outcomes.insert(match export([first.clone(), home.clone()]) {
                Ok(file) => Vec::from_iter(file.into_values().flatten()).join(" "),
                Err(error) => error.to_string(),
            });
        }
    }
    let balances = [(10, 20), (9, 21), (8, 22)].map(|(x, y)| match a < b {
        true => format!("{x} {y}"),
        false => format!("{y} {x}"),
    });
    let errors = [(1, 2), (2, 1)].map(|(from, to)| {
        [
            format!("shard {to} has keys that shard {from} has not sent yet"),
            format!("shard {from} has dropped keys that have not reached shard {to} yet"),
        ]
    });
    assert_eq!(
        outcomes,
        balances.into_iter().chain(errors.concat()).collect()
    );
}

#[test]
fn an_export_has_the_elements_that_follow_a_lent_key() {
    let mut shards = resting(2);
    let [a, b] = [1, 2].map(|group| key_of(&mut shards, group));
    shards.show(2, &format!("RPUSH {b} 1 2 3"));
    let (unread, plain) = (Plain(2, shards.client(2, 1)), Plain::new(&mut shards, 1));
    shards.group(2).node(1).full_sockets.insert(unread.1.id);
    unread.send(&mut shards, &format!("BLMPOP 0 1 {b} LEFT COUNT 2"));
    shards.run_ms(100);
    assert_eq!(
        plain.ask(&mut shards, &format!("RENAMENX {b} {b};COPY {a} {b}")),
        "0;0"
    );
    assert_eq!(export_now(&shards, &[1, 2]), keys([(&b, &["3"])]));
    shards.cut.insert((2, 1));
    shards
        .group(2)
        .replica(1)
        .gateway
        .client_disconnected(unread.1.id);
    shards.run_ms(100);
    assert!(store(&shards, 2).loan_figures().unconfirmed_bytes > 0);
    shards.cut.clear();
    shards.run_until("the key is back", |shards| {
        assert_eq!(export_now(shards, &[1, 2]), keys([(&b, &["1", "2", "3"])]));
        is_at_rest(shards, &[1, 2])
    });
}

#[test]
fn a_copy_of_the_ordinary_port_has_the_keys_in_flight() {
    let mut shards = resting(3);
    let [a, b] = [1, 2].map(|group| key_of(&mut shards, group));
    let plain = Plain::new(&mut shards, 3);
    plain.ask(&mut shards, &format!("SET {b} <old>"));
    plain.send(
        &mut shards,
        &format!("MULTI;SET {a} <other>;SET {b} <new>;EXEC"),
    );
    for (link, expected) in [((2, 1), [1, 0, 0]), ((1, 2), [0, 1, 1])] {
        shards.cut = [link].into();
        shards.run_until("the key travels", |shards| {
            let in_flight = InFlight::of([1, 2].map(|it| store(shards, it))).expect("a cut");
            in_flight.keys().eq([b.as_bytes()])
        });
        let client = ask_for_copy(&mut shards, 3, "rdb-only 1 capa eof");
        let (is_whole, file) = write_copy(&mut shards, (3, client), |_| {});
        assert!(is_whole, "{file}");
        assert_eq!(
            ["<old>", "<new>", "<other>"].map(|it| file.matches(it).count()),
            expected
        );
        shards.cut.clear();
        shards.run_until("the transaction", |it| {
            store(it, 1).version(0, a.as_bytes()) != 0
        });
    }
}

#[test]
fn the_changes_for_a_redis_replica_follow_the_loans_of_its_shard() {
    let mut shards = resting(2);
    let [a, b] = [1, 2].map(|group| key_of(&mut shards, group));
    let plain = Plain::new(&mut shards, 1);
    plain.ask(&mut shards, &format!("SET {b} 5"));
    let replicas = [1, 2].map(|group| {
        let replica = Plain(group, shards.client(group, 1));
        replica.send(&mut shards, "SYNC");
        assert!(write_copy(&mut shards, (group, replica.1), |_| {}).0);
        replica
    });
    plain.ask(&mut shards, &format!("MULTI;INCR {a};INCR {b};EXEC"));
    assert_eq!(shards.show(1, "FLUSHALL"), "OK");
    shards.run_until("the key is back", |it| is_at_rest(it, &[1, 2]));
    let [first, home] = replicas.map(|Plain(group, client)| {
        let commands = shards.group(group).replies(client).into_iter();
        commands
            .filter(|it| it.contains(&b) || it.contains("FLUSH"))
            .collect::<String>()
    });
    assert_eq!(home, format!("[DEL {b}][SET {b} 6]"));
    let (flushes, rest) = (
        "[FLUSHDB ASYNC]".repeat(15),
        format!("[FLUSHDB ASYNC][SET {b} 6]"),
    );
    assert!(first.starts_with(&format!("[SET {b} 5]")), "{first}");
    assert!(
        first.ends_with(&format!("{rest}{flushes}[DEL {b}]")),
        "{first}"
    );
}

#[test]
fn a_home_is_restored_with_the_keys_that_it_had_lent_at_every_step() {
    let mut shards = resting(2);
    let [a, b] = [1, 2].map(|group| key_of(&mut shards, group));
    let plain = Plain::new(&mut shards, 1);
    plain.ask(&mut shards, &format!("SET {b} 20"));
    plain.send(&mut shards, &format!("MULTI;DECR {a};INCR {b};EXEC"));
    let (mut last_step, mut lent) = (None, Vec::new());
    while lent.is_empty() || !is_at_rest(&shards, &[1, 2]) {
        shards.run_ms(TICK_MS);
        let step = Some([1, 2].map(|it| store(&shards, it).loan_figures()));
        if std::mem::replace(&mut last_step, step) == step {
            continue;
        }
        let [first, mut home] = [1, 2].map(|group| back_up(&mut shards, group).load());
        let Some(mut values) = LentValues::of(home.store()) else {
            continue;
        };
        let whole = export([&first, &home].map(|it| it.store().freeze())).expect("a cut");
        let mut reader = KeyReader::new(kv::Spill::in_memory());
        for block in first.store().freeze().blocks().map(Result::unwrap) {
            values.add_block(&reader.block(&block).expect("a block"));
        }
        assert_eq!(home.add_lent_values(values), Ok(0));
        assert_eq!(
            export([home.store().freeze()]).expect("a shard")[&b],
            whole[&b]
        );
        lent.push(home.freeze());
    }
    assert!(
        lent.len() >= 3,
        "the key has left, was borrowed, and has been returning"
    );

    let last = lent.pop().expect("a step");
    let (meta, head, blocks) = (
        last.meta,
        last.head,
        last.frozen.blocks().map(Result::unwrap).collect(),
    );
    shards.group(2).crash(1);
    let new = restore(&mut shards, &Stored { meta, head, blocks }, true);
    assert_eq!(
        shards.show(1, "QUORATE SHARD ADD 127.0.0.3:8001 REPLACE 2"),
        "2"
    );
    await_open(&mut shards, new);
    assert_eq!(
        Plain::new(&mut shards, 1).ask(&mut shards, &format!("GET {b}")),
        "21"
    );
}

#[test]
fn an_export_has_no_old_copy_of_a_key_while_a_restored_shard_settles_its_loans() {
    for lost in [1, 2] {
        let mut shards = resting(2);
        let [a, b] = [1, 2].map(|group| key_of(&mut shards, group));
        let (plain, other) = (Plain::new(&mut shards, 3 - lost), 3 - lost);
        let both = |value: &str| format!("MULTI;SET {a} 1;SET {b} {value};EXEC");
        plain.ask(
            &mut shards,
            &if lost == 1 {
                both("old")
            } else {
                format!("SET {b} old")
            },
        );
        let backup = back_up(&mut shards, lost);
        shards.run_until("the key is back", |it| is_at_rest(it, &[1, 2]));
        plain.ask(
            &mut shards,
            &if lost == 2 {
                both("new")
            } else {
                format!("SET {b} new")
            },
        );
        shards.group(lost).crash(1);
        let new = restore(&mut shards, &backup, true);
        let admin = Plain(other, shards.client(other, 1));
        admin.send(
            &mut shards,
            &format!("QUORATE SHARD ADD 127.0.0.3:8001 REPLACE {lost}"),
        );
        let (groups, mut unsettled_count) = ([other, new], 0);
        shards.run_until("the loans are settled", |shards| {
            if groups
                .iter()
                .any(|it| shards.state(*it).standing() != Standing::Open)
            {
                return false;
            }
            assert_eq!(
                export_now(shards, &groups),
                keys([(&a, &["1"]), (&b, &["new"])])
            );
            unsettled_count += usize::from(!is_at_rest(shards, &groups));
            is_at_rest(shards, &groups)
        });
        assert!(unsettled_count > 0);
        assert_eq!(show(&admin.value(&mut shards)), lost.to_string());
    }
}

#[test]
fn no_range_moves_to_a_restored_home_before_it_has_dropped_its_old_marks() {
    let mut shards = resting(3);
    let [a, b, c] = [1, 2, 3].map(|group| key_of(&mut shards, group));
    let plain = Plain::new(&mut shards, 1);
    plain.ask(&mut shards, &format!("MSET {a} 1 {b} 2;SET {c} 3"));
    let backup = back_up(&mut shards, 2);
    shards.group(2).crash(1);
    let new = restore(&mut shards, &backup, true);
    let enrolment = "QUORATE SHARD ADD 127.0.0.4:8001 REPLACE 2";
    Plain(1, shards.client(1, 1)).send(&mut shards, enrolment);
    await_open(&mut shards, new);
    shards.cut.insert((1, new));
    let granted = shards.state(new).slots().clone();

    assert_eq!(shards.show(1, "QUORATE SHARD REMOVE 3"), "3");
    shards.run_until("a move to the restored home begins", |it| {
        it.state(3).outgoing().is_some_and(|it| it.to == ShardId(2))
    });
    shards.run_ms(2_000);
    assert!(store(&shards, new).loaned_keys().eq([b.as_bytes()]));
    let state = shards.state(new);
    assert_eq!((state.slots(), state.incoming()), (&granted, None));

    shards.cut.clear();
    shards.rest();
    assert!(shards.state(new).slots().count() > granted.count());
    let values = plain.ask(&mut shards, &format!("MGET {a} {b} {c}"));
    assert_eq!(values, "[1 2 3]");
}
