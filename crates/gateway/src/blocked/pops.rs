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

use std::collections::{BTreeMap, BTreeSet};

use group::entry::batch::BatchHeader;
use kv::{Pop, PopId, WaitNote};

use crate::client::ClientId;
use crate::outbox::Outbox;

use super::receipt::Receipt;

/// The pops of this node that have not reached a socket.
#[derive(Debug, Default)]
pub(crate) struct Pops {
    /// This incarnation.
    incarnation: u64,
    receipt: Receipt,
    /// True if the shell must store the receipt before it sends anything.
    is_changed: bool,
    /// The buffer for the encoded receipt.
    encoded: Vec<u8>,
    /// True if this turn has added a blocking command or a claim to a batch.
    is_expected: bool,
    /// The records of the pops whose replies wait in each client's output.
    buffered: BTreeMap<ClientId, Vec<(PopId, Vec<u8>)>>,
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
    pub(super) fn replay(&mut self, pop: &Pop<'_>) {
        self.check_receipt();
        if self.receipt.is_unsent(self.batch.0, pop.id) {
            self.inherited.insert(pop.id, pop.record());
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
        self.buffered.entry(client).or_default().push((pop, record));
    }

    /// Queues the return of a pop that has no client.
    pub(super) fn give_back(&mut self, pop: PopId, record: Vec<u8>) {
        self.receipt.unsent.insert(pop);
        self.due.insert(pop, record);
    }

    /// Queues the return of a disconnected client's unsent pops.
    pub(crate) fn remove_client(&mut self, client: ClientId) {
        self.due
            .extend(self.buffered.remove(&client).unwrap_or_default());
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

    /// Handles an installed snapshot that ends at `index`. `notes` are this incarnation's unapplied notes.
    pub(super) fn skip_to<'a>(&mut self, index: u64, notes: impl Iterator<Item = &'a WaitNote>) {
        // The skipped entries may have returned these.
        self.inherited.clear();
        let returning = notes.filter_map(|note| match note {
            WaitNote::Return(pop, _) => *pop,
            _ => None,
        });
        let mut unsent: BTreeSet<PopId> = returning.collect();
        unsent.extend(self.due.keys());
        unsent.extend(self.buffered.values().flatten().map(|(pop, _)| *pop));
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
        self.is_changed = true;
    }

    fn forget_earlier_incarnations(&mut self) {
        self.receipt
            .incarnations
            .retain(|incarnation, _| *incarnation == self.incarnation);
        self.receipt.unsent.clear();
        self.inherited.clear();
    }

    fn take_receipt(&mut self) -> Option<&[u8]> {
        if !std::mem::take(&mut self.is_changed) {
            return None;
        }
        self.encoded.clear();
        self.receipt.encode(&mut self.encoded);
        Some(&self.encoded)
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

    /// Lists the batches of this turn in the receipt. Returns it if it has changed.
    pub(crate) fn receipt_for_turn(&mut self, outbox: &Outbox) -> Option<&[u8]> {
        if std::mem::take(&mut self.is_expected) {
            let sequence = outbox.last_applied() + outbox.unapplied_count() as u64;
            self.receipt.announce(self.incarnation, sequence);
            self.is_changed = true;
        }
        self.take_receipt()
    }

    /// Counts the pops in a client's output as sent, unless that output is dropped. Returns the receipt if it has changed.
    #[inline]
    pub(crate) fn receipt_for_output(
        &mut self,
        client: ClientId,
        is_dropped: impl FnOnce() -> bool,
    ) -> Option<&[u8]> {
        if (self.buffered.is_empty() && !self.is_changed) || is_dropped() {
            return None;
        }
        self.count_as_sent(client);
        self.take_receipt()
    }

    /// Like [`Pops::receipt_for_output`], but leaves the receipt to the end of the turn.
    pub(crate) fn count_as_sent(&mut self, client: ClientId) {
        for (pop, _) in self.buffered.remove(&client).unwrap_or_default() {
            self.mark_sent(pop);
        }
    }

    pub(crate) fn has_unsent(&self, client: ClientId) -> bool {
        self.buffered.contains_key(&client)
    }
}
