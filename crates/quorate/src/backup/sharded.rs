//! Takes the backup of a sharded cluster: repeats the [`cut`] until it holds, and stores its snapshots.

use std::{
    sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    thread,
    time::{Duration, Instant},
};

use bucket::{Address, Bucket};
use jiff::Timestamp;
use kv::export::{InFlight, KeyReader, LoanRecords};
use shards::{Cutter, Share, State};

use super::{
    LOOK_INTERVAL, Offer, PATIENCE,
    cut::{self, Marked, Setback},
    set::{Part, Set},
    stored::{self, Name},
    upload,
};
use crate::{
    client::ClientError,
    failure::Failure,
    login::Login,
    progress::{Progress, bytes_text},
};

/// See [`Cutter::new`].
const SHORT_ATTEMPTS: u32 = 10;
const ATTEMPTS_PATIENCE_US: u64 = 60_000_000;

/// The state that the threads of one attempt share.
#[derive(Default)]
struct Shared {
    bytes: AtomicU64,
    has_failed: AtomicBool,
}

/// The facts that the blocks of a snapshot give while it is stored.
struct Tally {
    /// The keys of this shard's clients. The count in the head includes the records of loans.
    key_count: u64,
    reader: KeyReader,
    loans: LoanRecords,
    error: Option<kv::LoadError>,
}

/// Stores a backup of all shards in the folder that `folder_of` chooses for its name. `known` is the state
/// of any shard.
pub(super) fn take(
    mut known: State,
    login: &Login,
    folder_of: impl Fn(Name) -> Address,
) -> Result<(Name, Set), Failure> {
    if known.cluster() == 0 {
        return Err(upload::not_stored(
            "this shard is not enrolled; name a node of the cluster, or run `quorate add-shard` first",
        ));
    }
    let (started, mut progress) = (Instant::now(), Progress::new());
    let mut cutter = Cutter::new(SHORT_ATTEMPTS, ATTEMPTS_PATIENCE_US);
    loop {
        let marked = cut::mark(&mut cutter, &mut known, login);
        let reason = match marked.and_then(|marked| store(marked, &folder_of)) {
            Ok(stored) => return Ok(stored),
            Err(Setback::Final(failure)) => return Err(failure),
            Err(Setback::Passing(reason)) => reason,
        };
        let Some(pause_us) = cutter.retry(started.elapsed().as_micros() as u64, 0) else {
            return Err(upload::not_stored(format!(
                "a backup needs all shards at once, but {reason}; see `quorate status`"
            )));
        };
        progress.show(|| format!("trying again, because {reason}"));
        thread::sleep(Duration::from_micros(pause_us));
    }
}

/// Stores all snapshots, and then the manifest. A failure removes the snapshots.
fn store(
    marked: Vec<(Marked, Share)>,
    folder_of: impl Fn(Name) -> Address,
) -> Result<(Name, Set), Setback> {
    let (first, _) = marked.first().expect("a cut has the first shard");
    let name = Name::of_set(first.owner, first.index, Timestamp::now());
    let bucket = stored::open_bucket(&folder_of(name))?;
    let files = Vec::from_iter(marked.iter().map(|it| Part::file_name(it.1.number)));
    let stored = store_all(marked, &bucket).and_then(|parts| {
        let (parts, loans): (Vec<_>, Vec<_>) = parts.into_iter().unzip();
        let in_flight = InFlight::among(&loans).map_err(upload::not_stored)?;
        let set = Set::create(
            &bucket,
            name.owner.0,
            parts,
            in_flight.keys().count() as u64,
        );
        Ok((name, set?))
    });
    if stored.is_err() {
        // Without a manifest, files that remain are no backup.
        let _ = bucket.delete(&files);
    }
    bucket.tidy();
    stored
}

/// Fetches the snapshots side by side, because a node keeps an unread one open only for a minute.
fn store_all(
    marked: Vec<(Marked, Share)>,
    bucket: &Bucket,
) -> Result<Vec<(Part, LoanRecords)>, Setback> {
    let shared = &Shared::default();
    let outcomes: Vec<Option<Result<_, Setback>>> = thread::scope(|scope| {
        let spawn = |leader| {
            scope.spawn(move || {
                let outcome = store_one(leader, bucket, shared);
                // The first failure ends the other threads, and only it says why.
                let is_consequence = outcome.is_err() && shared.has_failed.swap(true, Relaxed);
                (!is_consequence).then_some(outcome)
            })
        };
        let (threads, mut progress) = (
            Vec::from_iter(marked.into_iter().map(spawn)),
            Progress::new(),
        );
        while let left @ 1.. = threads.iter().filter(|it| !it.is_finished()).count() {
            let bytes = shared.bytes.load(Relaxed);
            progress.show(|| format!("{} stored, {left} shards to go", bytes_text(bytes)));
            thread::sleep(LOOK_INTERVAL / 10);
        }
        let joined = threads.into_iter().map(|thread| thread.join());
        joined
            .map(|it| it.expect("a panic ends the process"))
            .collect()
    });
    outcomes.into_iter().flatten().collect()
}

fn store_one(
    (leader, share): (Marked, Share),
    bucket: &Bucket,
    shared: &Shared,
) -> Result<(Part, LoanRecords), Setback> {
    let (mut connection, mark, index) = (leader.connection, leader.mark, leader.index);
    // With both requests at the node, no later snapshot can come between them.
    let write = ["QUORATE", "BACKUP", "WRITE", &mark.to_string()];
    cut::send(&mut connection, &[&write, &["QUORATE", "BACKUP", "BEGIN"]]);
    let written = loop {
        match connection.receive(Some(LOOK_INTERVAL), None) {
            Err(ClientError::TimedOut { .. }) if !shared.has_failed.load(Relaxed) => {}
            reply => break reply,
        }
    };
    cut::judge(share.number, &connection, written)?;
    let begun = connection.receive(Some(PATIENCE), None);
    let offer = Offer::in_reply(&cut::judge(share.number, &connection, begun)?);
    let offer = offer.filter(|offer| offer.index == index).ok_or_else(|| {
        let number = share.number;
        Setback::Passing(format!(
            "shard {number} has replaced the snapshot of its mark"
        ))
    })?;
    let mut counted = 0;
    let watch = &mut |offset: u64, _| {
        shared
            .bytes
            .fetch_add(offset - std::mem::replace(&mut counted, offset), Relaxed);
        !shared.has_failed.load(Relaxed)
    };
    let name_of = |_: &snapshot::Meta| Some(Part::file_name(share.number));
    let mut tally = Tally {
        key_count: 0,
        reader: KeyReader::new(crate::spill::temporary()),
        loans: LoanRecords::default(),
        error: None,
    };
    let look = &mut |block: &[u8]| tally.add(block, share.has_departed_keys);
    let (_, report) = upload::upload(connection, offer, bucket, name_of, look, watch)?;
    let part = Part::new(&share, &report, tally.key_count);
    match tally.error {
        None => Ok((part, tally.loans)),
        Some(error) => Err(upload::not_stored(format!("shard {}: {error}", share.number)).into()),
    }
}

impl Tally {
    fn add(&mut self, block: &[u8], has_departed_keys: bool) {
        // The system database follows those of the clients, and the transit database follows that.
        match KeyReader::peek(block) {
            Some((kv::DATABASE_COUNT, _)) => match self.reader.block(block) {
                Ok(keys) => self.loans.add_block(&keys),
                Err(error) => self.error = Some(error),
            },
            Some((database, count)) if database < kv::DATABASE_COUNT || has_departed_keys => {
                self.key_count += u64::from(count);
            }
            _ => {}
        }
    }
}
