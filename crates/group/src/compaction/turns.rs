//! Lets the voters write their snapshots one after the other, so that a majority has idle disks.
//!
//! All replicas reach their limit at the same entry. Each then waits for a time that grows with its rank, and begins
//! unless another has said that it writes. Snapshots still overlap if messages are lost, or if the log grows quickly.

/// The wait for each rank. It exceeds a tick and the way of a message.
const RANK_US: u64 = 100_000;

/// A writer repeats its message at this interval, and counts as done after a silence of two.
const REPEAT_US: u64 = 100_000;

#[derive(Debug, Default)]
pub(crate) struct Turns {
    /// This node's place among the voters, or `None` if it takes no turns.
    pub(crate) rank: Option<u64>,
    /// The time at which the next snapshot became due.
    due_us: Option<u64>,
    /// The time at which the last other writer counts as done.
    free_us: u64,
    next_message_us: u64,
}

impl Turns {
    pub(crate) fn note_other(&mut self, now_us: u64) {
        self.free_us = now_us + 2 * REPEAT_US;
    }

    /// Returns true if a node that writes must say so now.
    pub(crate) fn should_announce(&mut self, now_us: u64) -> bool {
        let is_due = self.rank.is_some() && now_us >= self.next_message_us;
        if is_due {
            self.next_message_us = now_us + REPEAT_US;
        }
        is_due
    }

    /// Returns true if a snapshot that is due may begin.
    pub(super) fn has_come(&mut self, now_us: u64) -> bool {
        let start_us = self.free_us.max(*self.due_us.get_or_insert(now_us));
        self.rank
            .is_none_or(|rank| now_us >= start_us + rank * RANK_US)
    }

    pub(super) fn end_wait(&mut self) {
        self.due_us = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn voters_that_are_due_together_write_one_after_the_other() {
        const WRITE_US: u64 = 1_000_000;
        let mut nodes = [0, 1, 2].map(|rank| Turns {
            rank: Some(rank),
            ..Turns::default()
        });
        let mut starts_us = [None; 3];
        for now_us in (0..4 * WRITE_US).step_by(10_000) {
            for (node, start_us) in nodes.iter_mut().zip(&mut starts_us) {
                *start_us = start_us.or_else(|| node.has_come(now_us).then_some(now_us));
            }
            let mut writers =
                (0..3).filter(|it| starts_us[*it].is_some_and(|at_us| now_us < at_us + WRITE_US));
            if writers
                .next()
                .is_some_and(|it| nodes[it].should_announce(now_us))
            {
                nodes.iter_mut().for_each(|it| it.note_other(now_us));
            }
            assert_eq!(writers.next(), None, "at {now_us}");
        }
        assert!(starts_us.iter().all(Option::is_some), "{starts_us:?}");
    }
}
