//! The additions of Redis 8.8 and Valkey 9.1 work from feature level 5. Below it, scripts see what
//! they saw in release 0.2.0. The differential tests compare the replies with those servers.

use kv::KeyEvent;

use crate::support::Replica;

fn at_level(level: u32) -> Replica {
    let mut replica = Replica::new();
    replica.store.set_feature_level(level);
    for line in [
        "SET s hello",
        "SET t hi",
        "ZADD z 7 a",
        "HSET h f v",
        "RPUSH l a",
        "GEOADD g 1 1 a 9 9 b",
    ] {
        replica.run(line);
    }
    replica
}

fn eval(replica: &mut Replica, source: &str) -> String {
    replica.run_args(&[b"EVAL", source.as_bytes(), b"0"])
}

/// Returns the reply to a command as a script sees it.
fn call(replica: &mut Replica, line: &str) -> String {
    replica.run(&format!("EVAL return(redis.pcall(unpack(ARGV))) 0 {line}"))
}

#[test]
fn a_script_gets_the_old_error_at_level_4_and_the_new_reply_at_level_5() {
    const SYNTAX: &str = "-ERR syntax error|";
    const UNKNOWN: &str = "-ERR Unknown Redis command called from script|";
    const REFUSED: &str = "-ERR This Redis command is not allowed from script|";
    for (line, old, new) in [
        ("DIGEST s", UNKNOWN, "$16|9555e8555c62dcfd|"),
        ("DELEX s IFDEQ 9555E8555C62DCFD", UNKNOWN, ":1|"),
        ("DELEX s IFNE hello", UNKNOWN, ":0|"),
        ("SET s v IFDEQ 9555e8555c62dcfd", SYNTAX, "+OK|"),
        ("SET s v IFDNE 9555e8555c62dcfd", SYNTAX, "$-1|"),
        ("BITOP ONE d s t", SYNTAX, ":5|"),
        (
            "ZUNION 2 z z AGGREGATE COUNT WITHSCORES",
            SYNTAX,
            "*2|$1|a|$1|2|",
        ),
        ("ZINTERSTORE d 1 z AGGREGATE COUNT", SYNTAX, ":1|"),
        ("ZSCAN z 0 NOSCORES", SYNTAX, "*2|$1|0|*1|$1|a|"),
        (
            "HSETEX h NX FIELDS 1 f w",
            "-ERR unknown argument: NX|",
            ":0|",
        ),
        ("GEOSEARCH g BYPOLYGON 3 0 0 4 0 0 4", SYNTAX, "*1|$1|a|"),
        ("GEOSEARCHSTORE d g BYPOLYGON 3 0 0 4 0 0 4", SYNTAX, ":1|"),
        ("MEMORY USAGE s", REFUSED, ":86|"),
        ("OBJECT REFCOUNT s", REFUSED, ":1|"),
        ("OBJECT IDLETIME s", REFUSED, REFUSED),
        ("BLPOP l 0", REFUSED, "*2|$1|l|$1|a|"),
        ("BZPOPMIN absent 0", REFUSED, "$-1|"),
        ("WAIT 1 0", REFUSED, ":0|"),
        (
            "XREAD BLOCK 0 STREAMS x 0",
            "-ERR XREAD command is not allowed with BLOCK option from scripts|",
            "$-1|",
        ),
    ] {
        assert_eq!(call(&mut at_level(4), line), old, "{line}");
        assert_eq!(call(&mut at_level(5), line), new, "{line}");
    }
}

#[test]
fn new_writes_have_no_effect_at_level_4() {
    let mut replica = at_level(4);
    let before = replica.run("DEBUG DIGEST");
    for line in [
        "DELEX s",
        "SET s v IFDNE 0000000000000000",
        "BITOP DIFF d s t",
        "ZUNIONSTORE d 1 z AGGREGATE COUNT",
        "HSETEX h XX FIELDS 1 f w",
        "GEOSEARCHSTORE d g BYPOLYGON 3 0 0 4 0 0 4",
        "QUORATE SET notify-keyspace-events Eo",
    ] {
        let reply = replica.run(line);
        assert!(reply.contains("feature level 5"), "{line}: {reply}");
    }
    assert_eq!(replica.run("DEBUG DIGEST"), before);
    // These only resemble the new options.
    replica.expect(&[
        ("ZUNIONSTORE d 2 aggregate count", ":0|"),
        ("HSETEX h FIELDS 1 NX XX", ":1|"),
        (
            "GEOSEARCHSTORE d none FROMMEMBER bypolygon BYRADIUS 1 m",
            ":0|",
        ),
    ]);
}

