//! A cut of all shards has each key once, at whichever step it catches a move.

use std::ops::ControlFlow;

use group::LoadedSnapshot;
use kv::export::{Contents, Export, Survey, Target};
use shards::{Route, Standing, State};

use super::Shards;
use crate::common::Stored;

const KEY_COUNT: u64 = 60;

/// Returns two shards of one node each, the second of which is new.
fn growing() -> Shards {
    let mut shards = Shards::new(1, |config| config.shard_limits.range_keys = 20);
    for number in 0..KEY_COUNT {
        assert_eq!(shards.show(1, &format!("SET key{number} {number}")), "OK");
    }
    shards.add();
    shards
}

/// Takes a snapshot of each group, while no message passes between them.
fn cut(shards: &mut Shards) -> Vec<LoadedSnapshot> {
    let snapshots = shards.groups.iter_mut().map(|world| {
        let now = world.now;
        world.replica(1).at(now).group_mut().request_snapshot();
        world.settle();
        world.node(1).stored.as_ref().expect("a snapshot").load()
    });
    snapshots.collect()
}

/// Returns the number of keys in an export of these parts.
fn exported(parts: &[(&LoadedSnapshot, Option<bool>)]) -> u64 {
    let mut survey = Survey::new(Contents::ALL, 0);
    for (snapshot, has_departed_keys) in parts {
        survey.begin_part(*has_departed_keys);
        survey.add_frozen(&snapshot.store().freeze()).unwrap();
    }
    survey.end_parts().expect("a cut");
    let mut sink = |_: &[u8]| ControlFlow::Continue(());
    let mut export = Export::new(&survey, Target::Redis70, &mut sink);
    for (snapshot, _) in parts {
        export.begin_part();
        assert!(
            export
                .add_frozen(snapshot.store().freeze())
                .unwrap()
                .is_continue()
        );
    }
    let count = export
        .finish()
        .continue_value()
        .expect("the sink takes all");
    assert_eq!(survey.key_counts().values().sum::<u64>(), count);
    count
}

fn departed_slot(shards: &Shards) -> Option<u16> {
    Some(shards.state(1).transfer()?.departed()?.first())
}

#[test]
fn an_export_has_every_key_once_at_every_step_of_a_move() {
    let (mut shards, mut seen) = (growing(), [false; 2]);
    shards.run_until("a move begins", |it| it.state(1).transfer().is_some());
    while shards.state(1).outgoing().is_some_and(|it| it.id == 1) {
        let snapshots = cut(&mut shards);
        let states = Vec::from_iter(snapshots.iter().map(|it| it.store().shards().clone()));
        assert_eq!(
            State::from_bytes(&states[0].to_bytes()).as_ref(),
            Some(&states[0])
        );
        assert!(shards::shares(&states[..1]).is_err());
        let shares = shards::shares(&states).expect("a whole cluster");
        let flags = shares.iter().map(|share| Some(share.has_departed_keys));
        assert_eq!(
            exported(&Vec::from_iter(snapshots.iter().zip(flags))),
            KEY_COUNT
        );
        if departed_slot(&shards).is_some() {
            seen[usize::from(shares[0].has_departed_keys)] = true;
            assert_eq!(exported(&[(&snapshots[0], None)]), KEY_COUNT);
        }
        shards.run_ms(10);
    }
    assert_eq!(
        seen, [true; 2],
        "the range was seen before and after its opening"
    );
}

#[test]
fn a_caught_move_ends_after_a_restore() {
    for is_opened in [false, true] {
        let mut shards = growing();
        shards.run_until("the moment", |it| {
            departed_slot(it)
                .is_some_and(|slot| (it.state(2).route(slot) == Route::Here) == is_opened)
        });
        for (mut snapshot, world) in cut(&mut shards).into_iter().zip(&mut shards.groups) {
            snapshot.close_shard();
            let closed = snapshot.freeze();
            world.crash(1);
            world.links.clear();
            world.node(1).stored = Some(Stored {
                meta: closed.meta,
                head: closed.head,
                blocks: closed.frozen.blocks().map(Result::unwrap).collect(),
            });
            world.start(1);
        }
        shards.run_ms(3_000);
        for group in 1..=2 {
            assert_eq!(shards.state(group).standing(), Standing::Closed);
        }
        assert_eq!(
            shards.show(1, "QUORATE SHARD ADD 127.0.0.2:8001 REPLACE 2"),
            "2"
        );
        shards.run_until("both open", |it| {
            (1..=2).all(|group| it.state(group).standing() == Standing::Open)
        });
        shards.rest();
        for number in 0..KEY_COUNT {
            let key = format!("key{number}");
            let owner = shards.owner(&key);
            assert_eq!(
                shards.show(owner, &format!("GET {key}")),
                number.to_string()
            );
        }
        let counts = [1, 2].map(|group| shards.show(group, "DBSIZE").parse::<u64>());
        assert_eq!(counts.into_iter().flatten().sum::<u64>(), KEY_COUNT);
    }
}
