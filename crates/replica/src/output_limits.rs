//! The limits on a client's unread output. All of them follow from `client-output-limit`.

/// Unread bytes that a client may have before it authenticates.
const UNAUTHENTICATED_BYTES_MAX: usize = 1 << 10;

/// Bytes of replies that a run of reads produces at a time. The run continues when they are written,
/// so a slow reader holds no more memory than this and one reply.
const READ_BYTES_AT_ONCE: usize = 1 << 20;

/// Replies may exceed the configured limit by this factor, because clients often write a whole
/// pipeline before they read.
const REPLY_FACTOR: usize = 8;

/// Decides when unread output stops a client's requests or ends its connection.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OutputLimits {
    bytes_max: usize,
}

impl OutputLimits {
    pub(crate) fn new(bytes_max: usize) -> Self {
        OutputLimits { bytes_max }
    }

    /// Returns true if the client must read before another of its requests starts.
    pub(crate) fn stops_requests(self, unread_bytes: usize, is_authenticated: bool) -> bool {
        match is_authenticated {
            true => unread_bytes > self.reply_bytes_max(),
            false => unread_bytes > UNAUTHENTICATED_BYTES_MAX,
        }
    }

    /// Returns true if a run of reads must wait until the client has read these bytes.
    pub(crate) fn stops_reads(self, produced_bytes: usize) -> bool {
        produced_bytes >= READ_BYTES_AT_ONCE.min(self.reply_bytes_max())
    }

    /// Returns true if a run in the log has produced too much. It cannot wait, so its client is disconnected.
    pub(crate) fn ends_pipeline(self, produced_bytes: usize) -> bool {
        produced_bytes > self.reply_bytes_max()
    }

    fn reply_bytes_max(self) -> usize {
        self.bytes_max.saturating_mul(REPLY_FACTOR)
    }
}
