//! Any shard borrows, and the cost of an operation follows its change.

use super::Shards;
use super::loans::{await_returns, eval, keys, store};
use super::plain::{Plain, lines};
use crate::common::TICK_MS;

pub(super) const ALL: [usize; 3] = [1, 2, 3];

/// Returns three shards whose shipments fit into the segments of the tests' logs, and that move no slots.
pub(super) fn three_shards() -> Shards {
    let mut shards = Shards::new(1, |config| config.shard_limits.piece_bytes = 32 << 10);
    shards.add();
    shards.add();
    shards.rest();
    shards
}

/// Pushes elements of a kilobyte.
pub(super) fn fill(shards: &mut Shards, plain: Plain, key: &str, kilobytes: usize) {
    let elements = lines(50, |at| format!("{at:01000}")).replace(';', " ");
    for _ in 0..kilobytes / 50 {
        plain.ask(shards, &format!("RPUSH {key} {elements}"));
    }
}

/// Returns the kilobytes that the loans of some requests carry until they have ended.
fn lent_kilobytes(shards: &mut Shards, act: impl FnOnce(&mut Shards)) -> u64 {
    let pieces = |shards: &mut Shards| {
        let mut count = 0;
        for (group, peer) in ALL.into_iter().flat_map(|it| ALL.map(|peer| (it, peer))) {
            let pair =
                shards::loans::Stored::pair(store(shards, group), shards::ShardId(peer as u32));
            count += pair.map_or(0, |it| it.last_number);
        }
        count
    };
    let before = pieces(shards);
    act(shards);
    await_returns(shards, &ALL);
    (pieces(shards) - before) * (shards::loans::PIECE_BYTES_MAX as u64 >> 10)
}

#[test]
fn operations_spread_over_the_shards_and_need_only_their_own() {
    let mut shards = three_shards();
    let plain = Plain::new(&mut shards, 2);
    for at in 0..60 {
        plain.send(&mut shards, &format!("MSET a{at} 1 b{at} 1"));
        assert_eq!(plain.reply(&mut shards), "OK");
    }
    for group in ALL {
        let mut loans = store(&mut shards, group).loans();
        assert!(loans.any(|it| it.borrower.0 as usize == group), "{group}");
    }
    await_returns(&mut shards, &ALL);
    let [_, b, c] = keys(&mut shards, "k");
    shards.group(1).crash(1);
    shards.run_ms(5_000);
    let text = format!("MSET {b} 1 {c} 2;RENAME {b} {c};MGET {b} {c}");
    assert_eq!(plain.ask(&mut shards, &text), "OK;OK;[nil 1]");
}

#[test]
fn an_operation_goes_to_its_large_key() {
    let mut shards = three_shards();
    let ([names, other, queue], plain) = (keys(&mut shards, "k"), Plain::new(&mut shards, 1));
    fill(&mut shards, plain, &queue, 500);
    for round in 1..=3 {
        let kilobytes = lent_kilobytes(&mut shards, |shards| {
            let text = format!("MULTI;SADD {names} {round};RPUSH {queue} a b;EXEC");
            assert!(
                plain
                    .ask(shards, &text)
                    .ends_with(&format!("[1 {}]", 501 + round))
            );
            let popped = plain.ask(shards, &format!("BRPOP {other} {queue} 0"));
            assert_eq!(popped, format!("[{queue} b]"));
        });
        assert!(kilobytes < 50, "{kilobytes}");
    }
}

#[test]
fn of_three_large_keys_the_largest_stays_and_the_others_move_once() {
    for largest in 0..3 {
        let mut shards = three_shards();
        let (queues, plain) = (keys::<3>(&mut shards, "k"), Plain::new(&mut shards, 1));
        for (at, queue) in queues.iter().enumerate() {
            fill(
                &mut shards,
                plain,
                queue,
                300 - 50 * ((at + 3 - largest) % 3),
            );
        }
        let [a, b, c] = &queues;
        let begun =
            |shards: &mut Shards| ALL.map(|it| store(shards, it).loan_figures().begun_count);
        for keys in [[a, b, c], [b, a, a], [c, b, b], [c, a, a]] {
            let client = Plain::new(&mut shards, 2);
            let reply = client.ask(
                &mut shards,
                &format!("BLPOP {} {} {} 0", keys[0], keys[1], keys[2]),
            );
            assert!(reply.starts_with(&format!("[{} ", keys[0])), "{reply}");
            shards.run_ms(1_100);
        }
        let expected = std::array::from_fn(|at| if at == largest { 2 } else { 1 });
        assert_eq!(begun(&mut shards), expected);
    }
}

