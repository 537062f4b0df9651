//! Names slow and hung disks and links, in the status and in the log.

use std::collections::{BTreeMap, BTreeSet};

use tracing::{info, warn};

use super::problems::{Problem, Severity};
use super::{Network, NodeInfo, PeerLink, Status};

/// A link with this round trip is slow.
const SLOW_ROUND_TRIP_US: u64 = 200_000;

/// A link is named after it has been slow or down for this long. That takes several pings.
const LASTING_US: u64 = 3_000_000;

/// The interval at which the log repeats a trouble.
const REMINDER_US: u64 = 30_000_000;

/// Follows this node's links, and writes its troubles to the log.
#[derive(Debug, Default)]
pub(super) struct HealthWatch {
    /// The time since which a link is slow, or down, by the peer and whether it is connected.
    since_us: BTreeMap<(u64, bool), u64>,
    /// The peers behind slow links, with the round trip in milliseconds.
    pub(super) slow_peers: Vec<(u64, u64)>,
    pub(super) lost_peers: Vec<u64>,
    pub(super) lost_shards: Vec<u64>,
    /// The time and the severity of the last line about each subject.
    logged: BTreeMap<String, (u64, Severity)>,
}

/// A fault that slows a node down. Its two texts make a sentence.
struct Trouble {
    subject: String,
    finding: String,
    severity: Severity,
    /// The advice, and its command.
    remedy: (&'static str, &'static str),
}

const CHECK_DISK: (&str, &str) = (
    "Check the volume and its limits. The node resumes by itself. On its machine",
    "iostat -x 1",
);
const CHECK_LINK: (&str, &str) = (
    "Check the network between the peer ports, and the load of both machines. On either",
    "ss -ti",
);

impl HealthWatch {
    pub(super) fn observe_links(&mut self, now_us: u64, peers: &[PeerLink]) {
        let before = std::mem::take(&mut self.since_us);
        self.slow_peers.clear();
        self.lost_peers.clear();
        for peer in peers
            .iter()
            .filter(|it| !it.is_connected || it.round_trip_us >= SLOW_ROUND_TRIP_US)
        {
            let key = (peer.node, peer.is_connected);
            let since_us = before.get(&key).copied().unwrap_or(now_us);
            self.since_us.insert(key, since_us);
            match peer.is_connected {
                _ if now_us < since_us + LASTING_US => {}
                true => self
                    .slow_peers
                    .push((peer.node, peer.round_trip_us / 1_000)),
                false => self.lost_peers.push(peer.node),
            }
        }
    }

    pub(super) fn observe_shards(
        &mut self,
        now_us: u64,
        state: &shards::State,
        peers: &dyn Network,
    ) {
        let lost = state.roster().shards().filter(|(_, shard)| {
            let members = &shard.contact.members;
            !members.is_empty()
                && members
                    .iter()
                    .all(|it| peers.is_link_down(&it.peer_address, now_us))
        });
        self.lost_shards = lost.map(|(number, _)| number.0.into()).collect();
    }

    /// Logs each trouble of this node when it begins, while it lasts, and when it ends.
    pub(super) fn log(&mut self, now_us: u64, own: &NodeInfo) {
        let mut before = std::mem::take(&mut self.logged);
        let of_peers = slow_links(own)
            .chain(lost_links(own))
            .chain(late_members(own));
        for trouble in disk(own).into_iter().chain(of_peers.map(|(_, it)| it)) {
            let logged_us = before
                .remove(&trouble.subject)
                .filter(|it| it.1 == trouble.severity);
            let logged_us = logged_us
                .map(|it| it.0)
                .filter(|it| now_us < it + REMINDER_US);
            if logged_us.is_none() {
                warn!("{} {}", trouble.subject, trouble.finding);
            }
            self.logged.insert(
                trouble.subject,
                (logged_us.unwrap_or(now_us), trouble.severity),
            );
        }
        for subject in before.keys() {
            info!("{subject} causes no more delay");
        }
    }
}

