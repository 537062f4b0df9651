//! KEYS and SCAN within scripts and transactions.

use super::Shards;
use super::loans::{RECALL, RECALLED, await_returns, eval, keys, store};
use super::plain::{Plain, lines};

const SORTED_KEYS: &str = "local keys = redis.call('keys', ARGV[1]) table.sort(keys) return keys";

fn sorted(keys: &[String]) -> String {
    let mut keys = keys.to_vec();
    keys.sort();
    format!("[{}]", keys.join(" "))
}

#[test]
fn a_script_sees_the_matching_keys_of_all_shards_and_borrows_no_other() {
    let mut shards = Shards::resting(3, 1);
    let (jobs, others) = (keys::<3>(&mut shards, "job"), keys::<3>(&mut shards, "x"));
    let plain = Plain::new(&mut shards, 3);
    for key in jobs.iter().chain(&others) {
        plain.ask(&mut shards, &format!("SET {key} 1"));
    }
    // The keys are still lent in the second round.
    for _ in 0..2 {
        assert_eq!(
            eval(&mut shards, plain, SORTED_KEYS, "0 job*"),
            sorted(&jobs)
        );
    }
    assert_eq!(store(&mut shards, 1).loan_figures().begun_count, 2);
    let read_only = ["EVAL_RO", SORTED_KEYS, "0", "x*"];
    let reply = shards.call(plain.0, plain.1, &read_only);
    assert_eq!(crate::common::show(&reply), sorted(&others));
    let delete = "local cursor, count = '0', 0 repeat \
        local page = redis.call('scan', cursor, 'count', 1, 'match', 'job*') cursor = page[1] \
        for _, key in ipairs(page[2]) do count = count + redis.call('del', key) end \
        until cursor == '0' return count";
    assert_eq!(eval(&mut shards, plain, delete, "0"), "3");
    await_returns(&mut shards, &[1, 2, 3]);
    assert_eq!(plain.ask(&mut shards, "KEYS job*;DBSIZE"), "[];3");
}

#[test]
fn a_list_is_valid_for_one_operation_and_has_the_earlier_keys_of_its_pipeline() {
    let mut shards = Shards::resting(3, 1);
    let ([_, b, c], plain) = (keys(&mut shards, "job"), Plain::new(&mut shards, 2));
    let count = "EVAL return#redis.call('keys','job*') 0";
    let text = format!("{count};SET {b} 1;{count};SET {c} 1;{count}");
    assert_eq!(plain.ask(&mut shards, &text), "0;OK;1;OK;2");
}

#[test]
fn a_transaction_lists_keys_on_the_ordinary_port_only() {
    let mut shards = Shards::resting(3, 1);
    let ([_, b, c], plain) = (keys(&mut shards, "job"), Plain::new(&mut shards, 3));
    let text = format!("SET {b} 1;MULTI;KEYS job*;RENAME {b} {c};KEYS job*;EXEC");
    assert_eq!(
        plain.ask(&mut shards, &text),
        format!("OK;OK;QUEUED;QUEUED;QUEUED;[[{b}] OK [{c}]]")
    );
    await_returns(&mut shards, &[1, 2, 3]);
    assert_eq!(
        plain.ask(&mut shards, "MULTI;KEYS job*;EXEC"),
        format!("OK;QUEUED;[[{c}]]")
    );
    let direct = shards.show(1, "EVAL return(redis.call('keys','*')) 0");
    assert!(
        direct.starts_with("-ERR a sharded cluster allows no command"),
        "{direct}"
    );
}

#[test]
fn a_list_has_the_keys_that_went_home_without_its_relay() {
    let mut shards = Shards::resting(3, 1);
    let jobs = keys::<3>(&mut shards, "job");
    let (plain, other) = (Plain::new(&mut shards, 3), Plain::new(&mut shards, 2));
    for key in &jobs {
        plain.ask(&mut shards, &format!("SET {key} 1"));
    }
    for _ in 0..3 {
        let reply = plain.ask(&mut shards, "MULTI;KEYS job*;EXEC");
        assert_eq!(reply.matches("job").count(), 3, "{reply}");
        assert_eq!(other.ask(&mut shards, RECALL), RECALLED);
    }
}

#[test]
fn a_list_has_all_keys_while_slots_leave_and_reach_the_first_shard() {
    let mut shards = Shards::new(1, |config| config.shard_limits.range_keys = 5);
    let plain = Plain::new(&mut shards, 1);
    plain.ask(&mut shards, &lines(60, |n| format!("SET job{n} 1")));
    let list_until = |shards: &mut Shards, done: fn(u16) -> bool| {
        shards.run_until("the slots have moved", |shards| {
            let count = "EVAL return#redis.call('keys','job*') 0";
            assert_eq!(plain.ask(shards, count), "60");
            plain.send(shards, "MULTI;KEYS job*;EXEC");
            let [_, _, reply] = [(); 3].map(|()| plain.reply(shards));
            assert_eq!(reply.matches("job").count(), 60, "{reply}");
            done(shards.state(2).slots().count())
        });
    };
    shards.add();
    list_until(&mut shards, |count| count > 8_000);
    shards.show(1, "QUORATE SHARD REMOVE 2");
    list_until(&mut shards, |count| count == 0);
}

#[test]
fn a_list_needs_only_the_right_to_the_command_that_uses_it() {
    let mut shards = Shards::resting(3, 1);
    let ([_, b, _], plain) = (keys(&mut shards, "job"), Plain::new(&mut shards, 3));
    plain.ask(&mut shards, &format!("SET {b} 1"));
    let scan = (
        "EVAL return(redis.call('scan',0)) 0",
        "SCAN 0",
        format!("[0 [{b}]]"),
    );
    let list = (
        "EVAL return(redis.call('keys','*')) 0",
        "KEYS *",
        format!("[{b}]"),
    );
    for (rule, (script, command, reply), refused) in
        [("-keys", &scan, &list), ("-scan", &list, &scan)]
    {
        let login = format!("ACL SETUSER app on nopass ~* +@all {rule};AUTH app any");
        assert_eq!(plain.ask(&mut shards, &login), "OK;OK");
        assert_eq!(
            plain.ask(&mut shards, &format!("{script};MULTI;{command};EXEC")),
            format!("{reply};OK;QUEUED;[{reply}]")
        );
        for request in [refused.0, refused.1] {
            let error = plain.ask(&mut shards, request);
            assert!(error.contains("no permissions"), "{error}");
        }
    }
}

#[test]
fn a_read_does_not_use_the_list_of_the_last_record() {
    let mut shards = Shards::resting(2, 1);
    let ([_, b], plain) = (keys(&mut shards, "job"), Plain::new(&mut shards, 1));
    let count = "EVAL_RO return#redis.call('keys','job*') 0";
    for (request, reply) in [(count, "0"), (&format!("SET {b} 1"), "OK"), (count, "1")] {
        assert_eq!(plain.ask(&mut shards, request), reply);
    }
}
