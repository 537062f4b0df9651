//! The threads that work on search indexes. A job runs after a random delay, and ends with its process.

use kv::SearchJob;

use crate::tape::{Site, SiteKind};
use crate::world::World;
use crate::world::queue::Event;

/// The possible mean delays. Each job draws its own, so some builds end at once and others span many writes.
const DELAYS_US: [u64; 4] = [50, 500, 5_000, 50_000];

impl World {
    pub(super) fn begin_search_job(&mut self, node: usize, life: u32, job: SearchJob) {
        let site = Site::new(SiteKind::Search, node);
        let mean_us = DELAYS_US[self.tape.below(site, DELAYS_US.len() as u64) as usize];
        let at_us = self.now_us + 1 + self.tape.exponential_us(site, mean_us);
        let job = Box::new(job);
        self.queue.push(at_us, Event::Search { node, life, job });
    }

    pub(super) fn run_search_job(&mut self, node: usize, life: u32, mut job: Box<SearchJob>) {
        let resumes_us = self.nodes[node].paused_until_us;
        if self.process(node, life).is_none() {
            return;
        }
        if resumes_us > self.now_us {
            return self
                .queue
                .push(resumes_us, Event::Search { node, life, job });
        }
        job.run();
        self.input(node, |replica, now| {
            replica.at(now).node().end_search_job(*job)
        });
    }
}
