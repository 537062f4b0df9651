//! Watches the cluster's links until they have reached a position of the source.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use resp::Value;

use super::sides::{Master, Quorate, Sides};
use crate::{
    client::text,
    failure::Failure,
    progress::{Progress, bytes_text, grouped},
};

/// The cluster keeps up once it reaches a position of the source within this time.
const LAG_MAX: Duration = Duration::from_millis(500);

/// The time for which a link that has copied nothing may be down. It is more likely wrong than unlucky.
const FIRST_PATIENCE: Duration = Duration::from_secs(3);

/// The number of breaks at which a link counts as one that will never catch up.
const BREAKS_MAX: u32 = 5;

const SLOW_POLL: Duration = Duration::from_millis(100);
const FAST_POLL: Duration = Duration::from_millis(2);

/// An item of QUORATE SOURCES.
pub(super) struct Link {
    pub(super) address: String,
    /// The replication id, once the copy is complete.
    pub(super) id: String,
    phase: String,
    state: String,
    error: String,
    offset: u64,
    copied_keys: u64,
    copied_bytes: u64,
}

/// The end of a master's stream at one moment.
pub(super) struct Position {
    address: String,
    id: String,
    offset: u64,
}

/// The times when a link was down.
#[derive(Default)]
struct Breaks {
    count: u32,
    /// The start of the current one.
    since: Option<Instant>,
}

pub(super) fn list(quorate: &mut Quorate) -> Result<Vec<Link>, Failure> {
    let reply = quorate.call(&["QUORATE", "SOURCES"])?;
    let links = reply.as_slice().unwrap_or_default().iter().map(|source| {
        let pairs = source
            .as_slice()
            .unwrap_or_default()
            .as_chunks::<2>()
            .0
            .iter();
        let fields: BTreeMap<String, &Value> = pairs.map(|it| (text(&it[0]), &it[1])).collect();
        let word = |name: &str| fields.get(name).map(|it| text(it)).unwrap_or_default();
        let number = |name: &str| {
            let number = fields.get(name).and_then(|it| it.as_integer());
            number.map_or(0, |it| it.max(0) as u64)
        };
        Link {
            address: word("address"),
            id: word("replication-id"),
            phase: word("phase"),
            state: word("link"),
            error: word("error"),
            offset: number("offset"),
            copied_keys: number("copied-keys"),
            copied_bytes: number("copied-bytes"),
        }
    });
    Ok(links.collect())
}

/// Shows the progress until the copies are complete and the cluster keeps up with the writes.
pub(super) fn catch_up(sides: &mut Sides) -> Result<(), Failure> {
    let mut progress = Progress::new();
    let mut breaks = Breaks::default();
    loop {
        let links = list_unstopped(&mut sides.quorate)?;
        breaks.note(&mut sides.quorate, &links)?;
        let positions = positions(&mut sides.masters)?;
        let is_streaming = links
            .iter()
            .all(|it| it.phase == "streaming" && it.state == "up");
        if is_streaming && reach(&mut sides.quorate, &positions, LAG_MAX)? {
            return Ok(());
        }
        let mut key_count = 0;
        for master in &mut sides.masters {
            key_count += master.key_counts()?.values().sum::<u64>();
        }
        progress.show(|| progress_line(&links, &positions, key_count));
        std::thread::sleep(SLOW_POLL);
    }
}

