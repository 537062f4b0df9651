//! The figures of operations across shards, and the places where their misses must not appear.

use gateway::Metrics;

use super::Shards;
use super::plain::{Plain, key_of};
use crate::common::show;

fn metrics(shards: &mut Shards, group: usize) -> Metrics {
    shards.group(group).replica(1).metrics()
}

/// Returns the crossings, misses, timeouts and redirects of a group's first node.
fn counts(shards: &mut Shards, group: usize) -> [u64; 4] {
    let it = metrics(shards, group);
    [
        it.relay_crossings,
        it.relay_misses,
        it.relay_loan_timeouts,
        it.relay_redirects,
    ]
}

fn await_returns(shards: &mut Shards) {
    shards.run_until("all keys are at home", |shards| {
        (1..=shards.groups.len()).all(|group| metrics(shards, group).loan_keys == 0)
    });
}

#[test]
fn each_operation_miss_and_timeout_counts_once_at_the_node_of_its_client() {
    let mut shards = Shards::resting(3, 1);
    let [a, b] = [1, 2].map(|group| key_of(&mut shards, group));
    let (plain, other) = (Plain::new(&mut shards, 3), Plain::new(&mut shards, 1));
    let before = counts(&mut shards, 3);
    plain.ask(
        &mut shards,
        &format!("SET {b} 1;MSETNX {{{b}}}x 1 {{{b}}}y 1"),
    );
    assert_eq!((before, counts(&mut shards, 3)), ([0; 4], [0; 4]));
    assert_eq!(
        plain.ask(&mut shards, &format!("COPY {b} {a};COPY {a} {b}")),
        "1;0"
    );
    let [crossings, first_misses, ..] = counts(&mut shards, 3);
    assert_eq!(crossings, 2);
    for group in [1, 2] {
        let it = metrics(&mut shards, group);
        assert_eq!(
            (it.loan_keys, it.loans_begun, it.loans_crowded),
            (1, 1, false)
        );
        assert!(it.loan_bytes > 0);
    }
    // This relay does not know the loan yet, so it asks the home once.
    assert_eq!(other.ask(&mut shards, &format!("GET {b}")), "1");
    assert_eq!(other.ask(&mut shards, &format!("INCR {b}")), "2");
    assert_eq!(counts(&mut shards, 1), [0, 1, 0, 0]);
    assert_eq!(counts(&mut shards, 2), [0; 4]);

    await_returns(&mut shards);
    shards.cut.insert((2, 1));
    let reply = plain.ask(&mut shards, &format!("COPY {b} {a}"));
    assert!(reply.starts_with("-TRYAGAIN"), "{reply}");
    let [crossings, misses, timeouts, redirects] = counts(&mut shards, 3);
    assert_eq!((crossings, timeouts, redirects), (2, 1, 0));
    assert!(misses > first_misses && metrics(&mut shards, 2).loan_unconfirmed_bytes > 0);
}