#[test]
fn a_large_key_that_had_to_go_to_the_first_shard_stays_there() {
    let mut shards = three_shards();
    let ([_, b, c], plain) = (keys(&mut shards, "k"), Plain::new(&mut shards, 1));
    fill(&mut shards, plain, &b, 200);
    fill(&mut shards, plain, &c, 250);
    for _ in 0..4 {
        let text = format!("MULTI;LPOP {b};SELECT 1;INCR n;SELECT 0;EXEC;BLPOP {b} {c} 0");
        assert!(
            plain
                .ask(&mut shards, &text)
                .contains(&format!("OK];[{b} "))
        );
    }
    let begun = ALL.map(|it| store(&mut shards, it).loan_figures().begun_count);
    assert_eq!(begun, [2, 1, 1]);
}

#[test]
fn a_deletion_or_an_overwrite_ships_no_old_value() {
    let mut shards = three_shards();
    let ([a, b, c], plain) = (keys(&mut shards, "k"), Plain::new(&mut shards, 1));
    for (text, reply, types) in [
        ("DEL A B C", "2", "none;none"),
        ("UNLINK B C B", "2", "none;none"),
        ("MSET B 1 C 2", "OK", "string;string"),
        ("MSETNX A 1 B 1 C 2", "0", "list;list"),
        (
            "MULTI;SET B 1 NX;SET C 2 XX KEEPTTL;EXEC",
            "[nil OK]",
            "list;string",
        ),
        (
            "MULTI;DEL B C;SADD B m;TYPE C;EXEC",
            "[2 1 none]",
            "set;none",
        ),
        (
            "WATCH B;WATCH C;MULTI;SETEX B 100 1;DEL C;EXEC",
            "[OK 1]",
            "string;none",
        ),
        ("SADD A m;SUNIONSTORE B A;RENAME A C", "OK", "set;set"),
    ] {
        plain.ask(&mut shards, &format!("DEL {a};DEL {b};DEL {c}"));
        for key in [&b, &c] {
            fill(&mut shards, plain, key, 200);
        }
        let words = text.split(';').map(|line| {
            let word = |word| match word {
                "A" => &a,
                "B" => &b,
                "C" => &c,
                word => word,
            };
            Vec::from_iter(line.split(' ').map(word)).join(" ")
        });
        let text = Vec::from_iter(words).join(";");
        let kilobytes = lent_kilobytes(&mut shards, |shards| {
            let replies = plain.ask(shards, &text);
            assert_eq!(replies.rsplit(';').next(), Some(reply), "{text}");
        });
        assert!(kilobytes < 50, "{text}: {kilobytes}");
        assert_eq!(plain.ask(&mut shards, &format!("TYPE {b};TYPE {c}")), types);
        assert!(
            !types.starts_with("list") || plain.ask(&mut shards, &format!("LLEN {b}")) == "200"
        );
    }
}

#[test]
fn a_key_that_has_outlived_its_deletion_is_whole_for_every_other_command() {
    for kilobytes in [50, 200] {
        let mut shards = three_shards();
        let ([a, b, _], plain) = (keys(&mut shards, "k"), Plain::new(&mut shards, 3));
        fill(&mut shards, plain, &b, kilobytes);
        plain.ask(&mut shards, &format!("PEXPIREAT {b} 99999999999999"));
        for (line, reply) in [
            ("LLEN #", kilobytes.to_string()),
            ("PEXPIRETIME #", "99999999999999".to_owned()),
            ("DELIFEQ # list", "-WRONGTYPE".to_owned()),
            ("SET # 1 GET", "-WRONGTYPE".to_owned()),
            (
                "EVAL return(redis.call('type',ARGV[1])) 0 #",
                "list".to_owned(),
            ),
            ("MGET # none", "[nil nil]".to_owned()),
            ("RPUSH # x", (kilobytes + 1).to_string()),
        ] {
            assert_eq!(plain.ask(&mut shards, &format!("MSETNX {a} 1 {b} 1")), "0");
            assert_eq!(store(&mut shards, 1).loaned_keys().count(), 1);
            let before_us = shards.group(1).now.mono_us;
            let got = plain.ask(&mut shards, &line.replace('#', &b));
            assert!(got.starts_with(&reply), "{line}: {got}");
            assert!(shards.group(1).now.mono_us < before_us + 900_000, "{line}");
            await_returns(&mut shards, &ALL);
        }
    }
}

