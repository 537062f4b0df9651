//! The stored bytes never change, and no bytes cause a panic.

use shards::{
    Contact, Effect, Facts, Member, Record, Route, ShardId, SlotRange, Standing, State, Status,
    Step,
};
use xxhash_rust::xxh3::xxh3_64;

use crate::model::Model;

/// The steps that make a first shard give a range away.
fn steps() -> [Step; 4] {
    let contact = Contact {
        members: vec![Member::default()],
        ..Contact::default()
    };
    let (to, range) = (ShardId(2), SlotRange::new(5, 9));
    [
        Step::Found {
            identity: 7,
            contact: contact.clone(),
        },
        Step::Enrol {
            identity: 8,
            contact,
            replaces: None,
            accepts_loss: false,
        },
        Step::Begin { id: 1, to, range },
        Step::Depart { id: 1 },
    ]
}

fn applied(steps: impl IntoIterator<Item = Step>) -> State {
    let mut state = State::default();
    for step in steps {
        let _ = state.apply(levels::NEWEST, step, &Facts::default());
    }
    state
}

#[test]
fn steps_and_records_keep_their_bytes() {
    assert_eq!(
        steps()[2].encode(),
        [8, 1, 0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 5, 0, 9, 0]
    );
    let records = applied(steps()).take_changes().into_iter();
    let bytes = steps().map(|step| step.encode()).into_iter();
    let bytes: Vec<u8> = bytes
        .chain(records.map(|(_, bytes)| bytes))
        .flatten()
        .collect();
    assert_eq!(
        xxh3_64(&bytes),
        13_110_690_980_946_494_215,
        "a new format needs a new feature level"
    );
}

#[test]
fn a_repeated_or_late_step_changes_no_owner() {
    let mut state = applied(steps());
    for step in steps().into_iter().chain([Step::Abort { id: 1 }]) {
        assert_eq!(
            state.apply(levels::NEWEST, step, &Facts::default()),
            Effect::None
        );
        assert_eq!(state.route(5), Route::Elsewhere(ShardId(2)));
        assert_eq!(state.route(4), Route::Here);
    }
}

#[test]
fn a_late_step_does_not_repeat_a_removal_that_was_taken_back() {
    let (shard, life) = (ShardId(2), 1);
    let leave = Step::Advance {
        shard,
        life,
        status: Status::Leaving,
    };
    let stay = Step::Restage {
        shard,
        life,
        stay_count: 0,
        status: Status::Active,
    };
    assert_eq!((leave.level(), stay.level()), (5, 6));
    let mut state = applied(steps().into_iter().chain([leave.clone(), stay, leave]));
    assert_eq!(state.roster().status(shard), Some(Status::Active));
    state.take_changes();
    assert_eq!(State::from_bytes(&state.to_bytes()), Some(state));
}

#[test]
fn a_shard_with_a_malformed_record_serves_nothing() {
    let records = applied(steps()).take_changes();
    for damaged in Record::ALL {
        let state = State::load(|record| {
            let (_, bytes) = records.iter().find(|(it, _)| *it == record)?;
            Some(bytes[..bytes.len() - usize::from(record == damaged)].to_vec())
        });
        assert_eq!(
            (state.standing(), state.route(4)),
            (Standing::Retired, Route::Nowhere)
        );
    }
}

#[test]
fn changed_bytes_of_a_step_cause_no_panic() {
    let mut random = Model::new(1, [].into());
    for _ in 0..3_000 {
        let changed = steps().map(|step| {
            let mut bytes = step.encode();
            let at = random.draw(2 * bytes.len() as u64) as usize;
            let byte = [0, 1, 0xff, random.draw(256) as u8][random.draw(4) as usize];
            bytes.get_mut(at).into_iter().for_each(|it| *it = byte);
            Step::decode(&bytes)
        });
        let mut state = applied(changed.into_iter().flatten());
        let records = state.take_changes();
        let read = |record| Some(records.iter().find(|(it, _)| *it == record)?.1.clone());
        assert_eq!(State::load(read), state);
    }
}
