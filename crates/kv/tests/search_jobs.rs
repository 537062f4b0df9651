//! The jobs of search: queries that run side by side, their limits, and FT.ALTER.

use kv::{QueryTicket, SearchJob, SearchJobKind};

use crate::support::Replica;

/// Returns a store whose index `i` has 2,000 documents.
fn indexed() -> Replica {
    let mut replica = Replica::new();
    replica.run("FT.CREATE i PREFIX 1 doc: SCHEMA t TEXT n NUMERIC");
    for n in 0..2_000 {
        replica.run(&format!("HSET doc:{n} t w{n} n {n} u other g x{n}"));
    }
    assert_eq!(ask(&mut replica, "FT.SEARCH i * LIMIT 0 0"), "*1 :2000");
    replica
}

fn queue(replica: &mut Replica, line: &str) -> QueryTicket {
    let reply = replica.run(line);
    replica.take_query().expect(&reply)
}

fn take(replica: &Replica, is_wanted: &dyn Fn(QueryTicket) -> bool) -> Vec<SearchJob> {
    let (mut jobs, mut answers) = (Vec::new(), Vec::new());
    (replica.store).take_search_jobs(replica.time_ms, is_wanted, (&mut jobs, &mut answers));
    assert_eq!(answers, []);
    jobs
}

/// Gives a job back that has run. Returns its answer in one line.
fn end(replica: &Replica, job: SearchJob) -> Option<String> {
    let (_, answer) = replica.store.end_search_job(replica.time_ms, job).pop()?;
    Some(String::from_utf8_lossy(&answer).trim().replace("\r\n", " "))
}

fn finish(replica: &Replica, mut job: SearchJob) -> Option<String> {
    job.run();
    end(replica, job)
}

/// Runs jobs until only those of the `held` kinds remain, and returns those.
fn work(replica: &Replica, held: &[SearchJobKind]) -> Vec<SearchJob> {
    let mut kept = Vec::new();
    while let jobs = take(replica, &|_| true)
        && (!jobs.is_empty() || replica.store.has_search_work())
    {
        for job in jobs {
            match held.contains(&job.kind()) {
                true => kept.push(job),
                false => assert_eq!(finish(replica, job), None),
            }
        }
    }
    kept
}

fn start(replica: &mut Replica, line: &str) -> SearchJob {
    queue(replica, line);
    work(replica, &[SearchJobKind::Query])
        .pop()
        .expect("a query")
}

pub(crate) fn ask(replica: &mut Replica, line: &str) -> String {
    let job = start(replica, line);
    finish(replica, job).expect("an answer")
}

#[test]
fn running_queries_keep_their_views_and_hold_up_nothing() {
    let (replica, count) = (&mut indexed(), "FT.SEARCH i w1* LIMIT 0 0");
    let first = start(replica, count);
    replica.run("DEL doc:1 doc:10");
    let second = start(replica, count);
    replica.run("HSET doc:2 t w1");
    assert_eq!(ask(replica, count), "*1 :1110");
    assert_eq!(finish(replica, second).unwrap(), "*1 :1109");
    assert_eq!(finish(replica, first).unwrap(), "*1 :1111");
}

#[test]
fn indexes_are_behind_with_a_long_backlog_and_without_their_partitions() {
    let replica = &mut Replica::new();
    let catch_up = |replica: &Replica| {
        assert!(replica.store.are_indexes_behind());
        while replica.store.are_indexes_behind() {
            let jobs = take(replica, &|_| true).into_iter();
            jobs.for_each(|it| _ = finish(replica, it));
        }
    };
    for n in 0..10_000 {
        replica.run(&format!("HSET doc:{n} v {n:05}"));
    }
    replica.run("FT.CREATE i SCHEMA v VECTOR HNSW 6 TYPE INT8 DIM 5 DISTANCE_METRIC L2");
    catch_up(replica);
    assert!(ask(replica, "FT.INFO i").contains("partitions"));
    // As in a replayed log, these documents arrive after the build.
    let page = "x".repeat(4_000);
    for n in 0..3_000 {
        replica.run(&format!("HSET page:{n} v {n:05} page {page}"));
    }
    catch_up(replica);
    assert_eq!(replica.store.noted_count(), 0);
    assert!(replica.store.workers().backlog_bytes() <= kv::INDEX_BACKLOG_BYTES);
}

