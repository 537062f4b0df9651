//! Tests groups that mix our [`raft::Raft`] with raft-rs, TiKV's port of etcd's Raft.
//!
//! The two independent implementations must elect leaders and agree despite network faults,
//! crashes, slow disks and stopped clocks. `translate` converts their messages. A different reading
//! of the protocol shows as a conflicting entry, two leaders, a refused message or a group that
//! never recovers.
//!
//! A failure prints its seed. `MIXED_SEEDS=N` runs more seeds, `MIXED_SEED=N` repeats one, and
//! `MIXED_TRACE=1` prints its messages.
//!
//! # Intended differences
//!
//! 1. *Rounds.* Our responses echo a round number, while raft-rs echoes a heartbeat's `context`.
//!    The translation maps one to the other, and adds the round to raft-rs's append responses.
//!    Appends from raft-rs get round 0, which confirms nothing.
//! 2. *Read ids.* raft-rs identifies reads by the caller's context, so ours become (node, number)
//!    and theirs a number. It drops reads before the term's first commit, while ours wait. Its
//!    followers forward requests in the asker's name without a term; one that returns to the asker
//!    is dropped.
//! 3. *The first entry.* Ours is a `Bootstrap` entry. Theirs is empty, because raft-rs takes its
//!    members from storage. Either works.
//! 4. *Entry kind and time.* raft-rs has neither, so they go into the entry's `context`. Its no-ops
//!    have time 0, so log time may decrease there.
//! 5. *Responses to an old leader.* raft-rs accepts index 0, while we send a rejection or heartbeat
//!    response. Only the term matters, so theirs becomes a heartbeat response of round 0.
//! 6. *Old vote requests.* We refuse them, and raft-rs ignores them. Both refuse pre-votes of a
//!    lower term, but raft-rs may grant one of its current term. No real vote depends on this.
//! 7. *Commit indexes in votes.* Only raft-rs exchanges them, so they are dropped between the
//!    implementations.
//! 8. *Waiting for the disk.* All messages of a raft-rs follower wait for their write; ours wait
//!    only if they depend on it. raft-rs counts its own vote at once, and we count it when it is
//!    durable.
//! 9. *Torn writes.* raft-rs requires each `Ready` to be written atomically. Our writes may be cut
//!    anywhere.
//! 10. *Applying.* raft-rs applies only locally durable entries. We do not wait for the local disk.
//! 11. *Early elections.* raft-rs refuses pre-votes until its lease ends, so these elections take
//!     the usual time.
//! 12. *Randomness.* raft-rs draws its timeouts from an unseeded generator. A seeded timer replaces
//!     its own.
//! 13. *Not tested:* proposals and transfers forwarded by followers, snapshots, membership changes,
//!     priorities, group commit and leases.

#![cfg(target_arch = "x86_64")]

mod bytes_of;
mod checker;
mod clients;
mod cluster;
mod disk;
mod faults;
mod member;
mod mistake;
mod ours;
mod seat;
mod swarm;
mod theirs;
mod translate;

use std::panic::{AssertUnwindSafe, catch_unwind};

use checker::{Violation, violation};
use cluster::Cluster;
use mistake::Mistake;
use seat::{Shape, Stats};

/// The group compositions, selected by the seed's remainder.
const SHAPES: [Shape; 4] = [
    Shape { ours: 2, theirs: 1 },
    Shape { ours: 1, theirs: 2 },
    Shape { ours: 3, theirs: 2 },
    Shape { ours: 2, theirs: 3 },
];

fn shape_of(seed: u64) -> Shape {
    SHAPES[usize::try_from(seed % 4).expect("a small number")]
}

