//! The node's one *account* of the bytes that wait for its clients. Its limit is `maxmemory-clients`.
//!
//! Above a third of the limit, the account is *short*: large reads and [pops](crate::blocked::held) wait, and small
//! ones go on. Messages and the replies of the log cannot wait. If they exceed the limit, the largest consumers are
//! disconnected.
//!
//! Requests that are read ahead have their own room beside that limit. They must not make the account short,
//! because only reads that run can free them. The clients' [holdings](super::holdings) have their own room too.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;

/// The output that each client may hold outside the account. Ordinary replies never touch it.
pub(crate) const FREE_BYTES: usize = 16 << 10;

/// The size from which clients share a message. A shared piece costs a write of its own, so smaller ones
/// are shared only while the account is short.
const SHARED_BYTES_MIN: usize = 64 << 10;
const SHARED_BYTES_MIN_IF_SHORT: usize = 1 << 10;

/// The most that is read ahead for one client. Redis has the same `client-query-buffer-limit`.
pub(crate) const READ_AHEAD_BYTES_MAX: usize = 1 << 30;

/// The least room for holdings.
const HOLDING_BYTES_MIN: usize = 32 << 20;

/// The count of the waiting bytes, and its limit.
#[derive(Debug)]
pub(crate) struct Account {
    /// The sum of the connections' charges.
    pub(super) own_bytes: usize,
    /// The bytes of all shared pieces. A piece subtracts itself when its last reader drops it.
    shared_bytes: Arc<AtomicUsize>,
    /// The bytes on their way between relays and endpoints. They belong to no single client.
    pub(crate) channel_bytes: usize,
    /// The bytes of the reports that this node keeps for relays.
    pub(crate) report_bytes: usize,
    /// The bytes of the replies that this node keeps for sidecars.
    pub(crate) kept_bytes: usize,
    /// The room for the replies to the pops in this node's batches, and to those at its relay. It can make the
    /// account short, but disconnects nobody.
    pub(crate) promised_bytes: usize,
    pub(super) relayed_promised_bytes: usize,
    pub(crate) bytes_max: usize,
    /// The requests that the shell has read ahead for all clients.
    pub(super) read_ahead_bytes: usize,
    /// The connections' memory that the fields above lack, as of their last audits.
    pub(super) session_bytes: usize,
    /// The part of it that is charged as holdings, and its limit.
    pub(super) holding_bytes: usize,
    pub(super) holding_bytes_max: usize,
    /// The bytes of all [uploads](super::uploads).
    pub(super) upload_bytes: usize,
    /// The number of clients that were disconnected for their bytes.
    pub(crate) evicted_count: u64,
}

impl Default for Account {
    fn default() -> Self {
        Account {
            own_bytes: 0,
            shared_bytes: Arc::default(),
            channel_bytes: 0,
            report_bytes: 0,
            kept_bytes: 0,
            promised_bytes: 0,
            relayed_promised_bytes: 0,
            bytes_max: usize::MAX,
            read_ahead_bytes: 0,
            session_bytes: 0,
            holding_bytes: 0,
            holding_bytes_max: usize::MAX,
            upload_bytes: 0,
            evicted_count: 0,
        }
    }
}

impl Account {
    /// Replaces one connection's charge.
    pub(super) fn recharge(&mut self, old_bytes: usize, new_bytes: usize) {
        self.own_bytes = self.own_bytes - old_bytes + new_bytes;
    }

    /// Sets the limit of the holdings, and returns it without `spare_bytes`. The largest transaction and one more request always fit.
    pub(crate) fn limit_holdings(&mut self, entry_bytes_max: usize, spare_bytes: usize) -> usize {
        let bytes = self
            .bytes_max
            .max(entry_bytes_max.saturating_mul(2))
            .max(HOLDING_BYTES_MIN);
        self.holding_bytes_max = bytes.max(spare_bytes);
        bytes
    }

    /// Returns the bytes of all holdings, and their limit.
    pub(crate) fn holdings(&self) -> (usize, usize) {
        (self.holding_bytes, self.holding_bytes_max)
    }

