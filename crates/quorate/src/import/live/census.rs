//! Finds a source's databases, and checks that SCAN has listed as many keys as the source counts.
//!
//! No single answer is trusted. A hosted service may omit its databases from INFO, and a proxy may scan
//! only one of its servers.
//!
//! SCAN lists each key that exists throughout. So a key that the source counts at the end, and SCAN has
//! not listed, was written meanwhile, or has expired and awaits its deletion, or is missing from the copy.

use std::{
    collections::BTreeMap,
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher},
    time::Duration,
};

use kv::DATABASE_COUNT;

use super::{PROBE_COUNT, SCAN_COUNT, Source, is_forbidden, probes};
use crate::{
    client::{ClientError, Info, Scan},
    failure::Failure,
    import::{tally::Tally, target::error_text},
    progress::grouped,
};

/// The most databases that are tried with SELECT. Only INFO can name later ones.
const DATABASES_TRIED_MAX: u32 = 256;

/// The wait after which a request counts as held by CLIENT PAUSE.
const HELD_TIME: Duration = Duration::from_secs(2);

/// The keys that one whole scan has listed, before `--match` selects among them.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Listing {
    count: u64,
    /// The sum of the hashes of their names.
    digest: u64,
}

impl Listing {
    pub(super) fn add(&mut self, keys: &[Vec<u8>]) {
        let hasher = BuildHasherDefault::<DefaultHasher>::new();
        let hashes = keys.iter().map(|key| hasher.hash_one(key));
        self.digest = hashes.fold(self.digest, u64::wrapping_add);
        self.count += keys.len() as u64;
    }
}

impl Source {
    /// Returns the databases to read, with their numbers of keys. An unknown number is 0.
    pub(crate) fn databases(&mut self, tally: &mut Tally) -> Result<BTreeMap<u32, u64>, Failure> {
        if let Some(only) = self.origin.database {
            self.select(only)?;
            return Ok([(only, self.key_count(only)?.unwrap_or(0))].into());
        }
        let mut databases = self.info(&["keyspace"])?.keyspace("keys");
        let is_listed = !databases.is_empty();
        let forbidden = self.each_database(|source, database| {
            let count = source.key_count(database)?.unwrap_or(0);
            if count > 0 || source.list(database, 1)?.count > 0 {
                databases.insert(database, count);
            }
            Ok(())
        })?;
        if let Some(reason) = forbidden
            && !is_listed
        {
            tally.omit(format!(
                "any keys in the hidden databases of {}: {reason}; allow SELECT or INFO, or end the URL with /0",
                self.origin.address
            ));
        }
        Ok(databases)
    }

    /// Selects each database, and calls `visit`. Returns the source's error if it forbids some.
    pub(super) fn each_database(
        &mut self,
        mut visit: impl FnMut(&mut Self, u32) -> Result<(), Failure>,
    ) -> Result<Option<String>, Failure> {
        self.ask_server(&["SELECT", "0"])?;
        visit(self, 0)?;
        // A proxy that accepts any number has only one database.
        if self.ask_server(&["SELECT", &i32::MAX.to_string()])?.is_ok() {
            return self.select(0).map(|()| None);
        }
        let mut forbidden = None;
        for database in 1..DATABASES_TRIED_MAX {
            match self.ask_server(&["SELECT", &database.to_string()])? {
                reply if reply.is_ok() => visit(self, database)?,
                reply if is_forbidden(&reply) && database < DATABASE_COUNT.into() => {
                    forbidden = Some(error_text(&reply));
                }
                _ => break,
            }
        }
        self.ask_server(&["SELECT", "0"])?;
        Ok(forbidden)
    }

    /// Returns the source's own count for a database, which must be the selected one.
    pub(super) fn key_count(&mut self, database: u32) -> Result<Option<u64>, Failure> {
        let size = self.ask(database, &[b"DBSIZE"])?.as_integer();
        Ok(match size {
            Some(size) => u64::try_from(size).ok(),
            None => (self.info_in(database, &["keyspace"])?.keyspace("keys")).remove(&database),
        })
    }

