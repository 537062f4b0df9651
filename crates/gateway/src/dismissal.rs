//! Decides when a node that cannot serve *dismisses* its clients: it closes their connections.
//!
//! A balancer sends only new connections to another node, and libraries keep a connection after an
//! error. So an application would stay here for ever, or use two nodes at once.
//!
//! An *outage* is a time in which the node is not [available](group::Group::is_available). The node
//! dismisses all connections one timeout after an outage has begun, when the balancer has left. It
//! does so even if the outage has ended by then, because the balancer does not come back. Only an
//! outage that is too short for a balancer to notice dismisses nobody.
//!
//! A connection that is made later in the outage gets one timeout of its own. Its client therefore
//! sees the errors that name the cause, and does not connect in a tight loop.
//!
//! A connection closes only after its replies. So during an outage, requests too wait for only one
//! timeout. The outage has already lasted for `request-timeout` when the node notices it.
//!
//! A *freeze* is a long gap between two ticks. The sockets then hold requests whose clients may have
//! moved long ago, and a late write would overwrite their newer ones. So whatever the timeout is, no
//! write of a connection from before the thaw starts for a while. See [`Doubt`].

mod closing;
mod stalls;

pub(crate) use self::stalls::dismiss_listeners;

/// An outage counts once it has lasted for this fraction of the timeout.
const NOTICED_PER_TIMEOUT: u64 = 4;

/// A gap between two ticks of this length is a freeze, unless the timeout is shorter.
const FREEZE_US: u64 = 2_000_000;

/// TCP's longest pause before it repeats a packet. The requests that a paused machine has missed
/// arrive within that time, or within the length of the pause if that is shorter.
const RESEND_US_MAX: u64 = 120_000_000;

/// The time in which the shell finds the connections that their clients have closed.
const HOLD_US: u64 = 250_000;

/// A hold lasts at least this many turns, because a process that gets no processor finds nothing.
const HOLD_TURNS_MIN: u64 = 5;

/// The treatment of a write that may have waited through a freeze.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Doubt {
    /// The write does not run, and its connection closes.
    Dismiss,
    /// The write waits, and runs only if its client stays. The clients of the only node cannot have
    /// written elsewhere, so they keep their connections.
    Hold,
}

/// The times of this node's outages.
#[derive(Debug, Default)]
pub struct Dismissal {
    /// The value of `unready-client-timeout`. With 0, an outage dismisses nobody.
    pub timeout_us: u64,
    ticked_us: u64,
    /// Without a tick by this time, the process has been frozen.
    tick_due_us: Option<u64>,
    /// The connections of the last freeze, while their writes are in doubt.
    thaw: Option<(Closing, Doubt)>,
    outage: Option<Outage>,
    /// The time of the next dismissal of all connections, and its cause.
    due: Option<(u64, &'static str)>,
    closing: Option<Closing>,
    /// The time of the last search for connections to close.
    searched_us: u64,
}

#[derive(Clone, Copy, Debug)]
struct Outage {
    began_us: u64,
    /// True once it has caused a dismissal, which may still be due.
    is_counted: bool,
}

#[derive(Clone, Copy, Debug)]
struct Closing {
    /// Connections that were made up to this time must go.
    cutoff_us: u64,
    until_us: u64,
}

impl Dismissal {
    pub(crate) fn new(timeout_us: u64) -> Self {
        Dismissal {
            timeout_us,
            ..Dismissal::default()
        }
    }

    /// Looks for a freeze since the last tick, and returns its length. Call it before [`Self::tick`].
    /// A gap below `usual_us` is no freeze.
    fn watch_clock(&mut self, now_us: u64, usual_us: u64, doubt: Doubt) -> Option<u64> {
        let frozen_us = (self.has_stood_still(now_us)).then(|| now_us - self.ticked_us);
        let freeze_us = match self.timeout_us {
            0 => FREEZE_US,
            timeout_us => FREEZE_US.min(timeout_us),
        };
        if let Some((held, Doubt::Hold)) = &mut self.thaw {
            held.until_us += now_us.saturating_sub(self.ticked_us + HOLD_US / HOLD_TURNS_MIN);
        }
        (self.ticked_us, self.tick_due_us) = (now_us, Some(now_us + freeze_us.max(usual_us)));
        self.thaw.take_if(|it| now_us >= it.0.until_us);
        let frozen_us = frozen_us?;
        let until_us = match doubt {
            Doubt::Dismiss => now_us + frozen_us.min(RESEND_US_MAX),
            Doubt::Hold => now_us + HOLD_US,
        };
        let doubted = Closing {
            cutoff_us: now_us,
            until_us: until_us.max(self.thaw.map_or(0, |it| it.0.until_us)),
        };
        self.thaw = Some((doubted, doubt));
        // A frozen process has failed the balancer's checks too.
        if (1..=frozen_us).contains(&self.timeout_us) {
            self.due = Some((now_us, "the process has stood still"));
        }
        Some(frozen_us)
    }

