//! Failovers of shards whose standbys have stopped at different moments.

use super::*;

/// A key of this size stays lent for a minute. A larger one draws it.
const LENT_BYTES: usize = 6 << 20;

fn key_of(shards: &Shards, group: usize, name: &str) -> String {
    let port = shards.node((group, 1)).direct_port();
    let mut connection = harness::Connection::open(port).expect("a direct port");
    let mut keys = (0..).map(|it| format!("{name}{it}"));
    keys.find(|it| (connection.ask(&["EXISTS", it])).is_ok_and(|it| it.as_integer().is_some()))
        .expect("the shard has slots")
}

/// Returns a key of shard 1, and a heavier one of shard 2.
fn pair(shards: &Shards) -> [String; 2] {
    [1, 2].map(|group| {
        let key = key_of(shards, group, "key");
        ask(
            shards.node((1, 1)),
            &format!("SETRANGE {key} {} x", LENT_BYTES + group),
        );
        key
    })
}

/// Changes both keys in a transaction, and returns the reply to a WAIT for the standby.
fn write_both(shards: &Shards, keys: &[String; 2], value: &str, timeout_ms: &str) -> Option<i64> {
    let mut client = shards.node((1, 1)).connect();
    client.call(&["MULTI"]);
    for key in keys {
        client.call(&["SETRANGE", key, "0", value]);
    }
    assert_eq!(client.call(&["EXEC"]).as_slice().map(<[_]>::len), Some(2));
    client.call(&["WAIT", "1", timeout_ms]).as_integer()
}

fn recall(shards: &Shards) {
    wait_until("the returns", || {
        ask(shards.node((1, 1)), "QUORATE SHARD RECALL") == "0"
    });
}

/// Loses the east, and starts the standbys that are down. Returns the arguments that name all standbys.
fn lose_east(shards: &mut Shards) -> String {
    let groups = 1..=shards.groups.len();
    groups
        .clone()
        .for_each(|group| shards.node_mut((group, 1)).kill());
    for group in groups.clone() {
        if !shards.node((group, 2)).is_running() {
            shards.node_mut((group, 2)).start();
        }
    }
    let seeds =
        String::from_iter(groups.map(|it| format!(" --cluster {}", address(shards.node((it, 2))))));
    // The drill also passes without a removed shard, whose standby may not listen yet.
    wait_until("a drill with all standbys", || {
        let drill = format!("failover west --dry-run --json{seeds}");
        let report = serde_json::from_str::<Value>(&tool(shards.node((1, 2)), &drill).stdout);
        report.is_ok_and(|it| it["left_out"] == serde_json::json!([]))
    });
    seeds
}

fn take_over(shards: &mut Shards) {
    let seeds = lose_east(shards);
    json(
        shards.node((1, 2)),
        &format!("failover west --yes --accept-loss{seeds}"),
    );
}

#[test]
fn an_old_loan_overwrites_no_later_write() {
    let mut shards = shards_with_standbys();
    let keys = pair(&shards);
    assert_eq!(write_both(&shards, &keys, "lent", "0"), Some(1));
    shards.node_mut((2, 2)).kill();
    recall(&shards);
    assert_eq!(
        ask(shards.node((1, 1)), &format!("SET {} later", keys[0])),
        "OK"
    );
    wait_until("the standby", || {
        ask(shards.node((1, 2)), &format!("STRLEN {}", keys[0])) == "5"
    });
    take_over(&mut shards);
    assert_eq!(
        ask(shards.node((1, 2)), &format!("STRLEN {}", keys[0])),
        "5"
    );
}

/// The key comes home four times, which is more than its borrower keeps.
#[test]
fn a_confirmed_write_on_a_lent_key_outlasts_the_absence_of_its_homes_standby() {
    for (return_count, kept) in [(1, "sure"), (4, "new")] {
        let mut shards = shards_with_standbys();
        let keys = pair(&shards);
        assert_eq!(write_both(&shards, &keys, "sure", "0"), Some(1));
        shards.node_mut((1, 2)).kill();
        recall(&shards);
        for number in 1..return_count {
            assert_eq!(
                write_both(&shards, &keys, &format!("new{number}"), "50"),
                Some(0)
            );
            recall(&shards);
        }
        // A read at a standby waits until that has the log.
        ask(shards.node((2, 2)), &format!("STRLEN {}", keys[1]));
        take_over(&mut shards);
        let value = ask(shards.node((1, 2)), &format!("GETRANGE {} 0 3", keys[0]));
        assert!(value.starts_with(kept), "{value:?}");
    }
}

/// Starts a group with a standby, and returns its number.
fn start_with_standby(shards: &mut Shards) -> usize {
    let group = shards.start_group();
    join_standby(shards, group);
    group
}

fn join_standby(shards: &mut Shards, group: usize) {
    let direct = format!("127.0.0.1:{}", harness::free_ports(1)[0]);
    add_standby(shards.group_mut(group), &[WEST, ("direct-bind", &direct)]);
}

#[test]
fn a_standby_may_have_missed_the_addition_of_a_shard() {
    for (shard_count, late) in [(2, 1), (2, 2), (3, 1), (3, 3)] {
        let mut shards = Shards::start(&Plan::of(1).set("region", "east"));
        join_standby(&mut shards, 1);
        let keys = Vec::from_iter((0..40).map(|it| format!("key{it}"))).join(" ");
        let pairs = keys.replace(' ', " 1 ");
        assert_eq!(ask(shards.node((1, 1)), &format!("MSET {pairs} 1")), "OK");
        for _ in 2..=shard_count {
            let group = start_with_standby(&mut shards);
            if group == shard_count {
                json(shards.node((1, 1)), "status --wait standby");
                shards.node_mut((late, 2)).kill();
            }
            shards.add(group);
            if group < shard_count {
                shards.await_rest();
            }
        }
        for group in (1..=shard_count).filter(|it| *it != late) {
            wait_until("the other standbys know the shard", || {
                let status = shards
                    .node((group, 2))
                    .connect()
                    .ask(&["INFO", "everything"]);
                status.is_ok_and(|it| text(&it).contains(&format!("shard_{shard_count}:")))
            });
        }
        take_over(&mut shards);
        json(shards.node((1, 2)), "status --wait resting");
        assert_eq!(
            ask(shards.node((shard_count, 2)), &format!("EXISTS {keys}")),
            "40"
        );
    }
}

#[test]
fn a_shard_whose_standby_has_missed_its_removal_retires() {
    let mut shards = shards_with_standbys();
    let count = fill(&shards);
    shards.node_mut((2, 2)).kill();
    json(shards.node((1, 1)), "remove-shard 2");
    json(shards.node((1, 1)), "status --wait standby");
    take_over(&mut shards);
    assert_eq!(ask(shards.node((1, 2)), &count), "40");
    let status = shards.node((2, 2)).ask(&["QUORATE", "SHARD", "STATUS"]);
    assert_eq!(
        status.as_slice().map(|it| text(&it[1])).as_deref(),
        Some("retired")
    );
}

#[test]
fn a_majority_of_restarted_standbys_opens_its_shard() {
    let mut shards = shards_with_standbys();
    (0..2).for_each(|_| join_standby(&mut shards, 2));
    let count = fill(&shards);
    json(shards.node((1, 1)), "status --wait standby");
    (2..=4).for_each(|id| shards.node_mut((2, id)).kill());
    shards.node_mut((2, 3)).start();
    take_over(&mut shards);
    assert_eq!(ask(shards.node((2, 3)), &count), "40");
}
