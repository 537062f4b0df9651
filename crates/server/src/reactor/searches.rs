//! Runs the jobs of search on threads. Queries, changes and builds each have a pool with one *seat* for each core.
//!
//! A thread needs a seat to take jobs. A query that runs long gives its seat to another thread, and waits for one of the
//! seats for long queries. So short queries pass long ones, and a few busy threads leave the reactor its share of the cores.

use std::cell::Cell;
use std::num::NonZeroUsize;
use std::rc::Rc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use group::Now;
use kv::{SearchJob, SearchJobKind};
use mio::Waker;
use replica::Replica;
use tracing::error;

/// A query is long from this time on.
const LONG: Duration = Duration::from_millis(20);

/// A long query without a seat checks its timeout and its client this often.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// A job that has run, with its microseconds.
type Done = (SearchJob, u64);

/// The threads end when this is dropped.
#[derive(Debug)]
pub(crate) struct Searches {
    queries: Pool,
    changes: Pool,
    builds: Pool,
    done: Receiver<Done>,
    running_count: usize,
}

#[derive(Debug)]
struct Pool {
    jobs: Sender<SearchJob>,
    crew: Arc<Crew>,
    /// The seats for which this struct has started no thread yet.
    unstarted_count: usize,
    has_threads: bool,
}

/// The state that the threads of one pool share.
#[derive(Debug)]
struct Crew {
    name: &'static str,
    has_low_priority: bool,
    jobs: Mutex<Receiver<SearchJob>>,
    done: Sender<Done>,
    waker: Arc<Waker>,
    seats: Seats,
    long_seats: Seats,
    /// The threads that wait for a seat, and that no long query has counted on yet.
    spare_count: AtomicUsize,
}

#[derive(Debug)]
struct Seats {
    free_count: Mutex<usize>,
    freed: Condvar,
}

/// The seat of a thread during a job.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Seat {
    Ordinary,
    None,
    Long,
}

impl Searches {
    pub(crate) fn new(waker: Arc<Waker>) -> Searches {
        let cores = thread::available_parallelism().map_or(1, NonZeroUsize::get);
        let (sender, done) = channel();
        let pool = |name, has_low_priority| {
            let (jobs, receiver) = channel();
            let crew = Crew {
                name,
                has_low_priority,
                jobs: Mutex::new(receiver),
                done: sender.clone(),
                waker: Arc::clone(&waker),
                seats: Seats::new(0),
                long_seats: Seats::new(cores),
                spare_count: AtomicUsize::new(0),
            };
            Pool {
                jobs,
                crew: Arc::new(crew),
                unstarted_count: cores,
                has_threads: false,
            }
        };
        Searches {
            queries: pool("search", false),
            changes: pool("search-changes", false),
            builds: pool("search-build", true),
            done,
            running_count: 0,
        }
    }

    pub(super) fn start(&mut self, mut job: SearchJob) {
        self.running_count += 1;
        let pool = match job.kind() {
            SearchJobKind::Query => &mut self.queries,
            SearchJobKind::Build => &mut self.builds,
            _ => &mut self.changes,
        };
        if pool.unstarted_count > 0 && (self.running_count > 1 || !pool.has_threads) {
            pool.unstarted_count -= 1;
            pool.has_threads |= pool.crew.add_thread();
        }
        if pool.has_threads {
            // The crew holds the receiver.
            let _ = pool.jobs.send(job);
        } else {
            let start = Instant::now();
            job.run_timed(move || start.elapsed().as_millis() as u64);
            pool.crew.report(job, start);
        }
    }

    /// Gives the finished jobs back to the replica.
    #[inline]
    pub(super) fn receive(&mut self, replica: &mut Replica, now: Now) {
        while self.running_count > 0
            && let Ok((job, took_us)) = self.done.try_recv()
        {
            self.running_count -= 1;
            replica.gateway.timing.set_search_us(took_us);
            replica.at(now).node().end_search_job(job);
        }
    }
}

impl Crew {
    /// Starts a thread that has a seat. Returns false if the system refuses.
    fn add_thread(self: &Arc<Crew>) -> bool {
        let (crew, thread) = (
            Arc::clone(self),
            thread::Builder::new().name(self.name.into()),
        );
        let started = thread.spawn(move || crew.serve());
        if let Err(error) = &started {
            error!(%error, "cannot start another thread for searches, so they run on fewer or delay writes");
        }
        started.is_ok()
    }

    fn serve(self: Arc<Crew>) {
        if self.has_low_priority {
            crate::os::lower_priority();
        }
        let next = || self.jobs.lock().ok()?.recv().ok();
        while let Some(mut job) = next() {
            let (start, seat) = (Instant::now(), Rc::new(Cell::new(Seat::Ordinary)));
            let (crew, own_seat) = (Arc::clone(&self), Rc::clone(&seat));
            job.run_timed(move || {
                if start.elapsed() >= LONG {
                    own_seat.set(crew.change_seat(own_seat.get()));
                }
                start.elapsed().as_millis() as u64
            });
            if seat.get() == Seat::Long {
                self.long_seats.free();
            }
            self.report(job, start);
            if seat.get() != Seat::Ordinary {
                self.spare_count.fetch_add(1, Ordering::Relaxed);
                self.seats.take_within(Duration::MAX);
            }
        }
        // A spare thread takes this seat, and ends too.
        self.seats.free();
    }

    /// Moves a long query towards a seat for long queries. Returns the seat that it has then.
    fn change_seat(self: &Arc<Crew>, seat: Seat) -> Seat {
        if seat == Seat::Ordinary {
            let (order, less) = (Ordering::Relaxed, |count: usize| count.checked_sub(1));
            match self.spare_count.try_update(order, order, less) {
                Ok(_) => self.seats.free(),
                Err(_) if self.add_thread() => {}
                Err(_) => return Seat::Ordinary,
            }
        }
        match seat == Seat::Long || self.long_seats.take_within(CHECK_INTERVAL) {
            true => Seat::Long,
            false => Seat::None,
        }
    }

    fn report(&self, job: SearchJob, start: Instant) {
        let done = (job, start.elapsed().as_micros() as u64);
        // Without the wake-up, the next tick finds the job.
        let _ = (self.done.send(done), self.waker.wake());
    }
}

impl Seats {
    fn new(count: usize) -> Seats {
        Seats {
            free_count: Mutex::new(count),
            freed: Condvar::new(),
        }
    }

    /// Returns false if no seat becomes free in time.
    fn take_within(&self, time: Duration) -> bool {
        let free_count = self
            .free_count
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        let waited = self
            .freed
            .wait_timeout_while(free_count, time, |it| *it == 0);
        let mut free_count = waited.unwrap_or_else(PoisonError::into_inner).0;
        let is_free = *free_count > 0;
        *free_count -= usize::from(is_free);
        is_free
    }

    fn free(&self) {
        *self
            .free_count
            .lock()
            .unwrap_or_else(PoisonError::into_inner) += 1;
        self.freed.notify_one();
    }
}
