//! The exact commands that a replica gets. The log time begins at 1,000,000.

use kv::following::advance_args;
use kv::{ChangesLost, WaitNote};
use kv_testing::generator::{Command, Unit, words};

use super::nodes::{Mirror, Source, args_of, picture_of, read, show};

/// Returns a source whose replica has selected database 0.
fn source() -> Source {
    let mut source = Source::new(true);
    assert_eq!(run(&mut source, "PUBLISH c m"), "SELECT 0; PUBLISH c m");
    source
}

/// Applies a command, or a transaction with `; ` between its commands. Returns the changes.
fn run(source: &mut Source, line: &str) -> String {
    apply(source, line);
    taken(source)
}

fn apply(source: &mut Source, line: &str) {
    source.apply(&Unit {
        database: "0",
        commands: line.split("; ").map(words).collect(),
    });
}

fn taken(source: &mut Source) -> String {
    let changes = source.take_changes();
    Vec::from_iter(changes.iter().map(|it| show(&args_of(it)))).join("; ")
}

fn expect(source: &mut Source, script: &[(&str, &str)]) {
    for (line, changes) in script {
        assert_eq!(run(source, line), *changes, "the changes of {line}");
    }
}

#[test]
fn times_become_absolute_and_conditions_disappear() {
    let script = [
        ("SET k 1 NX EX 5", "SET k 1 PXAT 1005000"),
        ("SET k 2 NX", ""),
        ("SET k 2 IFEQ 1 KEEPTTL", "SET k 2 PXAT 1005000"),
        ("INCR k", "INCR k"),
        ("INCRBYFLOAT k 0.5", "SET k 3.5 PXAT 1005000"),
        ("EXPIRE k 9 GT", "PEXPIREAT k 1009000"),
        ("GETEX k PERSIST", "PERSIST k"),
        ("EXPIRE k 0", "DEL k"),
        ("DEL k", ""),
        ("INCREX k BYINT 9 UBOUND 5 SATURATE", "SET k 5"),
        ("MSETEX 2 a 1 b 2", "MULTI; SET a 1; SET b 2; EXEC"),
        ("LPUSH a wrong-type", ""),
        ("SADD s one", "SADD s one"),
        ("SPOP s", "SREM s one"),
        ("GEOADD g 0 0 m", "ZADD g 3377699720527872 m"),
        ("ZREMRANGEBYLEX g - +", "ZREMRANGEBYRANK g 0 0"),
        ("SCRIPT LOAD return", ""),
    ];
    expect(&mut source(), &script);
}

#[test]
fn streams_get_explicit_ids_trims_and_deliveries() {
    let script = [
        ("XADD s * f v", "XADD s 1000000-0 f v"),
        (
            "XADD s MINID 1000000-1 * f v",
            "XADD s MAXLEN 1 1000000-1 f v",
        ),
        ("XGROUP CREATE s g 0", "XGROUP CREATE s g 0"),
        (
            "XREADGROUP GROUP g c BLOCK 0 STREAMS s >",
            "MULTI; XGROUP CREATECONSUMER s g c; \
             XCLAIM s g c 0 1000000-1 TIME 1000000 RETRYCOUNT 1 FORCE JUSTID; \
             XGROUP SETID s g 1000000-1 ENTRIESREAD 2; EXEC",
        ),
        ("XREADGROUP GROUP g c STREAMS s >", ""),
        (
            "XCLAIM s g c 0 1000000-1 IDLE 7",
            "XCLAIM s g c 0 1000000-1 TIME 999993 RETRYCOUNT 2 FORCE JUSTID",
        ),
        ("XTRIM s MAXLEN ~ 0", "XTRIM s MAXLEN 0"),
        ("XREADGROUP GROUP g c STREAMS s 0", ""),
        ("XAUTOCLAIM s g c 0 -", "XACK s g 1000000-1"),
    ];
    expect(&mut source(), &script);
}

#[test]
fn expiry_arrives_as_removals_and_the_times_of_fields_are_optional() {
    let source = &mut source();
    let without_times = [
        ("HSETEX h PX 5 FIELDS 2 a 1 b 2", "HSET h a 1 b 2"),
        ("HPEXPIRE h 9 FIELDS 1 b", ""),
        ("PSETEX k 5 v", "SET k v PXAT 1000005"),
    ];
    expect(source, &without_times);
    source.advance(5);
    assert_eq!(taken(source), "HDEL h a; DEL k");
    source.store.state_mut().changes.set_field_times(true);
    let with_times = [
        (
            "HINCRBY h b 1",
            "MULTI; HSET h b 3; HPEXPIREAT h 1000009 FIELDS 1 b; EXEC",
        ),
        ("HPERSIST h FIELDS 1 b", "HPERSIST h FIELDS 1 b"),
    ];
    expect(source, &with_times);
}

#[test]
fn a_key_that_has_expired_is_deleted_before_a_command_reads_it() {
    let script = [
        ("SET old 1 PXAT 1", "SET old 1 PXAT 1"),
        ("SET new 1", "SET new 1"),
        ("BITOP OR new old", "MULTI; DEL old; BITOP OR new old; EXEC"),
        ("INCR old", "MULTI; DEL old; INCR old; EXEC"),
    ];
    expect(&mut source(), &script);
}

