//! Recent events, found by comparing successive views of the cluster. They live in memory only.

use std::collections::{BTreeMap, VecDeque};

use replica::values;

use super::{NodeInfo, Row};

const EVENTS_MAX: usize = 16;

/// A change that a node has noticed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Event {
    pub(super) wall_ms: u64,
    pub(super) text: String,
}

values! {
    Event: |it| format!("{} {}", it.wall_ms, it.text), |line| {
        let (wall_ms, text) = line.split_once(' ')?;
        Some(Event { wall_ms: wall_ms.parse().ok()?, text: text.to_owned() })
    };
}

/// The latest events, and the view that the next one is compared with.
#[derive(Debug, Default)]
pub(super) struct EventLog {
    /// Newest first.
    pub(super) events: VecDeque<Event>,
    /// The leader and its term.
    leader: Option<(u64, u64)>,
    level: u64,
    members: BTreeMap<u64, Seen>,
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
}

impl EventLog {
    /// Records the differences between this view and the previous one.
    pub(super) fn observe(&mut self, wall_ms: u64, own: &NodeInfo, rows: &[Row]) {
        let mut news = Vec::new();
        if self.events.is_empty() {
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
        for text in news {
            self.events.push_front(Event { wall_ms, text });
        }
        self.events.truncate(EVENTS_MAX);
    }
}

impl Seen {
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
            if !self.run_id.is_empty() && self.run_id != node.run_id {
                news.push(format!("restarted with version {}", node.server.version));
            }
            self.run_id.clone_from(&node.run_id);
        }
        news
    }
}
