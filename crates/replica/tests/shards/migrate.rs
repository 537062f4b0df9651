//! MIGRATE with keys of several slots.

use gateway::{MigrateAnswer, MigrateError};

use super::Shards;
use super::loans::keys;
use super::plain::Plain;
use crate::common::show;

/// Runs a MIGRATE, and plays its target. Returns the reply and the keys that the target has taken.
fn migrate(
    shards: &mut Shards,
    plain: Plain,
    keys: &str,
    error_for: impl Fn(&str) -> Option<MigrateError>,
) -> (String, Vec<String>) {
    plain.send(
        shards,
        &format!("MIGRATE host 1  0 1000 AUTH2 keys secret KEYS {keys}"),
    );
    let (mut reply, mut taken) = (None, Vec::new());
    shards.run_until("a reply", |shards| {
        for world in &mut shards.groups {
            for request in std::mem::take(&mut world.node(1).migrations) {
                assert_eq!(request.preparations[0], ["AUTH", "keys", "secret"]);
                let key = request.restores[0][1].escape_ascii().to_string();
                let (error, now) = (error_for(&key), world.now);
                taken.extend(error.is_none().then_some(key));
                let restored = vec![error.is_none()];
                let answer = MigrateAnswer { restored, error };
                world
                    .replica(1)
                    .at(now)
                    .gateway
                    .answer_migration(request.client, answer);
            }
        }
        reply = shards.group(plain.0).reply(plain.1);
        reply.is_some()
    });
    taken.sort();
    (show(&reply.expect("there is one")), taken)
}

#[test]
fn each_key_leaves_from_the_shard_that_has_it() {
    let mut shards = Shards::resting(3, 1);
    let ([a, b, c], plain) = (keys(&mut shards, "k"), Plain::new(&mut shards, 3));
    let [_, lent, _] = keys(&mut shards, "lent");
    let text = format!("SET {b} 1;SET {c} 1;MSET {a} 1 {lent} 1");
    assert_eq!(plain.ask(&mut shards, &text), "OK;OK;OK");
    let list = format!("{c} none {a} {b} {lent} {c}");
    let mut all = vec![a, b, c, lent];
    all.sort();
    assert_eq!(
        migrate(&mut shards, plain, &list, |_| None),
        ("OK".to_owned(), all)
    );
    assert_eq!(plain.ask(&mut shards, "DBSIZE"), "0");
    assert_eq!(migrate(&mut shards, plain, &list, |_| None).0, "NOKEY");
}

#[test]
fn an_error_never_hides_that_other_keys_have_left() {
    let mut shards = Shards::resting(2, 1);
    let ([a, b], plain) = (keys(&mut shards, "k"), Plain::new(&mut shards, 1));
    let list = format!("{a} {b} none");
    let refused: fn() -> MigrateError = || MigrateError::Refused("BUSYKEY".into());
    let unreached = || MigrateError::Connect("refused".into());
    let cases = [
        (
            refused,
            false,
            "-ERR Target instance replied with error: BUSYKEY",
        ),
        (unreached, false, "-UNCERTAIN the command runs in parts"),
        (unreached, true, "-IOERR"),
    ];
    for (error, fails_all, expected) in cases {
        plain.ask(&mut shards, &format!("SET {a} 1;SET {b} 1"));
        let (reply, _) = migrate(&mut shards, plain, &list, |key| {
            (fails_all || key == b).then(error)
        });
        assert!(reply.starts_with(expected), "{reply}");
        let left = plain.ask(&mut shards, &format!("EXISTS {a};EXISTS {b}"));
        assert_eq!(left, format!("{};1", u8::from(fails_all)));
    }
}