impl Status {
    /// Returns the voters that answer, but take no part in commits. A full disk has its own verdict.
    pub(super) fn stalled_voters(&self) -> BTreeSet<u64> {
        let is_named = |id: &u64| {
            self.leader_info()
                .is_some_and(|it| it.status.stalled.contains(id))
        };
        let stalled = self.rows.iter().filter(|row| match &row.node {
            Ok(node) => !node.shell.is_disk_full && (node.has_hung_disk() || is_named(&node.id)),
            Err(_) => row.is_up() && row.id.as_ref().is_some_and(is_named),
        });
        stalled
            .filter_map(|row| row.id)
            .filter(|id| self.voters().contains(id))
            .collect()
    }

    /// Names two voters of which one does not hear the other. Both may follow the leader, but
    /// neither can follow the other once that leader stops.
    pub(super) fn missing_link(&self) -> Option<String> {
        let (node, peer) = self.voter_pairs().find(|(node, peer)| {
            // `lost_peers` waits for some seconds. Older releases report no heard peers.
            let heard = &node.shell.heard_peers;
            node.shell.lost_peers.contains(&peer.id)
                || (!heard.is_empty() && heard.iter().all(|it| it.0 != peer.id))
        })?;
        let (_, trouble) = link(node, peer.id, "is down".to_owned());
        Some(format!("{} {}", trouble.subject, trouble.finding))
    }

    /// Returns a number of voters without which no link between the others is down.
    pub fn voters_cut_off(&self) -> usize {
        let lost = self.voter_pairs().filter(|(node, peer)| {
            node.id < peer.id
                && node.shell.lost_peers.contains(&peer.id)
                && peer.shell.lost_peers.contains(&node.id)
        });
        let (lower, higher): (BTreeSet<u64>, BTreeSet<u64>) =
            lost.map(|(node, peer)| (node.id, peer.id)).unzip();
        lower.len().min(higher.len())
    }

    /// Returns each two voters that answer, in both orders.
    fn voter_pairs(&self) -> impl Iterator<Item = (&NodeInfo, &NodeInfo)> {
        let voters = move || {
            self.nodes()
                .filter(move |it| self.voters().contains(&it.id))
        };
        let pairs = voters().flat_map(move |node| voters().map(move |peer| (node, peer)));
        pairs.filter(|(node, peer)| node.id != peer.id)
    }

    /// Returns a problem for each slow or hung disk or link.
    pub(super) fn slow_parts(&self) -> Vec<Problem> {
        let holds = |id: u64, test: &dyn Fn(&NodeInfo) -> bool| {
            self.nodes().any(|it| it.id == id && test(it))
        };
        let can_store =
            |it: &NodeInfo| disk(it).is_none() && !it.shell.is_disk_full && it.takes_entries();
        // Both ends name a link.
        let mut troubles = BTreeMap::new();
        for node in self.nodes() {
            // A peer that is down is a problem of its own, and a slow disk explains late entries.
            let lost = lost_links(node)
                .filter(|(id, _)| holds(*id, &|it| it.shell.lost_peers.contains(&node.id)));
            let late = late_members(node).filter(|(id, _)| holds(*id, &can_store));
            let of_peers = slow_links(node).chain(lost).chain(late).map(|(_, it)| it);
            troubles.extend(
                disk(node)
                    .into_iter()
                    .chain(of_peers)
                    .map(|it| (it.subject.clone(), it)),
            );
        }
        let problem = |it: Trouble| {
            it.severity.problem(
                format!("{} {}", it.subject, it.finding),
                it.remedy.0,
                it.remedy.1,
            )
        };
        troubles.into_values().map(problem).collect()
    }
}

impl NodeInfo {
    pub fn has_hung_disk(&self) -> bool {
        self.status.stalled.contains(&self.id)
    }
}

fn disk(node: &NodeInfo) -> Option<Trouble> {
    // The wait is then that of the spill disk, which has a problem of its own.
    if node.status.memory.iter().any(|it| it.spill.state == "hung") {
        return None;
    }
    let time = time_text(node.status.slow_sync_ms?);
    let (severity, finding) = match node.has_hung_disk() {
        true => (
            Severity::Alarm,
            format!("hangs: a sync has waited for {time}"),
        ),
        false => (Severity::Warning, format!("is slow: a sync takes {time}")),
    };
    Some(Trouble {
        subject: format!("the disk of node {}", node.id),
        finding,
        severity,
        remedy: CHECK_DISK,
    })
}

