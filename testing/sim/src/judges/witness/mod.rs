//! The witness checker. It judges a history in O(n log n), using the log positions that servers
//! report for their replies.
//!
//! Simulated replicas report the log entry at which each reply was made ([`gateway::Witness`]), and
//! the judges know the committed log. So no search is needed. The checker replays the log through a
//! small model, independent of the product, and compares the replies at each position. The
//! positions must also agree with what clients saw. They are not trusted: a wrong one shows in the
//! replies, in the commands at that position or in the order of time.
//!
//! Near a limit the model cannot know whether a write runs, and the reply may be lost. It then
//! follows the replicas' common report ([`Applied`]), and checks that against its own bounds.
//!
//! | property | file |
//! |---|---|
//! | every reply is the model's; a WATCH decides as versions say | `replay` |
//! | what is answered before something else is asked stands before it; a client's operations are in order | `order` |
//! | waiting clients: nothing lost, nothing twice, first come first served, no early time-out | `waits`, `excuses` |
//! | a write far below its budget runs, one far above it is stopped, and a stopped one has no effect | `budget`, `replay` |
//! | a full store refuses growth and nothing else; the count and the evictions fit the model | `memory`, `replay` |
//! | a scan misses no member that stays | `scans` |
//! | a follower of a feed gets each change once and in order, with the model's value; it misses only what the bound has removed | `feeds` |
//! | a query of a search index gets the answer of a model without an index | `searches` |
//! | listeners hear every message of the log, in its order | `deliveries` |
//! | acknowledged: in the log, at its place; failed: not in it; unknown: at most once, and before the writes that follow its `UNCERTAIN`; no increment lost or doubled | `presence`, `replay` |

mod budget;
mod deliveries;
mod excuses;
mod feeds;
mod keyspace;
mod ledger;
mod memory;
mod operations;
mod order;
mod presence;
mod replay;
mod scans;
mod searches;
mod waits;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use group::Applied;
use raft::{EntryKind, LogIndex, NodeId};

use crate::clients::Reading;
use crate::history::{History, Position};
use crate::judges::witness::feeds::Feeds;
use crate::judges::witness::ledger::Raw;
use crate::judges::{Shadow, Violation};
use crate::report::{FeedCounts, LimitCounts, SearchCounts};

pub use self::excuses::Excuses;

/// Statistics of the check.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WitnessStats {
    /// Operations of the history.
    pub operations: u64,
    /// Entries of the log.
    pub replayed_entries: u64,
    /// Writes and transactions in them that took effect.
    pub replayed_records: u64,
    /// Replies that were compared with the model's.
    pub compared_replies: u64,
    /// Messages that came to listeners.
    pub deliveries: u64,
    /// The writes that met a limit.
    pub limits: LimitCounts,
    /// The reads of change feeds.
    pub feeds: FeedCounts,
    /// The queries of search indexes.
    pub searches: SearchCounts,
}

/// Checks a history against the log that was committed. Notes in it where operations of unknown outcome took effect.
///
/// # Errors
/// If a property is broken.
pub fn check(
    history: &mut History,
    (readings, searches): (&[Reading], &History),
    shadow: &Shadow,
    applied: &BTreeMap<LogIndex, Vec<Applied>>,
    excuses: &Excuses,
) -> Result<WitnessStats, Violation> {
    let committed = shadow.ledger().entries().iter();
    let log = (1..).zip(committed).map(|(index, committed)| Raw {
        is_batch: committed.held.kind() == Some(EntryKind::Batch),
        time_ms: committed.held.time_ms,
        payload: &committed.held.payload,
        applied: applied.get(&LogIndex(index)).map_or(&[], Vec::as_slice),
    });
    let skipped = |node, index| shadow.has_skipped(node, LogIndex(index));
    let mut checked = check_log(history, searches, log, &skipped, excuses)?;
    let committed = (1..).zip(shadow.ledger().entries());
    let skews = committed.filter_map(|(index, it)| Some((index, it.held.skew()?)));
    checked.feeds.skews = skews.collect();
    let feeds = checked.feeds.check(readings)?;
    for (op, position) in checked.found {
        history.operations[op].position = Some(position);
    }
    Ok(WitnessStats {
        feeds,
        ..checked.stats
    })
}

/// The result of a check in which no property broke.
#[derive(Debug)]
struct Checked {
    stats: WitnessStats,
    /// Operations of unknown outcome that took effect, by number, and where.
    found: Vec<(usize, Position)>,
    feeds: Feeds,
}

fn check_log<'a>(
    history: &History,
    searches: &History,
    log: impl IntoIterator<Item = Raw<'a>>,
    skipped: &dyn Fn(NodeId, u64) -> bool,
    excuses: &Excuses,
) -> Result<Checked, Violation> {
    let entries = ledger::read(log)?;
    let asked = operations::read(history);
    let mut stats = WitnessStats {
        operations: asked.len() as u64,
        ..WitnessStats::default()
    };
    order::real_time(history, &asked)?;
    order::connection(&asked)?;
    let replayed = replay::replay(&asked, &entries, skipped, &mut stats)?;
    let found = presence::unwitnessed(history, &asked, &entries, &replayed.unwitnessed)?;
    stats.limits.refused += replayed.memory.refusals_at_gateways(history, &asked)?;
    replayed.waits.nothing_lost(&asked, &entries, skipped)?;
    replayed.waits.unsent_pops_returned(excuses)?;
    stats.deliveries = deliveries::check(history, &replayed.published)?;
    if !searches.operations.is_empty() {
        stats.searches = searches::check(searches, &entries, &replayed.unwitnessed)?;
    }
    Ok(Checked {
        stats,
        found,
        feeds: replayed.feeds,
    })
}

fn violation(property: &'static str, detail: String) -> Violation {
    Violation { property, detail }
}
