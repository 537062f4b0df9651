//! The backup of a sharded cluster: a folder with one snapshot for each shard, and a manifest.
//!
//! The manifest is written last, so a folder without it is no backup. It is JSON, and names each snapshot by
//! its position and checksum, so a file of another backup cannot take a snapshot's place.

use std::process::ExitCode;

use bucket::{Address, Bucket};
use serde_json::{Value, json};
use shards::{ShardId, Share};
use snapshot::{Meta, Report};

use super::{Offer, age_seconds, path_of, print_outcome, stored, upload};
use crate::{
    failure::Failure,
    outcome::{Format, cluster_id},
    progress::{bytes_text, grouped},
};

/// The name of the manifest.
pub(super) const MANIFEST: &str = "shards.json";
const MANIFEST_BYTES_MAX: u64 = 16 << 20;
/// The newest version. Only a backup with keys in flight has it, because older releases would export none of them.
const VERSION: u64 = 2;

/// A complete backup of all shards.
pub(crate) struct Set {
    folder: Address,
    /// The cluster id of the first shard.
    cluster: String,
    /// Invariant: ascending, and the first shard is among them.
    parts: Vec<Part>,
    /// The keys that no part counts, because they were [in flight](kv::export::InFlight).
    keys_in_flight: u64,
}

/// The snapshot of one shard.
#[derive(Clone)]
pub(crate) struct Part {
    number: ShardId,
    /// The slots of its keys, for people.
    slots: String,
    has_departed_keys: bool,
    keys: u64,
    time_ms: u64,
    offer: Offer,
}

impl Set {
    /// Writes the manifest of snapshots that are stored.
    pub(super) fn create(
        bucket: &Bucket,
        cluster: u64,
        parts: Vec<Part>,
        keys_in_flight: u64,
    ) -> Result<Set, Failure> {
        let set = Set {
            folder: bucket.address().clone(),
            cluster: cluster_id(cluster),
            parts,
            keys_in_flight,
        };
        let manifest = json!({
            "version": if keys_in_flight > 0 { VERSION } else { 1 },
            "cluster": set.cluster,
            "shards": set.parts_json(),
            "keys_in_flight": keys_in_flight,
        });
        let stored = bucket.put(MANIFEST, format!("{manifest:#}\n"));
        stored.map(|()| set).map_err(upload::not_stored)
    }

