//! The memory of indexes and queries, compared with their real allocations.

use kv::{QueryTicket, SearchJob};
use resp::Protocol;

use crate::allocations::Meter;
use crate::support::Replica;

const MIB: u64 = 1 << 20;
const LIMIT_BYTES: u64 = 32 * MIB;

/// Returns a store with some indexes, `i0` and so on, over 120 documents of 100 KB.
fn large(index_count: usize) -> Replica {
    let mut replica = Replica::new();
    // Only database 0 needs slots for its shares.
    replica.database = 1;
    replica.store.workers_mut().set_account(LIMIT_BYTES, 0);
    for number in 0..index_count {
        assert_eq!(
            replica.run(&format!("FT.CREATE i{number} SCHEMA n NUMERIC")),
            "+OK|"
        );
    }
    (1..=120).for_each(|number| put_large(&mut replica, number));
    settle(&replica);
    replica
}

fn put_large(replica: &mut Replica, number: usize) {
    let (number, body) = (number.to_string().into_bytes(), vec![b'x'; 100_000]);
    replica.run_args(&[b"HSET", &number, b"n", &number, b"body", &body]);
}

/// Queues a query, or returns its refusal. A `~` stands for a space within an argument.
fn queue(replica: &mut Replica, line: &str) -> Result<QueryTicket, String> {
    let words = Vec::from_iter(line.split(' ').map(|it| it.replace('~', " ")));
    let reply = replica.run_args(&Vec::from_iter(words.iter().map(String::as_bytes)));
    replica.take_query().ok_or(reply)
}

/// Runs all jobs, as if each had a thread. Passes on the answers.
fn work(replica: &Replica, mut take: impl FnMut(Vec<u8>)) {
    loop {
        let (store, mut jobs, mut answers) = (&replica.store, Vec::new(), Vec::new());
        store.take_search_jobs(replica.time_ms, &|_| true, (&mut jobs, &mut answers));
        jobs.iter_mut().for_each(SearchJob::run);
        answers.extend(
            jobs.into_iter()
                .flat_map(|it| store.end_search_job(replica.time_ms, it)),
        );
        answers.into_iter().for_each(|it| take(it.1));
        if !store.has_search_work() {
            return;
        }
    }
}

/// Returns the first and the last line of each answer.
fn settle(replica: &Replica) -> Vec<(String, String)> {
    let mut answers = Vec::new();
    work(replica, |answer| {
        let text = str::from_utf8(&answer).expect("text");
        let short = |line: Option<&str>| line.expect("a line").chars().take(80).collect();
        answers.push((short(text.lines().next()), short(text.lines().next_back())));
    });
    answers
}

fn ask(replica: &mut Replica, line: &str) -> (String, String) {
    queue(replica, line).expect("room");
    settle(replica).remove(0)
}

#[track_caller]
fn assert_near(counted: u64, real: u64) {
    assert!(
        counted.abs_diff(real) < real / 5,
        "{counted} counted, {real} real"
    );
}

#[test]
fn a_start_with_an_index_takes_no_more_memory_than_the_running_store() {
    let (mut replica, meter) = (Replica::new(), Meter::start());
    replica.database = 1;
    replica.expect(&[("FT.CREATE i SCHEMA n NUMERIC t TAG w TEXT", "+OK|")]);
    let body = "x".repeat(600);
    for number in 0..8_000 {
        replica.run(&format!(
            "HSET {number} n {number} t t{number} w w{number} body {body}"
        ));
        if number % 100 == 99 {
            settle(&replica);
        }
    }
    let (running_bytes, meter) = (meter.bytes(), Meter::start());
    let mut loaded = replica.reloaded();
    loaded.database = 1;
    settle(&loaded);
    let peak_bytes = meter.peak_bytes();
    assert_eq!(ask(&mut loaded, "FT.SEARCH i * LIMIT 0 0").1, ":8000");
    assert!(
        peak_bytes < running_bytes / 20 * 21 + MIB,
        "{peak_bytes} bytes for {running_bytes}"
    );
}

