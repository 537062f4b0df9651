//! Follows popped elements from the log to the socket, and returns those that never get there.
//!
//! Only the client's node knows whether a reply has left, and no entry can record that in time. So the shell
//! stores a *receipt* right before it writes a reply with such elements. After a kill, the next incarnation
//! replays the log and collects the pops that the receipt shows as unsent. Three rules prevent a second delivery:
//!
//! - A return names its pop, so the replay drops the pops that an earlier incarnation has returned.
//! - The rest go back only after this incarnation's first batch. No earlier batch takes effect after that.
//! - The receipt lists each batch with a blocking command or a claim before the batch leaves. Any other such batch
//!   in the log shows that the receipt is outdated, and then nothing goes back.
//!
//! A running node knows more than its receipt: it also returns a pop whose reply it has written only in part.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use group::entry::batch::BatchHeader;
use kv::{PopId, WaitNote};

use crate::client::ClientId;
use crate::connection::ReplyEnd;
use crate::outbox::Outbox;

use super::receipt::Receipt;

/// A pop whose reply is not written in full.
#[derive(Debug)]
struct Buffered {
    pop: PopId,
    record: Vec<u8>,
    end: Option<ReplyEnd>,
    /// True if the receipt counts it as sent.
    is_sent: bool,
}

/// The pops of this node in one log that have not reached a socket.
#[derive(Debug, Default)]
pub(crate) struct Pops {
    /// This incarnation.
    incarnation: u64,
    receipt: Receipt,
    /// True if the shell must store the receipt before it sends anything.
    is_changed: bool,
    /// True if that change counts a pop as sent.
    has_newly_sent: bool,
    /// True if this turn has added a blocking command or a claim to a batch.
    is_expected: bool,
    /// The pops whose replies wait in each client's output. Invariant: no list is empty.
    buffered: BTreeMap<ClientId, Vec<Buffered>>,
    /// The records of the pops that go back with the next batch.
    due: BTreeMap<PopId, Vec<u8>>,
    /// The records of earlier incarnations' unsent pops. Empty once a batch of this incarnation is applied.
    inherited: BTreeMap<PopId, Vec<u8>>,
    /// The incarnation and sequence of this node's last batch that began to be applied.
    batch: (u64, u64),
}

impl Pops {
    pub(super) fn new(incarnation: u64) -> Pops {
        Pops {
            incarnation,
            ..Pops::default()
        }
    }

    /// Notes that the open batch has a blocking command or a claim.
    pub(crate) fn expect_pop(&mut self) {
        self.is_expected = true;
    }

    /// Begins a batch of this node. The first of this incarnation releases the pops of earlier incarnations.
    pub(crate) fn begin_batch(&mut self, header: &BatchHeader) {
        self.batch = (header.incarnation, header.sequence);
        if self.batch != (self.incarnation, 1) {
            return;
        }
        if self.inherited.is_empty() {
            return self.forget_earlier_incarnations();
        }
        tracing::info!(
            pops = self.inherited.len(),
            "returning the elements of blocking pops that were not answered before the restart"
        );
        self.receipt.unsent = self.inherited.keys().copied().collect();
        self.due.append(&mut self.inherited);
    }

    /// Handles a pop of an earlier incarnation.
    pub(super) fn replay(&mut self, pop: PopId, record: impl FnOnce() -> Vec<u8>) {
        self.check_receipt();
        if self.receipt.is_unsent(self.batch.0, pop) {
            self.inherited.insert(pop, record());
        }
    }

    /// Checks the receipt against a blocking command or a claim of an earlier incarnation.
    pub(super) fn check_receipt(&mut self) {
        if self.receipt.predates(self.batch.0, self.batch.1) {
            tracing::warn!("ignoring the receipt for blocking pops, because the log is newer");
            self.forget_earlier_incarnations();
        }
    }

    /// Keeps a pop until its reply is sent. A client that has silenced its replies needs none.
    pub(super) fn hold(&mut self, client: ClientId, is_silent: bool, pop: PopId, record: Vec<u8>) {
        if is_silent {
            return self.mark_sent(pop);
        }
        self.receipt.unsent.insert(pop);
        self.buffered.entry(client).or_default().push(Buffered {
            pop,
            record,
            end: None,
            is_sent: false,
        });
    }

    /// Notes the reply to a client's newest pop.
    pub(super) fn answered(&mut self, client: ClientId, end: ReplyEnd) {
        let last = self.buffered.get_mut(&client).and_then(|it| it.last_mut());
        let Some(last) = last.filter(|it| it.end.is_none()) else {
            return;
        };
        last.end = Some(end);
        if end == ReplyEnd::Cut {
            self.due.insert(last.pop, std::mem::take(&mut last.record));
            self.retain(client, |it| it.end != Some(ReplyEnd::Cut));
        }
    }

    /// Forgets the sent pops whose replies end before this position of a client's output.
    pub(super) fn written(&mut self, client: ClientId, position: u64) {
        let is_open = |it: &Buffered| matches!(it.end, Some(ReplyEnd::At(end)) if end > position);
        self.retain(client, |it| !it.is_sent || is_open(it));
    }

    fn retain(&mut self, client: ClientId, keeps: impl Fn(&Buffered) -> bool) {
        if let Entry::Occupied(mut pops) = self.buffered.entry(client) {
            pops.get_mut().retain(keeps);
            if pops.get().is_empty() {
                pops.remove();
            }
        }
    }