#[test]
fn a_query_of_an_unchanged_index_is_one_job() {
    let replica = &mut indexed();
    queue(replica, "FT.SEARCH i w1");
    let kinds = Vec::from_iter(take(replica, &|_| true).iter().map(SearchJob::kind));
    assert_eq!(kinds, [SearchJobKind::Query]);
}

#[test]
fn many_queries_between_writes_wait_for_views_and_all_see_their_own() {
    let replica = &mut indexed();
    for n in 0..200 {
        replica.run(&format!("DEL doc:{n}"));
        queue(replica, "FT.SEARCH i * LIMIT 0 0");
    }
    let mut jobs = work(replica, &[SearchJobKind::Query]);
    assert!(replica.store.workers().backlog_bytes() > 0);
    let mut answers = Vec::new();
    while !jobs.is_empty() {
        answers.extend(jobs.into_iter().flat_map(|it| finish(replica, it)));
        jobs = work(replica, &[SearchJobKind::Query]);
    }
    assert_eq!(
        answers,
        Vec::from_iter((1_800..2_000).rev().map(|it| format!("*1 :{it}")))
    );
}

#[test]
fn a_query_ends_at_its_own_timeout_or_at_the_default() {
    let replica = &mut indexed();
    let mut after = |elapsed_ms: u64, line: &str| {
        let mut job = start(replica, line);
        job.run_timed(move || elapsed_ms);
        end(replica, job).unwrap()
    };
    for (elapsed_ms, line, limit_ms) in [
        (21, "FT.SEARCH i w* TIMEOUT 20", 20),
        (21, "FT.AGGREGATE i w* TIMEOUT 20", 20),
        (10_001, "FT.SEARCH i w*", 10_000),
    ] {
        let expected =
            format!("-ERR Timeout limit was reached: the search ran for more than {limit_ms} ms");
        assert!(after(elapsed_ms, line).starts_with(&expected), "{line}");
    }
    for (elapsed_ms, timeout_ms) in [(20, 20), (20_000, 30_000), (20_000, 0)] {
        let line = format!("FT.SEARCH i w* LIMIT 0 0 TIMEOUT {timeout_ms}");
        assert_eq!(after(elapsed_ms, &line), "*1 :2000", "{line}");
    }
}

#[test]
fn a_query_ends_when_its_client_has_left() {
    let replica = &mut indexed();
    let job = start(replica, "FT.SEARCH i w*");
    assert!(take(replica, &|_| false).is_empty());
    assert!(
        finish(replica, job)
            .unwrap()
            .contains("its client has left")
    );
}

#[test]
fn the_old_fields_answer_while_added_ones_are_built() {
    let replica = &mut indexed();
    replica.run("FT.ALTER i SCHEMA ADD g TAG SORTABLE");
    let mut builds = work(replica, &[SearchJobKind::Build]);
    replica.run("FT.ALTER i SCHEMA ADD u TEXT m NUMERIC");
    builds.extend(work(replica, &[SearchJobKind::Build]));
    replica.run("HSET doc:2 t w1 g a");
    replica.run("HSET doc:failed t w1 m x");
    let sorted = "FT.SEARCH i @t:w1 NOCONTENT SORTBY g";
    assert_eq!(ask(replica, sorted), "*3 :2 $5 doc:2 $5 doc:1");
    for query in ["@g:{a}", "other"] {
        queue(replica, &format!("FT.SEARCH i {query} LIMIT 0 0"));
    }
    assert!(work(replica, &[SearchJobKind::Query]).is_empty());
    let both_bytes = replica.store.index_totals().bytes;
    builds.into_iter().for_each(|it| _ = finish(replica, it));
    let waiting = work(replica, &[SearchJobKind::Query]).into_iter();
    let answers = Vec::from_iter(waiting.flat_map(|it| finish(replica, it)));
    assert_eq!(answers, ["*1 :1", "*1 :2000"]);
    let altered_bytes = replica.store.index_totals().bytes;
    replica.run("FT.DROPINDEX i");
    work(replica, &[]);
    assert!(altered_bytes < 2 * both_bytes && replica.store.index_totals().bytes == 0);
}

#[test]
fn a_write_makes_jobs_only_for_the_indexes_that_cover_it() {
    let replica = &mut Replica::new();
    for prefix in ["a", "a:", "a:1", "a:2", "b"] {
        replica.run(&format!(
            "FT.CREATE {prefix} PREFIX 1 {prefix} SCHEMA t TEXT"
        ));
    }
    work(replica, &[]);
    replica.run("HSET a:10 t word");
    assert_eq!(take(replica, &|_| true).len(), 3);
}
