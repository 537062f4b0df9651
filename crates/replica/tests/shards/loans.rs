//! Operations whose keys are in several shards.

use kv::Store;
use resp::Value;

use super::Shards;
use super::common::{await_open, back_up, restore};
use super::plain::{Plain, lines, named_key_of};
use crate::common::show;

/// A flush calls all lent keys home before it reads its option. So this one deletes nothing, and gets [`RECALLED`].
pub(super) const RECALL: &str = "FLUSHDB NOTHING";
pub(super) const RECALLED: &str = "-ERR syntax error";

/// Returns a key of each group, in their order. Their names begin with `prefix`.
pub(super) fn keys<const N: usize>(shards: &mut Shards, prefix: &str) -> [String; N] {
    std::array::from_fn(|at| named_key_of(shards, at + 1, prefix))
}

pub(super) fn store(shards: &mut Shards, group: usize) -> &Store {
    let leader = shards.leader(group);
    shards.group(group).replica(leader).store()
}

pub(super) fn await_returns(shards: &mut Shards, groups: &[usize]) {
    shards.run_until("all keys are at home", |shards| {
        groups.iter().all(|group| {
            let figures = store(shards, *group).loan_figures();
            (figures.key_count, figures.unconfirmed_bytes) == (0, 0)
        })
    });
}

pub(super) fn eval(shards: &mut Shards, plain: Plain, source: &str, rest: &str) -> String {
    let request = Vec::from_iter(["EVAL", source].into_iter().chain(rest.split(' ')));
    show(&shards.call(plain.0, plain.1, &request))
}

#[test]
fn a_command_borrows_its_keys_and_they_return_whole() {
    let mut shards = Shards::resting(3, 1);
    let ([a, b, c], plain) = (keys(&mut shards, "k"), Plain::new(&mut shards, 3));
    let text = format!("SADD {b} x y;EXPIRE {b} 100;RENAME {b} {c};SUNIONSTORE {a} {b} {c}");
    assert_eq!(plain.ask(&mut shards, &text), "2;1;OK;2");
    // The second operation has followed the loan of the first.
    assert!(store(&mut shards, 1).loaned_keys().eq([a.as_bytes()]));
    let other = Plain::new(&mut shards, 2);
    assert_eq!(
        other.ask(&mut shards, &format!("SADD {c} z;EXISTS {b}")),
        "1;0"
    );
    await_returns(&mut shards, &[1, 2, 3]);
    let counts = [1, 2, 3].map(|group| store(&mut shards, group).key_count(0));
    assert_eq!(counts, [1, 0, 1]);
    assert_eq!(shards.show(3, &format!("SCARD {c}")), "3");
    let left: u64 = shards.show(3, &format!("TTL {c}")).parse().expect("a time");
    assert!((90..100).contains(&left), "{left}");
}

#[test]
fn keys_of_one_shard_need_no_loan_and_the_direct_port_still_refuses_them() {
    let mut shards = Shards::resting(2, 1);
    let ([_, x], [_, y]) = (keys(&mut shards, "x"), keys(&mut shards, "y"));
    shards.group(1).crash(1);
    let (plain, line) = (Plain::new(&mut shards, 2), format!("MSETNX {x} 1 {y} 2"));
    assert_eq!(plain.ask(&mut shards, &line), "1");
    assert_eq!(store(&mut shards, 2).loan_figures().begun_count, 0);
    assert!(shards.show(2, &line).starts_with("-CROSSSLOT"));
}

