//! Tells a lasting shortage from a passing one: a resource counts as it was at its best in the last few seconds.

/// The best samples of the current period and of the one before it.
#[derive(Debug)]
pub(super) struct Window<T> {
    best: [Option<T>; 2],
    next_period_us: u64,
}

impl<T> Default for Window<T> {
    fn default() -> Self {
        Window {
            best: [None, None],
            next_period_us: 0,
        }
    }
}

impl<T: Copy> Window<T> {
    /// Takes a sample, and returns the best one, which has the least cost.
    ///
    /// No period ends during passing work. So the samples from before that work count until a period after its end.
    pub(super) fn note<Cost: Ord>(
        &mut self,
        sample: T,
        (now_us, period_us): (u64, u64),
        has_passing_work: bool,
        cost: impl Fn(&T) -> Cost,
    ) -> T {
        if now_us >= self.next_period_us && !has_passing_work {
            self.best = [None, self.best[0]];
            self.next_period_us = now_us + period_us;
        }
        let best =
            |one, other: Option<T>| other.map_or(one, |it| std::cmp::min_by_key(one, it, &cost));
        let current = best(sample, self.best[0]);
        self.best[0] = Some(current);
        best(current, self.best[1])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cost_counts_once_it_has_lasted_a_period_without_passing_work() {
        let mut window = Window::default();
        let samples = [
            (0, 1, false),
            (5, 9, false),
            (10, 9, true),
            (90, 9, true),
            (91, 8, false),
            (100, 9, false),
            (101, 9, false),
            (102, 2, false),
        ];
        let costs = samples
            .map(|(now_us, cost, is_busy)| window.note(cost, (now_us, 10), is_busy, |it| *it));
        assert_eq!(costs, [1, 1, 1, 1, 1, 1, 8, 2]);
    }
}