#[test]
fn misses_are_no_errors_and_no_monitor_or_slow_log_shows_them() {
    let mut shards = Shards::resting(3, 1);
    let [a, b] = [1, 2].map(|group| key_of(&mut shards, group));
    let monitors = [1, 2, 3].map(|group| {
        assert_eq!(
            shards.show(group, "CONFIG SET slowlog-log-slower-than 0"),
            "OK"
        );
        let monitor = Plain::new(&mut shards, group);
        assert_eq!(monitor.ask(&mut shards, "MONITOR"), "OK");
        monitor
    });
    let (lender, plain) = (Plain::new(&mut shards, 1), Plain::new(&mut shards, 3));
    // Each request has a command that must appear once.
    let requests = [
        ("strlen", format!("STRLEN {b}")),
        ("append", format!("APPEND {b} x")),
        ("ttl", format!("MULTI;TTL {b};EXEC")),
        ("persist", format!("MULTI;PERSIST {b};EXEC")),
        ("type", format!("MULTI;PTTL {b};TYPE {{{b}}}x;EXEC")),
        ("lcs", format!("LCS {a} {b}")),
        (
            "eval_ro",
            format!("EVAL_RO return(redis.call('get',ARGV[1])) 1 {{{b}}}x {b}"),
        ),
        (
            "eval",
            format!("MULTI;EVAL return(redis.call('get',ARGV[1])) 1 {{{b}}}x {b};EXEC"),
        ),
    ];
    for (name, request) in &requests {
        await_returns(&mut shards);
        lender.ask(&mut shards, &format!("COPY {a} {b}"));
        let before = counts(&mut shards, 3)[1];
        let reply = plain.ask(&mut shards, request);
        assert!(!reply.contains("ELSEWHERE"), "{name}: {reply}");
        // The relay still remembers the loan when a flush has called the key home.
        lender.ask(&mut shards, "FLUSHDB");
        assert_eq!(plain.ask(&mut shards, &format!("GETRANGE {b} 9 9")), "");
        assert!(counts(&mut shards, 3)[1] > before, "{name}");
    }
    plain.ask(&mut shards, &format!("SET {b} x"));
    // A read of several shards misses in one of its parts. A waiting read misses when its key leaves.
    let before = counts(&mut shards, 3)[1];
    lender.ask(&mut shards, &format!("COPY {a} {b}"));
    assert_eq!(plain.ask(&mut shards, &format!("EXISTS {a} {b}")), "1");
    assert_eq!(counts(&mut shards, 3)[1], before + 1);
    await_returns(&mut shards);
    plain.send(&mut shards, &format!("XREAD BLOCK 0 STREAMS {{{b}}}s $"));
    shards.run_ms(200);
    lender.ask(
        &mut shards,
        &format!("COPY {a} {{{b}}}s;XADD {{{b}}}s 1-1 f v"),
    );
    assert!(plain.reply(&mut shards).contains("1-1"));
    assert!(matches!(counts(&mut shards, 3), [_, misses, 0, 0] if misses > before + 1));
    shards.run_ms(100);
    let lines = monitors.map(|it| shards.group(it.0).replies(it.1)).concat();
    let [stats, slow] = ["INFO commandstats errorstats", "SLOWLOG GET -1"].map(|line| {
        [1, 2, 3]
            .map(|group| shards.show(group, line))
            .concat()
            .to_lowercase()
    });
    assert!(!stats.contains("errorstat_"), "{stats}");
    for line in stats.lines().filter(|it| it.starts_with("cmdstat_")) {
        assert!(line.ends_with("rejected_calls=0,failed_calls=0"), "{line}");
    }
    let once = requests.iter().map(|(name, _)| (*name, 1));
    for (name, count) in once.chain([("getrange", requests.len())]) {
        let shown = lines
            .iter()
            .filter(|it| it.to_lowercase().contains(&format!("] \"{name}\"")));
        assert_eq!(shown.count(), count, "{name}: {lines:#?}");
        assert_eq!(
            slow.matches(&format!("[{name} ")).count(),
            count,
            "{name}: {slow}"
        );
        let head = format!("cmdstat_{name}:calls=");
        let calls = stats
            .split(&head)
            .skip(1)
            .filter_map(|it| it.split(',').next()?.parse::<usize>().ok());
        assert_eq!(calls.sum::<usize>(), count, "{name}: {stats}");
    }
}

