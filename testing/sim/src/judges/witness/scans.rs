//! HSCAN, SSCAN and ZSCAN miss no member that stays, whichever nodes serve the pages.

use std::collections::{BTreeMap, BTreeSet};

use crate::history::Reply;
use crate::judges::model::typed::flatten;
use crate::judges::witness::keyspace::{Call, Keyspace};

/// A database, a key and a cursor.
type Cursor = (u8, Vec<u8>, Vec<u8>);

/// The scans that are under way.
#[derive(Debug, Default)]
pub(super) struct Scans {
    /// The members that must still come after each cursor.
    owed: BTreeMap<Cursor, BTreeSet<Vec<u8>>>,
}

impl Scans {
    /// Follows a scan by one page. Returns a member that it has missed, if this is its last page.
    pub(super) fn missed(
        &mut self,
        call: &Call<'_>,
        reply: &Reply,
        keyspace: &Keyspace,
    ) -> Option<Vec<u8>> {
        let (width, key, cursor) = match (call.name, &call.args[..]) {
            ("SSCAN", [key, cursor, ..]) => (1, *key, *cursor),
            ("HSCAN" | "ZSCAN", [key, cursor, ..]) => (2, *key, *cursor),
            _ => return None,
        };
        let named = |cursor: &[u8]| (call.db, key.to_vec(), cursor.to_vec());
        let mut owed = keyspace.members(call.db, key);
        if cursor != b"0" {
            let before = self.owed.get(&named(cursor))?;
            owed.retain(|member| before.contains(member));
        }
        let reply = flatten(reply);
        let mut page = reply.texts();
        let next = page.next()?;
        for member in page.step_by(width) {
            owed.remove(member);
        }
        if next == b"0" {
            return owed.pop_first();
        }
        self.owed.insert(named(next), owed);
        None
    }
}