impl Breaks {
    /// Fails if a link has been down for too long, or too often.
    fn note(&mut self, quorate: &mut Quorate, links: &[Link]) -> Result<(), Failure> {
        let Some(Link { address, error, .. }) = links.iter().find(|it| it.state == "down") else {
            self.since = None;
            return Ok(());
        };
        self.count += u32::from(self.since.is_none());
        let (time, patience) = (
            self.since.get_or_insert_with(Instant::now).elapsed(),
            quorate.patience(),
        );
        let has_copied = links.iter().any(|link| link.phase != "waiting");
        if !has_copied && time >= FIRST_PATIENCE.min(patience) {
            quorate.call(&["REPLICAOF", "NO", "ONE"])?;
            let note = match error.contains("tls-ca") {
                true => {
                    " (in the settings of every node, because the leader cannot read this command's files)"
                }
                false => "",
            };
            return Err(Failure::usage(format!(
                "the cluster's leader cannot follow {address}: {error}{note}; nothing was imported"
            )));
        }
        let advice = match self.count {
            BREAKS_MAX.. => {
                "it breaks again and again: read that server's log, and check its client-output-buffer-limit"
            }
            _ if time >= patience => {
                "if another server has taken its place, repeat the import from there"
            }
            _ => return Ok(()),
        };
        Err(Failure::running(format!(
            "the link to {address} is down: {error}; the cluster keeps trying; {advice}"
        )))
    }
}

pub(super) fn positions(masters: &mut [Master]) -> Result<Vec<Position>, Failure> {
    let position = |master: &mut Master| {
        let (info, address) = (master.info("replication")?, master.address().to_string());
        let offset = info.number("master_repl_offset");
        match info.field("master_replid").map(String::from).zip(offset) {
            Some((id, offset)) => Ok(Position {
                address,
                id,
                offset,
            }),
            None => Err(Failure::running(format!(
                "{address} reports no replication offset"
            ))),
        }
    };
    masters.iter_mut().map(position).collect()
}

/// Waits until the cluster has applied each stream up to its position. Returns false after `time`.
pub(super) fn reach(
    quorate: &mut Quorate,
    positions: &[Position],
    time: Duration,
) -> Result<bool, Failure> {
    let started = Instant::now();
    loop {
        let links = list_unstopped(quorate)?;
        if positions
            .iter()
            .all(|position| lag(&links, position) == Some(0))
        {
            return Ok(true);
        }
        if started.elapsed() >= time {
            return Ok(false);
        }
        std::thread::sleep(FAST_POLL);
    }
}

/// Returns the bytes that the cluster lacks up to a position, if it follows that stream.
fn lag(links: &[Link], position: &Position) -> Option<u64> {
    let link = links
        .iter()
        .find(|it| it.address == position.address && it.id == position.id)?;
    Some(position.offset.saturating_sub(link.offset))
}

fn list_unstopped(quorate: &mut Quorate) -> Result<Vec<Link>, Failure> {
    let links = list(quorate)?;
    if links.is_empty() {
        return Err(Failure::running(
            "somebody has ended the following, so the cluster may lack writes",
        ));
    }
    match links.iter().find(|link| link.state == "stopped") {
        Some(Link { address, error, .. }) => Err(Failure::running(format!(
            "following {address} has stopped: {error}; the cluster lacks all later writes and stays \
             read-only; remove the cause and repeat the import"
        ))),
        None => Ok(links),
    }
}

fn progress_line(links: &[Link], positions: &[Position], key_count: u64) -> String {
    let sum = |of: fn(&Link) -> u64| links.iter().map(of).sum::<u64>();
    let done_count = links.iter().filter(|it| it.phase == "streaming").count();
    let (keys, bytes) = (
        grouped(sum(|it| it.copied_keys)),
        bytes_text(sum(|it| it.copied_bytes)),
    );
    if let Some(down) = links.iter().find(|link| link.state == "down") {
        format!("waiting for {}: {}", down.address, down.error)
    } else if let Some(link) = links.iter().find(|link| link.state == "connecting") {
        format!("waiting for {} to send its data", link.address)
    } else if done_count == 0 {
        format!(
            "copying: {keys} of about {} keys, {bytes}",
            grouped(key_count)
        )
    } else if done_count < links.len() {
        format!(
            "copying: {done_count} of {} masters done, {keys} keys of the others",
            links.len()
        )
    } else {
        let lags = positions.iter().filter_map(|position| lag(links, position));
        format!("catching up: {} behind", bytes_text(lags.sum()))
    }
}
