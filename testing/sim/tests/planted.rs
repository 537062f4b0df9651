//! Plants faults in the histories of ordinary runs. Each has a definite verdict, with or without
//! log positions.

use checkers::history::{History, Outcome, Reply};
use checkers::linearizable::{Limits, Verdict, check};
use checkers::samples::Noise;
use sim::profile::Profile;
use sim::report::RunOptions;

/// The least number of runs. More follow until each fault was planted often enough, because runs differ in their commands.
const SEEDS: u64 = 8;

/// A wrong reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    /// A read sees a value that was overwritten before it began.
    StaleRead,
    /// The same in a transaction, whose other replies are right.
    TornTransaction,
    /// Two increments have the same result.
    LostUpdate,
    /// A token is in a list twice.
    DoubleWrite,
}

const FAULTS: [Fault; 4] = [
    Fault::StaleRead,
    Fault::TornTransaction,
    Fault::LostUpdate,
    Fault::DoubleWrite,
];

fn replies(history: &History, op: usize) -> &[Reply] {
    match &history.operations[op].outcome {
        Outcome::Done(replies) if replies.len() == history.operations[op].commands.len() => replies,
        _ => &[],
    }
}

/// The last answered operation of only this command that was over at a time.
fn last_before(history: &History, time: u64, name: &[u8], key: &[u8]) -> Option<usize> {
    let is_it = |&op: &usize| {
        let operation = &history.operations[op];
        let [command] = &operation.commands[..] else {
            return false;
        };
        let is_whole = command.len() == if name == b"SET" { 3 } else { 2 };
        let is_over = operation.completed_us.is_some_and(|end| end < time);
        is_whole
            && is_over
            && command[0] == name
            && command[1] == key
            && replies(history, op).len() == 1
    };
    let found = (0..history.operations.len()).filter(is_it);
    found.max_by_key(|&op| history.operations[op].completed_us)
}

/// A wrong reply to a command of an operation, if it can have this fault.
fn wrong_reply(history: &History, op: usize, place: usize, fault: Fault) -> Option<Reply> {
    let operation = &history.operations[op];
    let command = &operation.commands[place];
    let (name, key) = (&command[0][..], command.get(1)?);
    let reply = replies(history, op).get(place)?;
    let is_single = operation.commands.len() == 1;
    match (fault, name, reply) {
        (Fault::StaleRead, b"GET", _) | (Fault::TornTransaction, b"GET", _)
            if is_single == (fault == Fault::StaleRead)
                && !operation.commands[..place]
                    .iter()
                    .any(|it| it.get(1) == Some(key)) =>
        {
            let second = last_before(history, operation.invoked_us, b"SET", key)?;
            let first = last_before(history, history.operations[second].invoked_us, b"SET", key)?;
            Some(Reply::Text(
                history.operations[first].commands[0][2].clone(),
            ))
        }
        (Fault::LostUpdate, b"INCR", _) if is_single => {
            let other = last_before(history, operation.invoked_us, b"INCR", key)?;
            Some(replies(history, other)[0].clone())
        }
        (Fault::DoubleWrite, b"GET", Reply::Text(text)) if key[0] == b'a' => {
            let end = text.iter().position(|it| *it == b',')? + 1;
            Some(Reply::Text([text, &text[..end]].concat()))
        }
        _ => None,
    }
}

/// Makes a fault at a random place. Returns false if there is none for it.
fn plant(history: &mut History, fault: Fault, noise: &mut Noise) -> bool {
    for _ in 0..500 {
        let op = noise.below(history.operations.len() as u64) as usize;
        let place = noise.below(history.operations[op].commands.len() as u64) as usize;
        let Some(wrong) = wrong_reply(history, op, place, fault) else {
            continue;
        };
        if let Outcome::Done(replies) = &mut history.operations[op].outcome {
            replies[place] = wrong;
            return true;
        }
    }
    false
}

#[test]
fn faults_in_ordinary_runs_have_a_definite_verdict() {
    let mut noise = Noise::new(7);
    let mut planted = [0; FAULTS.len()];
    for seed in 1..=4 * SEEDS {
        if seed > SEEDS && planted.iter().all(|&count| count > 4) {
            break;
        }
        let options = RunOptions {
            keep_history: true,
            duration_us: 20_000_000,
            ..RunOptions::new(seed, Profile::Default)
        };
        let report = sim::world::run(&options);
        assert!(
            report.failure.is_none(),
            "seed {seed}: {:?}",
            report.failure
        );
        let history = report.history.expect("it was kept");
        let verdict = check(&history, Limits::default());
        assert!(matches!(verdict, Verdict::Linearizable(_)), "{verdict:?}");
        for (fault, planted) in FAULTS.into_iter().zip(&mut planted) {
            for has_places in [true, true, false, false] {
                let mut history = history.clone();
                if !plant(&mut history, fault, &mut noise) {
                    continue;
                }
                *planted += 1;
                if !has_places {
                    history
                        .operations
                        .iter_mut()
                        .for_each(|it| it.position = None);
                }
                let verdict = check(&history, Limits::default());
                assert!(
                    matches!(verdict, Verdict::Violation { .. }),
                    "seed {seed}, {fault:?}, {has_places}: {verdict:?}"
                );
            }
        }
    }
    assert!(planted.iter().all(|&count| count > 4), "{planted:?}");
}
