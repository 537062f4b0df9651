//! A cluster has one history. Its members all descend from one founding, and a node that runs on the wrong data
//! directory answers no client while a member of the cluster can be reached.
//!
//! Such a node has an empty directory, or an old copy from the time when it was alone. It could found a second
//! cluster, or go on as the only voter of the first one, and acknowledge writes that no other node has. It finds
//! out by asking the members, and by hearing from those that look for it. Both take a moment, so a member must have
//! been in reach for [`PATIENCE_US`] before an answer counts as a violation.
//!
//! A member never accepts a known peer on another data directory, because that peer has forgotten its votes and entries.

use crate::judges::{Fact, Judge, Shadow, Violation, violation};

/// Time within which a node on the wrong data directory must have heard of the cluster. Members dial a lost member
/// once a second or more often, and a packet takes a while.
pub const PATIENCE_US: u64 = 1_500_000;

#[derive(Debug, Default)]
pub struct OneHistory {
    /// The number that was drawn when the cluster was founded.
    founded: Option<u64>,
}

impl Judge for OneHistory {
    fn property(&self) -> &'static str {
        "one_history"
    }

    fn see(&mut self, fact: &Fact<'_>, _: &Shadow) -> Result<(), Violation> {
        match *fact {
            Fact::History { node, history } => match *self.founded.get_or_insert(history) {
                founded if founded == history => Ok(()),
                founded => violation(self, || {
                    format!("{node} belongs to history {history:016x}, others to {founded:016x}")
                }),
            },
            Fact::ServedFromWrongDirectory {
                node,
                member,
                reachable_us,
            } if reachable_us >= PATIENCE_US => violation(self, || {
                format!(
                    "{node} answers a client from a data directory that is not the cluster's, and could have \
                     asked {member} for {reachable_us} us"
                )
            }),
            Fact::Readmitted {
                node,
                peer,
                known_directory,
                directory,
            } if known_directory != 0 && directory != known_directory => violation(self, || {
                format!("{node} accepts {peer}, which has lost its data directory")
            }),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use raft::NodeId;

    use super::*;
    use crate::judges::made_up::MadeUp;

    fn served(reachable_us: u64) -> MadeUp<OneHistory> {
        let mut made_up = MadeUp::new(3, OneHistory::default());
        made_up.show(&Fact::ServedFromWrongDirectory {
            node: NodeId(1),
            member: NodeId(3),
            reachable_us,
        });
        made_up
    }

    fn members_of(histories: &[u64]) -> MadeUp<OneHistory> {
        let mut made_up = MadeUp::new(3, OneHistory::default());
        for (node, &history) in (1..).map(NodeId).zip(histories) {
            made_up.show(&Fact::History { node, history });
        }
        made_up
    }

    #[test]
    fn a_known_peer_is_accepted_only_on_its_own_directory() {
        let readmitted = |directory| {
            let mut made_up = MadeUp::new(3, OneHistory::default());
            made_up.show(&Fact::Readmitted {
                node: NodeId(1),
                peer: NodeId(2),
                known_directory: 7,
                directory,
            });
            made_up
        };
        readmitted(7).assert_passes();
        readmitted(8).fired("n1 accepts n2, which has lost");
    }

    #[test]
    fn a_node_on_the_wrong_directory_may_serve_until_it_can_hear_of_the_cluster() {
        served(PATIENCE_US - 1).assert_passes();
        served(PATIENCE_US).fired("n1 answers a client");
    }

    #[test]
    fn members_of_two_foundings_are_noticed() {
        members_of(&[7, 7, 7]).assert_passes();
        members_of(&[7, 7, 8]).fired("n3 belongs to history 0000000000000008");
    }
}