/// One run. A panic in one of the two programs is a violation, too.
fn run(seed: u64, mistake: Mistake) -> Result<Stats, Violation> {
    let run = || {
        let mut cluster = Cluster::new(seed, shape_of(seed), mistake);
        cluster.run_until(faults::TROUBLE_US)?;
        cluster.recover()?;
        cluster.stats.committed = cluster.checker.committed.len() as u64;
        Ok(cluster.stats)
    };
    catch_unwind(AssertUnwindSafe(run)).unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str);
        let text = text.or_else(|| panic.downcast_ref::<&str>().copied());
        let detail = text.unwrap_or("without a word").to_owned();
        Err(violation("nobody panics", detail))
    })
}

fn from_environment(name: &str) -> Option<u64> {
    std::env::var(name).ok()?.parse().ok()
}

/// Runs a shape's seeds, and checks that they exercised enough behaviour.
fn run_shape(shape: Shape) {
    let seeds = match from_environment("MIXED_SEED") {
        Some(seed) => seed..seed + 1,
        None => 0..from_environment("MIXED_SEEDS").unwrap_or(200),
    };
    let seeds: Vec<u64> = seeds.filter(|&seed| shape_of(seed) == shape).collect();
    let mut total = Stats::default();
    for &seed in &seeds {
        match run(seed, Mistake::None) {
            Ok(stats) => total.add(&stats),
            Err(Violation { property, detail }) => panic!(
                "seed {seed} breaks \"{property}\": {detail}\nrepeat it: MIXED_SEED={seed} \
                 MIXED_TRACE=1 cargo test -p mixed -- --nocapture"
            ),
        }
    }
    eprintln!("{shape:?}, {} seeds: {total:?}", seeds.len());
    if seeds.len() >= 20 {
        let happened = [
            ("ours have led", total.terms_led_by_ours),
            ("theirs have led", total.terms_led_by_theirs),
            ("entries were committed", total.committed / 20),
            ("reads crossed over", total.reads_across),
            ("processes died", total.crashes),
            ("links were cut", total.partitions),
            ("leadership was handed over", total.transfers),
            ("messages were lost", total.messages_lost),
            ("messages were doubled", total.messages_doubled),
        ];
        for (what, count) in happened {
            assert!(
                count >= seeds.len() as u64 / 4,
                "too seldom: {what}, {count}"
            );
        }
    }
}

#[test]
fn two_of_ours_and_one_of_theirs() {
    run_shape(SHAPES[0]);
}

#[test]
fn one_of_ours_and_two_of_theirs() {
    run_shape(SHAPES[1]);
}

#[test]
fn three_of_ours_and_two_of_theirs() {
    run_shape(SHAPES[2]);
}

#[test]
fn two_of_ours_and_three_of_theirs() {
    run_shape(SHAPES[3]);
}

#[test]
fn one_seed_makes_one_run() {
    for seed in 0..8 {
        assert_eq!(
            run(seed, Mistake::None),
            run(seed, Mistake::None),
            "seed {seed}"
        );
    }
}

/// Seeds within which a deliberate mistake must be detected.
const MISTAKE_SEEDS: u64 = 200;

#[test]
fn mistakes_are_found_out() {
    let mistakes: [(Mistake, &[&str]); 5] = [
        (
            Mistake::AcknowledgesBeforeDurable,
            &["leader completeness", "honest messages are understood"],
        ),
        (
            Mistake::RefusalTakenForAcceptance,
            &["leader completeness", "honest messages are understood"],
        ),
        (
            Mistake::RefusalTakenForVote,
            &["election safety", "leader completeness"],
        ),
        (Mistake::LosesTime, &["log matching"]),
        (Mistake::AnswersTakenForLatestRound, &["reads are fresh"]),
    ];
    for (mistake, properties) in mistakes {
        let mut found: Vec<(u64, &str)> = Vec::new();
        let is_found = (0..from_environment("MIXED_SEEDS").unwrap_or(MISTAKE_SEEDS)).any(|seed| {
            let Err(violation) = run(seed, mistake) else {
                return false;
            };
            found.push((seed, violation.property));
            properties.contains(&violation.property)
        });
        eprintln!("{mistake:?}: {found:?}");
        assert!(is_found, "{mistake:?} passes for right: {found:?}");
    }
}
