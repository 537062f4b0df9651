//! The spare capacity of vectors in values. Doubling would waste more than `maxmemory` allows for.

/// Makes room for `length` items. Growth by a quarter still takes amortised constant time.
pub(crate) fn reserve<T>(items: &mut Vec<T>, length: usize) {
    if length > items.capacity() {
        items.reserve_exact((length - items.len()).max(items.len() / 4));
    }
}

/// Gives back the spare capacity once it is half of the length.
pub(crate) fn release<T>(items: &mut Vec<T>) {
    if items.capacity() > items.len() + items.len() / 2 {
        items.shrink_to(items.len() + items.len() / 8);
    }
}
