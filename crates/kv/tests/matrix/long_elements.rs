//! Runs each command on a value with one long element, in a store that has no room for a copy.
//!
//! A node keeps room for a few copies of its longest element, and a reply needs some of them.

use std::collections::BTreeSet;

use kv::Group;
use kv_testing::execution::{Mode, execute_with};
use kv_testing::fixture::Fixture;
use kv_testing::plan::{Plan, group_of};
use kv_testing::requests::{Request, generate};
use kv_testing::values::Value;

use crate::allocations::Meter;
use crate::support::spec_of;

/// Any request may take 16 MiB, so only a longer element meets the limit.
const ELEMENT_BYTES: usize = 17 << 20;

/// An allocation of that size is rounded up, and a request has a few small ones too.
const PEAK_BYTES_MAX: u64 = ELEMENT_BYTES as u64 * 5 / 2;

/// The writes that make each value. `@` is the long element, which stands alone or between short ones.
const VALUES: &[(Group, &str)] = &[
    (Group::String, "SET KEY @"),
    (Group::List, "RPUSH KEY @"),
    (Group::List, "RPUSH KEY @ 0 1 2"),
    (Group::Hash, "HSET KEY m1 @"),
    (
        Group::Hash,
        "HSET KEY m0 0 m1 @ m2 2;HEXPIRE KEY 900 FIELDS 1 m1",
    ),
    (Group::Hash, "HSET KEY @ 0 m1 1"),
    (Group::Set, "SADD KEY @ m1"),
    (Group::SortedSet, "ZADD KEY 0 @ 1 m1 2 m2"),
    (
        Group::Stream,
        "XADD KEY 1 f @;XADD KEY 2 f v;XGROUP CREATE KEY g 0",
    ),
    (Group::Json, "JSON.SET KEY $ {\"m0\":0};JSON.SET KEY $.m1 @"),
    (Group::Json, "JSON.SET KEY $ [0,2];JSON.ARRINSERT KEY $ 1 @"),
];

/// Returns a complaint for each request that takes too much memory, and for each removal that is refused.
pub(super) fn check(plan: &Plan) -> Vec<String> {
    let (element, mut complaints) = (element(), Vec::new());
    let has_values = |group| VALUES.iter().any(|it| runs_on(group, it.0));
    let specs =
        (plan.commands.iter()).filter(|it| !it.key_specs.is_empty() && has_values(group_of(it)));
    for group in BTreeSet::from_iter(specs.clone().map(|it| group_of(it))) {
        let mut fixture = Fixture::new(group, plan);
        let mut bases = Vec::new();
        for spec in specs.clone().filter(|it| group_of(it) == group) {
            bases.extend(generate(spec, &mut fixture.world, 0, plan.rounds));
        }
        let values = (0..VALUES.len()).filter(|it| runs_on(group, VALUES[*it].0));
        fixture.values = values.map(|it| value(it, &element)).collect();
        fixture.reset();
        for key in Vec::from_iter(fixture.values.iter().map(|it| it.key.clone())) {
            let requests = BTreeSet::from_iter(bases.iter().flat_map(|it| naming(it, &key)));
            for request in requests.into_iter().map(|words| Request { words }) {
                for mode in Mode::all_of(&request) {
                    let complaint = check_request(&mut fixture, &request, mode).err();
                    complaints.extend(complaint.map(|it| format!("{request}{mode:?}: {it}")));
                }
            }
        }
    }
    complaints
}

fn check_request(fixture: &mut Fixture, request: &Request, mode: Mode) -> Result<(), String> {
    fixture.reset_for(request);
    fixture.set("command-steps-max", "1000000 command-bytes-max 1gb");
    let replica = &mut fixture.world.replica;
    replica.set_room(1 << 20);
    let meter = Meter::start();
    let done = execute_with(replica, request, mode, false, &mut |turn| turn());
    // The account of the clients bounds a reply. Its buffer doubles if it has the element several times.
    let reply_bytes =
        done.reply.capacity() * (2 + usize::from(done.reply.len() > 2 * ELEMENT_BYTES)) / 2;
    let peak_bytes = meter.peak_bytes().saturating_sub(reply_bytes as u64);
    replica.set_room(1 << 40);
    let spec = spec_of(&request.args());
    let only_removes =
        mode == Mode::Alone && spec.is_write() && !spec.needs_memory(kv::FEATURE_LEVEL);
    match done.stop {
        Some(error) if only_removes && error.starts_with("OOM") => Err(error),
        _ if peak_bytes > PEAK_BYTES_MAX => Err(format!("takes {} MiB", peak_bytes >> 20)),
        _ => Ok(()),
    }
}

fn runs_on(commands: Group, value: Group) -> bool {
    match commands {
        Group::Generic => true,
        Group::Bitmap | Group::HyperLogLog => value == Group::String,
        Group::Geo => value == Group::SortedSet,
        _ => value == commands,
    }
}

/// Returns a JSON string whose parts all differ.
fn element() -> Vec<u8> {
    let parts = (0..ELEMENT_BYTES / 1_000).map(|it| format!("{it:x<1000}"));
    format!("\"{}\"", String::from_iter(parts)).into()
}

/// Returns the value at a place of [`VALUES`].
fn value(place: usize, element: &[u8]) -> Value {
    let (key, writes) = (format!("long-{place}"), VALUES[place].1);
    let word = |word: &str| match word {
        "KEY" => key.clone().into(),
        "@" => element.to_vec(),
        _ => word.into(),
    };
    let commands = writes
        .split(';')
        .map(|it| it.split(' ').map(word).collect());
    Value {
        key: key.clone().into(),
        commands: commands.collect(),
    }
}

/// Returns the forms of a request that name the key in all places, and in all but the first or the last.
fn naming(base: &Request, key: &[u8]) -> Vec<Vec<Vec<u8>>> {
    let args = base.args();
    let places = kv::command_keys(spec_of(&args), &args).unwrap_or_default();
    let ends = [places.first(), places.last()].into_iter();
    let others = ends.filter(|_| places.len() > 1).chain([None]);
    let form = |other: Option<&usize>| {
        let mut words = Vec::from_iter(base.words.iter().map(|it| aimed(it)));
        for place in &places {
            words[*place] = if other == Some(place) { b"new" } else { key }.into();
        }
        words
    };
    others.map(form).collect()
}

/// Replaces the name of a generated element, or a path to one, by that of the long element.
fn aimed(word: &[u8]) -> Vec<u8> {
    match word {
        [b'm', b'0'..=b'9', ..] => b"m1".into(),
        [b'$', b'.', b'm', ..] => b"$.m1".into(),
        word => word.into(),
    }
}