#[test]
fn the_digest_of_a_long_string_pauses_and_has_a_budget() {
    let mut replica = at_level(5);
    replica.run("SETRANGE s 2000000 end");
    let reply = replica.run("DIGEST s");
    let digest = reply.split('|').nth(1).expect("a digest");
    replica.steps_per_turn = 1_000;
    assert_eq!(replica.run("DIGEST s"), reply);
    assert_eq!(replica.run(&format!("SET s v IFDNE {digest}")), "$-1|");
    assert_eq!(replica.run(&format!("DELEX s IFDNE {digest}")), ":0|");
    assert!(replica.pause_count > 9, "{}", replica.pause_count);
    replica.run("QUORATE SET command-steps-max 20000");
    let stopped = replica.run(&format!("SET s v IFDEQ {digest}"));
    assert!(stopped.contains("command-steps-max"), "{stopped}");
    replica.run("QUORATE SET command-steps-max 300000000");
    replica.expect(&[
        (&format!("SET s v IFDEQ {digest}"), "+OK|"),
        ("GET s", "$1|v|"),
    ]);
}

#[test]
fn fields_get_an_expiry_in_a_full_store_from_level_5() {
    for (level, reply) in [(4, "-OOM"), (5, "*1|:1|")] {
        let mut replica = at_level(level);
        replica.run("QUORATE SET maxmemory 1");
        for name in ["HEXPIRE", "HPEXPIRE", "HEXPIREAT", "HPEXPIREAT"] {
            let line = format!("{name} h 4000000000 FIELDS 1 f");
            assert!(replica.run(&line).starts_with(reply), "{line} at {level}");
            assert!(
                call(&mut replica, &line).starts_with(reply),
                "{line} at {level}"
            );
        }
        assert!(replica.run("HSETEX h FIELDS 1 g v").starts_with("-OOM"));
    }
}

#[test]
fn lua_has_the_newer_names_from_level_5() {
    let library = "#!lua name=new\nserver.register_function('name', function() return server.SERVER_NAME end)";
    let old_library = "#!lua name=old\nredis.register_function('probe', function() \
        return type(rawget(_G, 'server')) .. tostring({}) end)";
    let load = |replica: &mut Replica, source: &str| {
        replica.run_args(&[b"FUNCTION", b"LOAD", source.as_bytes()])
    };
    let mut replica = at_level(4);
    for name in ["server", "os"] {
        let reply = eval(&mut replica, &format!("return {name}"));
        assert!(reply.contains("nonexistent global variable"), "{reply}");
    }
    assert_eq!(eval(&mut replica, "return redis.SERVER_NAME"), "$-1|");
    assert!(load(&mut replica, library).contains("nonexistent global variable 'server'"));
    load(&mut replica, old_library);
    assert!(replica.run("FCALL probe 0").contains("|nil"));

    replica.store.set_feature_level(5);
    assert_eq!(load(&mut replica, library), "$3|new|");
    let mut reloaded = replica.reloaded();
    reloaded.store.set_feature_level(5);
    let probed = replica.run("FCALL probe 0");
    assert!(probed.contains("|tabletable"), "{probed}");
    reloaded.expect(&[("FCALL probe 0", &probed), ("FCALL name 0", "$7|quorate|")]);
    for (source, reply) in [
        ("return server.call('get', 's')", "$5|hello|"),
        ("local server = 1 return server", ":1|"),
        ("return cjson.encode(cjson.decode('[[]]'))", "$4|[{}]|"),
        (
            "cjson.decode_array_with_array_mt(true) return cjson.encode(cjson.decode('[[],{}]'))",
            "$7|[[],{}]|",
        ),
    ] {
        assert_eq!(eval(&mut replica, source), reply, "{source}");
    }
    assert!(eval(&mut replica, "os.clock = 1").contains("readonly table"));
    // The clock depends on neither the node nor its pauses.
    let spin = "local n = 0 while os.clock() < 0.001 do n = n + 1 end return n";
    reloaded.steps_per_turn = 100;
    assert_eq!(eval(&mut replica, spin), eval(&mut reloaded, spin));
}

#[test]
fn a_scan_continues_across_the_change_of_its_cursors() {
    let mut replica = at_level(4);
    for number in 0..494 {
        replica.run(&format!("SET key:{number} v"));
    }
    let (mut cursor, mut keys) = replica.scan_page("0", 200);
    assert!(cursor.len() > 14, "{cursor}");
    replica.store.set_feature_level(5);
    while cursor != "0" {
        let (next, page) = replica.scan_page(&cursor, 7);
        assert!(next.len() <= 14, "{next}");
        keys.extend(page);
        cursor = next;
    }
    assert_eq!(keys.len(), 500);
    assert_eq!(keys, replica.scan_all(1_000));
}

#[test]
fn a_replaced_value_has_events_if_they_are_selected() {
    let mut replica = at_level(5);
    let mut events = |line: &str| {
        replica.effects.events.clear();
        replica.run(line);
        let names = replica.effects.events.iter().map(|it| KeyEvent::name(it.0));
        Vec::from_iter(names).join(" ")
    };
    assert_eq!(events("SET s 1"), "set");
    events("QUORATE SET notify-keyspace-events Eoc");
    assert_eq!(events("SET s 2"), "overwritten set");
    assert_eq!(events("INCR s"), "incrby");
    assert_eq!(events("SET new 1"), "set");
    assert_eq!(
        events("ZUNIONSTORE s 1 z"),
        "overwritten type_changed zunionstore"
    );
}
