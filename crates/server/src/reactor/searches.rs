//! Runs the jobs of search indexes on a pool of threads, which grows with the indexes that work at once.

use std::num::NonZeroUsize;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Instant;

use mio::Waker;
use replica::{Now, Replica, SearchJob};
use tracing::error;

/// A job that has run, with its microseconds.
type Done = (SearchJob, u64);

/// The threads end when this is dropped.
#[derive(Debug)]
pub(crate) struct Searches {
    waker: Arc<Waker>,
    jobs: (Sender<SearchJob>, Arc<Mutex<Receiver<SearchJob>>>),
    done: (Sender<Done>, Receiver<Done>),
    running_count: usize,
    thread_count: usize,
    thread_count_max: usize,
}

impl Searches {
    pub(crate) fn new(waker: Arc<Waker>) -> Searches {
        let (sender, receiver) = channel();
        Searches {
            waker,
            jobs: (sender, Arc::new(Mutex::new(receiver))),
            done: channel(),
            running_count: 0,
            thread_count: 0,
            // With one thread, a long query would hold up all other indexes.
            thread_count_max: thread::available_parallelism()
                .map_or(0, NonZeroUsize::get)
                .max(2),
        }
    }

    pub(super) fn start(&mut self, job: SearchJob) {
        self.running_count += 1;
        if self.thread_count < self.running_count.min(self.thread_count_max) {
            self.add_thread();
        }
        // This struct holds both receivers.
        if self.thread_count > 0 {
            let _ = self.jobs.0.send(job);
        } else {
            let _ = (self.done.0.send(run(job)), self.waker.wake());
        }
    }

    /// Gives the finished jobs back to the replica.
    #[inline]
    pub(super) fn receive(&mut self, replica: &mut Replica, now: Now) {
        while self.running_count > 0
            && let Ok((job, took_us)) = self.done.1.try_recv()
        {
            self.running_count -= 1;
            replica.timing().set_search_us(took_us);
            replica.search_job_done(now, job);
        }
    }

    fn add_thread(&mut self) {
        let (jobs, done) = (Arc::clone(&self.jobs.1), self.done.0.clone());
        let waker = Arc::clone(&self.waker);
        let started = thread::Builder::new().name("search".into()).spawn(move || {
            crate::snapshots::lower_priority();
            let next = || jobs.lock().ok()?.recv().ok();
            while let Some(job) = next() {
                // Without the wake-up, the next tick finds the job.
                let _ = (done.send(run(job)), waker.wake());
            }
        });
        match started {
            Ok(_) => self.thread_count += 1,
            Err(error) => {
                error!(%error, "cannot start another thread for searches, so they run on fewer or delay writes");
                self.thread_count_max = self.thread_count;
            }
        }
    }
}

fn run(mut job: SearchJob) -> Done {
    let start = Instant::now();
    job.run();
    (job, start.elapsed().as_micros() as u64)
}
