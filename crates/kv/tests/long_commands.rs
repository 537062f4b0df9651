//! Native commands that pause: their results do not depend on where they pause.

use crate::support::Replica;
use kv::ReadOutcome;

const COUNT: usize = 1_200;

/// Commands on the keys of [`fill`], each long enough to pause.
const COMMANDS: &[&str] = &[
    "SCAN 0 COUNT 700 MATCH k*1",
    "SSCAN s 99999999 COUNT 700",
    "HSCAN h 0 COUNT 700 MATCH *1",
    "ZSCAN z 0 COUNT 9999",
    "BITOP NOT inverse bits",
    "BITOP XOR mixed inverse text none",
    "BITOP AND mixed mixed inverse",
    "BITCOUNT mixed 3 -5 BIT",
    "BITPOS inverse 0 9",
    "LCS text text IDX",
    "PFMERGE merged p none p p p p p p p p p p p p p p p p p p p p p p",
    "PFCOUNT p merged p p p p p p p p p p p p p p p p p p p p p p p p",
    "XREADGROUP GROUP g a COUNT 200 STREAMS x x > >",
    "XREADGROUP GROUP g b STREAMS x >",
    "XREADGROUP GROUP g a STREAMS x 7",
    "XAUTOCLAIM x g c 0 20 COUNT 150",
    "XPENDING x g - + 450",
    "XPENDING x g 5 390 450 a",
    "XGROUP DELCONSUMER x g c",
    "SMEMBERS s",
    "SUNION s t none",
    "SINTER s t",
    "SDIFF s t",
    "SINTERCARD 2 s t",
    "SINTERCARD 2 s t LIMIT 300",
    "SUNIONSTORE d s t",
    "SINTERSTORE d d t",
    "SDIFFSTORE d s d",
    "HGETALL h",
    "HKEYS h",
    "HVALS h",
    "HRANDFIELD h -300 WITHVALUES",
    "SRANDMEMBER s 300",
    "ZRANDMEMBER z 9999",
    "SPOP d 400",
    "SPOP d 400",
    "LRANGE l 3 -3",
    "LPOS l 3 COUNT 0",
    "LPOS l 3 RANK -100",
    "LPOS l none",
    "LINSERT l BEFORE last x",
    "SORT s DESC",
    "SORT l ALPHA LIMIT 5 900",
    "SORT_RO z BY k* ALPHA GET # GET k*",
    "SORT l BY none DESC STORE d",
    "SORT s BY k* GET none* STORE d",
    "SORT l",
    "LREM l 100 1",
    "LREM l -100 2",
    "LREM l 0 3",
    "LPOP l 300",
    "LMPOP 2 none l RIGHT COUNT 300",
    "LREM same 0 x",
    "ZRANGE z 0 -1 WITHSCORES",
    "ZRANGE z 5 1 BYSCORE REV LIMIT 7 500",
    "ZUNION 2 z t WEIGHTS -1 2 WITHSCORES",
    "ZINTER 2 z t AGGREGATE MAX",
    "ZDIFF 2 z t",
    "ZINTERCARD 2 z t LIMIT 300",
    "ZUNIONSTORE d 3 z t z",
    "ZINTERSTORE d 2 d s",
    "ZDIFFSTORE d 2 d t",
    "ZRANGESTORE d z 1 -2",
    "GEOSEARCH g FROMLONLAT 1 1 BYRADIUS 900 km DESC WITHDIST",
    "GEOSEARCHSTORE e g FROMLONLAT 1 1 BYRADIUS 900 km COUNT 500 ANY STOREDIST",
    "ZREMRANGEBYSCORE z 2 3",
    "ZREMRANGEBYRANK z 10 -500",
    "ZPOPMAX z 200",
    "ZMPOP 1 z MIN COUNT 9999",
    "XRANGE x - +",
    "XREVRANGE x + - COUNT 400",
    "XREAD STREAMS x x 0 100",
    "KEYS k*1",
];

fn line(head: &str, word: impl Fn(usize) -> String) -> String {
    let words: Vec<String> = (0..COUNT).map(word).collect();
    format!("{head} {}", words.join(" "))
}