    /// Reads the manifest in a folder. Returns `None` if there is none.
    pub(super) fn open(folder: &Address) -> Result<Option<Set>, Failure> {
        let bytes = match stored::open_bucket(folder)?.get(MANIFEST, MANIFEST_BYTES_MAX) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == bucket::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(Failure::running(error)),
        };
        let text = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&bytes);
        let manifest: Value = serde_json::from_slice(text).unwrap_or_default();
        let problem = match (manifest["version"].as_u64(), Set::parse(folder, &manifest)) {
            (Some(1..=VERSION), Some(set)) => return Ok(Some(set)),
            (Some(version), _) if version > VERSION => "needs a newer quorate",
            _ => "is damaged; `quorate restore` also takes each shard's file by its name",
        };
        Err(super::about(&path_of(&folder.join(MANIFEST)), problem))
    }

    pub(crate) fn folder(&self) -> &Address {
        &self.folder
    }

    pub(crate) fn parts(&self) -> &[Part] {
        &self.parts
    }

    /// Returns the part of a shard, or says which shards there are.
    pub(crate) fn part(&self, number: Option<ShardId>) -> Result<&Part, Failure> {
        let found = self.parts.iter().find(|it| Some(it.number) == number);
        found.ok_or_else(|| {
            let numbers = Vec::from_iter(self.parts.iter().map(|it| it.number.to_string()));
            Failure::usage(format!(
                "{} is a backup of the shards {}; choose one of them with --shard",
                self.folder,
                numbers.join(", ")
            ))
        })
    }

    /// Returns the size of all snapshots.
    pub(super) fn bytes(&self) -> u64 {
        let sizes = self.parts.iter().map(|it| it.offer.bytes);
        sizes.fold(0, u64::saturating_add)
    }

    pub(crate) fn address_of(&self, part: &Part) -> Address {
        self.folder.join(&Part::file_name(part.number))
    }

    /// Removes the files, and the folder if it is an empty directory then.
    pub(crate) fn discard(&self) {
        let files = self.parts.iter().map(|it| Part::file_name(it.number));
        let files = Vec::from_iter(files.chain([MANIFEST.to_owned()]));
        if let Ok(bucket) = stored::open_bucket(&self.folder) {
            let _ = bucket.delete(&files);
            bucket.tidy();
        }
    }

    /// Checks every byte of every snapshot.
    pub(super) fn verify(&self) -> Result<(), Failure> {
        for part in &self.parts {
            let address = self.address_of(part);
            let file = path_of(&address);
            let stored = stored::open_object(address)?;
            let stored = stored.ok_or_else(|| super::about(&file, "is missing in its backup"))?;
            if Offer::of(&stored.verify()?) != part.offer {
                return Err(super::about(&file, Part::FOREIGN));
            }
        }
        Ok(())
    }

    /// Summarises a valid backup in one line, and adds a line for each backup that `--keep` deleted.
    pub(super) fn describe(
        &self,
        deleted: Option<&[Address]>,
        format: Format,
    ) -> Result<ExitCode, Failure> {
        let counts = self.parts.iter().map(|it| it.keys);
        let (keys, bytes) = (
            counts.fold(self.keys_in_flight, u64::saturating_add),
            self.bytes(),
        );
        let first = &self.parts[0];
        let text = format!(
            "{}: good: {} keys in {} shards of cluster {}, as of {} s ago, {}",
            self.folder,
            grouped(keys),
            self.parts.len(),
            self.cluster,
            age_seconds(first.time_ms),
            bytes_text(bytes),
        );
        let json = json!({
            "file": self.folder.to_string(),
            "cluster": self.cluster,
            "keys": keys,
            "keys_in_flight": self.keys_in_flight,
            "index": first.offer.index,
            "term": first.offer.term,
            "time_ms": first.time_ms,
            "bytes": bytes,
            "shards": self.parts_json(),
        });
        print_outcome(text, json, deleted, format)
    }

    fn parts_json(&self) -> Value {
        self.parts.iter().map(Part::to_json).collect()
    }

    fn parse(folder: &Address, manifest: &Value) -> Option<Set> {
        let parts = manifest["shards"].as_array()?.iter().map(Part::parse);
        let parts: Vec<Part> = parts.collect::<Option<_>>()?;
        let is_ordered = parts.is_sorted_by(|part, next| part.number < next.number);
        (is_ordered && parts.first()?.number == ShardId::FIRST).then_some(Set {
            folder: folder.clone(),
            cluster: manifest["cluster"].as_str()?.to_owned(),
            parts,
            keys_in_flight: manifest["keys_in_flight"].as_u64().unwrap_or(0),
        })
    }
}

impl Part {
    /// The problem of a snapshot that the manifest does not describe.
    pub(crate) const FOREIGN: &str = "belongs to another backup than the manifest beside it";

    pub(super) fn new(share: &Share, report: &Report, keys: u64) -> Part {
        Part {
            number: share.number,
            slots: share.slots.to_string(),
            has_departed_keys: share.has_departed_keys,
            keys,
            time_ms: report.meta.time_ms,
            offer: Offer::of(report),
        }
    }

    pub(super) fn file_name(number: ShardId) -> String {
        format!("shard-{number}.backup")
    }

    /// See [`Share::has_departed_keys`].
    pub(crate) fn has_departed_keys(&self) -> bool {
        self.has_departed_keys
    }

    /// Returns true if a snapshot with this head is the part.
    pub(crate) fn describes(&self, meta: &Meta) -> bool {
        (meta.index, meta.term, meta.time_ms) == (self.offer.index, self.offer.term, self.time_ms)
    }

    fn to_json(&self) -> Value {
        json!({
            "shard": self.number.0,
            "file": Part::file_name(self.number),
            "slots": self.slots,
            "has_departed_keys": self.has_departed_keys,
            "keys": self.keys,
            "time_ms": self.time_ms,
            "index": self.offer.index,
            "term": self.offer.term,
            "bytes": self.offer.bytes,
            "checksum": self.offer.checksum,
        })
    }

    fn parse(json: &Value) -> Option<Part> {
        let number = |name: &str| json[name].as_u64();
        Some(Part {
            number: ShardId(number("shard")?.try_into().ok()?),
            slots: json["slots"].as_str()?.to_owned(),
            has_departed_keys: json["has_departed_keys"].as_bool()?,
            keys: number("keys")?,
            time_ms: number("time_ms")?,
            offer: Offer {
                index: number("index")?,
                term: number("term")?,
                bytes: number("bytes")?,
                checksum: number("checksum")?.try_into().ok()?,
            },
        })
    }
}
