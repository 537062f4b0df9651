//! Client-side caching on the ordinary port of a sharded cluster.

use super::Shards;
use super::plain::{Plain, key_of};

fn tracking(shards: &mut Shards, options: &str) -> Plain {
    let plain = Plain::new(shards, 1);
    plain.ask(shards, "HELLO 3");
    assert_eq!(
        plain.ask(shards, &format!("CLIENT TRACKING on{options}")),
        "OK"
    );
    plain
}

/// Returns the messages that a client gets within some time.
fn pushes(shards: &mut Shards, plain: Plain) -> String {
    shards.run_ms(300);
    shards.group(1).replies(plain.1).join(";").replace('>', "")
}

#[test]
fn a_key_of_any_shard_is_invalidated_once() {
    let mut shards = Shards::resting(2, 3);
    let plain = tracking(&mut shards, "");
    for group in [1, 2] {
        let key = key_of(&mut shards, group);
        assert_eq!(plain.ask(&mut shards, &format!("MGET {key}")), "[nil]");
        for expected in [format!("[invalidate [{key}]]"), String::new()] {
            shards.show(group, &format!("INCR {key}"));
            assert_eq!(pushes(&mut shards, plain), expected);
        }
    }
}

#[test]
fn an_invalidation_follows_the_reply_with_the_old_value() {
    let mut shards = Shards::resting(2, 1);
    let (plain, key) = (tracking(&mut shards, ""), key_of(&mut shards, 2));
    plain.send(&mut shards, &format!("GET {key};SET {key} 1;GET {key}"));
    let seen = pushes(&mut shards, plain);
    assert!(
        seen.starts_with("nil;") && seen.contains("invalidate"),
        "{seen}"
    );
    // The log runs this transaction, so its key is invalidated at once.
    plain.send(
        &mut shards,
        &format!("MULTI;GET {key};SET {{{key}}}b 1;EXEC"),
    );
    let expected = format!("OK;QUEUED;QUEUED;[1 OK];[invalidate [{key}]]");
    assert_eq!(pushes(&mut shards, plain), expected);
}

#[test]
fn client_caching_chooses_the_keys() {
    let mut shards = Shards::resting(2, 1);
    let key = key_of(&mut shards, 2);
    for (mode, word, tracked) in [(" OPTIN", "YES", "a"), (" OPTOUT", "NO", "b")] {
        let plain = tracking(&mut shards, mode);
        let reads = format!("CLIENT CACHING {word};MULTI;PTTL {{{key}}}a;EXEC;EXISTS {{{key}}}b");
        assert_eq!(plain.ask(&mut shards, &reads), "OK;OK;QUEUED;[-2];0");
        shards.show(2, &format!("MSET {{{key}}}a 1 {{{key}}}b 1"));
        assert_eq!(
            pushes(&mut shards, plain),
            format!("[invalidate [{{{key}}}{tracked}]]")
        );
        shards.show(2, "FLUSHDB");
    }
}

#[test]
fn prefixes_cover_all_shards_also_new_ones() {
    let mut shards = Shards::new(1, |_| {});
    let early = tracking(&mut shards, " BCAST PREFIX key");
    shards.add();
    shards.rest();
    // A node looks for such clients once a second.
    shards.run_ms(1_200);
    let late = tracking(&mut shards, " BCAST PREFIX key");
    for group in [2, 1, 3] {
        if group == 3 {
            shards.add();
            shards.rest();
            pushes(&mut shards, late);
        }
        pushes(&mut shards, early);
        let key = key_of(&mut shards, group);
        shards.show(group, &format!("MSET {key} 1 {{{key}}}other 1"));
        for plain in [early, late] {
            assert_eq!(pushes(&mut shards, plain), format!("[invalidate [{key}]]"));
        }
    }
}

#[test]
fn the_cache_is_emptied_when_invalidations_could_get_lost() {
    let faults: [fn(&mut Shards); 3] = [
        |it| it.group(2).crash(1),
        |it| _ = it.cut.insert((2, 1)),
        |it| _ = it.show(1, "QUORATE SHARD REMOVE 2"),
    ];
    for fault in faults {
        let mut shards = Shards::resting(2, 1);
        let (plain, key) = (tracking(&mut shards, ""), key_of(&mut shards, 2));
        plain.ask(&mut shards, &format!("GET {key}"));
        fault(&mut shards);
        assert_eq!(
            plain.reply(&mut shards).replace('>', ""),
            "[invalidate nil]"
        );
    }
}

#[test]
fn noloop_silences_only_the_clients_own_writes() {
    let mut shards = Shards::resting(2, 3);
    for (group, mode) in [(1, ""), (2, ""), (1, " BCAST"), (2, " BCAST")] {
        let key = key_of(&mut shards, group);
        let options = format!("{mode} NOLOOP");
        let [writer, other] = [(); 2].map(|()| tracking(&mut shards, &options));
        let invalidation = format!("[invalidate [{key}]]");
        for write in [
            format!("SET {key} 1"),
            format!("MULTI;SET {key} 2;INCR {key};EXEC"),
        ] {
            for plain in [writer, other] {
                plain.ask(&mut shards, &format!("GET {key}"));
            }
            assert!(!writer.ask(&mut shards, &write).contains("invalidate"));
            assert_eq!(pushes(&mut shards, writer), "", "{options}: {write}");
            assert_eq!(pushes(&mut shards, other), invalidation);
        }
        writer.ask(&mut shards, &format!("GET {key}"));
        shards.show(group, &format!("DEL {key}"));
        assert_eq!(pushes(&mut shards, writer), invalidation);
    }
}

#[test]
fn tracking_that_starts_anew_empties_no_cache() {
    let mut shards = Shards::resting(2, 1);
    let (plain, key) = (tracking(&mut shards, ""), key_of(&mut shards, 2));
    plain.ask(&mut shards, &format!("GET {key}"));
    let again = format!("CLIENT TRACKING off;CLIENT TRACKING on NOLOOP;GET {key}");
    plain.send(&mut shards, &again);
    assert_eq!(pushes(&mut shards, plain), "OK;OK;nil");
    shards.show(2, &format!("INCR {key}"));
    assert_eq!(pushes(&mut shards, plain), format!("[invalidate [{key}]]"));
    // New options alone end the tracking of the keys that it has read.
    plain.send(&mut shards, &format!("CLIENT TRACKING on;GET {key}"));
    assert!(pushes(&mut shards, plain).contains("[invalidate nil]"));
}

#[test]
fn each_prefix_has_its_own_message() {
    let mut shards = Shards::resting(2, 1);
    let plain = tracking(&mut shards, " BCAST PREFIX a PREFIX b");
    let tag = format!("{{{}}}", key_of(&mut shards, 2));
    shards.show(2, &format!("MSET a1{tag} 1 b{tag} 1 a2{tag} 1 c{tag} 1"));
    let expected = format!("[invalidate [a1{tag} a2{tag}]];[invalidate [b{tag}]]");
    assert_eq!(pushes(&mut shards, plain), expected);
}
