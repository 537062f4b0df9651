//! Operations on several shards that meet a new shard, or each other. The simulator has found these cases.

use super::Shards;
use super::common::{back_up, restore};
use super::plain::{Plain, key_of};

#[test]
fn a_script_that_the_first_add_shard_overtakes_may_use_any_keys() {
    let mut shards = Shards::new(3, |_| {});
    shards.start_group();
    let late = shards.leader(1) % 3 + 1;
    let plain = Plain(1, shards.group(1).client(late));
    shards.group(1).isolate(late);
    plain.send(&mut shards, "EVAL return(redis.call('incr','b')) 1 a");
    assert_eq!(shards.show(1, "QUORATE SHARD ADD 127.0.0.2:8001"), "2");
    shards.cut.insert((2, 1));
    shards.group(1).heal();
    assert_eq!(plain.reply(&mut shards), "1");
}

#[test]
fn a_closed_shard_does_not_blame_the_slots_of_the_keys() {
    let mut shards = Shards::resting(2, 1);
    let [a, b] = [1, 2].map(|group| key_of(&mut shards, group));
    let backup = back_up(&mut shards, 2);
    shards.group(2).crash(1);
    let new = restore(&mut shards, &backup, true);
    let plain = Plain::new(&mut shards, new);
    for line in [
        format!("MSET {a} 1 {b} 1"),
        format!("EVAL redis.call('incr','{a}') 0"),
    ] {
        let reply = plain.ask(&mut shards, &line);
        assert!(reply.starts_with("-CLUSTERDOWN"), "{reply}");
    }
}

#[test]
fn a_write_stays_behind_a_read_only_script_that_misses() {
    let mut shards = Shards::resting(2, 1);
    let [a, b] = [1, 2].map(|group| key_of(&mut shards, group));
    let plain = Plain::new(&mut shards, 1);
    let script = format!("EVAL_RO return{{redis.call('get','{a}'),redis.call('get','{b}')}} 1 {a}");
    plain.ask(&mut shards, &format!("SET {b} 7;SET {a} 0"));
    let text = format!("INCR {a};{script};INCR {a};GET {a}");
    assert_eq!(plain.ask(&mut shards, &text), "1;[1 7];2;2");
}
