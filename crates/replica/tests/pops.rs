//! A popped element arrives or stays in its key, also if the replies to all pops would overdraw the account.

use crate::common::{Client, World};
use crate::shards::Shards;
use crate::shards::plain::{Plain, key_of};
use crate::sidecar::Bed;

const LIMIT: &str = "CONFIG SET maxmemory-clients 300kb";
const JOB_BYTES: usize = 60_000;
const JOB_COUNT: usize = 12;

/// Returns a job that ends with its number between two marks.
fn job(number: usize) -> String {
    format!("{}<{number}>", "x".repeat(JOB_BYTES))
}

fn numbers(text: &str) -> Vec<usize> {
    let marked = text.split('<').skip(1);
    Vec::from_iter(marked.filter_map(|it| it.split_once('>')?.0.parse().ok()))
}

fn assert_each_job_once(texts: &[String], case: &str) {
    let mut found = numbers(&texts.concat());
    found.sort_unstable();
    let short = Vec::from_iter(texts.iter().map(|it| it.replace('x', "")));
    assert_eq!(found, Vec::from_iter(0..JOB_COUNT), "{case}: {short:?}");
}

/// Returns the request that adds all jobs to the kind of key that `pop` needs.
fn push(pop: &str, key: &str) -> String {
    let (name, has_scores) = match () {
        () if pop.contains("ZPOP") || pop.contains("ZMPOP") => ("ZADD", true),
        () if pop.contains("SPOP") => ("SADD", false),
        () => ("RPUSH", false),
    };
    let jobs = (0..JOB_COUNT).map(|it| match has_scores {
        true => format!(" {it}.5 {}", job(it)),
        false => format!(" {}", job(it)),
    });
    format!("{name} {key}{}", String::from_iter(jobs))
}

fn send(world: &mut World, client: Client, requests: &str) {
    world.receive(client, &crate::sidecar::encode(requests));
}

fn ask(world: &mut World, client: Client, request: &str) -> String {
    world.show(client, &Vec::from_iter(request.split(' ')))
}

fn limited_world() -> (World, Client) {
    let mut world = World::ready_for_large_entries(1);
    let admin = world.client(1);
    assert_eq!(ask(&mut world, admin, LIMIT), "OK");
    world.run_ms(200);
    (world, admin)
}

/// Sends the requests on each of several connections at once. Returns those connections.
fn start_workers(world: &mut World, count: usize, requests: &str) -> Vec<Client> {
    let workers = Vec::from_iter((0..count).map(|_| world.client(1)));
    workers.iter().for_each(|it| send(world, *it, requests));
    workers
}

fn replies(world: &mut World, workers: &[Client]) -> Vec<String> {
    Vec::from_iter(workers.iter().flat_map(|it| world.replies(*it)))
}

#[test]
fn pops_wait_for_room_and_no_reader_is_disconnected() {
    let pipeline = ["LPOP jobs"; JOB_COUNT].join(";");
    let (mut world, admin) = limited_world();
    world.node(1).socket_bytes_max = 10_007;
    for (pop, count) in [
        ("BRPOP none jobs 0", 12),
        ("LPOP jobs", 12),
        ("RPOP jobs 2", 6),
        ("LMPOP 2 none jobs LEFT COUNT 3", 4),
        ("BLMPOP 0 1 jobs RIGHT COUNT 2", 6),
        ("BLMOVE jobs taken LEFT RIGHT 0", 12),
        ("ZPOPMAX jobs", 12),
        ("BZMPOP 0 1 jobs MIN COUNT 2", 6),
        ("SPOP jobs", 12),
        ("MULTI;LPOP jobs;RPOP jobs;EXEC", 6),
        (&pipeline, 1),
    ] {
        ask(&mut world, admin, &push(pop, "jobs"));
        let workers = start_workers(&mut world, count, pop);
        // No tick is needed.
        world.settle();
        assert_each_job_once(&replies(&mut world, &workers), pop);
        assert!(world.node(1).closed.is_empty(), "{pop}");
    }
}

#[test]
fn claims_wait_for_room_and_a_worker_that_leaves_meanwhile_takes_nothing() {
    for pop in ["BLPOP jobs 0", "BZPOPMIN jobs 0"] {
        let (mut world, admin) = limited_world();
        let mut workers = start_workers(&mut world, JOB_COUNT + 1, pop);
        world.settle();
        (world.node(1).full_sockets).extend(workers.iter().map(|it| it.id));
        ask(&mut world, admin, &push(pop, "jobs"));
        world.run_ms(100);
        let leaver = workers.remove(JOB_COUNT - 2);
        world.replica(1).gateway.client_disconnected(leaver.id);
        world.node(1).full_sockets.clear();
        world.settle();
        assert_each_job_once(&replies(&mut world, &workers), pop);
        assert!(world.node(1).closed.is_empty(), "{pop}");
    }
}

