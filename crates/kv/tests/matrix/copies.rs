//! Gives a copy the changes that a store has recorded, and compares the two after each write.

use harness::{Connection, Redis, encode, text};
use kv_testing::execution::{Mode, execute};
use kv_testing::fixture::Fixture;
use kv_testing::picture::{Details, Picture, differences, picture};
use kv_testing::plan::Plan;
use kv_testing::requests::Request;
use resp::Value;

use crate::changes::nodes::{Mirror, read};
use crate::support::commands_in;

/// A server that gets the changes.
pub(super) enum Target {
    Redis(Connection),
    Store(Box<Mirror>),
}

/// Returns a complaint for each write after which the copy differs.
pub(super) fn check(plan: &Plan, mut copy: Target) -> Vec<String> {
    let (details, mut complaints) = (copy.details(), Vec::new());
    for (group, requests) in plan.requests() {
        let mut fixture = Fixture::new(group, plan);
        fixture.store().state_mut().changes.set_recording(true);
        fixture
            .store()
            .state_mut()
            .changes
            .set_field_times(details.has_field_times);
        let flushes = [&["FLUSHALL"][..], &["FUNCTION", "FLUSH"]].map(encode);
        copy.apply(&flushes.concat()).expect("an empty copy");
        for (at, request) in requests.iter().enumerate() {
            let mode = write(&mut fixture, request, at);
            let changes = fixture.store().take_changes().expect("the changes fit");
            // A picture selects other databases.
            fixture.store().state_mut().changes.restart();
            let mut found = Vec::from_iter(copy.apply(&changes).err());
            // Reading all keys takes long. A stray change stays until the next such picture.
            let mut keys = fixture.named_keys.clone().filter(|_| at % 16 != 15);
            keys.iter_mut().for_each(|keys| keys.push(b"feed".into()));
            let source = picture_of(details, &keys, |database, words| {
                read(fixture.store(), database, words)
            });
            found.extend(differences(&source, &copy.picture(details, &keys)));
            complaints.extend(found.first().map(|it| format!("{request}{mode:?}: {it}")));
        }
    }
    complaints
}

/// Executes a write. Its number chooses its unit, and gives some writes a feed or too few steps.
fn write(fixture: &mut Fixture, request: &Request, number: usize) -> Mode {
    fixture.reset_for(request);
    match number % 7 {
        1 => fixture.set("command-steps-max", 1_000),
        2 | 5 => fixture.add_feed(),
        _ => {}
    }
    let modes = Mode::all_of(request);
    let mode = modes[number % modes.len()];
    execute(&mut fixture.world.replica, request, mode);
    // Reading all values takes many steps.
    fixture.set("command-steps-max", "300000000 command-bytes-max 1gb");
    let replica = &mut fixture.world.replica;
    while (replica.store.next_expiry()).is_some_and(|time_ms| time_ms <= replica.time_ms) {
        replica.begin_entry();
    }
    mode
}

/// Takes a picture of some keys, or of all.
fn picture_of(
    details: Details,
    keys: &Option<Vec<Vec<u8>>>,
    mut ask: impl FnMut(u8, &[&[u8]]) -> Value,
) -> Picture {
    picture(details, |database, words| match keys {
        Some(keys) if words[0] == b"KEYS" => {
            Value::Array(keys.iter().cloned().map(Value::Bulk).collect())
        }
        _ => ask(database.parse().expect("a number"), words),
    })
}

impl Target {
    pub(super) fn of_redis(redis: &Redis) -> Target {
        Target::Redis(redis.connect())
    }

    pub(super) fn of_store() -> Target {
        Target::Store(Box::new(Mirror::new(true)))
    }

    /// Executes commands in RESP. Returns the first error.
    fn apply(&mut self, changes: &[u8]) -> Result<(), String> {
        let commands = commands_in(changes);
        let redis = match self {
            Target::Redis(redis) => redis,
            Target::Store(mirror) => {
                mirror.replay(&commands);
                return Ok(());
            }
        };
        redis.send(changes).expect("Redis reads");
        let mut result = Ok(());
        for words in commands {
            let reply = redis.receive().expect("a reply");
            let mut replies = reply.as_slice().unwrap_or_default().iter().chain([&reply]);
            if let Some(error) = replies.find(|it| it.as_error().is_some()) {
                let command = Request { words };
                result = result.and(Err(format!("{command}fails with {}", text(error))));
            }
        }
        result
    }

    fn picture(&mut self, details: Details, keys: &Option<Vec<Vec<u8>>>) -> Picture {
        let mut selected = None;
        picture_of(details, keys, |database, words| match self {
            Target::Store(mirror) => read(&mut mirror.replica.store, database, words),
            Target::Redis(redis) => {
                if selected.replace(database) != Some(database) {
                    redis.call(&["SELECT", &database.to_string()]);
                }
                redis.send(&encode(words)).expect("Redis reads");
                redis.receive().expect("a reply")
            }
        })
    }

    /// Returns the details that this copy keeps. Its clock is behind the time of all deliveries.
    fn details(&mut self) -> Details {
        let is_old = match self {
            Target::Redis(redis) => {
                redis.call(&["COMMAND", "INFO", "HPEXPIRETIME"]) == Value::Array(vec![Value::Null])
            }
            Target::Store(_) => false,
        };
        Details {
            has_field_times: !is_old,
            has_delivery_times: false,
            // Later versions of Redis lower a count that exceeds the entries ever added.
            has_entries_read: is_old || matches!(self, Target::Store(_)),
        }
    }
}