#[test]
fn cursors_count_their_real_size_and_large_idle_ones_are_disposable() {
    let (replica, meter) = (&mut large(1), Meter::start());
    // A cursor would share a value that it only loads.
    let open = "FT.AGGREGATE i0 @n:[1~17] LOAD 1 body APPLY @body AS body WITHCURSOR COUNT 1";
    let [first, ..] = [(); 2].map(|()| ask(replica, open).1);
    assert_near(replica.store.workers().query_bytes(), meter.bytes());
    let refusal = ask(replica, &open.replace("17", "25")).0;
    assert!(
        refusal.starts_with("-ERR the cursors of this node would exceed 10 MiB"),
        "{refusal}"
    );
    let small = ask(replica, "FT.AGGREGATE i0 * WITHCURSOR COUNT 1").1;
    let read =
        |replica: &mut Replica, id: &str| replica.run(&format!("FT.CURSOR READ i0 {}", &id[1..]));

    replica
        .store
        .workers_mut()
        .drop_idle_cursors(replica.time_ms + 999);
    assert!(read(replica, &first).contains(&first));
    replica
        .store
        .workers_mut()
        .drop_idle_cursors(replica.time_ms + 1_000);
    assert!(meter.bytes() < MIB && replica.store.workers().query_bytes() < MIB);
    assert!(read(replica, &first).contains("short of memory"));
    assert!(read(replica, &small).contains(&small));
}

#[test]
fn the_queries_of_many_indexes_share_the_account_and_all_end() {
    let (replica, meter) = (&mut large(40), Meter::start());
    for number in 0..40 {
        queue(replica, &format!("FT.SEARCH i{number} * LIMIT 0 20")).expect("room");
    }
    let answers = Vec::from_iter(settle(replica).into_iter().map(|it| it.0));
    assert_eq!(answers, ["*41"; 40]);
    assert_eq!(ask(replica, "FT.SEARCH i0 * LIMIT 0 100").0, "*201");
    let refusal = ask(replica, "FT.SEARCH i0 * LIMIT 0 120").0;
    assert!(
        refusal.starts_with("-OOM the search needed more than the 21 MiB"),
        "{refusal}"
    );
    assert!(meter.peak_bytes() < LIMIT_BYTES, "{}", meter.peak_bytes());
    assert_eq!(replica.store.workers().query_bytes(), 0);

    replica
        .store
        .workers_mut()
        .set_account(LIMIT_BYTES, LIMIT_BYTES);
    assert!(
        ask(replica, "FT.SEARCH i0 * LIMIT 0 30")
            .0
            .starts_with("-OOM")
    );
    assert_eq!(ask(replica, "FT.SEARCH i0 *").0, "*21");
}

#[test]
fn waiting_queries_are_bounded_and_leave_with_their_clients() {
    let replica = &mut large(1);
    let line = format!("FT.SEARCH i0 * PARAMS 2 p {}", "p".repeat(1 << 20));
    let meter = Meter::start();
    (0..10).for_each(|_| _ = queue(replica, &line).expect("room"));
    assert_near(replica.store.workers().query_bytes(), meter.bytes());
    let refusal = queue(replica, &line).expect_err("no room");
    assert!(
        refusal.starts_with("-OOM the searches that wait"),
        "{refusal}"
    );
    queue(replica, "FT.SEARCH i0 *").expect("room for an ordinary one");
    (replica.store).take_search_jobs(0, &|_| false, (&mut Vec::new(), &mut Vec::new()));
    assert_eq!(replica.store.workers().query_bytes(), 0);
}

