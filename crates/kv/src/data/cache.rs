//! Asks the processor to load memory into its cache, without waiting for it.

use std::sync::Arc;

use branches::prefetch_read_data;

const LINE_BYTES: usize = 64;

/// The beginning of an allocation. The processor notices a longer read by itself.
const HEAD_BYTES: usize = 4 * LINE_BYTES;

/// Prefetches a whole item.
#[inline]
pub(crate) fn prefetch<T: ?Sized>(item: &T) {
    prefetch_bytes(std::ptr::from_ref(item).cast(), size_of_val(item));
}

/// Prefetches the reference counts, which every change reads. They lie before the contents.
#[inline]
pub(crate) fn prefetch_counts<T: ?Sized>(shared: &Arc<T>) {
    let contents = Arc::as_ptr(shared).cast::<usize>();
    prefetch_line(contents.wrapping_sub(2).cast());
}

/// Prefetches the reference counts and the beginning of the contents.
#[inline]
pub(crate) fn prefetch_shared<T: ?Sized>(shared: &Arc<T>) {
    prefetch_counts(shared);
    let count = size_of_val(&**shared).min(HEAD_BYTES);
    prefetch_bytes(Arc::as_ptr(shared).cast(), count);
}

#[inline]
fn prefetch_bytes(start: *const u8, count: usize) {
    let (mut offset, last) = (0, count.saturating_sub(1));
    while offset < last {
        prefetch_line(start.wrapping_add(offset));
        offset += LINE_BYTES;
    }
    prefetch_line(start.wrapping_add(last));
}

/// The address need not be valid.
#[inline]
fn prefetch_line(address: *const u8) {
    const FIRST_LEVEL: i32 = 0;
    prefetch_read_data::<u8, FIRST_LEVEL>(address);
}