#[test]
fn a_script_that_misses_keeps_nothing_and_runs_once() {
    let mut shards = Shards::resting(3, 1);
    let ([a, b, c], plain) = (keys(&mut shards, "k"), Plain::new(&mut shards, 2));
    plain.ask(&mut shards, &format!("SET {b} {c};SET {c} {a};SET {a} 5"));
    let listener = Plain::new(&mut shards, 2);
    listener.ask(&mut shards, "SUBSCRIBE news");
    let source = "redis.call('publish', 'news', 'ran') local n = redis.call('incr', 'runs') \
        local key = ARGV[1] for i = 1, 3 do key = redis.call('get', key) end return {n, key + 1}";
    assert_eq!(eval(&mut shards, plain, source, &format!("0 {b}")), "[1 6]");
    await_returns(&mut shards, &[1, 2, 3]);
    assert_eq!(
        eval(&mut shards, plain, source, &format!("1 {b} {b}")),
        "[2 6]"
    );
    shards.run_ms(500);
    assert_eq!(shards.group(2).replies(listener.1).len(), 2);
    let forged = kv::routing::Misses::default().encode();
    let reply = eval(
        &mut shards,
        plain,
        "return redis.error_reply(ARGV[1] .. ' ' .. ARGV[2])",
        "0 ELSEWHERE x",
    );
    assert_eq!(reply, "-ELSEWHERE x");
    let source = format!("redis.call('incr', KEYS[1]) return redis.error_reply('{forged}')");
    assert_eq!(
        eval(&mut shards, plain, &source, "1 runs"),
        format!("-{forged}")
    );
    assert_eq!(plain.ask(&mut shards, "GET runs"), "3");
    let whole = eval(&mut shards, plain, "return redis.call('flushdb')", "0");
    assert!(
        whole.starts_with("-ERR a sharded cluster allows no command on all"),
        "{whole}"
    );
}

#[test]
fn a_transaction_is_undone_when_a_script_or_a_pattern_misses() {
    let mut shards = Shards::resting(3, 1);
    let ([_, list, _], plain) = (keys(&mut shards, "list"), Plain::new(&mut shards, 1));
    let weights = lines(6, |at| format!("SET w{at} {}", 9 - at));
    plain.ask(&mut shards, &weights);
    let text = format!("MULTI;RPUSH {list} 0 1 2 3 4 5;SORT {list} BY w* GET w* LIMIT 0 2;EXEC");
    assert_eq!(plain.ask(&mut shards, &text), "OK;QUEUED;QUEUED;[6 [4 5]]");
    await_returns(&mut shards, &[1, 2, 3]);
    assert_eq!(
        plain.ask(&mut shards, &format!("SORT_RO {list} BY w* LIMIT 0 1")),
        "[5]"
    );
    await_returns(&mut shards, &[1, 2, 3]);
    let script =
        "EVAL return(redis.call('incr','w0')+redis.call('incr','w1')+redis.call('incr','w2')) 0";
    let text = format!("MULTI;LPOP {list};{script};EXEC;LLEN {list}");
    assert_eq!(plain.ask(&mut shards, &text), "OK;QUEUED;QUEUED;[0 27];5");
}

#[test]
fn an_operation_may_use_two_databases() {
    let mut shards = Shards::resting(2, 1);
    let [_, b] = keys(&mut shards, "k");
    for group in [1, 2] {
        let plain = Plain::new(&mut shards, group);
        let text = format!("SET {b} 1;MOVE {b} 3;EXISTS {b};SELECT 3;COPY {b} {b} DB 0;WATCH {b}");
        assert_eq!(plain.ask(&mut shards, &text), "OK;1;0;OK;1;OK");
        await_returns(&mut shards, &[1, 2]);
        let text = format!("MULTI;DEL {b};SELECT 0;INCR {b};EXEC;GET {b}");
        assert_eq!(
            plain.ask(&mut shards, &text),
            "OK;QUEUED;QUEUED;QUEUED;[1 OK 2];2"
        );
        await_returns(&mut shards, &[1, 2]);
        let source = "local n = redis.call('get', KEYS[1]) redis.call('select', 4) return redis.call('incrby', 'n', n)";
        assert_eq!(
            eval(&mut shards, plain, source, &format!("1 {b}")),
            (2 * group).to_string()
        );
        let text = format!("SELECT 5;SET {b} 7;MULTI;GET {b};SELECT 0;EXEC;MULTI;SELECT 0;EXEC");
        let replies = plain.ask(&mut shards, &text);
        assert_eq!(replies, "OK;OK;OK;QUEUED;QUEUED;[7 OK];OK;QUEUED;[OK]");
        let replies = plain.ask(&mut shards, "MULTI;SELECT 1;SELECT 0;EXEC");
        assert_eq!(replies, "OK;QUEUED;QUEUED;[OK OK]");
        assert!(plain.ask(&mut shards, "SWAPDB 0 1").starts_with("-ERR"));
    }
}

