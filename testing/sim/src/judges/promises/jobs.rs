//! A queue hands each acknowledged job out once. Only a pop without a reply may swallow some.

use std::collections::BTreeMap;

use super::{Losses, broken};
use crate::judges::Violation;

const PROPERTY: &str = "queues";

#[derive(Debug, Default)]
pub struct Jobs {
    /// The jobs that may be queued, each with the time of its push if that was acknowledged.
    pushed: BTreeMap<u64, Option<u64>>,
    /// The time of each job's last pop.
    taken: BTreeMap<u64, u64>,
    swallowed_count_max: usize,
}

impl Jobs {
    pub fn note_push(&mut self, job: u64, acknowledged_us: Option<u64>) {
        self.pushed.insert(job, acknowledged_us);
    }

    pub fn note_unanswered_pop(&mut self, count: usize) {
        self.swallowed_count_max += count;
    }

    /// Checks a job that a worker has got.
    ///
    /// # Errors
    /// If the property is broken.
    pub fn take(&mut self, job: u64, sent_us: u64, losses: Losses) -> Result<(), Violation> {
        match self.taken.insert(job, sent_us) {
            _ if !self.pushed.contains_key(&job) => broken(
                PROPERTY,
                format!("job {job} is queued, but its push was refused"),
            ),
            Some(first_us) if losses.spare(first_us) => broken(
                PROPERTY,
                format!("job {job} was taken at {first_us} us, and again"),
            ),
            _ => Ok(()),
        }
    }

    /// Checks a queue that is empty.
    ///
    /// # Errors
    /// If the property is broken.
    pub fn finish(&self, losses: Losses) -> Result<(), Violation> {
        let kept = self
            .pushed
            .iter()
            .filter(|(_, at_us)| at_us.is_some_and(|it| losses.spare(it)));
        let missing = Vec::from_iter(
            kept.map(|(job, _)| job)
                .filter(|job| !self.taken.contains_key(job)),
        );
        match missing.len() > self.swallowed_count_max {
            true => broken(PROPERTY, format!("no worker has got the jobs {missing:?}")),
            false => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_loss_repeats_or_drops_a_job() {
        let (mut jobs, none) = (Jobs::default(), Losses::default());
        let failover = Losses {
            failover_us: 5,
            ..none
        };
        for (job, acknowledged_us) in [(1, Some(1)), (2, Some(2)), (3, None)] {
            jobs.note_push(job, acknowledged_us);
        }
        assert_eq!(jobs.take(1, 4, none), Ok(()));
        assert_eq!(jobs.take(1, 6, failover), Ok(()));
        assert!(jobs.take(1, 7, failover).is_err());
        assert!(jobs.take(4, 8, failover).is_err());
        assert!(jobs.finish(none).is_err());
        assert_eq!(jobs.finish(failover), Ok(()));
        jobs.note_unanswered_pop(1);
        assert_eq!(jobs.finish(none), Ok(()));
    }
}