#[test]
fn the_elements_of_a_reply_that_the_node_cuts_go_back() {
    for (pop, all) in [
        ("BLMPOP 0 1 jobs LEFT COUNT 2", "LRANGE jobs 0 -1"),
        ("RPOP jobs 2", "LRANGE jobs 0 -1"),
        ("LPOP jobs;LPOP jobs", "LRANGE jobs 0 -1"),
        ("LMPOP 2 none jobs RIGHT COUNT 2", "LRANGE jobs 0 -1"),
        ("ZPOPMAX jobs 2", "ZRANGE jobs 0 -1 WITHSCORES"),
        (
            "HELLO 3;ZMPOP 1 jobs MIN COUNT 2",
            "ZRANGE jobs 0 -1 WITHSCORES",
        ),
    ] {
        let (mut world, admin) = limited_world();
        ask(&mut world, admin, &push(pop, "jobs"));
        let digest = ask(&mut world, admin, "DEBUG DIGEST-VALUE jobs");
        let deaf = world.client(1);
        world.node(1).full_sockets.insert(deaf.id);
        send(&mut world, deaf, pop);
        world.settle();
        // Its socket takes a part of the first job.
        world.replica(1).gateway.receipt_for_output(deaf.id);
        world.replica(1).gateway.client_written(deaf.id, 30_000);
        ask(&mut world, admin, "CONFIG SET maxmemory-clients 30kb");
        world.run_ms(200);
        world.replica(1).gateway.client_written(deaf.id, 1);
        world.run_ms(200);
        assert!(world.node(1).closed.contains(&deaf.id), "{pop}");
        ask(&mut world, admin, "CONFIG SET maxmemory-clients 0");
        world.run_ms(200);
        assert_each_job_once(&[ask(&mut world, admin, all)], pop);
        assert_eq!(ask(&mut world, admin, "DEBUG DIGEST-VALUE jobs"), digest);
    }
}

#[test]
fn only_a_reply_that_is_not_written_in_full_goes_back() {
    for (missing_bytes, length) in [(1, "12"), (0, "11")] {
        let mut world = World::ready_for_large_entries(1);
        let admin = world.client(1);
        ask(&mut world, admin, &push("", "jobs"));
        let worker = world.client(1);
        world.node(1).full_sockets.insert(worker.id);
        send(&mut world, worker, "BLPOP jobs 0;PING");
        world.settle();
        let replica = world.replica(1);
        replica.gateway.receipt_for_output(worker.id);
        let bytes = replica.gateway.client_output_bytes(worker.id) - "+PONG\r\n".len();
        assert!(
            replica
                .gateway
                .client_output(worker.id)
                .ends_with(b"+PONG\r\n")
                && bytes > JOB_BYTES
        );
        replica
            .gateway
            .client_written(worker.id, bytes - missing_bytes);
        replica.gateway.client_disconnected(worker.id);
        world.run_ms(100);
        assert_eq!(ask(&mut world, admin, "LLEN jobs"), length);
    }
}

#[test]
fn a_worker_that_keeps_the_others_waiting_is_disconnected_and_loses_no_job() {
    let (mut world, admin) = limited_world();
    ask(&mut world, admin, &push("", "jobs"));
    let deaf = start_workers(&mut world, 1, "LPOP jobs 3")[0];
    world.node(1).full_sockets.insert(deaf.id);
    let workers = start_workers(&mut world, JOB_COUNT, "BLPOP jobs 0");
    world.run_until("the eviction", |it| it.node(1).closed.contains(&deaf.id));
    world.run_ms(200);
    assert_each_job_once(&replies(&mut world, &workers), "a deaf worker");
    assert_eq!(world.node(1).closed.len(), 1);
}

#[test]
fn a_pop_whose_reply_can_never_fit_takes_nothing() {
    let (mut world, admin) = limited_world();
    ask(&mut world, admin, &push("", "jobs"));
    for pop in ["LPOP jobs 6", "BLMPOP 0 1 jobs LEFT COUNT 100"] {
        let reply = ask(&mut world, admin, pop);
        assert!(reply.starts_with("-OOM the reply is too large"), "{reply}");
    }
    assert_eq!(ask(&mut world, admin, "LLEN jobs"), "12");
    ask(&mut world, admin, "SETRANGE report 400000 x");
    assert!(ask(&mut world, admin, "GETDEL report").starts_with("-OOM"));
    assert_eq!(ask(&mut world, admin, "STRLEN report"), "400001");
}

#[test]
fn a_lone_member_is_judged_by_its_reply_and_not_by_its_memory() {
    let (mut world, admin) = limited_world();
    let member = "x".repeat(200_000);
    ask(&mut world, admin, &format!("ZADD jobs 1 {member}"));
    assert!(ask(&mut world, admin, "ZPOPMIN jobs").contains(&member));
}