#[test]
fn a_watch_outlasts_a_loan_but_no_change() {
    let mut shards = Shards::resting(3, 1);
    let [a, b, c] = keys(&mut shards, "k");
    let (plain, other) = (Plain::new(&mut shards, 2), Plain::new(&mut shards, 3));
    let (borrow, exec) = (
        format!("SINTER {a} {b}"),
        format!("MULTI;SET {c} 1;SET {a} 1;DEL {a};EXEC"),
    );
    let (change, removal) = (
        format!("SADD {b} m;SADD {b} n;SREM {b} n"),
        format!("DEL {b}"),
    );
    for is_present in [false, true] {
        for (steps, holds) in [
            (&[][..], true),
            (&[&borrow[..]], true),
            (&[&borrow, "return"], true),
            (&[&change], false),
            (&[&change, &borrow], false),
            (&[&borrow, &change], false),
            (&[&borrow, &change, "return"], false),
            (&[&borrow, &removal, "return"], !is_present),
        ] {
            for is_lent_before in [false, true] {
                other.ask(&mut shards, if is_present { &change } else { &removal });
                await_returns(&mut shards, &[1, 2, 3]);
                if is_lent_before {
                    other.ask(&mut shards, &borrow);
                }
                assert_eq!(plain.ask(&mut shards, &format!("WATCH {b}")), "OK");
                for step in steps {
                    match *step {
                        "return" => await_returns(&mut shards, &[1, 2, 3]),
                        text => _ = other.ask(&mut shards, text),
                    }
                }
                let reply = plain.ask(&mut shards, &exec);
                assert_eq!(
                    reply.ends_with("[OK OK 1]"),
                    holds,
                    "{is_present} {is_lent_before} {steps:?}: {reply}"
                );
            }
        }
    }
    plain.ask(&mut shards, &format!("WATCH {a} {b} {c}"));
    other.ask(&mut shards, &format!("INCR {c}"));
    assert!(plain.ask(&mut shards, &exec).ends_with(";nil"));
}

#[test]
fn a_wait_over_several_shards_keeps_its_keys_and_gets_each_element() {
    let mut shards = Shards::resting(3, 3);
    let [a, b, c] = keys(&mut shards, "q");
    let [single, several, mover, pusher] = [3, 2, 1, 2].map(|it| Plain::new(&mut shards, it));
    single.send(&mut shards, &format!("BLPOP {c} 0"));
    shards.run_ms(200);
    several.send(&mut shards, &format!("BLPOP {a} {b} {c} 0"));
    shards.run_ms(5_000);
    assert_eq!(store(&mut shards, 1).loan_figures().begun_count, 2);
    pusher.ask(&mut shards, &format!("RPUSH {c} 1 2"));
    let mut replies = [single, several].map(|it| it.reply(&mut shards));
    replies.sort();
    assert_eq!(replies, [1, 2].map(|it| format!("[{c} {it}]")));
    mover.send(&mut shards, &format!("BLMOVE {b} {c} LEFT LEFT 0"));
    several.send(
        &mut shards,
        &format!("XREAD BLOCK 0 STREAMS s{a} s{b} s{c} {a} $ $ $ $"),
    );
    // Each flush calls the keys home, and the waits borrow them again.
    for _ in 0..12 {
        shards.run_ms(700);
        assert_eq!(pusher.ask(&mut shards, RECALL), RECALLED);
    }
    pusher.ask(&mut shards, &format!("RPUSH {b} 3;XADD s{c} 1-1 f v"));
    assert_eq!(mover.reply(&mut shards), "3");
    assert!(several.reply(&mut shards).contains("1-1"));
    await_returns(&mut shards, &[1, 2, 3]);
    assert_eq!(shards.show(3, &format!("LRANGE {c} 0 -1")), "[3]");
}

