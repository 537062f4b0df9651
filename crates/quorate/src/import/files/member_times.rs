//! The times that KeyDB's EXPIREMEMBER gives to the fields and members of a key.
//!
//! KeyDB writes them behind the key's value, but a value is sent while it is read. So the first pass
//! over the file collects the times, and the later passes put them into the fields.

use std::collections::HashMap;

use rdb::{Element, Kind, reader::Key};

use crate::import::tally::{Tally, shown};
use crate::progress::grouped;

/// The times of one hash's fields, in milliseconds since 1970.
type Times = HashMap<Vec<u8>, u64>;

#[derive(Default)]
pub(super) struct MemberTimes {
    /// By database, and then by key.
    of_hashes: HashMap<u32, HashMap<Vec<u8>, Times>>,
    /// The number of times in sets and sorted sets, whose members cannot expire, and the first such key.
    lost: Option<(u64, String)>,
}

/// The times of one key. The default has none.
#[derive(Clone, Copy, Default)]
pub(in crate::import) struct FieldTimes<'a>(Option<&'a Times>);

impl MemberTimes {
    /// Notes a time. Only that of a selected key can be missed.
    pub(super) fn note(&mut self, key: &Key, (member, time_ms): (&[u8], u64), is_selected: bool) {
        if key.kind == Kind::Hash {
            let keys = self.of_hashes.entry(key.database).or_default();
            let times = keys.entry(key.name.clone()).or_default();
            times.insert(member.to_vec(), time_ms);
        } else if is_selected {
            self.lost.get_or_insert_with(|| (0, shown(&key.name))).0 += 1;
        }
    }

    pub(super) fn of(&self, key: &Key) -> FieldTimes<'_> {
        let keys = self.of_hashes.get(&key.database);
        FieldTimes(keys.and_then(|it| it.get(&key.name)))
    }

    /// Names the times that the cluster cannot keep.
    pub(super) fn report(&self, tally: &mut Tally) {
        if let Some((count, key)) = &self.lost {
            tally.omit(format!(
                "the expiry times of {} of the members of sets and sorted sets, which now stay for \
                 ever; the first key is \"{key}\"",
                grouped(*count)
            ));
        }
    }
}

impl FieldTimes<'_> {
    /// Gives a field its time.
    pub(super) fn apply(self, mut element: Element<'_>) -> Element<'_> {
        if let (
            Some(times),
            Element::Field {
                name,
                expires_at_ms,
                ..
            },
        ) = (self.0, &mut element)
        {
            *expires_at_ms = times.get(*name).copied().or(*expires_at_ms);
        }
        element
    }
}