#[test]
fn only_a_user_who_may_scan_sees_the_busiest_prefixes() {
    let mut shards = Shards::resting(2, 1);
    let (tag, plain) = (key_of(&mut shards, 2), Plain::new(&mut shards, 1));
    let own = key_of(&mut shards, 1);
    for key in ["jobs:1:", "jobs:2:", "jobs:3:", "a,b=\r\n\x1b\\é:4:"] {
        let reply = shards.call(1, plain.1, &["COPY", &own, &format!("{key}{{{tag}}}")]);
        assert_eq!(show(&reply), "0");
    }
    let prefixes = |shards: &mut Shards| {
        let info = plain.ask(shards, "INFO status");
        let lines = info
            .lines()
            .filter_map(|it| it.strip_prefix("loan_prefix_"));
        Vec::from_iter(lines.map(|it| it.split(",percent=").next().expect("one").to_owned()))
    };
    let expected = [
        "0:keys=jobs:*",
        r"1:keys=a\x2cb\x3d\x0d\x0a\x1b\x5c\xc3\xa9:*",
    ];
    assert_eq!(prefixes(&mut shards), expected);
    assert!(
        !shards
            .group(1)
            .replica(1)
            .node()
            .status_report()
            .contains("jobs")
    );
    let users = "ACL SETUSER ann on >pw +info ~*;ACL SETUSER bob on >pw +info +scan";
    assert_eq!(plain.ask(&mut shards, users), "OK;OK");
    assert_eq!(plain.ask(&mut shards, "AUTH ann pw"), "OK");
    assert_eq!(prefixes(&mut shards), [""; 0]);
    assert_eq!(plain.ask(&mut shards, "AUTH bob pw"), "OK");
    assert_eq!(prefixes(&mut shards), expected);
    shards.run_ms(70_000);
    assert_eq!(prefixes(&mut shards), [""; 0]);
}

#[test]
fn the_count_of_loans_outlasts_the_installation_of_a_snapshot() {
    let mut shards = Shards::new(3, |config| config.log_tail_bytes = 0);
    shards.add();
    shards.rest();
    let [a, b] = [1, 2].map(|group| key_of(&mut shards, group));
    Plain::new(&mut shards, 1).ask(&mut shards, &format!("COPY {a} {b}"));
    await_returns(&mut shards);
    let (leader, follower) = (shards.leader(2), shards.group(2).follower());
    shards.group(2).isolate(follower);
    shards.run_ms(1_000);
    assert_eq!(shards.show(2, &format!("SET {b} 1")), "OK");
    let now = shards.group(2).now;
    shards
        .group(2)
        .replica(leader)
        .at(now)
        .group_mut()
        .request_snapshot();
    shards.run_ms(2_000);
    shards.group(2).heal();
    shards.run_until("a snapshot is installed", |it| {
        it.group(2).node(follower).snapshots_installed > 0
    });
    assert_eq!(shards.group(2).replica(follower).metrics().loans_begun, 1);
}

#[test]
fn only_the_borrower_is_crowded_and_only_until_its_loans_end() {
    let mut shards = Shards::new(1, |config| config.shard_limits.piece_bytes = 32 << 10);
    shards.add();
    shards.rest();
    let [a, b] = [1, 2].map(|group| key_of(&mut shards, group));
    let crowded = |shards: &mut Shards| [1, 2].map(|group| metrics(shards, group).loans_crowded);
    // A wait keeps its keys, and the later ones follow its loan.
    Plain::new(&mut shards, 1).send(&mut shards, &format!("BLPOP {a} {b} 0"));
    shards.run_ms(200);
    for round in 1..=5 {
        assert_eq!(crowded(&mut shards), [false, false]);
        let keys = String::from_iter((0..3_300).map(|number| format!(" {{{b}}}{round}:{number}")));
        Plain::new(&mut shards, 1).send(&mut shards, &format!("BLPOP {a} {b}{keys} 0"));
        shards.run_until("it borrows", |it| {
            metrics(it, 1).loan_keys == 1 + round * 3_300
        });
    }
    assert_eq!(crowded(&mut shards), [true, false]);
    Plain::new(&mut shards, 1).ask(&mut shards, &format!("RPUSH {a} 1 2 3 4 5 6"));
    await_returns(&mut shards);
    assert_eq!(crowded(&mut shards), [false, false]);
}
