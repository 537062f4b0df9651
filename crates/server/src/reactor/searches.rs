//! Runs the jobs of search on threads. Queries, changes and builds each have a pool, which grows with its jobs.

use std::num::NonZeroUsize;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Instant;

use mio::Waker;
use replica::{Now, Replica, SearchJob, SearchJobKind};
use tracing::error;

/// So many more queries than cores run at once, so that a short one need not wait for the end of a long one.
const SPARE_QUERY_THREADS: usize = 2;

/// A job that has run, with its kind at the start and its microseconds.
type Done = (SearchJob, SearchJobKind, u64);

/// The threads end when this is dropped.
#[derive(Debug)]
pub(crate) struct Searches {
    waker: Arc<Waker>,
    queries: Pool,
    changes: Pool,
    builds: Pool,
    done: (Sender<Done>, Receiver<Done>),
    running_count: usize,
}

#[derive(Debug)]
struct Pool {
    name: &'static str,
    jobs: (Sender<SearchJob>, Arc<Mutex<Receiver<SearchJob>>>),
    running_count: usize,
    thread_count: usize,
    thread_count_max: usize,
}

impl Searches {
    pub(crate) fn new(waker: Arc<Waker>) -> Searches {
        let cores = thread::available_parallelism().map_or(1, NonZeroUsize::get);
        Searches {
            waker,
            queries: Pool::new("search", cores + SPARE_QUERY_THREADS),
            changes: Pool::new("search-changes", cores),
            builds: Pool::new("search-build", cores),
            done: channel(),
            running_count: 0,
        }
    }

    pub(super) fn start(&mut self, job: SearchJob) {
        let kind = job.kind();
        self.running_count += 1;
        let pool = self.pool(kind);
        pool.running_count += 1;
        if pool.thread_count < pool.running_count.min(pool.thread_count_max) {
            self.add_thread(kind);
        }
        // This struct holds both receivers.
        match self.pool(kind) {
            Pool {
                thread_count: 0, ..
            } => _ = (self.done.0.send(run(job)), self.waker.wake()),
            pool => _ = pool.jobs.0.send(job),
        }
    }

    /// Gives the finished jobs back to the replica.
    #[inline]
    pub(super) fn receive(&mut self, replica: &mut Replica, now: Now) {
        while self.running_count > 0
            && let Ok((job, kind, took_us)) = self.done.1.try_recv()
        {
            self.running_count -= 1;
            self.pool(kind).running_count -= 1;
            replica.timing().set_search_us(took_us);
            replica.search_job_done(now, job);
        }
    }

    fn pool(&mut self, kind: SearchJobKind) -> &mut Pool {
        match kind {
            SearchJobKind::Query => &mut self.queries,
            SearchJobKind::Build => &mut self.builds,
            _ => &mut self.changes,
        }
    }

    fn add_thread(&mut self, kind: SearchJobKind) {
        let (done, waker) = (self.done.0.clone(), Arc::clone(&self.waker));
        let pool = self.pool(kind);
        let jobs = Arc::clone(&pool.jobs.1);
        let started = thread::Builder::new()
            .name(pool.name.into())
            .spawn(move || {
                if kind == SearchJobKind::Build {
                    crate::snapshots::lower_priority();
                }
                let next = || jobs.lock().ok()?.recv().ok();
                while let Some(job) = next() {
                    // Without the wake-up, the next tick finds the job.
                    let _ = (done.send(run(job)), waker.wake());
                }
            });
        match started {
            Ok(_) => pool.thread_count += 1,
            Err(error) => {
                error!(%error, "cannot start another thread for searches, so they run on fewer or delay writes");
                pool.thread_count_max = pool.thread_count;
            }
        }
    }
}

impl Pool {
    fn new(name: &'static str, thread_count_max: usize) -> Pool {
        let (sender, receiver) = channel();
        Pool {
            name,
            jobs: (sender, Arc::new(Mutex::new(receiver))),
            running_count: 0,
            thread_count: 0,
            thread_count_max,
        }
    }
}

fn run(mut job: SearchJob) -> Done {
    let (kind, start) = (job.kind(), Instant::now());
    job.run_timed(move || start.elapsed().as_millis() as u64);
    (job, kind, start.elapsed().as_micros() as u64)
}