#[test]
fn a_served_wait_is_a_pop_and_its_return_is_a_push() {
    let source = &mut source();
    for (wait, push, served, returned) in [
        (
            "BLMPOP 0 1 l RIGHT COUNT 5",
            "RPUSH l a b",
            "RPOP l 2",
            "RPUSH l a b",
        ),
        (
            "BZPOPMAX z 0",
            "ZADD z 0.5 a",
            "ZPOPMAX z 1",
            "ZADD z 0.5 a",
        ),
        (
            "BRPOPLPUSH from to 0",
            "RPUSH from a",
            "LMOVE from to RIGHT LEFT",
            "MULTI; LREM to 1 a; RPUSH from a; EXEC",
        ),
    ] {
        expect(source, &[(wait, ""), (push, &format!("{push}; {served}"))]);
        source.note(WaitNote::Forget(source.parcels()[0]));
        assert_eq!(taken(source), returned);
    }
}

#[test]
fn a_script_is_a_transaction_and_one_that_is_stopped_sends_nothing() {
    let calls = "redis.call('incr','a')redis.call('select',1)redis.call('incr','b')";
    let script = [(
        &*format!("EVAL {calls} 0"),
        "MULTI; incr a; SELECT 1; incr b; EXEC",
    )];
    expect(&mut source(), &script);
    let endless = format!("INCR c; EVAL {calls}while(1)do--[[]]end 0; INCR d");
    // Below the budget's level, the rest of the transaction takes effect.
    for (level, changes) in [(5, ""), (4, "MULTI; INCR c; INCR d; EXEC")] {
        let source = &mut source();
        source.store.set_feature_level(level);
        apply(source, "QUORATE SET script-steps-max 1000");
        if level == 5 {
            apply(source, "QUORATE SET command-steps-max 1000");
        }
        expect(source, &[(&endless, changes), ("INCR e", "INCR e")]);
    }
}

#[test]
fn a_new_replica_gets_a_select_first() {
    let source = &mut source();
    source.store.state_mut().changes.restart();
    let transaction = ("INCR a; INCR b", "SELECT 0; MULTI; INCR a; INCR b; EXEC");
    expect(source, &[transaction, ("INCR a", "INCR a")]);
    source.store.state_mut().changes.set_recording(false);
    expect(source, &[("INCR a", "")]);
    source.store.state_mut().changes.set_recording(true);
    expect(source, &[transaction]);
}

#[test]
fn changes_beyond_the_limit_are_reported_as_lost() {
    let source = &mut source();
    source.store.state_mut().changes.set_bytes_max(1_000);
    apply(
        source,
        "QUORATE SET command-steps-max 1000 script-steps-max 1000",
    );
    let undone = "EVAL while(1)do--[[]]redis.call('set','k',('v'):rep(600))end 0";
    expect(source, &[(undone, ""), ("INCR a", "INCR a")]);
    apply(source, "INCR a");
    apply(source, &format!("SET k {}", "v".repeat(1_000)));
    apply(source, "INCR a");
    assert_eq!(source.store.take_changes(), Err(ChangesLost));
    expect(source, &[("INCR a", "SELECT 0; INCR a")]);
}

#[test]
fn a_later_piece_of_an_upload_sends_only_its_elements() {
    for (first, second, name) in [
        ("RPUSH piece a b", "RPUSH piece c", "RPUSH"),
        ("SADD piece a b", "SADD piece b c", "SADD"),
        ("ZADD piece 1 a 2 b", "ZADD piece 0.1 b 3 c", "ZADD"),
        (
            "HSET piece a 1 b 2",
            "HSETEX piece EX 9 FIELDS 1 c 3",
            "HSET",
        ),
        (
            "XADD piece 1 f v; XADD piece 2 f v",
            "XADD piece 3 f v; XSETID piece 9 ENTRIESADDED 7",
            "XADD",
        ),
    ] {
        let (mut source, mut mirror) = (source(), Mirror::new(true));
        source.store.state_mut().changes.set_field_times(true);
        for (count, line, name) in [(0, first, "RESTORE"), (2, second, name)] {
            apply(&mut source, line);
            let payload = read(&mut source.store, 0, &[b"DUMP", b"piece"]);
            run(&mut source, "DEL piece");
            let mut upload = words(&format!("QUORATE UPLOAD whole {count}"));
            upload.push(payload.as_bytes().expect("a payload").to_vec());
            source.apply(&Unit {
                database: "0",
                commands: vec![upload],
            });
            let changes = source.take_changes();
            let first = changes.iter().find(|command| command[0] != b"MULTI");
            assert_eq!(first.expect("a change")[0], name.as_bytes());
            mirror.replay(&changes);
        }
        let stores = [&mut source.store, &mut mirror.replica.store];
        let [source, replica] = stores.map(|store| picture_of(store, true));
        assert_eq!(source, replica);
    }
}

#[test]
fn the_writes_of_a_followed_server_pass_through() {
    let source = &mut source();
    run(source, "RPUSH piece a b");
    let payload = read(&mut source.store, 0, &[b"DUMP", b"piece"]);
    let mut extend = words(" EXTEND list");
    extend.push(payload.as_bytes().expect("a payload").to_vec());
    expect(source, &[("REPLICAOF 127.0.0.1 1", "")]);
    let step = |source: &mut Source, writes: Vec<Command>| {
        let progress = &source.store.sources()[0].progress;
        let mut commands = vec![advance_args(0, progress.token, progress).to_vec()];
        commands.extend(writes);
        let database = "0";
        source.apply(&Unit { database, commands });
        taken(source)
    };
    assert!(step(source, vec![extend.clone()]).starts_with("RESTORE list 0 "));
    let extended = step(source, vec![extend]);
    assert_eq!(extended, "MULTI; RPUSH list a b; PERSIST list; EXEC");
    // Only the followed server decides that a key has expired.
    let late = step(source, vec![words("SET k 1 PXAT 1"), words("INCR k")]);
    assert_eq!(late, "MULTI; SET k 1 PXAT 1; INCR k; EXEC");
    let failed = step(source, vec![words("INCR k"), words("INCR list")]);
    assert_eq!(failed, "");
}
