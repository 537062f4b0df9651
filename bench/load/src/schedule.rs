//! When commands are due and what of the run is measured. All times are nanoseconds since the run
//! began.

use std::time::{Duration, Instant};

use crate::options::Plan;

/// The run's own time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Clock {
    start: Instant,
}

impl Clock {
    /// A clock that begins now.
    pub(crate) fn start() -> Clock {
        Clock {
            start: Instant::now(),
        }
    }

    /// Nanoseconds since the start.
    pub(crate) fn now(self) -> u64 {
        nanoseconds(self.start.elapsed())
    }
}

fn nanoseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

/// The parts of a run: warm-up, the measured window, the wait for late replies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Window {
    /// The warm-up ends and the measured window begins.
    pub(crate) from: u64,
    /// The window ends, and with it the sending.
    pub(crate) until: u64,
    /// The time at which missing replies are abandoned.
    pub(crate) give_up: u64,
}

impl Window {
    /// The window of a timed run; a fill is measured as a whole, and ends by itself.
    pub(crate) fn new(plan: &Plan) -> Window {
        if plan.is_fill {
            return Window {
                from: 0,
                until: u64::MAX,
                give_up: u64::MAX,
            };
        }
        let from = nanoseconds(plan.warm_up);
        let until = from + nanoseconds(plan.duration);
        Window {
            from,
            until,
            give_up: until + nanoseconds(plan.patience),
        }
    }

    /// Ends the window at `moment`, unless it ends earlier. Late replies keep their patience.
    pub(crate) fn end_at(&mut self, moment: u64) {
        let cut = self.until.saturating_sub(moment.max(self.from));
        self.until -= cut;
        self.give_up -= cut;
    }

    /// Returns true if `moment` lies in the measured window.
    pub(crate) fn contains(&self, moment: u64) -> bool {
        (self.from..self.until).contains(&moment)
    }
}

/// The schedule of an open loop: command `n` is due at `n / rate`.
///
/// Latency counts from the due time. Counting from the send time would hide the wait of commands
/// that a slow server held up (coordinated omission).
#[derive(Debug)]
pub(crate) struct OpenLoop {
    nanoseconds_per_command: f64,
    next: u64,
    /// How many are due before the window ends.
    count: u64,
}

impl OpenLoop {
    /// So many commands per second, until the window ends.
    pub(crate) fn new(rate: f64, window: &Window) -> OpenLoop {
        let nanoseconds_per_command = 1e9 / rate;
        OpenLoop {
            nanoseconds_per_command,
            next: 0,
            count: (window.until as f64 / nanoseconds_per_command).ceil() as u64,
        }
    }

    /// Drops the commands that are due from `moment` on.
    pub(crate) fn end_at(&mut self, moment: u64) {
        let count = (moment as f64 / self.nanoseconds_per_command).ceil() as u64;
        self.count = self.count.min(count);
    }

    /// Returns the next command's due time, if any remain.
    pub(crate) fn next_due(&self) -> Option<u64> {
        let due = self.next as f64 * self.nanoseconds_per_command;
        (self.next < self.count).then_some(due as u64)
    }

    /// Takes the next command and returns its due time.
    pub(crate) fn take(&mut self) -> Option<u64> {
        let due = self.next_due()?;
        self.next += 1;
        Some(due)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::plan;

    #[test]
    fn an_open_loop_has_as_many_commands_as_its_rate_says() {
        let window = Window::new(&plan(&["--warm-up=1", "--duration=2", "--patience=0"]));
        assert_eq!((window.from, window.until), (1_000_000_000, 3_000_000_000));
        let mut schedule = OpenLoop::new(1000.0, &window);
        let due = std::iter::from_fn(|| schedule.take()).collect::<Vec<_>>();
        assert_eq!(due.len(), 3000);
        assert_eq!(due[..3], [0, 1_000_000, 2_000_000]);
        assert_eq!(
            due.iter().filter(|due| window.contains(**due)).count(),
            2000
        );
        assert_eq!(schedule.next_due(), None);
    }

    #[test]
    fn steps_do_not_add_up_their_rounding() {
        let window = Window {
            from: 0,
            until: 1_000_000_000,
            give_up: 0,
        };
        let mut schedule = OpenLoop::new(300_000.0, &window);
        let last = std::iter::from_fn(|| schedule.take()).last();
        assert_eq!(last, Some(999_996_666));
    }
}