#[test]
fn shares_count_until_they_are_joined() {
    let (replica, line) = (&mut large(1), "FT.SEARCH i0 * LIMIT 0 30");
    let keys = (1..=30).map(|it| it.to_string().into_bytes());
    replica.wanted_share = Some(kv::Extent::Keys(keys.collect()).into());
    queue(replica, line).expect("room");
    let mut share = Vec::new();
    work(replica, |reply| {
        let value = resp::ReplyParser::new()
            .parse(&reply)
            .expect("RESP")
            .expect("a reply")
            .0;
        share = value.as_bytes().expect("a share").to_vec();
    });
    let meter = Meter::start();
    for _ in 0..4 {
        let args = line.split(' ').map(Vec::from).collect();
        replica
            .store
            .join_shares(args, (1, Protocol::Resp2, 0), share.clone());
    }
    assert_near(replica.store.workers().query_bytes(), meter.bytes());
    let answers = Vec::from_iter(settle(replica).into_iter().map(|it| it.0));
    assert!(
        answers[0].starts_with("-OOM the searches that wait"),
        "{answers:?}"
    );
    assert_eq!(answers[1..], ["*61"; 3]);
    assert_eq!(replica.store.workers().query_bytes(), 0);
}

#[test]
fn deleted_documents_count_until_their_index_has_dropped_them() {
    let (meter, replica) = (Meter::start(), &mut large(1));
    (1..=120).for_each(|number| _ = replica.run(&format!("DEL {number}")));
    queue(replica, "FT.SEARCH i0 *").expect("room");
    assert_near(replica.store.index_totals().bytes, meter.bytes());
    settle(replica);
    assert!(replica.store.index_totals().bytes < MIB / 16);
}

/// Replaces the oldest documents of a cache. Each has its own words, and a vector of 128 dimensions.
fn churn(replica: &mut Replica, numbers: std::ops::Range<usize>, count: usize) {
    for n in numbers {
        let vector = format!("{n:07}A").repeat(64);
        replica.run(&format!(
            "HSET cache:{n:020} t w{n},w{},all g {} n {n} v {vector}",
            n / 9,
            n % 7
        ));
        replica.run(&format!("DEL cache:{:020}", n.wrapping_sub(count)));
    }
    settle(replica);
}

#[test]
fn an_index_grows_evenly_levels_off_and_shrinks_as_it_reports() {
    const COUNT: usize = 2_000;
    // Returns the real and the reported bytes after each step.
    let run = |has_index: bool| {
        let (replica, meter, mut sizes) = (&mut Replica::new(), Meter::start(), Vec::new());
        if has_index {
            let vector = "VECTOR HNSW 6 TYPE FLOAT32 DIM 128 DISTANCE_METRIC L2";
            replica.run(&format!(
                "FT.CREATE i SCHEMA t TEXT g TAG n NUMERIC v {vector}"
            ));
        }
        for first in (0..4 * COUNT).step_by(COUNT / 10) {
            churn(replica, first..first + COUNT / 10, COUNT);
            sizes.push((meter.bytes(), replica.store.index_totals().bytes));
        }
        for n in (3 * COUNT..4 * COUNT).filter(|it| it % 10 != 0) {
            replica.run(&format!("DEL cache:{n:020}"));
            // The list of noted keys keeps the room of its longest burst, which is no memory of the index.
            if n % 200 == 1 {
                settle(replica);
            }
        }
        settle(replica);
        sizes.push((meter.bytes(), replica.store.index_totals().bytes));
        sizes
    };
    let both = run(true).into_iter().zip(run(false));
    let (real, reported): (Vec<u64>, Vec<u64>) = both
        .map(|(with, without)| (with.0 - without.0, with.1))
        .unzip();
    let full = real[9];
    for step in 4..40 {
        assert_near(reported[step], real[step]);
        assert!(real[step] < real[step - 1].min(full) + full / 5, "{real:?}");
    }
    assert!(
        real[40] < full / 4 && reported[40] < full / 4,
        "{real:?} {reported:?}"
    );
}
