//! Sends requests of all kinds through a sidecar while its nodes fail, and compares the replies and the data.
//!
//! The seed chooses the requests, the faults, and the reply after which each fault strikes.

use harness::{Cluster, Plan, Redis, poll};

use super::generator::{Command, Generator, Random, command};
use super::pair::Servers;
use super::{PIPELINE_MAX, Report, Tracked, compare_contents, count, seed};
use crate::sidecar::Sidecar;

/// The pipelines from one fault to the next. The node returns after half of them.
const PIPELINES_PER_FAULT: usize = 24;

/// The short form has one fault for this many commands of the other tests.
const COMMANDS_PER_FAULT: usize = 7_500;

const FAMILIES: [&str; 5] = ["hashes", "field_times", "sets", "sorted_sets", "geo"];

/// Requests that wait, each with the write that serves it.
const WAITS: [(&str, &str); 4] = [
    ("BRPOP none wait:list 0", "LPUSH wait:list #"),
    ("BLMOVE wait:from wait:to LEFT RIGHT 0", "RPUSH wait:from #"),
    ("BZPOPMIN wait:set 0", "ZADD wait:set # #"),
    ("XREAD BLOCK 0 STREAMS wait:# 0", "XADD wait:# 1 f #"),
];

/// The count of `PUBLISH` can be wrong while subscribers move, so a script hides it.
const PUBLISH: &str = "redis.call('publish', 'news', ARGV[1]) return 1";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    Kill,
    Freeze,
    Stop,
}

#[test]
fn a_sidecar_answers_as_one_redis_while_its_nodes_fail() {
    let Some(redis) = Redis::reference(&[]) else {
        return;
    };
    let mut cluster = Cluster::start(&Plan::of(3));
    let sidecar = Sidecar::before(&cluster, &[]);
    let servers = Servers::beside_port(redis, sidecar.port);
    let mut clients = Clients::open(&servers);
    let mut random = Random::new(!seed());
    for number in 0..count().div_ceil(COMMANDS_PER_FAULT) {
        let fault = [Fault::Kill, Fault::Kill, Fault::Freeze, Fault::Stop][random.below(4)];
        let leader = cluster.leader();
        sidecar.await_node("chosen", cluster.node(leader).port);
        println!("fault {number}: {fault:?} of node {leader}");
        let [wait, write] = <[_; 2]>::from(WAITS[random.below(WAITS.len())]).map(|it| {
            Command::from_iter(
                it.replace('#', &number.to_string())
                    .split(' ')
                    .map(Vec::from),
            )
        });
        clients.worker.pair.send(std::slice::from_ref(&wait));
        clients.exchange(|| match fault {
            Fault::Kill => cluster.node_mut(leader).kill(),
            Fault::Freeze => cluster.node(leader).freeze(),
            Fault::Stop => cluster.node(leader).terminate(),
        });
        clients.publisher.batch(&[write], &mut clients.report);
        clients.worker.compare_replies(&[wait], &mut clients.report);
        (0..PIPELINES_PER_FAULT / 2).for_each(|_| clients.exchange(|| ()));
        match fault {
            Fault::Kill => {}
            Fault::Freeze => cluster.node(leader).thaw(),
            Fault::Stop => _ = poll("the node exits", || cluster.node_mut(leader).exit()),
        }
        cluster.start_all();
        sidecar.await_node("usable", cluster.node(leader).port);
        (0..PIPELINES_PER_FAULT / 2).for_each(|_| clients.exchange(|| ()));
        clients.compare_and_flush(&servers);
    }
    clients.report.finish();
    assert!(sidecar.metric("requests_repeated_total") > Some(0));
    assert_eq!(sidecar.metric("clients_given_up_total"), Some(0));
}

struct Clients {
    generator: Generator,
    report: Report,
    callers: [Tracked; 3],
    subscribers: [Tracked; 2],
    publisher: Tracked,
    worker: Tracked,
}

impl Clients {
    fn open(servers: &Servers) -> Clients {
        let open = |name| Tracked::open(servers, name);
        let mut subscribers = ["RESP2 subscriber", "RESP3 subscriber"].map(open);
        subscribers[0].pair.exchange(&command!["SUBSCRIBE", "news"]);
        subscribers[1]
            .pair
            .exchange(&command!["PSUBSCRIBE", "new?"]);
        Clients {
            generator: Generator::new(seed()),
            report: Report::new(),
            callers: ["RESP2 a", "RESP3 a", "RESP2 b"].map(open),
            subscribers,
            publisher: open("RESP2 publisher"),
            worker: open("RESP3 worker"),
        }
    }

    /// Compares a pipeline and a message. `strike` runs while both are under way.
    fn exchange(&mut self, strike: impl FnOnce()) {
        let (generator, report) = (&mut self.generator, &mut self.report);
        let caller = &mut self.callers[generator.random.below(self.callers.len())];
        let commands = pipeline(generator, caller.queued.is_some());
        let (early, late) = commands.split_at(generator.random.below(commands.len()));
        let publish = [command!["EVAL", PUBLISH, "0", generator.value()]];
        caller.pair.send(&commands);
        self.publisher.pair.send(&publish);
        caller.compare_replies(early, report);
        strike();
        caller.compare_replies(late, report);
        self.publisher.compare_replies(&publish, report);
        for subscriber in &mut self.subscribers {
            subscriber.compare_replies(&publish, report);
        }
    }

    fn compare_and_flush(&mut self, servers: &Servers) {
        compare_contents(servers, &mut self.generator, &mut self.report);
        for caller in &mut self.callers {
            caller.batch(
                &[command!["DISCARD"], command!["UNWATCH"]],
                &mut self.report,
            );
        }
        (self.publisher).batch(&[command!["FLUSHALL"]], &mut self.report);
    }
}

/// Returns a pipeline with the commands of all families, and with scripts.
fn pipeline(generator: &mut Generator, mut is_in_transaction: bool) -> Vec<Command> {
    let mut commands = Vec::new();
    while commands.len() < PIPELINE_MAX {
        let family = generator.random.pick(&FAMILIES);
        let command = match generator.random.below(12) {
            0..3 => generator.of_family(family),
            3 => generator.stream(),
            4 => [
                command!["EVAL", "return redis.pcall(unpack(ARGV))", "0"],
                generator.list(),
            ]
            .concat(),
            _ => generator.command(is_in_transaction),
        };
        let words = Vec::from_iter(command.iter().map(|it| it.to_ascii_lowercase()));
        match Vec::from_iter(words.iter().map(Vec::as_slice))[..] {
            [b"multi"] => is_in_transaction = true,
            [b"exec", ..] | [b"discard"] => is_in_transaction = false,
            // The manual's table of limits has these: administrative commands, and settings in a transaction.
            [b"config", b"set", ..] | [b"client", b"kill" | b"pause" | b"unblock", ..] => continue,
            [b"auth" | b"hello", ..] | [b"client", b"setname" | b"no-evict" | b"reply", ..]
                if is_in_transaction =>
            {
                continue;
            }
            _ => {}
        }
        commands.push(command);
    }
    commands
}