fn fill() -> Vec<String> {
    vec![
        line("GEOADD g", |n| format!("1.{n} 1 {n}")),
        line("PFADD p", |n| (n % 90).to_string()),
        line("PFADD p", |n| (n / 9).to_string()),
        line("MSETNX", |n| format!("k{n} 0")),
        line("MSET", |n| format!("k{n} {}", n % 11)),
        line("SADD s", |n| n.to_string()),
        line("SADD t", |n| (2 * n).to_string()),
        line("HSET h", |n| format!("{n} v{n}")),
        line("RPUSH l", |n| (n % 7).to_string()) + " last",
        line("LPUSH same", |_| "x".to_owned()),
        line("ZADD z", |n| format!("{} {n}", n % 7)),
    ]
}

fn empty() -> Vec<String> {
    vec![
        line("XCLAIM x g d 0", |n| (2 * n).to_string()),
        line("XACK x g", |n| (3 * n).to_string()),
        line("HSETEX f FNX EX 99 FIELDS 1200", |n| format!("{} v", n / 4)),
        line("HPERSIST f FIELDS 1200", |n| (2 * n).to_string()),
        line("HEXPIRE f 50 NX FIELDS 1200", |n| (3 * n).to_string()),
        line("HTTL f FIELDS 1200", |n| n.to_string()),
        line("HGETEX f PXAT 1 FIELDS 1200", |n| (5 * n).to_string()),
        line("HGETDEL f FIELDS 1200", |n| n.to_string()),
        line("SMISMEMBER t", |n| n.to_string()),
        line("MSETNX", |n| format!("new{n} 0")) + " k1 0",
        line("ZADD d", |n| format!("9 {n}")) + " nan x",
        line("ZADD d CH", |n| format!("1 {n}")),
        line("SADD t first", |n| (2 * n).to_string()),
        line("MGET", |n| format!("k{}", 2 * n)),
        line("EXISTS", |n| format!("k{}", 2 * n)),
        line("SREM s", |n| n.to_string()) + &" none".repeat(500),
        line("HDEL h", |n| n.to_string()),
        line("ZREM d", |n| (2 * n).to_string()),
        line("DEL", |n| format!("k{}", 2 * n)),
    ]
}

fn replica(steps_per_turn: u64) -> Replica {
    Replica {
        steps_per_turn,
        ..Replica::new()
    }
}

#[test]
fn replies_events_and_state_do_not_depend_on_pauses() {
    let mut replicas = [u64::MAX, 1, 5_000].map(replica);
    for replica in &mut replicas {
        replica.run("SETBIT bits 600000 1");
        replica.run("SETRANGE text 90 some-text");
        replica.run("XGROUP CREATE x g 0 MKSTREAM");
        for n in 1..500 {
            replica.run(&format!("XADD x {n} f v"));
        }
    }
    let commands = COMMANDS.iter().map(|&command| command.to_owned());
    let mut unpaused = Vec::new();
    for command in fill().into_iter().chain(commands).chain(empty()) {
        let name = &command[..command.len().min(50)];
        let results = replicas.each_mut().map(|replica| {
            replica.pause_count = 0;
            let reply = replica.run(&command);
            match replica.steps_per_turn {
                1 if replica.pause_count == 0 => unpaused.push(name.to_owned()),
                u64::MAX => assert_eq!(replica.pause_count, 0, "{name}"),
                _ => {}
            }
            let effects = std::mem::take(&mut replica.effects);
            (
                reply,
                effects.events,
                effects.created,
                replica.store.rolling_hash(),
                replica.store.stats(),
            )
        });
        assert!(results.iter().all(|result| *result == results[0]), "{name}");
    }
    assert_eq!(unpaused, [""; 0]);
    let hashes = replicas.map(|replica| replica.store.state_hash());
    assert_eq!(hashes, [hashes[0]; 3]);
}

#[test]
fn a_sort_of_many_runs_is_ordered_and_stable() {
    let mut replica = replica(100);
    let mut elements = Vec::new();
    for round in 0..5 {
        replica.run(&line("RPUSH l", |n| ((n * 7 + round) % COUNT).to_string()));
        elements.extend((0..COUNT).map(|n| (n * 7 + round) % COUNT));
    }
    replica.run(&line("MSET", |n| format!("k{n} {}", n % 10)));
    elements.sort_by_key(|n| n % 10);
    let reply = replica.run("SORT l BY k* ALPHA");
    let sorted: Vec<usize> = reply
        .split('|')
        .filter_map(|word| word.parse().ok())
        .collect();
    assert_eq!(sorted, elements);
}