#[test]
fn a_wait_from_before_the_first_shard_goes_on() {
    let mut shards = Shards::new(1, |_| {});
    let plain = Plain::new(&mut shards, 1);
    plain.send(&mut shards, "BLPOP a b c d 0");
    shards.add();
    shards.rest();
    assert_eq!(shards.owner("a"), 2);
    Plain::new(&mut shards, 2).ask(&mut shards, "RPUSH a 1");
    assert_eq!(plain.reply(&mut shards), "[a 1]");
}

#[test]
fn a_pipeline_keeps_its_order_while_its_keys_come_and_go() {
    let mut shards = Shards::resting(2, 1);
    let [a, b] = keys(&mut shards, "k");
    let (plain, other) = (Plain::new(&mut shards, 1), Plain::new(&mut shards, 2));
    let (mut count, mut log) = (0, String::new());
    for round in 0..150 {
        match round % 7 {
            0 => other.send(&mut shards, &format!("COPY {b} {a} REPLACE")),
            3 => other.send(&mut shards, RECALL),
            _ => {}
        }
        // The second key shares the slot, and is never lent.
        plain.send(
            &mut shards,
            &format!("INCR {b};APPEND {{{b}}}log x;INCR {b};GET {b}"),
        );
        log += &format!("{};{};{};{};", count + 1, round + 1, count + 2, count + 2);
        count += 2;
        shards.run_ms(10 * (round % 4));
    }
    let replies = String::from_iter((0..600).map(|_| plain.reply(&mut shards) + ";"));
    assert_eq!(replies, log);
    assert!(store(&mut shards, 2).loan_figures().begun_count > 3);
}

#[test]
fn the_direct_port_follows_a_lent_key() {
    let mut shards = Shards::resting(2, 1);
    let ([a, b], plain) = (keys(&mut shards, "k"), Plain::new(&mut shards, 1));
    let direct = Plain(2, shards.client(2, 1));
    plain.ask(&mut shards, &format!("MSETNX {a} 1 {b} 1"));
    let text = format!("INCR {b};WATCH {b};MULTI;INCR {b};EXEC;GET {b}");
    assert_eq!(direct.ask(&mut shards, &text), "2;OK;OK;QUEUED;[3];3");
    assert!(shards.show(1, &format!("GET {b}")).starts_with("-MOVED"));
    assert_eq!(shards.show(1, "FLUSHALL"), "OK");
    assert_eq!(direct.ask(&mut shards, &format!("GET {b}")), "3");
    assert!(direct.ask(&mut shards, "FLUSHALL").starts_with("-TRYAGAIN"));
    await_returns(&mut shards, &[1, 2]);
    assert_eq!(
        direct.ask(&mut shards, &format!("FLUSHALL;GET {b}")),
        "OK;nil"
    );
}

#[test]
fn counts_lists_and_flushes_cover_lent_keys() {
    let mut shards = Shards::resting(3, 1);
    let plain = Plain::new(&mut shards, 2);
    let write = format!(
        "MSET {}",
        lines(40, |at| format!("k{at} 1")).replace(';', " ")
    );
    let words = |reply: String| reply.split(' ').count();
    plain.ask(&mut shards, &write);
    assert!(store(&mut shards, 1).loan_figures().key_count > 10);
    assert_eq!(plain.ask(&mut shards, &format!("DBSIZE;{write}")), "40;OK");
    assert_eq!(words(plain.ask(&mut shards, "KEYS *")), 40);
    let (mut cursor, mut count) = ("0".to_owned(), 0);
    loop {
        plain.ask(&mut shards, &write);
        plain.send(&mut shards, &format!("SCAN {cursor} COUNT 100"));
        let Value::Array(page) = plain.value(&mut shards) else {
            panic!("no page");
        };
        (cursor, count) = (
            show(&page[0]),
            count + page[1].as_slice().map_or(0, <[_]>::len),
        );
        if cursor == "0" {
            break;
        }
    }
    assert_eq!(count, 40);
    assert_eq!(
        plain.ask(&mut shards, &format!("{write};FLUSHALL;DBSIZE")),
        "OK;OK;0"
    );
}

