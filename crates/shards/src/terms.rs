//! The settings of a node on which the guarantees of the whole cluster depend.
//!
//! Slots move everywhere, so a cluster keeps only the guarantees of its weakest shard.

use borsh::{BorshDeserialize, BorshSerialize};

/// The settings that no shard may have weaker than the others.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Terms {
    pub archive: Option<ArchiveTerms>,
    pub protection: Protection,
    /// A larger element cannot move to this shard.
    pub entry_bytes_max: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct ArchiveTerms {
    /// `u64::MAX` if the archive keeps everything.
    pub keep_ms: u64,
    pub lag_ms: u64,
}

/// The protection of the client ports, in ascending order. Any of those ports reaches all keys.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, BorshSerialize, BorshDeserialize,
)]
pub enum Protection {
    #[default]
    None,
    Tls,
    /// Clients also need a certificate.
    Certificates,
}

impl Terms {
    /// Returns the name of a setting that promises less here than in `other`.
    pub(crate) fn weaker_setting(&self, other: &Terms) -> Option<&'static str> {
        match (self.archive, other.archive) {
            (None, Some(_)) => Some("archive"),
            (Some(own), Some(other)) if own.keep_ms < other.keep_ms => Some("archive-keep"),
            (Some(own), Some(other)) if own.lag_ms > other.lag_ms => Some("archive-lag"),
            _ if self.protection < other.protection.min(Protection::Tls) => Some("tls-cert"),
            _ if self.protection < other.protection => Some("tls-client-auth"),
            _ if self.entry_bytes_max < other.entry_bytes_max => Some("max-entry-size"),
            _ => None,
        }
    }

    /// Returns the stronger value of each setting.
    pub(crate) fn strongest(self, other: Terms) -> Terms {
        let archives = self.archive.into_iter().chain(other.archive);
        Terms {
            archive: archives.reduce(|one, other| ArchiveTerms {
                keep_ms: one.keep_ms.max(other.keep_ms),
                lag_ms: one.lag_ms.min(other.lag_ms),
            }),
            protection: self.protection.max(other.protection),
            entry_bytes_max: self.entry_bytes_max.max(other.entry_bytes_max),
        }
    }
}
