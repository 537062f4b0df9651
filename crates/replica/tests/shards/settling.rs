//! Keys that are used together stop moving, whatever their names and homes.

use super::Shards;
use super::anchors::{ALL, fill, three_shards};
use super::loans::{await_returns, keys, store};
use super::pipelines::below;
use super::plain::Plain;

fn loan_count(shards: &mut Shards) -> u64 {
    let counts = ALL.map(|it| store(shards, it).loan_figures().begun_count);
    counts.iter().sum::<u64>() / 2
}

fn is_lent(shards: &mut Shards, key: &str) -> bool {
    let home = shards.owner(key);
    store(shards, home)
        .loaned_keys()
        .any(|it| it == key.as_bytes())
}

/// Checks that no log grows for longer than a request may take, and that the clients go on waiting.
fn assert_rest(shards: &mut Shards, waiters: &[Plain]) {
    let ends = |shards: &mut Shards| {
        Vec::from_iter((1..=shards.groups.len()).map(|it| store(shards, it).applied()))
    };
    let before = ends(shards);
    shards.run_ms(6_000);
    for waiter in waiters {
        assert_eq!(shards.group(waiter.0).replies(waiter.1), [""; 0]);
    }
    assert_eq!(ends(shards), before);
}

fn begin_wait(shards: &mut Shards, group: usize, text: &str) -> Plain {
    let waiter = Plain::new(shards, group);
    waiter.send(shards, text);
    waiter
}

#[test]
fn idle_workers_that_share_a_queue_write_nothing() {
    for (wait, node_count) in [("BLPOP # 0", 1), ("XREAD BLOCK 0 STREAMS # $ $", 3)] {
        let (mut shards, mut waiters) = (Shards::resting(3, node_count), Vec::new());
        for (group, own) in [(1, "mail"), (2, "video"), (3, "low")] {
            for at in 0..12 {
                let text = wait.replace('#', &format!("{own}{at} high{at}"));
                waiters.push(begin_wait(&mut shards, group, &text));
            }
            shards.run_ms(1_500);
        }
        assert_rest(&mut shards, &waiters);
    }
}

#[test]
fn a_new_leader_keeps_the_keys_for_which_a_read_waits() {
    let mut shards = Shards::resting(2, 3);
    let [a, b] = keys(&mut shards, "k");
    begin_wait(
        &mut shards,
        1,
        &format!("XREAD BLOCK 0 STREAMS {a} {b} $ $"),
    );
    for _ in 0..3 {
        shards.run_ms(1_600);
        let next = shards.leader(1) % 3 + 1;
        assert_eq!(shards.show(1, &format!("QUORATE TRANSFER {next}")), "OK");
    }
    shards.run_ms(500);
    assert_eq!(store(&mut shards, 2).loan_figures().begun_count, 1);
}

#[test]
fn waits_that_share_a_key_bring_their_backlogs_together() {
    let mut shards = three_shards();
    let ([source, b, c], plain) = (keys(&mut shards, "k"), Plain::new(&mut shards, 1));
    fill(&mut shards, plain, &b, 500);
    fill(&mut shards, plain, &c, 550);
    let waiters = [(2, &b), (3, &c)].map(|(group, it)| {
        begin_wait(
            &mut shards,
            group,
            &format!("BLMOVE {source} {it} LEFT LEFT 0"),
        )
    });
    shards.run_ms(4_000);
    assert_rest(&mut shards, &waiters);
    plain.ask(&mut shards, &format!("RPUSH {source} job job"));
    assert_eq!(waiters.map(|it| it.reply(&mut shards)), ["job"; 2]);
}

#[test]
fn an_old_wait_that_loses_its_key_once_draws_no_backlog() {
    let mut shards = three_shards();
    let ([source, b, c], plain) = (keys(&mut shards, "k"), Plain::new(&mut shards, 1));
    fill(&mut shards, plain, &b, 500);
    fill(&mut shards, plain, &c, 550);
    begin_wait(&mut shards, 3, &format!("BLMOVE {source} {c} LEFT LEFT 0"));
    for _ in 0..3 {
        shards.run_ms(3_000);
        let text = format!("MULTI;DEL {source};LPUSH {b} job;EXEC");
        assert!(plain.ask(&mut shards, &text).ends_with(']'));
        assert!(!is_lent(&mut shards, &b));
    }
}

#[test]
fn a_wait_or_a_recent_use_holds_a_key_at_its_home() {
    let mut shards = three_shards();
    let ([low, hot, queue], plain) = (keys(&mut shards, "k"), Plain::new(&mut shards, 1));
    let [other_low, near, _] = keys(&mut shards, "other");
    begin_wait(&mut shards, 2, &format!("BLPOP {queue} 0"));
    assert_eq!(
        plain.ask(&mut shards, &format!("MSET {hot} 1 {near} 1")),
        "OK"
    );
    // By their hashes, both would run in the first shard.
    assert_eq!(
        plain.ask(&mut shards, &format!("MSET {low} 1 {hot} 2")),
        "OK"
    );
    assert_eq!(
        plain.ask(&mut shards, &format!("DEL {other_low} {queue}")),
        "0"
    );
    assert!(!is_lent(&mut shards, &hot) && !is_lent(&mut shards, &queue));
    assert_eq!(loan_count(&mut shards), 2);
}

