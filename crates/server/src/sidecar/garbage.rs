//! Returns the blocks that large buffers leave behind when they grow or end.
//!
//! The allocator keeps free memory for a second. In that time, the blocks of one large reply can add
//! up to more than `maxmemory`, and the kernel would kill a sidecar in a container.

/// The least change of the buffered bytes that is worth the page faults after a return.
const STEP_BYTES_MIN: usize = 1 << 20;

pub(super) struct Garbage {
    return_memory: fn(),
    step_bytes: usize,
    /// The buffered bytes at the last return.
    returned_at_bytes: usize,
}

impl Garbage {
    pub(super) fn new(buffered_bytes_max: usize, return_memory: fn()) -> Garbage {
        Garbage {
            return_memory,
            step_bytes: (buffered_bytes_max / 16).max(STEP_BYTES_MIN),
            returned_at_bytes: 0,
        }
    }

    /// Returns the free memory if the buffered bytes have changed much. Steady traffic pays nothing.
    #[inline]
    pub(super) fn follow(&mut self, buffered_bytes: usize) {
        if buffered_bytes.abs_diff(self.returned_at_bytes) >= self.step_bytes {
            self.returned_at_bytes = buffered_bytes;
            (self.return_memory)();
        }
    }
}
