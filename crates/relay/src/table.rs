//! Keeps clients or sessions in an array, so that a request looks its key up only once.

use std::collections::BTreeMap;

/// The place of a value in a [`Table`]. A later value may get the same one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Row(pub(crate) u32);

#[derive(Debug)]
pub(crate) struct Table<K, V> {
    rows: BTreeMap<K, Row>,
    values: Vec<Option<(K, Box<V>)>>,
    free: Vec<Row>,
}

impl<K: Copy + Ord, V> Table<K, V> {
    pub(crate) fn new() -> Self {
        Table {
            rows: BTreeMap::new(),
            values: Vec::new(),
            free: Vec::new(),
        }
    }

    /// Returns the row and the value of a key. A new key gets the value that `make` returns for its row.
    #[inline]
    pub(crate) fn find_or_insert(&mut self, key: K, make: impl FnOnce(Row) -> V) -> (Row, &mut V) {
        let row = self.row(key).unwrap_or_else(|| {
            let row = self.free.pop().unwrap_or_else(|| {
                self.values.push(None);
                Row(self.values.len() as u32 - 1)
            });
            self.values[row.0 as usize] = Some((key, Box::new(make(row))));
            self.rows.insert(key, row);
            row
        });
        (row, self.at(row).expect("the row has a value").1)
    }

    pub(crate) fn remove(&mut self, key: K) -> Option<Box<V>> {
        let row = self.rows.remove(&key)?;
        self.free.push(row);
        Some(self.values[row.0 as usize].take()?.1)
    }

    #[inline]
    pub(crate) fn at(&mut self, row: Row) -> Option<(K, &mut V)> {
        let (key, value) = self.values.get_mut(row.0 as usize)?.as_mut()?;
        Some((*key, value))
    }

    #[inline]
    pub(crate) fn get_mut(&mut self, key: K) -> Option<&mut V> {
        Some(self.at(self.row(key)?)?.1)
    }

    pub(crate) fn get(&self, key: K) -> Option<&V> {
        let (_, value) = self.values[self.row(key)?.0 as usize].as_ref()?;
        Some(value)
    }

    #[inline]
    pub(crate) fn row(&self, key: K) -> Option<Row> {
        self.rows.get(&key).copied()
    }

    /// Returns the rows that have a value.
    pub(crate) fn rows(&self) -> impl Iterator<Item = Row> {
        self.rows.values().copied()
    }

    pub(crate) fn values_mut(&mut self) -> impl Iterator<Item = &mut V> {
        self.values
            .iter_mut()
            .flatten()
            .map(|(_, value)| &mut **value)
    }
}

/// A set of rows, in the order of their insertion.
#[derive(Debug, Default)]
pub(crate) struct RowSet {
    listed: Vec<Row>,
    is_listed: Vec<bool>,
}

impl RowSet {
    #[inline]
    pub(crate) fn insert(&mut self, row: Row) {
        let at = row.0 as usize;
        if at >= self.is_listed.len() {
            self.is_listed.resize(at + 1, false);
        }
        if !std::mem::replace(&mut self.is_listed[at], true) {
            self.listed.push(row);
        }
    }

    /// Empties the set. Returns its rows.
    #[inline]
    pub(crate) fn take(&mut self) -> Vec<Row> {
        (self.listed.iter()).for_each(|row| self.is_listed[row.0 as usize] = false);
        let capacity = self.listed.len();
        std::mem::replace(&mut self.listed, Vec::with_capacity(capacity))
    }

    pub(crate) fn contains(&self, row: Row) -> bool {
        self.is_listed.get(row.0 as usize) == Some(&true)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.listed.is_empty()
    }
}

impl Extend<Row> for RowSet {
    fn extend<T: IntoIterator<Item = Row>>(&mut self, rows: T) {
        rows.into_iter().for_each(|row| self.insert(row));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_removed_key_frees_its_row_and_no_other() {
        let mut table = Table::new();
        let [a, b] = ["a", "b"].map(|key| table.find_or_insert(key, |row| row.0).0);
        assert_eq!(table.find_or_insert("b", |_| 9), (b, &mut 1));
        assert_eq!(table.remove("a").as_deref(), Some(&a.0));
        assert_eq!(table.at(a), None);
        assert_eq!(table.row("b"), Some(b));
        assert_eq!(table.find_or_insert("c", |_| 9), (a, &mut 9));
        assert_eq!(table.get("a"), None);
    }

    #[test]
    fn a_set_lists_each_row_once_until_it_is_taken() {
        let mut set = RowSet::default();
        set.extend([5, 0, 5].map(Row));
        assert_eq!(set.take(), [Row(5), Row(0)]);
        assert!(set.is_empty() && !set.contains(Row(5)));
        set.insert(Row(5));
        assert_eq!(set.take(), [Row(5)]);
    }
}
