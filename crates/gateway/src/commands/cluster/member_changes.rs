//! Answers the commands that change the members or the leader, when the group has carried them out.

use group::{Answer, Begun, Goal, Group};
use raft::EntryId;
use resp::Encoder;

use crate::connection::blocked::{Awaited, Blocked, Deferred};
use crate::node::Node;

/// The entry of a change is not in the log, and never will be.
const LOST: &str =
    "ERR another leader took over before the change was committed, nothing was changed: ask again";

impl Node<'_> {
    /// Continues a command whose change the group has begun or refused.
    pub fn await_change(&mut self, deferred: Deferred, begun: Result<Begun, String>) {
        let (gateway, group) = (&mut *self.gateway, self.group);
        match begun {
            Ok(Begun::Proposed(goal, answer)) => {
                // The other node probably drains as long as this one would.
                let drain_us = match goal {
                    Goal::Removed { .. } if gateway.drain.times.notice_us > 0 => {
                        gateway.drain.total_us()
                    }
                    _ => 0,
                };
                let timeout_us = gateway.timeout_us() + drain_us;
                gateway.wait_for(deferred, Awaited::Change(goal, answer), Some(timeout_us));
            }
            Ok(Begun::Already(answer)) => gateway.answer(deferred, |out| write(answer, group, out)),
            Err(text) => gateway.answer(deferred, |out| out.error(text)),
        }
    }

    /// Like [`Node::await_change`], for a transfer whose target the leader may replace.
    pub fn await_failover(&mut self, deferred: Deferred, begun: Result<Begun, String>) {
        let Ok(Begun::Proposed(goal, _)) = begun else {
            return self.await_change(deferred, begun);
        };
        let awaited = Awaited::Failover(goal, self.group.raft().leader());
        let timeout_us = self.gateway.timeout_us();
        self.gateway.wait_for(deferred, awaited, Some(timeout_us));
    }

    /// Answers the clients that wait for this membership entry.
    pub fn change_applied(&mut self, id: EntryId) {
        for client in self.gateway.blocked.polled().clone() {
            let Some(Awaited::Change(goal, answer)) = self.gateway.awaited(client) else {
                continue;
            };
            match (*goal, *answer) {
                (Goal::Removed { first, node }, _) if first == id => *goal = Goal::Gone(node),
                (Goal::Applied(entry), answer) if entry == id => self
                    .gateway
                    .answer_blocked(client, |out| write(answer, self.group, out)),
                _ => {}
            }
        }
    }

    /// Answers all these clients with UNCERTAIN, because a snapshot has hidden the outcome of their changes.
    pub(crate) fn fail_changes(&mut self) {
        for client in self.gateway.blocked.polled().clone() {
            if let Some(Blocked::Deferred(deferred, Awaited::Change(goal, _))) = &self
                .gateway
                .connections
                .find(client)
                .and_then(|it| it.wait.blocked.as_ref())
            {
                let text = uncertain(*goal, deferred.waited_ms(self.gateway.now.mono_us));
                self.gateway.answer_blocked(client, |out| out.error(text));
            }
        }
    }
}

/// Writes the reply after a lost entry, a committed removal, a finished transfer or the deadline.
pub(crate) fn poll(
    node: &Node,
    goal: Goal,
    answer: Answer,
    overdue_ms: Option<u64>,
    out: &mut Encoder<'_>,
) {
    let (group, raft) = (node.group, node.group.raft());
    match goal {
        Goal::Applied(entry) | Goal::Removed { first: entry, .. } if entry.index <= group.consensus().applied => out.error(LOST),
        Goal::Gone(id) if !raft.conf_committed().1.contains(id) => write(answer, group, out),
        Goal::Leads(to) if raft.leader() == Some(to) => write(answer, group, out),
        Goal::Leads(to) if raft.is_leader() && raft.status().transferring.is_none() => out.error(format!(
            "ERR node {} did not take over within the election timeout, node {} goes on leading",
            to.0, node.gateway.config.node.0
        )),
        _ => if let Some(waited_ms) = overdue_ms { out.error(uncertain(goal, waited_ms)); }
    }
}

fn write(answer: Answer, group: &Group, out: &mut Encoder<'_>) {
    match answer {
        Answer::Done => out.ok(),
        Answer::Id(id) => out.integer(id.0 as i64),
        Answer::Joined(id) => {
            let config = group.config();
            out.array(4);
            out.integer(id.0 as i64);
            out.bulk(format!("{:016x}", config.cluster.0).as_bytes());
            out.bulk(config.info.cluster_name.as_bytes());
            let others: Vec<_> = group
                .members()
                .iter()
                .filter(|(of, _)| **of != id)
                .collect();
            out.array(2 * others.len());
            for (id, member) in others {
                out.integer(id.0 as i64);
                out.bulk(member.peer_addr.as_bytes());
            }
        }
    }
}

fn uncertain(goal: Goal, waited_ms: u64) -> String {
    match goal {
        Goal::Gone(node) => format!(
            "UNCERTAIN node {} has no vote any more, and was not removed within {waited_ms} ms: the \
             leader goes on with it; QUORATE MEMBERS tells how far it is",
            node.0
        ),
        Goal::Leads(node) => format!(
            "UNCERTAIN node {} is not known to lead after {waited_ms} ms; QUORATE MEMBERS tells who does",
            node.0
        ),
        Goal::Applied(_) | Goal::Removed { .. } => format!(
            "UNCERTAIN the change was not confirmed within {waited_ms} ms, it may or may not take \
             effect; QUORATE MEMBERS tells"
        ),
    }
}