    /// Takes the cause of the present outage, if any. Returns the cause of a dismissal that begins.
    fn tick(&mut self, now_us: u64, cause: Option<&'static str>) -> Option<&'static str> {
        let timeout_us = self.timeout_us;
        let cause = cause.filter(|_| timeout_us > 0);
        let begun = Outage {
            began_us: now_us,
            is_counted: false,
        };
        self.outage = cause.map(|_| self.outage.unwrap_or(begun));
        if let (Some(outage), Some(cause), None) = (&mut self.outage, cause, self.due) {
            if outage.is_counted {
                self.close_up_to(now_us.saturating_sub(timeout_us), now_us);
            } else if now_us >= outage.began_us + timeout_us / NOTICED_PER_TIMEOUT {
                outage.is_counted = true;
                self.due = Some((outage.began_us + timeout_us, cause));
            }
        }
        self.closing.take_if(|it| now_us >= it.until_us);
        let (_, cause) = self.due.take_if(|it| now_us >= it.0)?;
        self.close_up_to(now_us, now_us);
        Some(cause)
    }

    /// Forgets all outages, because no other node could take the clients.
    fn forget(&mut self) {
        (self.outage, self.due) = (None, None);
    }

    /// Returns true from the end of a freeze until the next tick. No request may start meanwhile.
    #[inline]
    pub(crate) fn has_stood_still(&self, now_us: u64) -> bool {
        self.tick_due_us.is_some_and(|it| now_us >= it)
    }

    /// Returns true while [`Self::doubt`] applies to some connection.
    #[inline]
    pub(crate) fn has_thawed(&self) -> bool {
        self.thaw.is_some()
    }

    /// Returns the treatment of a write on a connection that was made at this time.
    fn doubt(&self, connected_us: u64) -> Option<Doubt> {
        let (doubted, doubt) = self.thaw?;
        // A new connection must not overtake the writes that are held.
        (doubt == Doubt::Hold || connected_us <= doubted.cutoff_us).then_some(doubt)
    }

    /// Returns the longest time for which a request may wait, if an outage shortens it.
    pub(crate) fn patience_us(&self) -> Option<u64> {
        let outage = self.outage.filter(|it| it.is_counted);
        outage.map(|_| self.timeout_us)
    }

    /// Returns the time up to which connections must have been made to be dismissed now.
    #[inline]
    fn cutoff_us(&self) -> Option<u64> {
        self.closing.map(|it| it.cutoff_us)
    }

    /// Keeps the closing going, for a connection that still awaits its replies.
    fn prolong(&mut self, now_us: u64) {
        self.close_up_to(0, now_us);
    }

    /// The closing lasts until a connection that has just sent a PING counts as unused.
    fn close_up_to(&mut self, cutoff_us: u64, now_us: u64) {
        let lasts_us = match self.timeout_us {
            0 => FREEZE_US,
            timeout_us => 2 * timeout_us,
        };
        self.closing = Some(Closing {
            cutoff_us: cutoff_us.max(self.cutoff_us().unwrap_or(0)),
            until_us: now_us + lasts_us,
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Plays one tick for each character, with a timeout of 8. `x` is an outage, and a space is a
    /// tick that a frozen process misses. Returns the times of the dismissals, and the last cutoff.
    fn play(ticks: &str) -> (Vec<u64>, Option<u64>) {
        let mut dismissal = Dismissal {
            timeout_us: 8,
            ..Dismissal::default()
        };
        let ticks = (0..).zip(ticks.chars()).filter(|it| it.1 != ' ');
        let begins = |&(now_us, tick): &(u64, char)| {
            let cause = (tick == 'x').then_some("a fault");
            dismissal.watch_clock(now_us, 1, Doubt::Dismiss);
            dismissal.tick(now_us, cause).is_some()
        };
        let times = ticks.filter(begins).map(|it| it.0).collect();
        (times, dismissal.cutoff_us())
    }

    #[test]
    fn a_hold_lasts_several_turns_however_slow_they_are() {
        let mut dismissal = Dismissal::new(2_000_000);
        let mut is_held_after = |now_us| {
            dismissal.watch_clock(now_us, 0, Doubt::Hold);
            dismissal.has_thawed()
        };
        assert!(!is_held_after(0));
        let turns = (0..8).map(|it| 3_000_000 + it * 400_000);
        assert_eq!(turns.filter(|it| is_held_after(*it)).count(), 5);
    }

    #[test]
    fn an_outage_that_a_balancer_may_have_seen_dismisses_once() {
        assert_eq!(play(".xx.xx.xx........."), (vec![], None));
        assert_eq!(play(".xxx.............."), (vec![9], Some(9)));
        assert_eq!(play(".xxx......................."), (vec![9], None));
        assert_eq!(play(".xxxxxxxxxxxxxxxxxxxxxxxxxxxxxx"), (vec![9], Some(22)));
    }

    #[test]
    fn a_second_outage_neither_delays_a_dismissal_nor_misses_its_own() {
        assert_eq!(play(".xxx.xxxxxxx......").0, [9, 13]);
    }

    #[test]
    fn only_a_long_freeze_dismisses() {
        assert_eq!(play(".      ..").0, [0; 0]);
        assert_eq!(play(".       ..").0, [8]);
    }
}
