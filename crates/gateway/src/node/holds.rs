//! The reasons for which a node holds back the requests of all clients: a long script, CLIENT PAUSE, and a late receipt.

use kv::PausedCommand;

use super::Gateway;
use crate::errors::{BUSY_FUNCTION, BUSY_SCRIPT};

/// Gateways hold new requests once a script has run this long. Earlier requests enter the log behind
/// it.
const HELD_AFTER_US: u64 = 50_000;

#[derive(Debug, Default)]
pub(super) struct Holds {
    /// The paused script, with the time at which it first paused.
    busy: Option<(PausedCommand, u64)>,
    /// The time since which that script has not waited for the spill disk. `None` while it waits.
    script_runs_since_us: Option<u64>,
    pub(super) pause: Option<Pause>,
    /// True if the shell stores no receipt in this turn.
    is_receipt_delayed: bool,
    /// The time since which that holds output back.
    pub(super) receipt_awaited_us: Option<u64>,
}

/// CLIENT PAUSE.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Pause {
    /// The end of the pause, in [`group::Now::mono_us`].
    pub(crate) until_us: u64,
    /// True if only writes wait (CLIENT PAUSE … WRITE).
    pub(crate) writes_only: bool,
}

impl Gateway {
    /// Records the paused script. Wakes the clients that a finished one has held back.
    pub fn note_busy(&mut self, paused: Option<PausedCommand>) {
        if self.holds.busy.map(|(command, _)| command) != paused {
            if self.holds_requests() {
                self.connections.wake_stalled();
            }
            self.holds.busy = paused.map(|command| (command, self.now.mono_us));
            self.holds.script_runs_since_us = Some(self.now.mono_us);
        }
    }

    /// Records whether the paused script waits for the spill disk. A slow disk is no reason to kill it.
    pub fn note_spill_wait(&mut self, is_waiting: bool) {
        let since_us = self.holds.script_runs_since_us.unwrap_or(self.now.mono_us);
        self.holds.script_runs_since_us = (!is_waiting).then_some(since_us);
    }

    /// Returns the paused script, with the milliseconds since it first paused.
    #[inline]
    pub(crate) fn busy_script(&self) -> Option<(PausedCommand, u64)> {
        let (command, since_us) = self.holds.busy?;
        Some((command, self.now.since_us(since_us) / 1_000))
    }

    /// Returns true if reads and writes have to wait for a long command at their gateway. There
    /// they can still get BUSY. In the log, queued scripts could not be stopped.
    pub(crate) fn holds_requests(&self) -> bool {
        let since_us = self.holds.busy.map(|(_, since_us)| since_us);
        since_us.is_some_and(|since_us| self.now.mono_us - since_us >= HELD_AFTER_US)
    }

    /// Returns the reply to requests while a script takes longer than busy-reply-threshold.
    pub(crate) fn busy_error(&self) -> Option<&'static str> {
        let (command, since_us) = (self.holds.busy?.0, self.holds.script_runs_since_us?);
        let threshold_us = self.settings.busy_reply_threshold_ms.saturating_mul(1_000);
        let is_late = threshold_us > 0 && self.now.mono_us - since_us >= threshold_us;
        is_late.then_some(match command.is_function {
            false => BUSY_SCRIPT,
            true => BUSY_FUNCTION,
        })
    }

    /// Begins CLIENT PAUSE. A new pause never shortens or weakens the current one.
    pub(crate) fn pause_clients(&mut self, timeout_ms: u64, writes_only: bool) {
        let until_us = self
            .now
            .mono_us
            .saturating_add(timeout_ms.saturating_mul(1_000));
        let current = self.pause_in_force();
        self.holds.pause = Some(Pause {
            until_us: current.map_or(until_us, |pause| pause.until_us.max(until_us)),
            writes_only: writes_only && current.is_none_or(|pause| pause.writes_only),
        });
    }

    /// Ends CLIENT PAUSE, and wakes the clients.
    pub(crate) fn unpause_clients(&mut self) {
        if self.holds.pause.take().is_some() {
            for client in self.connections.select(|_| true) {
                self.connections.wake(client);
            }
        }
    }

    /// Ends CLIENT PAUSE if its time is over.
    pub(crate) fn end_overdue_pause(&mut self) {
        if self.pause_in_force().is_none() {
            self.unpause_clients();
        }
    }

    /// Returns the active CLIENT PAUSE, if any.
    pub(crate) fn pause_in_force(&self) -> Option<Pause> {
        self.holds
            .pause
            .filter(|pause| pause.until_us > self.now.mono_us)
    }

    /// Returns true during CLIENT PAUSE.
    pub fn is_paused(&self) -> bool {
        self.pause_in_force().is_some()
    }

    /// Says whether the shell stores no receipt at the end of this turn. While one is needed, no batch and no message of
    /// the relay then leaves the node.
    #[inline]
    pub fn delay_receipt(&mut self, is_delayed: bool) {
        self.holds.is_receipt_delayed = is_delayed;
        self.holds.receipt_awaited_us = self.holds.receipt_awaited_us.filter(|_| is_delayed);
    }

    /// Returns the time for which batches have waited for a receipt.
    pub fn receipt_wait_us(&self) -> u64 {
        self.holds
            .receipt_awaited_us
            .map_or(0, |it| self.now.since_us(it))
    }

    /// Returns true if this turn has a receipt, or batches have waited for one.
    #[inline]
    pub fn turn_needs_receipt(&self) -> bool {
        self.holds.receipt_awaited_us.is_some()
            || self.blocked.keys.pops.is_expected()
            || self.blocked.has_new_receipt()
    }

    /// Returns true if batches and the relay's messages must stay in this turn.
    #[inline]
    pub(crate) fn waits_for_receipt(&self) -> bool {
        self.holds.is_receipt_delayed && self.turn_needs_receipt()
    }
}