#[test]
fn events_and_feeds_tell_of_a_value_that_has_stayed_at_home() {
    let mut shards = three_shards();
    let ([a, b, c], plain) = (keys(&mut shards, "k"), Plain::new(&mut shards, 1));
    let text = format!(
        "CONFIG SET notify-keyspace-events Ec;QUORATE FEED CREATE feed EVENTS g VALUES 1kb;SET {c} old"
    );
    assert_eq!(plain.ask(&mut shards, &text), "OK;OK;OK");
    let listener = Plain::new(&mut shards, 1);
    listener.ask(&mut shards, "SUBSCRIBE __keyevent@0__:type_changed");
    fill(&mut shards, plain, &b, 50);
    plain.ask(&mut shards, &format!("MSET {a} 1 {b} 1"));
    assert!(listener.reply(&mut shards).ends_with(&format!(" {b}]")));
    plain.ask(&mut shards, &format!("DEL {b}"));
    await_returns(&mut shards, &ALL);
    fill(&mut shards, plain, &b, 50);
    assert_eq!(plain.ask(&mut shards, &format!("DEL {a} {b} {c}")), "3");
    shards.run_until("the entries", |it| plain.ask(it, "XLEN feed") == "4");
    let entries = plain.ask(&mut shards, "XRANGE feed - +");
    assert!(
        entries.contains("type list") && entries.contains("value old"),
        "{entries}"
    );
}

#[test]
fn a_key_that_was_only_read_returns_without_its_value_and_a_write_ships_it_once() {
    let mut shards = three_shards();
    let ([a, b, _], plain) = (keys(&mut shards, "k"), Plain::new(&mut shards, 1));
    plain.ask(&mut shards, &format!("SETRANGE {b} 60000 x"));
    let read =
        |shards: &mut Shards| assert_eq!(plain.ask(shards, &format!("LCS {a} {b} LEN")), "0");
    assert!((60..80).contains(&lent_kilobytes(&mut shards, read)));
    let kilobytes = lent_kilobytes(&mut shards, |shards| {
        for count in 1..=5 {
            read(shards);
            assert_eq!(
                plain.ask(shards, &format!("APPEND {b} y")),
                (60_001 + count).to_string()
            );
        }
    });
    assert!((120..150).contains(&kilobytes), "{kilobytes}");
    assert_eq!(shards.show(2, &format!("GETRANGE {b} -6 -1")), "xyyyyy");
}

#[test]
fn a_change_that_keeps_the_version_returns_too() {
    let mut shards = three_shards();
    let ([a, b, _], plain) = (keys(&mut shards, "k"), Plain::new(&mut shards, 1));
    let text = format!("XGROUP CREATE {a} g 0 MKSTREAM;XADD {b} 1-1 f v;XGROUP CREATE {b} g 0");
    plain.ask(&mut shards, &text);
    let read = format!("XREADGROUP GROUP g worker STREAMS {a} {b} > >");
    assert!(plain.ask(&mut shards, &read).contains("1-1"));
    await_returns(&mut shards, &ALL);
    assert_eq!(shards.show(2, &format!("XACK {b} g 1-1")), "1");
}

#[test]
fn operations_with_different_anchors_share_a_key_without_starving() {
    let mut shards = three_shards();
    let ([_, counter, queue], plain) = (keys(&mut shards, "k"), Plain::new(&mut shards, 1));
    fill(&mut shards, plain, &queue, 100);
    let requests = [
        format!("EVAL return(redis.call('incr',KEYS[1])) 2 {counter} {queue}"),
        format!(
            "EVAL redis.call('select',1)redis.call('incr','n')redis.call('select',0)return(redis.call('incr',KEYS[1])) 1 {counter}"
        ),
        format!("INCR {counter}"),
    ];
    let clients = ALL.map(|group| Plain::new(&mut shards, group));
    for _ in 0..20 {
        (0..3).for_each(|at| clients[at].send(&mut shards, &requests[at]));
        let replies = clients.map(|it| it.reply(&mut shards));
        assert!(
            replies.iter().all(|it| it.parse::<u64>().is_ok()),
            "{replies:?}"
        );
    }
    assert_eq!(plain.ask(&mut shards, &format!("GET {counter}")), "60");
}

