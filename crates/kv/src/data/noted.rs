//! The names of the changed keys that a search index may cover. The record belongs to one node.

use std::cell::RefCell;

use super::keyspace::Key;

/// It notes nothing until [`NotedKeys::watch`], and again after [`NotedKeys::note_all`].
#[derive(Debug, Default)]
pub(crate) struct NotedKeys(RefCell<Option<Box<Watched>>>);

#[derive(Debug, Default)]
struct Watched {
    /// Invariant: sorted, and none begins with another.
    prefixes: Vec<Vec<u8>>,
    /// A key may repeat.
    keys: Vec<Key>,
    /// The number of keys above which repetitions are removed.
    sorted_above: usize,
}

/// Fewer keys are never sorted.
const UNSORTED_KEYS_MAX: usize = 4_096;

impl NotedKeys {
    /// Notes a changed key. `is_document` tells if it is or was a hash or JSON.
    #[inline]
    pub(crate) fn note(&mut self, key: &[u8], is_document: impl FnOnce() -> bool) {
        if let Some(watched) = self.0.get_mut()
            && is_document()
        {
            watched.note(key);
        }
    }

    /// Notes that any key may have changed.
    pub(crate) fn note_all(&self) {
        self.0.take();
    }

    /// Notes the keys with these prefixes from now on. It keeps the noted keys, unless there is no prefix.
    pub(crate) fn watch(&self, mut prefixes: Vec<Vec<u8>>) {
        prefixes.sort_unstable();
        prefixes.dedup_by(|later, earlier| later.starts_with(earlier));
        match prefixes.is_empty() {
            true => self.note_all(),
            false => self.0.borrow_mut().get_or_insert_default().prefixes = prefixes,
        }
    }

    /// Returns true if a document of this name would be noted.
    pub(crate) fn covers(&self, key: &[u8]) -> bool {
        self.0.borrow().as_ref().is_some_and(|it| it.covers(key))
    }

    pub(crate) fn is_watching(&self) -> bool {
        self.0.borrow().is_some()
    }

    pub(crate) fn len(&self) -> usize {
        self.0.borrow().as_ref().map_or(0, |it| it.keys.len())
    }

    /// Takes one of the noted keys.
    pub(crate) fn pop(&self) -> Option<Key> {
        let mut watched = self.0.borrow_mut();
        let keys = &mut watched.as_mut()?.keys;
        if keys.len() == 1 {
            keys.shrink_to(UNSORTED_KEYS_MAX);
        }
        keys.pop()
    }
}

impl Watched {
    fn covers(&self, key: &[u8]) -> bool {
        let before = self.prefixes.partition_point(|it| it[..] <= *key);
        (self.prefixes[..before].last()).is_some_and(|it| key.starts_with(it))
    }

    #[inline(never)]
    fn note(&mut self, key: &[u8]) {
        let is_last = self.keys.last().is_some_and(|it| it[..] == *key);
        if is_last || !self.covers(key) {
            return;
        }
        self.keys.push(Key::new(key));
        // A long script may change a few keys very often.
        if self.keys.len() > self.sorted_above.max(UNSORTED_KEYS_MAX) {
            self.keys.sort_unstable();
            self.keys.dedup();
            self.sorted_above = 4 * self.keys.len();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_documents_under_a_prefix_are_noted_and_repetitions_stay_few() {
        let mut noted = NotedKeys::default();
        noted.note(b"a:1", || true);
        noted.watch(["b", "a:x", "a:"].map(Vec::from).to_vec());
        for key in ["", "a", "a:y", "a;", "b", "c"] {
            noted.note(key.as_bytes(), || true);
        }
        noted.note(b"b:string", || false);
        let keys = Vec::from_iter(std::iter::from_fn(|| noted.pop()));
        assert_eq!(keys, [Key::new(b"b"), Key::new(b"a:y")]);
        for number in 0..100_000 {
            noted.note(&[b'b', number as u8], || true);
        }
        assert!((256..=UNSORTED_KEYS_MAX).contains(&noted.len()));
        noted.note_all();
        assert!(!noted.is_watching() && noted.pop().is_none());
    }
}
