//! Recent events, found by comparing successive views of the cluster. They live in memory only.

use std::collections::{BTreeMap, BTreeSet};

use super::journal::Journal;
use super::text::counted;
use super::writes::Refusals;
use super::{NodeInfo, Row};

/// The latest events, and the view that the next one is compared with.
#[derive(Debug, Default)]
pub(super) struct EventLog {
    pub(super) journal: Journal,
    has_started: bool,
    /// The leader and its term.
    leader: Option<(u64, u64)>,
    level: u64,
    members: BTreeMap<u64, Seen>,
    /// The region of the voters, and the last entry that a failover has kept.
    region: Option<(String, Option<u64>)>,
    /// The index of the last flush.
    flush_index: u64,
    /// The state of each followed server. `None` until the node has caught up for the first time.
    sources: Option<BTreeMap<String, &'static str>>,
}

/// The last known state of a member.
#[derive(Debug, Default)]
struct Seen {
    /// `None` until it has answered once.
    is_up: Option<bool>,
    votes: bool,
    run_id: String,
    is_disk_full: bool,
    is_memory_full: bool,
    is_paused: bool,
    /// The addresses of its Redis replicas.
    attached: BTreeSet<String>,
    /// `None` until it has reported once. Earlier refusals have no known time.
    refusals: Option<Refusals>,
    backup_seconds: Option<u64>,
}

impl EventLog {
    /// Records the differences between this view and the previous one.
    pub(super) fn observe(&mut self, wall_ms: u64, own: &NodeInfo, rows: &[Row]) {
        let mut news = Vec::new();
        if !std::mem::replace(&mut self.has_started, true) {
            news.push(format!(
                "node {} started with version {}",
                own.id, own.server.version
            ));
        }
        let knew_members = self.members.values().any(|seen| seen.votes);
        for row in rows {
            let Some(id) = row.id else { continue };
            let votes = own.voters.contains(&id);
            let seen = self.members.entry(id).or_insert_with(|| {
                news.extend(knew_members.then(|| format!("node {id} was added")));
                Seen {
                    votes,
                    ..Seen::default()
                }
            });
            news.extend(
                seen.update(row, votes)
                    .iter()
                    .map(|text| format!("node {id} {text}")),
            );
            if let Ok(node) = &row.node {
                seen.count(&mut self.journal, wall_ms, node);
            }
        }
        self.members.retain(|id, _| {
            let stays = rows.iter().any(|row| row.id == Some(*id));
            news.extend((!stays).then(|| format!("node {id} was removed")));
            stays
        });
        let leader = own.leader.map(|id| (id, own.term));
        if leader != self.leader {
            news.push(match leader {
                Some((id, term)) => format!("node {id} became leader in term {term}"),
                None => format!("node {} knows no leader", own.id),
            });
        }
        if self.level != 0 && own.raft.level > self.level {
            news.push(format!("the cluster rose to level {}", own.raft.level));
        }
        (self.leader, self.level) = (leader, own.raft.level);
        news.extend(self.follow_region(own));
        news.extend(self.follow_sources(own));
        for text in news {
            self.journal.add(wall_ms, text);
        }
        self.note_flushes(own);
    }

    /// Adds the new flushes at their own times. So those that a restart replays are not mistaken for new ones.
    fn note_flushes(&mut self, own: &NodeInfo) {
        let known_index = self.flush_index;
        for flush in own
            .status
            .flushes
            .values()
            .filter(|it| it.index > known_index)
        {
            let what = flush
                .database
                .map_or("all databases".to_owned(), |it| format!("database {it}"));
            let text = |count| format!("a flush of {what} removed {}", counted(count, "key"));
            self.journal.count(flush.time_ms, flush.key_count, text);
            self.flush_index = flush.index;
        }
    }

    /// Describes a switchover or a failover.
    fn follow_region(&mut self, own: &NodeInfo) -> Option<String> {
        let report = own.region().filter(|_| own.state() == Some("ready"))?;
        let (active, kept) = (report.active.as_ref()?, report.kept.map(|it| it.0));
        let (active_before, kept_before) = self.region.replace((active.clone(), kept))?;
        match kept.filter(|_| kept != kept_before) {
            Some(index) => Some(format!(
                "a failover to {active} kept the log up to entry {index}"
            )),
            None => {
                (*active != active_before).then(|| format!("a switchover gave {active} the votes"))
            }
        }
    }