#[test]
fn a_paused_read_keeps_its_time_and_leaves_nothing_behind() {
    let mut replica = replica(100);
    replica.run(&line("RPUSH l", |n| n.to_string()));
    replica.run("PEXPIRE l 10");
    let whole = replica.run("LRANGE l 0 -1");
    let (head, outcome) = replica.execute_for_a_turn(&[b"LRANGE", b"l", b"0", b"-1"]);
    assert_eq!(outcome, ReadOutcome::Paused);
    replica.wall_ms = replica.time_ms + 20;
    assert_eq!(head + &replica.run("LRANGE l 0 -1"), whole);
    assert_eq!(replica.outcome("LRANGE l 0 -1"), ReadOutcome::DueByClock);
    assert!(!replica.store.is_paused());
}

#[test]
fn a_script_gets_the_whole_reply_of_a_long_command() {
    let mut replica = replica(100);
    replica.run(&line("SADD s", |n| n.to_string()));
    replica.expect(&[
        ("EVAL return(redis.call('sunionstore','d','s')) 0", ":1200|"),
        ("EVAL return#redis.call('smembers','d') 0", ":1200|"),
        ("EVAL_RO return#redis.call('smembers','d') 0", ":1200|"),
    ]);
}

fn eval(replica: &mut Replica, command: &str, source: &str) -> String {
    replica.run_args(&[command.as_bytes(), source.as_bytes(), b"0"])
}

#[test]
fn a_script_pauses_within_a_command_and_takes_the_same_steps() {
    let calls = [
        "redis.call('sunionstore', 'd', 's')",
        "redis.pcall('srandmember', 's', 200), redis.call('srandmember', 's')",
        "pcall(redis.call, 'sort', 'l')",
        "coroutine.wrap(function() return redis.call('spop', 'd', 200) end)()",
        "string.gsub('s', '.', function(key) return #redis.call('smembers', key) end)",
    ];
    let results = [u64::MAX, 1, 31].map(|steps| {
        let mut replica = replica(steps);
        replica.run("QUORATE SET script-steps-max 50000");
        replica.run(&line("SADD s", |n| (n % 300).to_string()));
        // SORT fails at the last element, after it has paused.
        replica.run(&(line("RPUSH l", |n| n.to_string()) + " text"));
        calls.map(|call| {
            replica.pause_count = 0;
            let reply = eval(&mut replica, "EVAL", &format!("return {{{call}}}"));
            assert_eq!(replica.pause_count > 0, steps != u64::MAX, "{call}");
            let stopped = eval(
                &mut replica,
                "EVAL",
                &format!("while true do local _ = {call} end"),
            );
            assert!(stopped.contains("took more than 50000 steps"), "{stopped}");
            let events = std::mem::take(&mut replica.effects.events);
            (reply, events, replica.store.state_hash())
        })
    });
    assert_eq!(results[1], results[0]);
    assert_eq!(results[2], results[0]);
}

#[test]
fn a_script_is_killed_within_a_read_but_not_within_a_write() {
    let mut replica = replica(100);
    replica.run(&line("SADD s", |n| n.to_string()));
    for (command, source, kill, reply) in [
        (
            "EVAL_RO",
            "return redis.call('sunion', 's')",
            kv::Kill::Killed,
            "-ERR Script killed",
        ),
        (
            "EVAL",
            "return redis.call('spop', 's', 500)",
            kv::Kill::HasWritten,
            "*500|",
        ),
    ] {
        let args = [command.as_bytes(), source.as_bytes(), b"0"];
        replica.store.begin_turn(100);
        assert_eq!(replica.execute_for_a_turn(&args).1, ReadOutcome::Paused);
        assert_eq!(replica.store.state().paused_script.kill(false), kill);
        assert!(replica.run_in_entry(&args).starts_with(reply));
        assert!(!replica.store.is_paused());
    }
}

#[test]
fn a_huge_number_of_random_picks_is_refused() {
    let mut replica = Replica::new();
    replica.expect(&[
        ("SADD s a", ":1|"),
        ("HSET h a 1", ":1|"),
        ("ZADD z 1 a", ":1|"),
    ]);
    for command in ["SRANDMEMBER s", "HRANDFIELD h", "ZRANDMEMBER z"] {
        let reply = replica.run(&format!("{command} -9223372036854775807"));
        assert!(reply.starts_with("-ERR value is out of range"), "{reply}");
    }
}