#[test]
fn a_shard_that_has_only_borrowed_keys_can_be_flushed() {
    let mut shards = Shards::resting(2, 1);
    let ([a, b], plain) = (keys(&mut shards, "k"), Plain::new(&mut shards, 1));
    let line = format!("MSETNX {a} 1 {b} 2");
    assert_eq!(plain.ask(&mut shards, &line), "1");
    let has_loan = |group: &usize| store(&mut shards, *group).loaned_keys().count() == 1;
    let borrower = [1, 2].into_iter().find(has_loan).expect("a borrower");
    let [own, borrowed] = if borrower == 1 { [a, b] } else { [b, a] };
    assert_eq!(shards.show(borrower, &format!("DEL {own}")), "1");
    assert_eq!(store(&mut shards, borrower).loaned_keys().count(), 1);
    // A flush on the direct port concerns only the keys of that shard.
    assert_eq!(shards.show(borrower, "FLUSHALL"), "OK");
    assert_eq!(plain.ask(&mut shards, &format!("EXISTS {borrowed}")), "1");
}

#[test]
fn transfers_keep_their_total_while_slots_move_and_leaders_die() {
    let mut shards = Shards::new(3, |config| config.shard_limits.range_keys = 2);
    let plain = Plain::new(&mut shards, 1);
    plain.ask(&mut shards, &lines(10, |at| format!("SET k{at} 100")));
    shards.add();
    shards.add();
    let mut balances = [100; 10];
    for round in 0..120 {
        let (from, to) = (round % 10, (3 * round + 1) % 10);
        plain.send(&mut shards, &format!("MULTI;DECR k{from};INCR k{to};EXEC"));
        shards.run_ms(10 * (round as u64 % 5));
        let victim = (round % 25 == 24).then(|| 1 + round / 25 % 3);
        let victim = victim.map(|group| (group, shards.leader(group)));
        // The client's own node stays.
        let victim = victim.filter(|it| *it != (1, 1));
        victim
            .into_iter()
            .for_each(|(group, id)| shards.group(group).crash(id));
        let reply = Vec::from_iter((0..4).map(|_| plain.reply(&mut shards))).remove(3);
        balances[from] -= 1;
        balances[to] += 1;
        assert_eq!(reply, format!("[{} {}]", balances[from], balances[to]));
        victim
            .into_iter()
            .for_each(|(group, id)| shards.group(group).start(id));
        if round == 70 {
            assert_eq!(shards.show(1, "QUORATE SHARD REMOVE 2"), "2");
        }
    }
    shards.rest();
    await_returns(&mut shards, &[1, 3]);
    for (at, balance) in balances.iter().enumerate() {
        let owner = shards.owner(&format!("k{at}"));
        assert_eq!(
            shards.show(owner, &format!("GET k{at}")),
            balance.to_string()
        );
    }
}

#[test]
fn a_large_value_travels_in_pieces_and_stays_longer() {
    let mut shards = Shards::new(3, |config| config.shard_limits.piece_bytes = 32 << 10);
    shards.add();
    shards.rest();
    let ([a, b], plain) = (keys(&mut shards, "k"), Plain::new(&mut shards, 1));
    let push = format!(
        "RPUSH {b} {}",
        lines(500, |at| format!("{at:0200}")).replace(';', " ")
    );
    (0..12).for_each(|_| _ = plain.ask(&mut shards, &push));
    // Only the first shard has database 1.
    let text = format!("MULTI;LMOVE {b} {a} RIGHT LEFT;SELECT 1;GET {a};EXEC");
    assert!(
        plain
            .ask(&mut shards, &text)
            .ends_with(&format!("[{:0200} OK nil]", 499))
    );
    shards.run_ms(5_000);
    assert_eq!(store(&mut shards, 1).loan_figures().key_count, 1);
    await_returns(&mut shards, &[1, 2]);
    assert_eq!(shards.show(2, &format!("LLEN {b}")), "5999");
    assert_eq!(
        shards.show(2, &format!("LINDEX {b} 4321")),
        format!("{:0200}", 321)
    );
}

