//! The buffer in which a replica collects the replies to a relayed batch, or the reply to a
//! session's request.

use group::entry::relayed::Style;
use resp::Encoder;

use crate::client::ClientId;
use crate::connection::account::FREE_BYTES;

/// The replies to the relayed batch that is being applied. They outlast a pause.
#[derive(Debug, Default)]
pub struct RelayedReplies {
    pub(crate) style: Style,
    /// The session of the batch's lane, and the batch's arrival, if this node has logged it.
    pub(crate) counted: Option<(ClientId, u64)>,
    /// The length above which replies that are not small are given up.
    pub(crate) bytes_max: usize,
    pub(crate) out: Vec<u8>,
    pub(crate) ends: Vec<u64>,
    /// The offset of the current command's reply.
    pub(crate) command_start: usize,
    /// True if the current record's reply is too large, and true if that record has a write.
    pub(crate) is_cut: bool,
    pub(crate) has_write: bool,
    /// The replies so far of the open transaction, and the steps of its reads.
    pub(crate) transaction: Option<(usize, u64)>,
}

impl RelayedReplies {
    pub(crate) fn record_start(&self) -> usize {
        self.ends.last().map_or(0, |end| *end as usize)
    }

    #[inline]
    pub(crate) fn encoder(&mut self) -> Encoder<'_> {
        let bytes_max = match self.is_cut {
            true => 0,
            false => self.bytes_max.max(self.record_start() + FREE_BYTES),
        };
        Encoder::limited(&mut self.out, self.style.protocol, bytes_max)
    }

    /// Adds bytes to the current command's reply, unless they make it too large.
    #[inline]
    pub(crate) fn extend(&mut self, bytes: &[u8]) {
        self.is_cut |= self.out.len() + bytes.len() > self.bytes_max.max(FREE_BYTES);
        if !self.is_cut {
            self.out.extend_from_slice(bytes);
        }
    }

    /// Empties a buffer that has held one reply.
    #[inline]
    pub(crate) fn clear(&mut self) {
        self.out.clear();
        if self.out.capacity() > FREE_BYTES {
            self.out = Vec::new();
        }
        (self.command_start, self.is_cut, self.transaction) = (0, false, None);
    }

    /// Replaces the current record's reply.
    pub(crate) fn fail_record(&mut self, error: &[u8]) {
        (self.command_start, self.is_cut) = (self.record_start(), false);
        self.fail_command(error);
    }

    /// Replaces the current command's reply.
    pub(crate) fn fail_command(&mut self, error: &[u8]) {
        self.drop_command();
        Encoder::new(&mut self.out, self.style.protocol).error(error);
    }

    pub(crate) fn drop_command(&mut self) {
        self.out.truncate(self.command_start);
        self.is_cut &= self.transaction.is_some();
    }
}
