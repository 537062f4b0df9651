//! Compares the allocator's total with the sum of the accounts. Their difference is `mem_other`, so a
//! holder that nothing counts makes that field grow. Count such a holder in `gateway/src/accounts.rs`.

use std::collections::{BTreeMap, BTreeSet};

use gateway::COMMANDS;
use harness::{
    Cluster, Connection, Node, Plan, Shards, encode, output, poll, quorate, text, wait_until,
};
use kv::{CommandSpec, Handler};
use kv_testing::syntax::{self, Part};

const MIB: i64 = 1 << 20;

/// The least that each holder takes.
const HELD_BYTES_MIN: i64 = 5 * MIB;

/// The error of the estimates, and the buffers that come and go.
const ERROR_BYTES_MAX: i64 = 3 * MIB;

/// The fields of INFO that begin with `mem_`.
type Accounts = BTreeMap<String, i64>;

fn accounts(node: &Node) -> Accounts {
    let info = text(&node.ask(&["INFO", "memory"]));
    let fields = info
        .lines()
        .filter_map(|it| it.strip_prefix("mem_")?.split_once(':'));
    fields
        .filter_map(|(name, value)| Some((name.to_owned(), value.parse().ok()?)))
        .collect()
}

/// Waits until the growth of the accounts passes a check. Other threads free their buffers late.
fn await_growth(node: &Node, before: &Accounts, what: &str, check: impl Fn(&Accounts) -> bool) {
    let mut shown = BTreeSet::new();
    wait_until(what, || {
        let mut growth = accounts(node);
        growth
            .iter_mut()
            .for_each(|(name, bytes)| *bytes -= before[name]);
        if shown.insert(growth["other"] >> 18) {
            eprintln!("{what}: {growth:?}");
        }
        check(&growth)
    });
}

/// Empties the log's cache with an entry that exceeds it. The spare capacity of its entries varies.
fn empty_cache(node: &Node) {
    node.ask(&["DEL", &"x".repeat(4 << 20)]);
    wait_until("the cache is empty", || accounts(node)["log"] < MIB);
}

/// Starts a node, and fills its fixed buffers.
fn start() -> Cluster {
    let cluster = Cluster::start(&Plan::of(1).for_large_writes());
    empty_cache(cluster.node(1));
    cluster
}

struct Clients<'a> {
    node: &'a Node,
    main: Connection,
    silent: Vec<Connection>,
}

impl Clients<'_> {
    fn of(node: &Node) -> Clients<'_> {
        Clients {
            node,
            main: node.connect(),
            silent: Vec::new(),
        }
    }

    /// Sends requests of `holders.txt`, in pipelines of about 64 KiB.
    fn send(&mut self, requests: &str, count: usize) {
        let (short, long) = ("x".repeat(1_000), "x".repeat(100_000));
        let (mut pipeline, mut reply_count) = (Vec::new(), 0);
        for number in 1..=count {
            for request in requests.split_terminator(';') {
                let words = request.trim_start_matches('&').split(' ').map(|word| {
                    let word = word
                        .replace('~', " ")
                        .replace('^', "\n")
                        .replace("{n}", &number.to_string());
                    match word.contains("{X}") {
                        true => word.replace("{X}", &long),
                        false => word.replace("{x}", &short),
                    }
                });
                let bytes = encode(&Vec::from_iter(words));
                if request.starts_with('&') {
                    let mut connection = self.node.connect();
                    connection.send(&bytes).expect("sent");
                    self.silent.push(connection);
                } else {
                    pipeline.extend(bytes);
                    reply_count += 1;
                }
            }
            if pipeline.len() > 60_000 || number == count {
                self.main
                    .send(&std::mem::take(&mut pipeline))
                    .expect("sent");
                for _ in 0..std::mem::take(&mut reply_count) {
                    let reply = self.main.receive().expect("a reply");
                    assert!(
                        reply.as_error().is_none(),
                        "{requests}: {:.200}",
                        text(&reply)
                    );
                }
            }
        }
    }
}

fn rows() -> impl Iterator<Item = &'static CommandSpec> {
    COMMANDS
        .all()
        .flat_map(|it| std::iter::once(it).chain(it.subcommands))
}

#[test]
fn the_holders_of_every_family_are_counted() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/holders.txt");
    let holders = std::fs::read_to_string(path).expect("the holders");
    for family in rows().map(|it| it.group.redis_name()) {
        assert!(
            holders.contains(&format!("\n{family} |")),
            "give {family} a line in {path}"
        );
    }
    let cluster = start();
    let node = cluster.node(1);
    for line in holders.lines().filter(|it| !it.starts_with('#')) {
        let [_, account, count, first, repeated, last] =
            Vec::from_iter(line.split('|').map(str::trim))[..]
        else {
            panic!("{line} needs six columns");
        };
        let (before, mut clients) = (accounts(node), Clients::of(node));
        clients.send(first, 1);
        clients.send(repeated, count.parse().expect("a count"));
        empty_cache(node);
        await_growth(node, &before, &format!("{repeated} is counted"), |it| {
            // The allocator rounds a block up by at most a quarter.
            it[account] > HELD_BYTES_MIN && it["other"] < ERROR_BYTES_MAX.max(it[account] / 4)
        });
        if last == "-" {
            continue;
        }
        clients = Clients::of(node);
        clients.send(last, 1);
        clients.send("FLUSHALL", 1);
        await_growth(node, &before, &format!("{repeated} is freed"), |it| {
            it[account] < MIB && it["other"] < ERROR_BYTES_MAX
        });
    }
}

