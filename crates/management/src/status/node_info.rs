//! A node's description of itself, as the records of its INFO.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use gateway::report::{Field, lines, written};
use gateway::{RaftReport, ServerReport, StatusReport};

use super::observer::ShellReport;
use super::text::duration_text;
use crate::config::Address;

/// A node's description of itself. Fields that an older release lacks are `None` or empty.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct NodeInfo {
    /// The node's id.
    pub id: u64,
    /// One of leader, follower, candidate and learner.
    pub role: String,
    /// The leader that it knows.
    pub leader: Option<u64>,
    /// Its term.
    pub term: u64,
    /// A random name of its process.
    pub run_id: String,
    /// The voters that it knows.
    pub voters: BTreeSet<u64>,
    /// All members that it knows, by id.
    pub members: BTreeMap<u64, MemberInfo>,
    /// True while a change of the members is under way.
    pub is_changing: bool,
    /// The script that holds up its clients.
    pub script: Option<LongScript>,
    /// True if it speaks TLS to other nodes.
    pub has_peer_tls: Option<bool>,
    // The public fields above are drawn from these records.
    pub server: ServerReport,
    pub raft: RaftReport,
    pub status: StatusReport,
    pub shell: ShellReport,
}

/// A script or function that is running.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LongScript {
    pub is_function: bool,
    /// The script's digest, or the function's name.
    pub name: String,
    pub seconds: u64,
    /// False once it has written.
    pub is_killable: bool,
}

/// A member as another node sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberInfo {
    /// Its peer address.
    pub peer_addr: String,
    /// Its client address, once it has been heard from.
    pub address: Option<Address>,
    /// The last index in its log. Only the leader knows it.
    pub matched: u64,
    /// The pending change of its role in words; empty if there is none.
    pub intent: String,
}

impl NodeInfo {
    /// Parses the text of INFO. Returns `None` if it is not that of a Quorate node.
    pub fn parse(info: &str) -> Option<NodeInfo> {
        let pairs = lines(info);
        let raft = RaftReport::read("", &pairs).filter(|raft| !raft.role.is_empty())?;
        let server = ServerReport::read("", &pairs).unwrap_or_default();
        let status = StatusReport::read("", &pairs).unwrap_or_default();
        let shell = ShellReport::read("", &pairs).unwrap_or_default();
        Some(NodeInfo::of((server, raft, status), shell))
    }

    pub(super) fn of(
        (server, raft, status): (ServerReport, RaftReport, StatusReport),
        shell: ShellReport,
    ) -> NodeInfo {
        let members = status.members.iter().map(|(id, it)| {
            let member = MemberInfo {
                peer_addr: it.peer_addr.clone(),
                address: it.client_addr.parse().ok(),
                matched: it.matched,
                intent: it.intent.clone(),
            };
            (*id, member)
        });
        // A script of less than a second is ordinary.
        let script = status.script.as_ref().filter(|it| it.duration_ms >= 1_000);
        NodeInfo {
            id: raft.id,
            role: raft.role.clone(),
            leader: Some(raft.leader).filter(|id| *id != 0),
            term: raft.term,
            run_id: server.run_id.clone(),
            voters: raft.voters.clone(),
            members: members.collect(),
            is_changing: status.is_changing,
            script: script.map(|it| LongScript {
                is_function: it.kind == "function",
                name: it.name.clone(),
                seconds: it.duration_ms / 1_000,
                is_killable: it.is_killable,
            }),
            has_peer_tls: shell.has_peer_tls,
            server,
            raft,
            status,
            shell,
        }
    }

    /// Returns the text that the node's pings carry.
    pub(super) fn ping_text(&self) -> String {
        let mut shell = self.shell.clone();
        (shell.shard_table, shell.history) = (None, BTreeMap::new());
        let records = [
            written(&self.server),
            written(&self.raft),
            written(&self.status),
            written(&shell),
        ];
        let pairs = records.iter().flatten();
        String::from_iter(pairs.flat_map(|(name, value)| [name.as_str(), ":", value, "\r\n"]))
    }

    /// Returns true if the node claims to lead.
    pub fn is_leader(&self) -> bool {
        self.role == "leader"
    }

    /// Returns the feature level of its cluster, or 0 if that is unknown.
    pub fn feature_level(&self) -> u64 {
        self.raft.level
    }

    /// Returns the digits that tell clusters of one name apart; empty if unknown.
    pub(super) fn history(&self) -> &str {
        self.raft.history.trim_start_matches('0')
    }

    /// Returns the time of the last backup that the node has served or heard of.
    pub(super) fn backup_seconds(&self) -> Option<u64> {
        self.shell
            .last_backup_seconds
            .max(self.shell.known_backup_seconds)
    }

    /// Returns "ready", or the reason why the node is not.
    pub fn state(&self) -> Option<&str> {
        match self.shell.state.as_deref() {
            Some("ready" | "catching up") if self.script.is_some() => Some("running a script"),
            state => state,
        }
    }

    /// Returns the state for people. A paused node is ready for programs that wait for it.
    pub(super) fn state_text(&self) -> Option<&str> {
        match self.state() {
            Some("ready") if self.status.pause.is_some() => Some("paused"),
            state => state,
        }
    }
}

impl LongScript {
    pub(super) fn kind(&self) -> &'static str {
        match self.is_function {
            true => "function",
            false => "script",
        }
    }
}

impl fmt::Display for LongScript {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (kind, name, time) = (self.kind(), &self.name, duration_text(self.seconds));
        write!(formatter, "{kind} {name} has run for {time}")
    }
}