    /// Queues the return of a pop that has no client.
    pub(super) fn give_back(&mut self, pop: PopId, record: Vec<u8>) {
        self.receipt.unsent.insert(pop);
        self.due.insert(pop, record);
    }

    /// Queues the return of the pops whose replies a disconnected client lacks.
    pub(crate) fn remove_client(&mut self, client: ClientId) {
        for it in self.buffered.remove(&client).unwrap_or_default() {
            self.give_back(it.pop, it.record);
        }
    }

    /// Takes the queued returns. The newest comes first, which restores the order of the elements.
    pub(super) fn take_notes(&mut self) -> impl Iterator<Item = WaitNote> + use<> {
        let due = std::mem::take(&mut self.due).into_iter().rev();
        due.map(|(pop, record)| WaitNote::Return(Some(pop), record))
    }

    /// Handles an applied return.
    pub(crate) fn returned(&mut self, pop: PopId) {
        self.receipt.unsent.remove(&pop);
        self.inherited.remove(&pop);
    }

    /// Drops the pops of earlier incarnations that come before this one.
    pub(super) fn settle_before(&mut self, pop: PopId) {
        self.inherited = self.inherited.split_off(&pop);
    }

    /// Skips the entries up to `index`, as after a snapshot. Unapplied notes of this incarnation return the given pops.
    pub(super) fn skip_to(&mut self, index: u64, returning: impl IntoIterator<Item = PopId>) {
        // The skipped entries may have returned these.
        self.inherited.clear();
        let mut unsent = BTreeSet::from_iter(returning);
        unsent.extend(self.due.keys());
        let buffered = self.buffered.values().flatten();
        unsent.extend(buffered.filter(|it| !it.is_sent).map(|it| it.pop));
        self.receipt.unsent = unsent;
        // Skipped claims are answered without their ids. A later incarnation replays them if the snapshot is damaged.
        self.mark_sent(PopId::end_of_entry(index));
    }

    pub(super) fn has_notes(&self) -> bool {
        !self.due.is_empty()
    }

    /// Returns true if pops of earlier incarnations wait for this incarnation's first batch.
    pub(super) fn has_inherited(&self) -> bool {
        !self.inherited.is_empty()
    }

    fn mark_sent(&mut self, pop: PopId) {
        self.receipt.mark_sent(pop);
        (self.is_changed, self.has_newly_sent) = (true, true);
    }

    fn forget_earlier_incarnations(&mut self) {
        self.receipt
            .incarnations
            .retain(|incarnation, _| *incarnation == self.incarnation);
        self.receipt.unsent.clear();
        self.inherited.clear();
    }

    /// Returns true if the receipt has changed since the last call.
    pub(super) fn take_change(&mut self) -> bool {
        self.has_newly_sent = false;
        std::mem::take(&mut self.is_changed)
    }

    pub(crate) fn has_newly_sent(&self) -> bool {
        self.has_newly_sent
    }

    pub(super) fn is_changed(&self) -> bool {
        self.is_changed
    }

    pub(crate) fn is_expected(&self) -> bool {
        self.is_expected
    }

    pub(super) fn receipt(&self) -> &Receipt {
        &self.receipt
    }

    /// Returns true if no output has a pop, and the receipt is stored.
    #[inline]
    pub(super) fn is_at_rest(&self) -> bool {
        self.buffered.is_empty() && !self.is_changed
    }

    /// Returns true if a pop waits for its socket or for its note.
    pub(super) fn is_in_use(&self) -> bool {
        !self.buffered.is_empty() || self.has_notes()
    }

    /// Returns the oldest pop that is neither sent nor returned.
    pub(super) fn oldest_unsettled(&self) -> Option<PopId> {
        let firsts = [self.receipt.unsent.first(), self.inherited.keys().next()];
        firsts.into_iter().flatten().min().copied()
    }

    /// Takes the last receipt of earlier incarnations.
    pub(crate) fn recover(&mut self, bytes: &[u8]) {
        if let Some(receipt) = Receipt::decode(bytes)
            && receipt
                .incarnations
                .keys()
                .all(|incarnation| *incarnation < self.incarnation)
        {
            self.receipt = receipt;
        }
    }

    /// Lists the outbox's batches in the receipt, if this turn has added one that may pop.
    pub(super) fn announce_expected(&mut self, outbox: &Outbox) {
        if std::mem::take(&mut self.is_expected) {
            self.announce(outbox.last_applied() + outbox.unapplied_count() as u64);
        }
    }

    /// Lists the batches up to this one in the receipt.
    pub(super) fn announce(&mut self, sequence: u64) {
        self.receipt.announce(self.incarnation, sequence);
        self.is_changed = true;
    }

    /// Counts the pops in a client's output as sent.
    pub(crate) fn count_as_sent(&mut self, client: ClientId) {
        let Some(pops) = self.buffered.get_mut(&client) else {
            return;
        };
        for it in pops.iter_mut().filter(|it| !it.is_sent) {
            it.is_sent = true;
            self.receipt.mark_sent(it.pop);
            (self.is_changed, self.has_newly_sent) = (true, true);
        }
        if !pops
            .iter()
            .all(|it| matches!(it.end, Some(ReplyEnd::At(_))))
        {
            self.written(client, 0);
        }
    }

    pub(crate) fn has_unsent(&self, client: ClientId) -> bool {
        (self.buffered.get(&client)).is_some_and(|pops| pops.iter().any(|it| !it.is_sent))
    }
}
