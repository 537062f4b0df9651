//! The timer of a message or an entry that may be lost, and is repeated until it has its effect.

/// The subject that was sent last, and the time of that. Another subject is due at once.
#[derive(Debug)]
pub(super) struct Resend<S = ()>(Option<(S, u64)>);

impl<S: Copy + PartialEq> Resend<S> {
    /// Returns true if the subject is due, and then counts it as sent.
    pub(super) fn take_due(&mut self, subject: S, wait_us: u64, now_us: u64) -> bool {
        let is_due = self.is_due(subject, wait_us, now_us);
        if is_due {
            self.restart(subject, now_us);
        }
        is_due
    }

    pub(super) fn restart(&mut self, subject: S, now_us: u64) {
        self.0 = Some((subject, now_us));
    }

    pub(super) fn is_due(&self, subject: S, wait_us: u64, now_us: u64) -> bool {
        (self.0).is_none_or(|(sent, at_us)| sent != subject || now_us >= at_us + wait_us)
    }

    pub(super) fn since_us(&self) -> u64 {
        self.0.map_or(0, |(_, at_us)| at_us)
    }
}

impl<S> Default for Resend<S> {
    fn default() -> Self {
        Resend(None)
    }
}