#[test]
fn a_cached_key_is_invalidated_when_it_leaves_and_returns() {
    let mut shards = Shards::resting(2, 1);
    let [a, b] = keys(&mut shards, "k");
    let (cache, plain) = (Plain::new(&mut shards, 1), Plain::new(&mut shards, 2));
    cache.ask(&mut shards, "HELLO 3;CLIENT TRACKING on");
    assert_eq!(cache.ask(&mut shards, &format!("GET {b}")), "nil");
    plain.ask(&mut shards, &format!("MSETNX {a} 1 {b} 1"));
    assert!(
        cache
            .reply(&mut shards)
            .ends_with(&format!("[invalidate [{b}]]"))
    );
    assert_eq!(cache.ask(&mut shards, &format!("GET {b}")), "1");
    await_returns(&mut shards, &[1, 2]);
    assert!(
        cache
            .reply(&mut shards)
            .ends_with(&format!("[invalidate [{b}]]"))
    );
}

#[test]
fn a_feed_keeps_the_order_of_a_key_through_its_loans() {
    let mut shards = Shards::resting(3, 1);
    let ([a, b, feed], plain) = (keys(&mut shards, "k"), Plain::new(&mut shards, 1));
    let text = format!("DEL {a} {feed};QUORATE FEED CREATE {feed} MATCH {b} VALUES 1kb");
    assert_eq!(plain.ask(&mut shards, &text), "0;OK");
    // The home cannot reach the stream, but the first shard can.
    shards.cut.insert((2, 3));
    let text = format!("INCR {b};MULTI;INCR {a};INCR {b};EXEC");
    for _ in 0..2 {
        plain.ask(&mut shards, &text);
        await_returns(&mut shards, &[1, 2]);
    }
    assert_eq!(plain.ask(&mut shards, &format!("XLEN {feed}")), "0");
    shards.cut.clear();
    shards.run_until("the entries", |it| {
        plain.ask(it, &format!("XLEN {feed}")) == "4"
    });
    let entries = plain.ask(&mut shards, &format!("XRANGE {feed} - +"));
    let values = entries.split("value ").skip(1).map(|rest| &rest[..1]);
    assert_eq!(Vec::from_iter(values), ["1", "2", "3", "4"]);
    assert_eq!(
        plain.ask(
            &mut shards,
            &format!("RENAME {b} {a};XREAD STREAMS {b} {feed} $ $")
        ),
        "OK;nil"
    );
    let text = format!("MULTI;XLEN {feed};INCR {a};EXEC");
    assert!(plain.ask(&mut shards, &text).ends_with(" 5]"));
    let refusal = plain.ask(&mut shards, &format!("COPY {feed} copy DB 1"));
    assert!(
        refusal.starts_with("-CROSSSLOT the stream of a change feed"),
        "{refusal}"
    );
}

#[test]
fn a_restored_home_gets_the_keys_that_it_has_lent_since_its_backup() {
    let mut shards = Shards::resting(2, 1);
    let ([a, b], plain) = (keys(&mut shards, "k"), Plain::new(&mut shards, 1));
    let [_, returned] = keys(&mut shards, "r");
    plain.ask(
        &mut shards,
        &format!("SET {b} old;MSETNX {a} 1 {returned} 1"),
    );
    let backup = back_up(&mut shards, 2);
    await_returns(&mut shards, &[1, 2]);
    plain.ask(&mut shards, &format!("MSET {a} new {b} new"));
    shards.group(2).crash(1);
    let new = restore(&mut shards, &backup, true);
    assert_eq!(
        shards.show(1, "QUORATE SHARD ADD 127.0.0.3:8001 REPLACE 2"),
        "2"
    );
    await_open(&mut shards, new);
    assert_eq!(shards.show(new, &format!("GET {b}")), "new");
    // Its last value was only in the lost shard.
    assert_eq!(
        plain.ask(&mut shards, &format!("GET {returned};RENAME {b} {a}")),
        "nil;OK"
    );
    await_returns(&mut shards, &[1, new]);
}

