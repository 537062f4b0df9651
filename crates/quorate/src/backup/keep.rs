//! `--keep`: chooses the older backups that a new one makes unnecessary.

use std::{num::NonZeroUsize, str::FromStr, time::Duration};

use super::stored::Name;

/// The backups that stay.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Keep {
    Forever,
    Age(Duration),
    Count(NonZeroUsize),
}

impl Keep {
    /// Returns the names that may go now that `new` is stored.
    ///
    /// These are backups of the same cluster that precede `new` in the log. So a wrong clock or a
    /// concurrent backup never deletes the newest state.
    pub(super) fn expired(self, new: Name, names: impl Iterator<Item = Name>) -> Vec<Name> {
        let mut older: Vec<Name> = names
            .filter(|name| name.owner == new.owner && *name < new)
            .collect();
        older.sort();
        match self {
            Keep::Forever => older.clear(),
            Keep::Age(age) => older.retain(|name| {
                Duration::try_from(new.time.duration_since(name.time)).is_ok_and(|it| it > age)
            }),
            Keep::Count(count) => older.truncate(older.len().saturating_sub(count.get() - 1)),
        }
        older
    }
}

impl FromStr for Keep {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Keep, Self::Err> {
        if let Ok(count) = text.parse() {
            return Ok(Keep::Count(count));
        }
        match text.parse::<server::config::Keep>() {
            Ok(keep) => Ok(keep.duration().map_or(Keep::Forever, Keep::Age)),
            Err(_) => Err("write an age such as 36h or 7d, a number of backups, or forever"),
        }
    }
}