    /// Returns true if uploads must take turns. Each is copied twice when it runs, and its buffer may be half empty.
    pub(super) fn has_many_uploads(&self) -> bool {
        self.upload_bytes > self.holding_bytes_max / 8
    }

    /// Returns all memory of the connections, charged or not.
    pub(crate) fn allocated_bytes(&self) -> usize {
        self.bytes() + self.read_ahead_bytes + self.session_bytes
    }

    /// Returns a piece that counts once, for as long as any clone of it lives.
    pub(super) fn share(&self, bytes: Vec<u8>) -> Bytes {
        self.shared_bytes.fetch_add(bytes.len(), Ordering::Relaxed);
        let count = self.shared_bytes.clone();
        Bytes::from_owner(Piece { bytes, count })
    }

    #[inline]
    pub(crate) fn bytes(&self) -> usize {
        self.own_bytes
            + self.channel_bytes
            + self.report_bytes
            + self.kept_bytes
            + self.shared_bytes.load(Ordering::Relaxed)
    }

    /// Returns the most bytes of replies that this node keeps for others. They alone never make the account short.
    pub(crate) fn kept_bytes_max(&self) -> usize {
        relay::KEPT_BYTES_MAX.min(self.bytes_max / 4)
    }

    /// Returns the part of that limit which relays leave to sessions.
    pub(crate) fn sessions_bytes_max(&self) -> usize {
        self.kept_bytes_max().saturating_sub(self.report_bytes)
    }

    /// Returns the count above which the account is short. The rest of the limit holds one more reply of any size.
    #[inline]
    pub(crate) fn short_bytes(&self) -> usize {
        self.bytes_max / 3
    }

    #[inline]
    pub(crate) fn is_short(&self) -> bool {
        self.bytes() + self.promised_bytes + self.relayed_promised_bytes > self.short_bytes()
    }

    /// Returns true if the clients' own output is enough to make the account short.
    pub(crate) fn is_backed_up(&self) -> bool {
        self.own_bytes > self.short_bytes()
    }

    /// Returns true if a client with this much unread output must start no request. The replies to its writes
    /// could not wait, and would overdraw the account.
    #[inline]
    pub(crate) fn stops_requests(&self, unread_bytes: usize) -> bool {
        unread_bytes > FREE_BYTES && (unread_bytes > self.short_bytes() / 2 || self.is_short())
    }

    /// Returns the bytes that may still be read ahead for a client that has `own_bytes` of them.
    pub(crate) fn read_ahead_room_bytes(&self, own_bytes: usize) -> usize {
        let shared_bytes = (self.bytes_max / 2).saturating_sub(self.read_ahead_bytes);
        shared_bytes.min(READ_AHEAD_BYTES_MAX.saturating_sub(own_bytes))
    }
}

struct Piece {
    bytes: Vec<u8>,
    count: Arc<AtomicUsize>,
}

impl AsRef<[u8]> for Piece {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for Piece {
    fn drop(&mut self) {
        self.count.fetch_sub(self.bytes.len(), Ordering::Relaxed);
    }
}

/// Bytes for one client or for many. The first client gets a copy, and the others share large ones.
#[derive(Debug, Default)]
pub(crate) struct Message {
    /// The bytes, until they are shared.
    own: Vec<u8>,
    shared: Option<Bytes>,
    has_reader: bool,
}

impl Message {
    pub(crate) fn new(own: Vec<u8>) -> Self {
        Message {
            own,
            ..Message::default()
        }
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        self.shared.as_deref().unwrap_or(&self.own)
    }

    /// Returns the piece for one more client, or `None` if that client gets a copy.
    pub(super) fn share(&mut self, account: &Account) -> Option<Bytes> {
        let length = self.own.len();
        let is_large = length >= SHARED_BYTES_MIN
            || (length >= SHARED_BYTES_MIN_IF_SHORT && account.is_short())
            || (length > 0 && buggify::point(buggify::Point::MessageShared));
        if std::mem::replace(&mut self.has_reader, true) && is_large {
            self.shared = Some(account.share(std::mem::take(&mut self.own)));
        }
        self.shared.clone()
    }
}