fn slow_links(node: &NodeInfo) -> impl Iterator<Item = (u64, Trouble)> {
    let peers = node.shell.slow_peers.iter();
    peers.map(|(id, ms)| {
        link(
            node,
            *id,
            format!("is slow: a round trip takes {}", time_text(*ms)),
        )
    })
}

fn lost_links(node: &NodeInfo) -> impl Iterator<Item = (u64, Trouble)> {
    (node.shell.lost_peers.iter()).map(|id| link(node, *id, "is down".to_owned()))
}

fn link(node: &NodeInfo, peer: u64, finding: String) -> (u64, Trouble) {
    let subject = format!(
        "the link between nodes {} and {}",
        node.id.min(peer),
        node.id.max(peer)
    );
    (
        peer,
        Trouble {
            subject,
            finding,
            severity: Severity::Warning,
            remedy: CHECK_LINK,
        },
    )
}

fn late_members(leader: &NodeInfo) -> impl Iterator<Item = (u64, Trouble)> {
    leader.status.late.iter().map(|(id, ms)| {
        let trouble = Trouble {
            subject: format!("node {id}"),
            finding: format!(
                "stores the entries of node {} with a delay of {}",
                leader.id,
                time_text(*ms)
            ),
            severity: Severity::Warning,
            remedy: (
                "Unless it is catching up after a start, their link is too slow. On either machine",
                "ss -ti",
            ),
        };
        (*id, trouble)
    })
}

pub fn time_text(ms: u64) -> String {
    match ms {
        ..2_000 => format!("{ms} ms"),
        _ => super::text::duration_text(ms / 1_000),
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::three;
    use super::*;

    fn problems(first: &str, second: &str) -> Vec<String> {
        three(first, second)
            .problems()
            .iter()
            .map(Problem::headline)
            .collect()
    }

    #[test]
    fn only_voters_that_take_part_in_commits_count() {
        for status in [
            three("members_stalled:2", ""),
            three("", "members_stalled:2"),
        ] {
            assert_eq!(
                (status.failures_tolerated(), status.is_writable()),
                (0, true)
            );
            assert_eq!(
                status.obstacle(0).as_deref(),
                Some("node 2 takes no part in commits")
            );
        }
        let status = three("members_stalled:2,3", "");
        assert!(!status.is_healthy() && !status.is_writable());
        assert_eq!(
            status.sentence(),
            "Not serving: nothing commits without nodes 2, 3; 3 of 3 voters answer"
        );
    }

    #[test]
    fn no_node_may_restart_while_two_voters_lack_their_link() {
        let down = Some("the link between nodes 2 and 3 is down");
        for (second, obstacle) in [
            ("peers_heard:1@5,3@5", None),
            ("", None),
            ("peers_lost:4", None),
            ("peers_heard:1@5", down),
            ("peers_lost:3", down),
        ] {
            assert_eq!(
                three("", second).obstacle(0).as_deref(),
                obstacle,
                "{second}"
            );
        }
        let status = three("peers_lost:2", "peers_lost:1");
        assert!(status.is_writable() && status.sentence().ends_with("none may fail"));
    }

    #[test]
    fn each_slow_part_is_named_once() {
        let late = "members_late:2@9000";
        assert_eq!(
            problems(late, "slow_sync_ms:9000\nmembers_stalled:2"),
            ["ALARM: the disk of node 2 hangs: a sync has waited for 9s"]
        );
        assert_eq!(
            problems("slow_sync_ms:700", ""),
            ["WARNING: the disk of node 1 is slow: a sync takes 700 ms"]
        );
        assert_eq!(
            problems(late, ""),
            ["WARNING: node 2 stores the entries of node 1 with a delay of 9s"]
        );
        assert_eq!(
            problems("peers_slow:2@300", "peers_slow:1@300"),
            ["WARNING: the link between nodes 1 and 2 is slow: a round trip takes 300 ms"]
        );
        assert_eq!(
            problems("peers_lost:2,3", "peers_lost:1"),
            ["WARNING: the link between nodes 1 and 2 is down"]
        );
    }
}