#[test]
fn a_restored_first_shard_brings_no_old_loan_back() {
    let mut shards = Shards::resting(2, 1);
    let ([a, b], plain) = (keys(&mut shards, "k"), Plain::new(&mut shards, 2));
    let ([_, kept], [_, lost]) = (keys(&mut shards, "kept"), keys(&mut shards, "lost"));
    let waiter = Plain::new(&mut shards, 2);
    plain.ask(&mut shards, &format!("MSET {a} 1 {b} old"));
    waiter.send(&mut shards, &format!("BLPOP list{a} {kept} {{{a}}}list 0"));
    shards.run_ms(200);
    let backup = back_up(&mut shards, 1);
    shards.run_ms(3_000);
    plain.ask(&mut shards, &format!("SET {b} new;MSET {a} 2 {lost} 2"));
    shards.group(1).crash(1);
    let new = restore(&mut shards, &backup, true);
    assert_eq!(
        shards.show(2, "QUORATE SHARD ADD 127.0.0.3:8001 REPLACE 1 ACCEPT-LOSS"),
        "1"
    );
    await_open(&mut shards, new);
    let text = format!("GET {b};GET {lost};COPY {b} {a} REPLACE;GET {a};RPUSH {kept} x");
    assert_eq!(plain.ask(&mut shards, &text), "new;nil;1;new;1");
    assert_eq!(waiter.reply(&mut shards), format!("[{kept} x]"));
}

#[test]
fn a_restore_of_all_shards_keeps_the_total_at_every_step_of_a_loan() {
    for delay_ms in (0..80).step_by(10).chain((1_020..1_100).step_by(10)) {
        let mut shards = Shards::resting(2, 1);
        let ([a, b], plain) = (keys(&mut shards, "k"), Plain::new(&mut shards, 1));
        plain.ask(&mut shards, &format!("SET {a} 10;SET {b} 20"));
        plain.send(&mut shards, &format!("MULTI;DECR {a};INCR {b};EXEC"));
        shards.run_ms(delay_ms);
        let backups = [1, 2].map(|group| back_up(&mut shards, group));
        (1..=2).for_each(|group| shards.group(group).crash(1));
        let [first, second] = backups.map(|it| restore(&mut shards, &it, true));
        assert_eq!(
            shards.show(first, "QUORATE SHARD ADD 127.0.0.4:8001 REPLACE 2"),
            "2"
        );
        await_open(&mut shards, second);
        let reply = Plain::new(&mut shards, second).ask(&mut shards, &format!("GET {a};GET {b}"));
        assert!(["10;20", "9;21"].contains(&&*reply), "{delay_ms}: {reply}");
    }
}

#[test]
fn scripts_that_number_their_keys_seldom_miss() {
    let mut shards = Shards::resting(3, 1);
    let ([counter, list, _], plain) = (keys(&mut shards, "k"), Plain::new(&mut shards, 2));
    let source = "return(redis.call('incr','job:'..redis.call('incr',KEYS[1])..':runs'))";
    let text = lines(600, |_| format!("EVAL {source} 2 {counter} {list}"));
    assert_eq!(
        plain.ask(&mut shards, &text),
        lines(600, |_| "1".to_owned())
    );
    assert!(shards.group(2).replica(1).metrics().relay_misses < 60);
    assert_eq!(
        plain.ask(&mut shards, &format!("GET {counter};DBSIZE")),
        "600;601"
    );
}
