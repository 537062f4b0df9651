//! A connection's replies and messages that the shell has not written.

use std::collections::VecDeque;
use std::ops::Range;

use bytes::{Buf, Bytes};

use crate::errors::is_reply_too_large;

use super::BUFFER_RETAINED_MAX;
use super::account::{Account, FREE_BYTES};

/// The fate of the reply to a pop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReplyEnd {
    /// It ends at this position of the client's output.
    At(u64),
    /// It was too large, and an error has replaced it.
    Cut,
    /// It is another error, so the pop may have been undone.
    Failed,
}

impl ReplyEnd {
    #[inline]
    pub(crate) fn of(reply: &[u8], end: u64) -> ReplyEnd {
        match reply.strip_prefix(b"-") {
            None => ReplyEnd::At(end),
            Some(error) if is_reply_too_large(error) => ReplyEnd::Cut,
            Some(_) => ReplyEnd::Failed,
        }
    }
}

/// The unwritten bytes of a connection: first the `pieces`, then the `buffer`.
#[derive(Debug, Default)]
pub(crate) struct OutputBuffer {
    /// Shared messages, and the bytes before each of them. Invariant: no piece is empty.
    pieces: VecDeque<Bytes>,
    piece_bytes: usize,
    /// The newest bytes. They are pending from `start` on.
    pub(crate) buffer: Vec<u8>,
    start: usize,
    /// True while a running command of this connection has the buffer.
    is_lent: bool,
    /// The number of bytes ever written.
    written_bytes: u64,
    /// The shell gets no bytes from this position on, counted like `written_bytes`.
    held_from: Option<u64>,
    /// The bytes that other parts of the node keep for this client.
    pub(super) elsewhere_bytes: usize,
    /// The bytes of a reply that waits for searches.
    pub(super) open_reply_bytes: usize,
    /// The bytes that the account has for this client, apart from the pieces.
    pub(super) charged_bytes: usize,
    /// The positions of a large message, which the limit on a subscriber's output does not count.
    excused: Range<u64>,
    /// True once bytes were dropped. The shell gets nothing after that gap.
    is_dropped: bool,
}

impl OutputBuffer {
    pub(crate) fn push(&mut self, bytes: &[u8]) {
        self.buffer.extend_from_slice(bytes);
    }

    /// Appends a piece of the account without copying it.
    pub(super) fn push_shared(&mut self, piece: Bytes, account: &Account) {
        if self.is_lent {
            // The running command decides where its reply goes among the messages.
            return self.push(&piece);
        }
        self.piece_bytes += self.buffered().len() + piece.len();
        if !self.buffered().is_empty() {
            let own = account.share(std::mem::take(&mut self.buffer));
            let start = std::mem::take(&mut self.start);
            self.pieces.push_back(own.slice(start..));
        }
        self.pieces.push_back(piece);
    }

    /// Excuses the message of this size that comes next, unless an earlier one is still excused.
    pub(super) fn excuse(&mut self, bytes: usize) {
        if self.excused_bytes() == 0 {
            self.excused = self.end()..self.end() + bytes as u64;
        }
    }

    /// Counts the unwritten bytes of that message.
    pub(crate) fn excused_bytes(&self) -> usize {
        let Range { start, end } = self.excused;
        end.saturating_sub(start.max(self.written_bytes)) as usize
    }

    /// Takes out the buffer, so that a command can append its reply.
    #[inline]
    pub(crate) fn lend(&mut self) -> Vec<u8> {
        self.is_lent = true;
        std::mem::take(&mut self.buffer)
    }

    /// Puts the buffer back, in front of the messages that have arrived meanwhile.
    #[inline]
    pub(crate) fn give_back(&mut self, mut buffer: Vec<u8>) {
        buffer.append(&mut self.buffer);
        (self.buffer, self.is_lent) = (buffer, false);
    }

    /// Drops the first `count` bytes of [`OutputBuffer::released`], which the shell has written.
    pub(crate) fn mark_written(&mut self, count: usize) {
        if let Some(piece) = self.pieces.front_mut() {
            let count = count.min(piece.len());
            piece.advance(count);
            if piece.is_empty() {
                self.pieces.pop_front();
            }
            self.piece_bytes -= count;
            self.written_bytes += count as u64;
            return;
        }
        let written = (self.start + count).min(self.buffer.len());
        self.written_bytes += written.saturating_sub(self.start) as u64;
        self.start = written;
        if self.start == self.buffer.len() {
            self.start = 0;
            self.buffer.clear();
            if self.buffer.capacity() > BUFFER_RETAINED_MAX {
                self.buffer = Vec::new();
            }
        } else if self.start > BUFFER_RETAINED_MAX && self.start > self.buffer.len() / 2 {
            self.buffer.drain(..self.start);
            self.start = 0;
            // The account counts the length, so the capacity must follow it.
            self.buffer.shrink_to(2 * self.buffer.len());
        }
    }