    /// Describes the changes of the followed servers.
    fn follow_sources(&mut self, own: &NodeInfo) -> Vec<String> {
        // A node that is not ready may be replaying old entries.
        if own.state() != Some("ready") {
            return Vec::new();
        }
        let sources = own.status.sources.values().map(|it| {
            let state = match (it.link.as_str(), it.offset) {
                ("stopped", _) => "has stopped",
                ("down", _) => "is down",
                ("up", Some(_)) => "has a complete copy, and brings new writes",
                _ => "",
            };
            (it.address.clone(), state)
        });
        let mut after = BTreeMap::from_iter(sources);
        let before = self.sources.take().unwrap_or_else(|| after.clone());
        let mut news = Vec::new();
        for (address, state) in &mut after {
            let known = before.get(address).copied();
            news.extend(
                known
                    .is_none()
                    .then(|| format!("the cluster began to follow {address}")),
            );
            // The attempts to connect are no events.
            if state.is_empty() {
                *state = known.unwrap_or_default();
            } else if known != Some(*state) {
                news.push(format!("the link to {address} {state}"));
            }
        }
        for address in before.keys().filter(|it| !after.contains_key(*it)) {
            let cause = if after.is_empty() { "cutover: " } else { "" };
            news.push(format!("{cause}the cluster stopped following {address}"));
        }
        self.sources = Some(after);
        news
    }
}

impl Seen {
    /// Adds a node's new refusals and its new backup to the journal.
    fn count(&mut self, journal: &mut Journal, wall_ms: u64, node: &NodeInfo) {
        let after = node.shell.refusals;
        let before = self.refusals.replace(after).unwrap_or(after);
        for ((count, noun, rest), (known, ..)) in after.counts().into_iter().zip(before.counts()) {
            let text = |count| {
                let verb = if count == 1 { "was" } else { "were" };
                format!("{} {verb} {rest}", counted(count, noun))
            };
            // A restart and CONFIG RESETSTAT make the counts fall.
            if count > known {
                journal.count(wall_ms, count - known, text);
            }
        }
        if let Some(seconds) = node
            .shell
            .last_backup_seconds
            .filter(|it| Some(*it) > self.backup_seconds)
        {
            self.backup_seconds = Some(seconds);
            journal.add(
                seconds.saturating_mul(1_000),
                format!("a backup was taken from node {}", node.id),
            );
        }
    }

    /// Takes over the state of a row, and describes the changes.
    fn update(&mut self, row: &Row, votes: bool) -> Vec<String> {
        let mut news = Vec::new();
        let mut toggle = |known: &mut bool, now: bool, on: &str, off: &str| {
            if std::mem::replace(known, now) != now {
                news.push(if now { on } else { off }.to_owned());
            }
        };
        match &mut self.is_up {
            Some(is_up) => toggle(is_up, row.is_up(), "answers again", "stopped answering"),
            None => self.is_up = row.is_up().then_some(true),
        }
        toggle(&mut self.votes, votes, "became a voter", "became a learner");
        if let Ok(node) = &row.node {
            let (full, free) = ("ran out of disk space", "has disk space again");
            toggle(&mut self.is_disk_full, node.shell.is_disk_full, full, free);
            let (full, free) = ("ran short of memory", "has free memory again");
            toggle(
                &mut self.is_memory_full,
                node.shell.is_memory_full,
                full,
                free,
            );
            let (paused, resumed) = ("paused its clients", "resumed its clients");
            toggle(
                &mut self.is_paused,
                node.status.pause.is_some(),
                paused,
                resumed,
            );
            let attached =
                BTreeSet::from_iter(node.status.attached.values().map(|it| it.address.clone()));
            news.extend(
                attached
                    .difference(&self.attached)
                    .map(|it| format!("got the Redis replica {it}")),
            );
            news.extend(
                self.attached
                    .difference(&attached)
                    .map(|it| format!("lost the Redis replica {it}")),
            );
            self.attached = attached;
            if !self.run_id.is_empty() && self.run_id != node.run_id {
                news.push(format!("restarted with version {}", node.server.version));
            }
            self.run_id.clone_from(&node.run_id);
        }
        news
    }
}