#[test]
fn a_chain_of_operations_settles_beside_its_backlog() {
    for salt in 0..8 {
        let mut shards = three_shards();
        let clients = ALL.map(|group| Plain::new(&mut shards, group));
        let backlog = format!("{salt}:0");
        fill(&mut shards, clients[0], &backlog, 100 * (salt % 2));
        let counts = [(); 14].map(|()| {
            for (at, client) in clients.iter().enumerate() {
                let text = format!("MULTI;RPUSH {salt}:{at} x;RPUSH {salt}:{} x;EXEC", at + 1);
                assert!(client.ask(&mut shards, &text).ends_with(']'));
            }
            loan_count(&mut shards)
        });
        assert_eq!(counts[5], counts[13], "{salt}: {counts:?}");
        assert!(salt % 2 == 0 || !is_lent(&mut shards, &backlog));
    }
}

#[test]
fn a_small_key_travels_between_backlogs_until_that_has_cost_as_much_as_they_would() {
    for home in 0..3 {
        let mut shards = three_shards();
        let ([_, b, c], plain) = (keys(&mut shards, "k"), Plain::new(&mut shards, 1));
        let names = &keys::<3>(&mut shards, "names")[home];
        fill(&mut shards, plain, &b, 150);
        fill(&mut shards, plain, &c, 200);
        let enqueue = |shards: &mut Shards, count: usize| {
            for queue in [&b, &c].into_iter().cycle().take(count) {
                let text = format!("MULTI;SADD {names} {queue};LPUSH {queue} job;EXEC");
                assert!(plain.ask(shards, &text).ends_with(']'));
            }
            (is_lent(shards, &b), is_lent(shards, &c), loan_count(shards))
        };
        assert!(
            matches!(enqueue(&mut shards, 30), (false, false, ..=30)),
            "{home}"
        );
        let settled = enqueue(&mut shards, 30);
        assert!(matches!(settled, (true, false, _)), "{home}");
        assert_eq!(enqueue(&mut shards, 30), settled);
        await_returns(&mut shards, &ALL);
    }
}

#[test]
fn producers_of_three_backlogs_all_get_their_common_key() {
    let mut shards = three_shards();
    let queues = keys::<3>(&mut shards, "k");
    let clients = ALL.map(|group| Plain::new(&mut shards, group));
    let texts = queues
        .each_ref()
        .map(|it| format!("EVAL return(redis.call('incr',KEYS[1])) 2 jobs {it}"));
    for (at, client) in clients.iter().enumerate() {
        fill(&mut shards, *client, &queues[at], 400 + 50 * at);
    }
    (0..3).for_each(|at| clients[at].send(&mut shards, &texts[at]));
    let mut counts = [0; 3];
    shards.run_until("each has enqueued", |shards| {
        for (at, client) in clients.iter().enumerate() {
            for reply in shards.group(client.0).replies(client.1) {
                assert!(reply.parse::<u64>().is_ok(), "{reply}");
                counts[at] += 1;
                client.send(shards, &texts[at]);
            }
        }
        counts.iter().all(|it| *it >= 20)
    });
}

#[test]
fn many_producers_take_turns_with_their_common_key_and_move_no_backlog() {
    for home in 0..3 {
        let mut shards = three_shards();
        let (queues, names) = (keys::<3>(&mut shards, "k"), keys::<3>(&mut shards, "names"));
        let clients = Vec::from_iter((0..24).map(|at| Plain::new(&mut shards, at % 3 + 1)));
        for (at, queue) in queues.iter().enumerate() {
            fill(&mut shards, clients[at], queue, 1_000 + 50 * at);
        }
        let (random, mut counts) = (&mut raft::Random::new(home as u64), [0; 24]);
        let mut enqueue = |shards: &mut Shards, client: Plain| {
            let queue = &queues[below(random, 3)];
            let text = format!("MULTI;SADD {} {queue};LPUSH {queue} job;EXEC", names[home]);
            client.send(shards, &text);
        };
        clients.iter().for_each(|it| enqueue(&mut shards, *it));
        shards.run_until("each has enqueued", |shards| {
            for (client, count) in clients.iter().zip(&mut counts) {
                for reply in shards.group(client.0).replies(client.1) {
                    assert!(!reply.starts_with('-'), "{reply}");
                    if reply.starts_with('[') {
                        *count += 1;
                        enqueue(shards, *client);
                    }
                }
            }
            assert!(
                !queues.iter().any(|it| is_lent(shards, it)),
                "{home}: {counts:?}"
            );
            counts.iter().all(|it| *it >= 10)
        });
    }
}

#[test]
fn a_wait_outlasts_any_number_of_quick_journeys_of_its_key() {
    let mut shards = three_shards();
    let ([key, b, c], plain) = (keys(&mut shards, "k"), Plain::new(&mut shards, 1));
    fill(&mut shards, plain, &b, 400);
    fill(&mut shards, plain, &c, 450);
    let waiter = begin_wait(&mut shards, 1, &format!("XREAD BLOCK 0 STREAMS {key} 0"));
    let producers = [(2, &b), (3, &c)].map(|(group, it)| (Plain::new(&mut shards, group), it));
    for (producer, queue) in producers.iter().cycle().take(90) {
        let text = format!("MULTI;DEL {key};LPUSH {queue} job;EXEC");
        assert!(producer.ask(&mut shards, &text).ends_with(']'));
    }
    plain.ask(&mut shards, &format!("XADD {key} 1-1 f v"));
    assert_eq!(
        waiter.reply(&mut shards),
        format!("[[{key} [[1-1 [f v]]]]]")
    );
}