    /// Drops all unwritten bytes, and all that follow.
    pub(super) fn drop_all(&mut self) {
        (self.pieces, self.piece_bytes) = (VecDeque::new(), 0);
        (self.buffer, self.start) = (Vec::new(), 0);
        (self.elsewhere_bytes, self.open_reply_bytes, self.is_dropped) = (0, 0, true);
    }

    /// Brings this client's charge up to date.
    pub(super) fn recharge(&mut self, account: &mut Account) {
        if self.is_dropped {
            self.drop_all();
        }
        let bytes = (self.buffer.len() + self.elsewhere_bytes + self.open_reply_bytes)
            .saturating_sub(FREE_BYTES);
        account.recharge(std::mem::replace(&mut self.charged_bytes, bytes), bytes);
    }

    /// Keeps the unwritten bytes, and all that follow, from the shell.
    pub(crate) fn hold(&mut self) {
        self.held_from.get_or_insert(self.written_bytes);
    }

    /// Releases the held bytes before a position, or all. Returns true if the output was held.
    pub(crate) fn release(&mut self, end: Option<u64>) -> bool {
        let held_from = self.held_from.take();
        self.held_from = held_from.and(end);
        held_from.is_some()
    }

    /// Returns the position after the last written byte.
    #[inline]
    pub(crate) fn written(&self) -> u64 {
        self.written_bytes
    }

    /// Returns the position after the last byte.
    pub(crate) fn end(&self) -> u64 {
        self.written_bytes + self.unwritten_bytes() as u64
    }

    /// Returns the position of an offset in the lent buffer.
    pub(crate) fn position_of(&self, offset: usize) -> u64 {
        self.written_bytes + (self.piece_bytes + offset - self.start) as u64
    }

    /// Returns the next unwritten bytes that are not held. A shared piece comes on its own.
    #[inline]
    pub(crate) fn released(&self) -> &[u8] {
        let first = self.pieces.front().map_or(self.buffered(), |it| it);
        &first[..first.len().min(self.released_bytes_max())]
    }

    /// Counts the unwritten bytes that are not held.
    #[inline]
    pub(crate) fn released_bytes(&self) -> usize {
        self.unwritten_bytes().min(self.released_bytes_max())
    }

    /// Counts the unwritten bytes, without those of a lent buffer.
    #[inline]
    pub(crate) fn unwritten_bytes(&self) -> usize {
        self.piece_bytes + self.buffered().len()
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.unwritten_bytes() == 0
    }

    /// Returns the memory of the output. A shared piece counts for each of its readers.
    pub(crate) fn allocated_bytes(&self) -> usize {
        self.piece_bytes + self.buffer.capacity()
    }

    /// Returns the memory of the output that the account does not charge.
    pub(super) fn uncharged_bytes(&self) -> usize {
        (self.buffer.capacity() + self.elsewhere_bytes + self.open_reply_bytes)
            .saturating_sub(self.charged_bytes)
    }

    /// Returns the most that the account regains if this client is disconnected.
    pub(super) fn counted_bytes(&self) -> usize {
        self.piece_bytes + self.charged_bytes
    }

    /// Returns true if the account has bytes of this client, or must get some.
    #[inline]
    pub(super) fn is_counted(&self) -> bool {
        self.buffer.len() > FREE_BYTES || self.counted_bytes() > 0
    }

    #[inline]
    pub(super) fn has_pieces(&self) -> bool {
        self.piece_bytes > 0
    }

    #[inline]
    pub(crate) fn is_dropped(&self) -> bool {
        self.is_dropped
    }

    #[inline]
    fn released_bytes_max(&self) -> usize {
        match self.held_from {
            _ if self.is_dropped => 0,
            Some(held_from) => held_from.saturating_sub(self.written_bytes) as usize,
            None => usize::MAX,
        }
    }

    #[inline]
    fn buffered(&self) -> &[u8] {
        self.buffer.get(self.start..).unwrap_or_default()
    }

    pub(super) fn check_invariants(&self) {
        assert!(!self.is_lent, "a command has kept its client's output");
        assert!(!self.pieces.iter().any(Bytes::is_empty), "a piece is empty");
        assert_eq!(
            self.piece_bytes,
            self.pieces.iter().map(Bytes::len).sum::<usize>()
        );
    }
}