/// Returns the shortest form of a syntax, and then one for each of its options.
fn forms(parts: &[Part]) -> Vec<Vec<&'static str>> {
    let Some((first, rest)) = parts.split_first() else {
        return vec![Vec::new()];
    };
    let mut heads = Vec::new();
    match first {
        Part::Word(word) => heads.push(vec![*word]),
        Part::Choice(all) | Part::Optional(all) | Part::Repeated(all) => {
            heads.extend((!matches!(first, Part::Choice(_))).then(Vec::new));
            heads.extend(all.iter().flat_map(|it| forms(it)));
        }
    }
    let tails = forms(rest);
    let of_heads = heads.iter().map(|head| (head, &tails[0]));
    let pairs = of_heads.chain(tails[1..].iter().map(|tail| (&heads[0], tail)));
    pairs
        .map(|(head, tail)| [&head[..], tail].concat())
        .collect()
}

#[test]
fn no_session_command_keeps_an_argument_outside_the_accounts() {
    let cluster = start();
    let (node, large) = (cluster.node(1), "x".repeat(1_000_000));
    node.ask(&["CONFIG", "SET", "slowlog-log-slower-than", "0"]);
    // The log's buffers grow to this size once.
    node.ask(&["DEL", &large]);
    let is_variable = |word: &&str| word.contains(char::is_lowercase);
    // Such a request could make the node dial.
    let is_address = |word: &&str| {
        ["host", "addr", "port", "peer"]
            .iter()
            .any(|it| word.contains(it))
    };
    let mut count = 0;
    for spec in rows().filter(|it| matches!(it.handler, Handler::Session)) {
        for form in forms(&syntax::parse(format!("<{}>", spec.arguments).leak())) {
            if !form.iter().any(is_variable) || form.iter().any(is_address) {
                continue;
            }
            let (name, before, mut client) = (spec.full_name(), accounts(node), node.connect());
            let arguments = form
                .iter()
                .map(|it| if is_variable(it) { &large } else { *it });
            let request = Vec::from_iter(name.split('|').chain(arguments));
            client.ask(&request).expect(&name);
            let is_counted = |it: &Accounts| it["other"] < MIB * 3 / 4;
            await_growth(
                node,
                &before,
                &format!("{name} {form:?} is counted"),
                is_counted,
            );
            drop(client);
            await_growth(node, &before, &format!("{name} {form:?} is freed"), |it| {
                is_counted(it) && it["clients"] < MIB / 2
            });
            count += 1;
        }
    }
    assert!(count > 100, "{count} requests");
}

#[test]
fn unfinished_requests_and_writes_that_wait_for_the_disk_are_counted() {
    if harness::lacks(harness::Need::Bed) {
        return;
    }
    let cluster = Cluster::start(&Plan::of(1).for_large_writes().on_bed());
    let node = cluster.node(1);
    let (before, mut client) = (accounts(node), node.connect());
    let request = encode(&["DEL", &"x".repeat(8_000_000)]);
    let (head, tail) = request.split_at(request.len() - 1);
    client.send(head).expect("sent");
    await_growth(node, &before, "the request is counted", |it| {
        it["clients"] > HELD_BYTES_MIN && it["other"] < ERROR_BYTES_MAX
    });
    node.machine().set_disk(harness::Disk::Hung);
    client.send(tail).expect("sent");
    await_growth(node, &before, "the entry is counted", |it| {
        it["log"] > HELD_BYTES_MIN && it["other"] < ERROR_BYTES_MAX
    });
    node.machine().set_disk(harness::Disk::Healthy);
    await_growth(node, &before, "the entry is freed", |it| {
        it["log"] + it["clients"] + it["other"] < ERROR_BYTES_MAX
    });
}

#[test]
fn shards_count_their_kept_messages_and_show_each_others_accounts() {
    let shards = Shards::of(2, &Plan::of(1));
    let node = shards.node((1, 1));
    let mut clients = Clients::of(node);
    let before = accounts(node);
    clients.send("PUBLISH c {X}", 60);
    await_growth(node, &before, "the messages are counted", |it| {
        it["clients"] > HELD_BYTES_MIN && it["other"] < ERROR_BYTES_MAX
    });
    poll("the status has a row for the other shard", || {
        let status = output(quorate().args(["status", "--cluster", &shards.client_address(1)]));
        let (_, table) = status.stdout.split_once("fullest node:")?;
        table.lines().nth(3)?.starts_with("  shard ").then_some(())
    });
}

#[test]
fn the_reports_of_a_full_store_agree_and_name_the_cause() {
    let cluster = Cluster::start(&Plan::of(1));
    let node = cluster.node(1);
    Clients::of(node).send("SET k {X};CONFIG SET maxmemory 1kb", 1);
    let advice = text(&node.ask(&["MEMORY", "DOCTOR"]));
    assert!(
        advice.contains("exceeds maxmemory (1.00K)") && !advice.contains("Nothing"),
        "{advice}"
    );
    let (info, stats) = (text(&node.ask(&["INFO"])), node.ask(&["MEMORY", "STATS"]));
    let field = |name| -> f64 {
        let value = info.lines().find_map(|it| it.strip_prefix(name));
        value.and_then(|it| it.parse().ok()).expect(name)
    };
    let resp::Value::Array(stats) = stats else {
        panic!("{stats:?}")
    };
    let dataset = stats
        .iter()
        .skip_while(|it| text(it) != "dataset.bytes")
        .nth(1);
    assert_eq!(
        dataset.and_then(|it| it.as_integer()),
        Some(field("used_memory_dataset:") as i64)
    );
    let ratio = field("used_memory_rss:") / field("allocator_allocated:");
    assert!(
        (field("mem_fragmentation_ratio:") - ratio).abs() < 0.01,
        "{info}"
    );
}