    /// Tells the tally if a scan that has just ended lacks keys. `before` is the count at its start,
    /// and `start` the activity before that.
    pub(super) fn check_count(
        &mut self,
        database: u32,
        (before, start): (Option<u64>, &Info),
        listing: Listing,
        tally: &mut Tally,
    ) -> Result<(), Failure> {
        let place = format!("database {database} of {}", self.origin.address);
        let Some((before, after)) = before.zip(self.key_count(database)?) else {
            eprintln!(
                "quorate: warning: neither DBSIZE nor INFO counts {place}, so nothing confirms that SCAN has listed all keys"
            );
            return Ok(());
        };
        let counted = before.min(after);
        let unlisted = counted.saturating_sub(listing.count);
        // A source that shows no writes may have been flushed. Expiry explains a small loss, and that of
        // keys which SCAN has not listed.
        let has_shrunk = after < listing.count.max(1) && listing.count < before - before / 10;
        if unlisted == 0 && after <= before && !has_shrunk {
            return Ok(());
        }
        let writes = self.activity(database)?.writes_since(start);
        if has_shrunk && writes.is_none() {
            tally.note_writes(format!("{place} lost keys during the import"));
        }
        let writes = writes.unwrap_or(0);
        if writes == 0 && after > before {
            tally.note_writes(format!("{place} gained keys during the import"));
        }
        if unlisted <= writes {
            return Ok(());
        }
        let counts = format!(
            "{place} counts {} keys, and SCAN has listed {}",
            grouped(counted),
            grouped(listing.count)
        );
        let unexplained =
            (unlisted - writes).saturating_sub(self.expired_count_max(database, counted)?);
        if unexplained == 0 {
            eprintln!("note: {counts}; expired keys can explain that");
        } else if self.has_turnover(database, listing, counted, unexplained)? {
            tally.note_writes(format!("{counts}, while keys came and went"));
        } else {
            tally.omit(format!(
                "some keys: {counts}; import a file of the source, or each server behind its proxy"
            ));
        }
        Ok(())
    }

    /// Returns the most keys that may have expired, and are still counted.
    fn expired_count_max(&mut self, database: u32, counted: u64) -> Result<u64, Failure> {
        let info = self.info_in(database, &["server", "replication", "keyspace"])?;
        let expiring = info.keyspace("expires").remove(&database).unwrap_or(0);
        // Other masters of Redis delete the expired keys that SCAN meets. A service may do that later.
        let keeps_them = info.field("role") == Some("slave") || info.is_of_quorate();
        Ok(
            match expiring <= counted / 10 || keeps_them || self.is_paused() {
                true => expiring,
                false => counted / 10,
            },
        )
    }

    /// Returns true during CLIENT PAUSE WRITE. Redis's INFO does not show it, but it holds the read PFCOUNT too.
    fn is_paused(&self) -> bool {
        self.origin.connect(0).is_ok_and(|mut connection| {
            let answered = connection.send(&probes("PFCOUNT")).and_then(|()| {
                (0..PROBE_COUNT)
                    .try_for_each(|_| connection.receive(Some(HELD_TIME), None).map(drop))
            });
            matches!(answered, Err(ClientError::TimedOut { .. }))
        })
    }

    /// Returns true if keys come and go, and so explain a gap for which the source counts no writes.
    fn has_turnover(
        &mut self,
        database: u32,
        first: Listing,
        counted: u64,
        gap: u64,
    ) -> Result<bool, Failure> {
        // A busy cache can count a quarter more keys than are alive. A proxy that scans one of its
        // servers lacks half or more.
        let margin = counted / 3 + counted.isqrt();
        let second = self.list(database, u64::MAX)?;
        if gap <= margin {
            return Ok(second != first);
        }
        // A scan of names alone is quick, so it misses fewer keys.
        Ok(counted.saturating_sub(second.count) <= margin
            && self.list(database, u64::MAX)? != second)
    }

    /// Scans the names in the selected database, until it has `enough` of them.
    fn list(&mut self, database: u32, enough: u64) -> Result<Listing, Failure> {
        let (mut listing, mut scan) = (Listing::default(), Scan::new(None, SCAN_COUNT));
        while let Some(keys) = self.insist(database, |source| source.scan(&mut scan))? {
            listing.add(&keys);
            if listing.count >= enough {
                break;
            }
        }
        Ok(listing)
    }
}