fn limited_bed() -> Bed {
    let mut bed = Bed::around(World::ready_for_large_entries(3));
    for node in 1..=3 {
        let admin = bed.world().client(node);
        bed.ask_node(admin, LIMIT);
    }
    bed.run_ms(200);
    bed
}

#[test]
fn the_workers_of_a_sidecar_get_jobs_that_are_too_large_to_keep() {
    let mut bed = limited_bed();
    for (pop, is_waiting) in [("RPOP jobs", false), ("BRPOP jobs 0", true)] {
        let apps = Vec::from_iter((0..JOB_COUNT).map(|_| bed.connect()));
        if !is_waiting {
            bed.direct(&push(pop, "jobs"));
        }
        apps.iter().for_each(|it| bed.send(*it, pop));
        bed.run_ms(100);
        if is_waiting {
            bed.direct(&push(pop, "jobs"));
        }
        assert_each_job_once(&Vec::from_iter(apps.iter().map(|it| bed.take(*it, 1))), pop);
    }
}

#[test]
fn a_session_whose_reply_is_cut_pops_again() {
    for (pop, is_waiting) in [
        ("LPOP jobs", false),
        ("BLPOP jobs 0", false),
        ("BLPOP jobs 0", true),
    ] {
        let mut bed = limited_bed();
        let (leader, app) = (bed.world().leader(), bed.connect());
        bed.ask(app, "DEL jobs");
        let links = bed.world().node(leader).replies.keys().copied();
        let link = links.max_by_key(|it| it.slot()).expect("a link");
        let admin = bed.world().client(leader);
        bed.world().node(leader).full_sockets.insert(link);
        if is_waiting {
            bed.send(app, pop);
            bed.run_ms(100);
        }
        bed.direct(&push(pop, "jobs"));
        if !is_waiting {
            bed.send(app, pop);
        }
        bed.run_ms(100);
        bed.ask_node(admin, "CONFIG SET maxmemory-clients 30kb");
        bed.run_ms(200);
        bed.world().replica(leader).gateway.receipt_for_output(link);
        bed.world().replica(leader).gateway.client_written(link, 0);
        bed.world().isolate(leader);
        // The link stays until the log has the job again.
        bed.ask_node(admin, LIMIT);
        bed.run_ms(30);
        assert!(!bed.world().node(leader).closed.contains(&link), "{pop}");
        bed.world().heal();
        assert_eq!(numbers(&bed.take(app, 1)), [0], "{pop}");
        assert!(bed.world().node(leader).closed.contains(&link), "{pop}");
        assert_eq!(bed.direct("LLEN jobs"), "11", "{pop}");
    }
}

#[test]
fn relayed_pops_lose_no_job() {
    for (group, pop) in [
        (1, "RPOP KEY"),
        (1, "BRPOP KEY 0"),
        (2, "BRPOP KEY 0"),
        (2, "RPOP KEY"),
        (2, "LMPOP 1 KEY LEFT"),
    ] {
        let mut shards = Shards::resting(2, 1);
        let key = key_of(&mut shards, group);
        let (pop, admin) = (pop.replace("KEY", &key), Plain::new(&mut shards, 1));
        for number in 0..JOB_COUNT {
            admin.ask(&mut shards, &format!("RPUSH {key} {}", job(number)));
        }
        shards.show(group, "CONFIG SET maxmemory-clients 500kb");
        shards.run_ms(200);
        let workers = Vec::from_iter((0..JOB_COUNT).map(|_| Plain::new(&mut shards, 1)));
        workers.iter().for_each(|it| it.send(&mut shards, &pop));
        let replies = Vec::from_iter(workers.iter().map(|it| it.reply(&mut shards)));
        assert_each_job_once(&replies, &format!("{pop} in shard {group}"));
    }
}

#[test]
fn relayed_claims_take_turns_within_the_reports_that_replicas_keep() {
    let mut shards = Shards::resting(2, 1);
    let (key, admin) = (key_of(&mut shards, 2), Plain::new(&mut shards, 1));
    let workers = Vec::from_iter((0..JOB_COUNT).map(|_| Plain::new(&mut shards, 1)));
    let pop = format!("BRPOP {key} 0");
    workers.iter().for_each(|it| it.send(&mut shards, &pop));
    shards.show(2, "CONFIG SET maxmemory-clients 500kb");
    shards.run_ms(200);
    let push =
        "for n=0,ARGV[1]-1 do redis.call('RPUSH',KEYS[1],('x'):rep(ARGV[2])..'<'..n..'>') end";
    let script = push.replace(' ', "\t");
    admin.ask(
        &mut shards,
        &format!("EVAL {script} 1 {key} {JOB_COUNT} {JOB_BYTES}"),
    );
    let replies = Vec::from_iter(workers.iter().map(|it| it.reply(&mut shards)));
    assert_each_job_once(&replies, "waiting workers");
}
