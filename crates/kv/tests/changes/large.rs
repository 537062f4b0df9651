//! Large values, which a replica gets in pieces.

use kv::ChangePart;
use kv_testing::generator::{Unit, words};

use super::nodes::{Mirror, Source, picture_of, read};

/// Writes that fill the keys, with `#` for a number and `$` for that number and 10,000 letters.
const FILL: &str = "RPUSH list $; SADD set $; ZADD zset #.5 $; HSET hash # $; \
    HSETEX timed EX # FIELDS 1 # $; XADD stream # f $; APPEND string $";

const GROUP: &str = "XGROUP CREATE stream g 0; XREADGROUP GROUP g c COUNT 3 STREAMS stream >; \
    XDEL stream 2 110";

fn apply(source: &mut Source, lines: &str) {
    for line in lines.split("; ") {
        let (database, commands) = ("0", vec![words(line)]);
        source.apply(&Unit { database, commands });
        let (reply, _) = source.transcript.last().expect("a reply");
        assert!(!reply.starts_with(b"-"), "{line:.80}");
    }
}

#[test]
fn a_replica_builds_each_large_value_from_small_commands() {
    for line in FILL.split("; ") {
        let (mut source, mut mirror) = (Source::new(false), Mirror::new(true));
        let key = line.split(' ').nth(1).expect("a key");
        for number in 1..=110 {
            let text = format!("{number}{}", "v".repeat(10_000));
            apply(
                &mut source,
                &line.replace('#', &number.to_string()).replace('$', &text),
            );
        }
        if key == "stream" {
            apply(&mut source, GROUP);
        }
        let payload = read(&mut source.store, 0, &[b"DUMP", key.as_bytes()]);
        let mut restore = words(&format!("RESTORE {key} 500000"));
        restore.extend([
            payload.as_bytes().expect("a payload").to_vec(),
            b"REPLACE".to_vec(),
        ]);
        source.store.state_mut().changes.set_recording(true);
        source.store.state_mut().changes.set_field_times(true);
        let (database, commands) = ("0", vec![restore]);
        source.apply(&Unit { database, commands });

        let changes = source.take_changes();
        let largest = changes.iter().map(|it| it.concat().len()).max();
        assert!(largest < Some(80_000), "{key}: {largest:?}");
        mirror.replica.run(&format!("SET {key} old"));
        mirror.replay(&changes);
        let stores = [&mut source.store, &mut mirror.replica.store];
        let [source, replica] = stores.map(|store| picture_of(store, true));
        assert!(source == replica, "{key}");
    }
}

#[test]
fn small_commands_on_a_sparse_string_make_small_records() {
    let mut source = Source::new(true);
    source.store.state_mut().changes.set_bytes_max(100_000);
    apply(
        &mut source,
        "SETRANGE a 2000000 x; COPY a b; BITOP ONE c a none",
    );
    let changes = source.take_changes();
    assert!(changes.concat().concat().len() < 10_000);
    let mut mirror = Mirror::new(false);
    mirror.replay(&changes);
    let ends = "$2|\0x|";
    mirror
        .replica
        .expect(&[("STRLEN c", ":2000001|"), ("GETRANGE c -2 -1", ends)]);
}

#[test]
fn an_undone_unit_drops_its_large_values_and_a_later_change_leaves_them_alone() {
    let mut source = Source::new(true);
    apply(
        &mut source,
        "QUORATE SET command-steps-max 1000000; SETRANGE a 1100000 x",
    );
    source.take_changes();
    let endless = words("EVAL redis.call('bitop','one','b','a','none')while(1)do--[[]]end 0");
    let (database, commands) = ("0", vec![endless]);
    source.apply(&Unit { database, commands });
    assert!(
        source
            .store
            .take_change_parts()
            .expect("they fit")
            .is_empty()
    );
    apply(&mut source, "BITOP ONE c a none; SETRANGE c 1100000 y");
    let parts = source.store.take_change_parts().expect("they fit");
    let Ok([_, ChangePart::Large(mut large), _]) = <[_; 3]>::try_from(parts) else {
        panic!("one large value");
    };
    let mut bytes = Vec::new();
    while !large.encode_piece(&mut bytes) {}
    assert!(bytes.ends_with(b"x\r\n"));
}
