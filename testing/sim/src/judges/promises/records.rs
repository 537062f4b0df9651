//! A read shows the last acknowledged write. After a failover, it shows at least the last one that `WAIT` has confirmed.
//!
//! Each record has one client, which waits for each request. So its writes have an order without a log.

use super::{Losses, broken};
use crate::judges::Violation;

/// The writes of one key that may have taken effect, oldest first.
#[derive(Debug, Default)]
pub struct Record {
    pub writes: Vec<Write>,
    pub is_evictable: bool,
}

#[derive(Clone, Copy, Debug)]
pub struct Write {
    /// `None` for a deletion.
    pub version: Option<u64>,
    pub sent_us: u64,
    pub certainty: Certainty,
    pub is_transaction: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Certainty {
    /// The write may take effect at any later time, or never.
    Unknown,
    /// It got `UNCERTAIN`, so it precedes the next write or never takes effect.
    Uncertain,
    Acknowledged,
    /// `WAIT` has counted a majority of the standbys.
    Confirmed,
}

impl Record {
    /// Checks the version that a read has found. The losses must spare that read.
    ///
    /// # Errors
    /// If a property is broken.
    pub fn check(&self, key: &str, found: Option<u64>, losses: Losses) -> Result<(), Violation> {
        if found.is_some() && self.writes.iter().all(|it| it.version != found) {
            return broken(
                "refused writes",
                format!("{key} has the version {found:?}, whose write was refused"),
            );
        }
        let is_kept = |it: &Write| match it.certainty {
            Certainty::Unknown | Certainty::Uncertain => false,
            Certainty::Acknowledged => losses.spare(it.sent_us),
            Certainty::Confirmed => it.sent_us > losses.shard_us,
        };
        let Some(last) = self.writes.iter().rposition(is_kept) else {
            return Ok(());
        };
        let (earlier, later) = self.writes.split_at(last);
        let mut possible = earlier
            .iter()
            .filter(|it| it.certainty == Certainty::Unknown)
            .chain(later);
        let Write {
            version,
            sent_us,
            certainty,
            is_transaction,
        } = later[0];
        let may_be_evicted = found.is_none() && self.is_evictable && sent_us <= losses.eviction_us;
        if may_be_evicted || possible.any(|it| it.version == found) {
            return Ok(());
        }
        let is_late = |it: &Write| it.certainty == Certainty::Uncertain && it.version == found;
        if found.is_some() && losses.spare(sent_us) && earlier.iter().any(is_late) {
            return broken(
                "no late write",
                format!(
                    "{key} has the version {found:?}, whose write got UNCERTAIN before that of {version:?} was sent"
                ),
            );
        }
        let write = if is_transaction {
            "transaction"
        } else {
            "single write"
        };
        let property = if losses.spare(sent_us) {
            "kept writes"
        } else {
            "wait"
        };
        broken(
            property,
            format!(
                "{key} has the version {found:?}, but the {write} of {version:?} at {sent_us} us was {certainty:?}"
            ),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::Certainty::*;
    use super::*;

    #[test]
    fn only_a_write_without_a_reply_may_follow_a_later_one() {
        let writes = (1..).zip([Unknown, Uncertain, Acknowledged, Uncertain]);
        let writes = writes.map(|(it, certainty)| Write {
            version: Some(it),
            sent_us: it,
            certainty,
            is_transaction: false,
        });
        let record = Record {
            writes: writes.collect(),
            is_evictable: false,
        };
        let verdicts =
            [1, 2, 3, 4].map(|found| record.check("key", Some(found), Losses::default()));
        assert_eq!(
            verdicts.map(|it| it.err().map(|it| it.property)),
            [None, Some("no late write"), None, None]
        );
    }

    #[test]
    fn each_loss_excuses_only_its_own_writes() {
        let writes = (1..).zip([Unknown, Acknowledged, Confirmed, Acknowledged]);
        let writes = writes.map(|(it, certainty)| Write {
            version: Some(it),
            sent_us: it,
            certainty,
            is_transaction: false,
        });
        let record = Record {
            writes: writes.collect(),
            is_evictable: true,
        };
        for (found, [failover_us, shard_us, eviction_us], property) in [
            (Some(4), [0, 0, 0], None),
            (Some(1), [0, 0, 0], None),
            (Some(3), [0, 0, 0], Some("kept writes")),
            (Some(3), [3, 3, 9], Some("kept writes")),
            (Some(3), [9, 0, 0], None),
            (Some(2), [9, 0, 0], Some("wait")),
            (None, [9, 0, 0], Some("wait")),
            (None, [0, 9, 0], None),
            (None, [0, 0, 3], Some("kept writes")),
            (None, [0, 0, 4], None),
            (Some(5), [9, 9, 9], Some("refused writes")),
        ] {
            let losses = Losses {
                failover_us,
                shard_us,
                eviction_us,
            };
            let verdict = record.check("key", found, losses);
            assert_eq!(
                verdict.err().map(|it| it.property),
                property,
                "{found:?} after {losses:?}"
            );
        }
    }
}
