//! A connection's received bytes whose requests have not started.

use resp::RequestParser;

use super::BUFFER_RETAINED_MAX;

/// Bytes of stalled requests at which the shell must keep further ones.
pub(crate) const STALLED_BYTES_MAX: usize = 256 << 10;
/// Once this much of a request has arrived, the rest of its argument is allocated at once. Each
/// doubling would leave a copy behind.
const LARGE_REQUEST_BYTES: usize = 4 << 20;
/// The most that is allocated ahead: the upper limit of `max-entry-size`.
const AHEAD_BYTES_MAX: usize = 512 << 20;
/// The number of arguments or queued commands from which a client is read in small portions.
const MANY_PIECES: usize = 1_024;
const PORTION_BYTES: usize = 16 << 10;

/// Received bytes whose requests have not started.
#[derive(Debug, Default)]
pub(crate) struct InputBuffer {
    /// The bytes are pending from `start` on.
    pub(crate) buffer: Vec<u8>,
    start: usize,
    /// Remembers how far the first request was scanned.
    parser: RequestParser,
    /// The number of bytes that dispatch has taken out, for CLIENT LIST.
    pub(crate) taken_bytes: usize,
    /// The later bytes, which the shell has read ahead. The account has their sum.
    pub(crate) read_ahead_bytes: usize,
    /// The time since which the first request waits for room. Those behind it share its deadline.
    pub(crate) waiting_since_us: Option<u64>,
    /// Likewise for a request that waits for its slot to arrive.
    pub(crate) held_since_us: Option<u64>,
    /// True if the first request may not start yet. Invariant: the end of its wait wakes the connection.
    is_stalled: bool,
    /// True if the shell was told not to read the socket.
    is_stopped: bool,
}

impl InputBuffer {
    /// Takes out the parser, the buffer and the offset of its pending bytes, so that dispatch can borrow from them.
    pub(crate) fn take(&mut self, fresh_bytes: usize) -> (RequestParser, Vec<u8>, usize) {
        self.taken_bytes = self.pending().len() + fresh_bytes;
        (
            std::mem::take(&mut self.parser),
            std::mem::take(&mut self.buffer),
            std::mem::take(&mut self.start),
        )
    }

    /// Puts them back. The requests before `start` have started.
    #[inline]
    pub(crate) fn put_back(
        &mut self,
        parser: RequestParser,
        mut buffer: Vec<u8>,
        mut start: usize,
        is_stalled: bool,
    ) {
        if start == buffer.len() {
            buffer.clear();
            start = 0;
            if buffer.capacity() > BUFFER_RETAINED_MAX {
                buffer = Vec::new();
            }
            (self.waiting_since_us, self.held_since_us) = (None, None);
        } else if start > buffer.len() / 2 {
            buffer.drain(..start);
            start = 0;
        } else if buffer.len() >= LARGE_REQUEST_BYTES
            && !parser.is_discarding()
            && parser.bytes_needed() <= AHEAD_BYTES_MAX
            && parser.bytes_needed() > buffer.capacity() - buffer.len()
        {
            // A lack of memory is reported when the bytes arrive.
            let _ = buffer.try_reserve(parser.bytes_needed() + LARGE_REQUEST_BYTES);
        }
        (self.parser, self.buffer, self.start) = (parser, buffer, start);
        self.taken_bytes = 0;
        self.is_stalled = is_stalled;
    }

    /// Puts a whole request before the pending bytes.
    pub(crate) fn push_front(&mut self, mut request: Vec<u8>) {
        request.extend_from_slice(self.pending());
        (self.buffer, self.start) = (request, 0);
        self.parser = RequestParser::default();
    }

    /// Drops all pending bytes.
    pub(crate) fn discard(&mut self) {
        (self.buffer, self.start) = (Vec::new(), 0);
    }

    /// Returns true if the shell may read the socket. Otherwise it waits for [`Self::resume`].
    pub(crate) fn wants_more(&mut self) -> bool {
        self.is_stopped = self.is_full();
        !self.is_stopped
    }

    /// Returns true, once, when a stopped socket may be read again.
    pub(crate) fn resume(&mut self) -> bool {
        !self.is_full() && std::mem::take(&mut self.is_stopped)
    }

    /// Returns the size of the next read, given the number of commands queued since MULTI.
    pub(crate) fn read_bytes_max(&self, queued_count: usize) -> usize {
        match self.parser.args().len() + queued_count >= MANY_PIECES {
            true => PORTION_BYTES.saturating_add(self.parser.bytes_needed()),
            false => usize::MAX,
        }
    }

    /// Returns true while the rest of a refused request is skipped.
    pub(crate) fn is_discarding(&self) -> bool {
        self.parser.is_discarding()
    }

    pub(super) fn allocated_bytes(&self) -> usize {
        self.buffer.capacity() + self.parser.args().len() * size_of::<[usize; 2]>()
    }

    /// Returns the pending bytes beyond those of a pipeline that the node holds back.
    pub(super) fn excess_bytes(&self) -> usize {
        let bytes = self.pending().len() + self.parser.args().len() * size_of::<[usize; 2]>();
        bytes.saturating_sub(2 * STALLED_BYTES_MAX)
    }

    pub(crate) fn pending(&self) -> &[u8] {
        &self.buffer[self.start..]
    }

    /// Returns true if a request waits for something other than its own missing bytes.
    pub(crate) fn has_stalled_request(&self) -> bool {
        self.is_stalled && !self.pending().is_empty()
    }

    /// An incomplete request never fills the buffer: it needs its rest, however large it is.
    fn is_full(&self) -> bool {
        self.is_stalled && self.pending().len() >= STALLED_BYTES_MAX
    }
}
