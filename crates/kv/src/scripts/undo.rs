//! Undoes the changes of a stopped script.
//!
//! Before a key changes for the first time, its entry is kept: a clone shares the value. Databases that are emptied
//! or swapped are noted as a whole. Everything is put back in the reverse order.

use std::collections::BTreeSet;

use crate::database::Database;
use crate::keyspace::{Entry, Key};

/// A journal with fewer changes is searched without an index. A key among those may be noted once more
/// later. That is harmless, because its oldest entry is put back last.
const SEARCHED_CHANGES_MAX: usize = 8;

/// The values that the undo of a script puts back.
#[derive(Debug, Default)]
pub(crate) struct Journal {
    changes: Vec<Change>,
    /// An index of [`Journal::recent_keys`] beyond [`SEARCHED_CHANGES_MAX`].
    noted: BTreeSet<(u8, Key)>,
}

#[derive(Debug)]
enum Change {
    /// The entry of a key as it was; `None` if there was none.
    Key(u8, Key, Option<Entry>),
    /// A database before it was emptied.
    Flushed(u8, Box<Database>),
    Swapped(u8, u8),
}

impl Journal {
    /// Returns true if nothing has changed.
    pub(crate) fn is_empty(&self) -> bool {
        self.changes.is_empty()
    }

    /// Notes a key that is about to change.
    pub(crate) fn note(&mut self, number: u8, database: &Database, key: &[u8]) {
        let name = Key::new(key);
        let is_new = match self.changes.len() < SEARCHED_CHANGES_MAX {
            true => !self.recent_keys().any(|noted| noted == (number, key)),
            false => self.noted.insert((number, name.clone())),
        };
        if is_new {
            let entry = database.raw(key).cloned();
            self.changes.push(Change::Key(number, name, entry));
        }
    }

    /// The keys that were noted since the last change of a whole database.
    fn recent_keys(&self) -> impl Iterator<Item = (u8, &[u8])> {
        self.changes.iter().rev().map_while(|change| match change {
            Change::Key(number, key, _) => Some((*number, &key[..])),
            _ => None,
        })
    }

    /// Notes a database that was emptied. It lives as long as the journal.
    pub(crate) fn flushed(&mut self, number: u8, database: Database) {
        self.noted.clear();
        self.changes
            .push(Change::Flushed(number, Box::new(database)));
    }

    pub(crate) fn swapped(&mut self, first: u8, second: u8) {
        self.noted.clear();
        self.changes.push(Change::Swapped(first, second));
    }

    /// Puts everything back.
    pub(crate) fn undo(self, databases: &mut [Database]) {
        for change in self.changes.into_iter().rev() {
            match change {
                Change::Key(number, key, entry) => {
                    databases[usize::from(number)].restore(&key, entry);
                }
                Change::Flushed(number, database) => {
                    let current = &mut databases[usize::from(number)];
                    let undone = std::mem::replace(current, *database);
                    current.discard_database(undone);
                }
                Change::Swapped(first, second) => {
                    databases.swap(usize::from(first), usize::from(second));
                }
            }
        }
    }

    /// Has everything freed.
    pub(crate) fn discard(self, databases: &mut [Database]) {
        for change in self.changes {
            match change {
                Change::Key(number, _, Some(entry)) => {
                    databases[usize::from(number)].discard_value(entry.value);
                }
                Change::Flushed(number, database) => {
                    databases[usize::from(number)].discard_database(*database);
                }
                Change::Key(_, _, None) | Change::Swapped(..) => {}
            }
        }
    }
}