#[test]
fn a_large_key_stays_lent_until_its_home_recalls_it() {
    let mut shards = three_shards();
    let ([_, b, c], plain) = (keys(&mut shards, "k"), Plain::new(&mut shards, 1));
    fill(&mut shards, plain, &b, 500);
    fill(&mut shards, plain, &c, 550);
    plain.ask(&mut shards, &format!("LMOVE {b} {c} LEFT LEFT"));
    shards.run_ms(3_000);
    assert_eq!(shards.show(3, "QUORATE SHARD RECALL"), "0");
    assert_eq!(shards.show(2, "QUORATE SHARD RECALL"), "1");
    shards.run_ms(1_000);
    assert_eq!(shards.show(2, "QUORATE SHARD RECALL"), "0");
    assert_eq!(store(&mut shards, 2).key_count(0), 1);
}

#[test]
fn a_script_that_counts_or_deletes_listed_keys_ships_no_value() {
    let mut shards = three_shards();
    let ([_, b, c], plain) = (keys(&mut shards, "k"), Plain::new(&mut shards, 1));
    fill(&mut shards, plain, &b, 200);
    fill(&mut shards, plain, &c, 200);
    plain.ask(&mut shards, &lines(100, |at| format!("RPUSH list{at} 1")));
    let each = |call: &str| {
        format!(
            "local n = 0 for _, it in ipairs(redis.call('keys', ARGV[1])) do n = n + redis.call('{call}', it) end return n"
        )
    };
    for (source, pattern, reply) in [
        ("return redis.call('dbsize')", "*", "102"),
        (
            "return #redis.call('scan', 0, 'count', 999, 'type', 'list')[2]",
            "*",
            "102",
        ),
        (&each("llen"), "list*", "100"),
        (&each("del"), "*", "102"),
    ] {
        let kilobytes = lent_kilobytes(&mut shards, |shards| {
            assert_eq!(eval(shards, plain, source, &format!("0 {pattern}")), reply);
        });
        assert!(kilobytes < 100, "{source}: {kilobytes}");
    }
}

#[test]
fn a_borrower_returns_its_keys_before_it_leaves() {
    let mut shards = three_shards();
    let ([a, b, queue], plain) = (keys(&mut shards, "k"), Plain::new(&mut shards, 1));
    fill(&mut shards, plain, &queue, 100);
    let text = format!("MULTI;LLEN {queue};INCR {a};INCR {b};EXEC");
    assert_eq!(shards.show(1, "QUORATE SHARD REMOVE 3"), "3");
    let mut count = 0;
    shards.run_until("it retires", |shards| {
        count += 1;
        let reply = plain.ask(shards, &text);
        assert!(
            reply.ends_with(&format!("[100 {count} {count}]")),
            "{reply}"
        );
        shards.state(3).standing() == shards::Standing::Retired
    });
    shards.group(3).crash(1);
    await_returns(&mut shards, &[1, 2]);
    assert_eq!(shards.show(1, &format!("GET {a}")), count.to_string());
}

#[test]
fn keys_that_are_used_together_are_lent_once_on_slow_disks() {
    let mut shards = Shards::resting(2, 1);
    let ([a, b], plain) = (keys(&mut shards, "k"), Plain::new(&mut shards, 1));
    let sync_slowly = |shards: &mut Shards| {
        for (is_stalled, ms) in [(true, 600), (false, TICK_MS)] {
            (1..=2).for_each(|it| shards.group(it).node(1).disk_stalled = is_stalled);
            shards.run_ms(ms);
        }
    };
    for _ in 0..8 {
        plain.send(&mut shards, &format!("MSET {a} 1 {b} 1"));
        let replies = (0..10).find_map(|_| {
            sync_slowly(&mut shards);
            Some(shards.group(1).replies(plain.1)).filter(|it| !it.is_empty())
        });
        assert_eq!(replies.expect("a reply"), ["OK"]);
    }
    let begun = [1, 2].map(|it| store(&mut shards, it).loan_figures().begun_count);
    assert_eq!(begun, [1, 1]);
}
