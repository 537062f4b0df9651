//! Passes the gateway's requests to the group, and answers their clients when the group is done.

use raft::EntryId;
use resp::Encoder;

use crate::commands::SAVE_IN_PROGRESS;
use crate::deferred::Deferred;
use crate::gateway::GroupRequest;
use crate::group::{Answer, Begun, Goal, Group};
use crate::replica::Replica;

/// A client that waits for a change.
#[derive(Debug)]
pub(super) struct Waiting {
    deferred: Deferred,
    goal: Goal,
    answer: Answer,
    deadline_us: u64,
}

impl Answer {
    pub(crate) fn write(self, group: &Group, out: &mut Encoder<'_>) {
        match self {
            Answer::Done => out.ok(),
            Answer::Id(id) => out.integer(id.0 as i64),
            Answer::Joined(id) => {
                let config = &group.config;
                out.array(4);
                out.integer(id.0 as i64);
                out.bulk(format!("{:016x}", config.cluster.0).as_bytes());
                out.bulk(config.info.cluster_name.as_bytes());
                let others: Vec<_> = group.members.iter().filter(|(of, _)| **of != id).collect();
                out.array(2 * others.len());
                for (id, member) in others {
                    out.integer(id.0 as i64);
                    out.bulk(member.peer_addr.as_bytes());
                }
            }
        }
    }
}

impl Replica {
    /// Passes on the requests that commands have made in this turn.
    pub(super) fn pass_requests(&mut self) {
        for request in std::mem::take(&mut self.gateway.requests) {
            match request {
                GroupRequest::KillScript(client, script) => self.script_kills.add(client, script),
                GroupRequest::Snapshot(saver) => match (self.group.compaction.request(), saver) {
                    (Some(name), Some(saver)) => self.savers.push((name, saver)),
                    (None, Some(saver)) => self
                        .gateway
                        .answer(saver, |out| out.error(SAVE_IN_PROGRESS)),
                    (_, None) => {}
                },
                GroupRequest::Subscribers(deferred) => self.count_subscribers(deferred),
                GroupRequest::Members(request, deferred) => {
                    let begun = self.group.change_members(&request);
                    self.await_change(begun, deferred);
                }
            }
        }
    }

    fn await_change(&mut self, begun: Result<Begun, String>, deferred: Deferred) {
        let Replica { gateway, group, .. } = self;
        match begun {
            Ok(Begun::Proposed(goal, answer)) => self.member_changes.push(Waiting {
                deferred,
                goal,
                answer,
                deadline_us: gateway.now.mono_us + gateway.config.request_timeout_ms * 1000,
            }),
            Ok(Begun::Already(answer)) => gateway.answer(deferred, |out| answer.write(group, out)),
            Err(text) => gateway.answer(deferred, |out| out.error(text)),
        }
    }

    /// Answers each SAVE whose snapshot has ended.
    pub(super) fn answer_savers(&mut self) {
        let compaction = &self.group.compaction;
        for (_, saver) in self
            .savers
            .extract_if(.., |(name, _)| compaction.has_ended(*name))
        {
            self.gateway
                .answer(saver, |out| match compaction.outcome() {
                    Some(Err(reason)) => out.error(format!("ERR the snapshot failed: {reason}")),
                    _ => out.ok(),
                });
        }
    }

    /// Answers the clients that wait for this membership entry.
    pub(super) fn change_applied(&mut self, id: EntryId) {
        for waiting in &mut self.member_changes {
            if let Goal::Removed { first, node } = waiting.goal
                && first == id
            {
                waiting.goal = Goal::Gone(node);
            }
        }
        let is_applied = |waiting: &mut Waiting| waiting.goal == Goal::Applied(id);
        let done: Vec<Waiting> = self.member_changes.extract_if(.., is_applied).collect();
        for waiting in done {
            self.answer(waiting, Ok(()));
        }
    }

    /// Answers all clients with UNCERTAIN: a snapshot has hidden the outcome of their changes.
    pub(super) fn fail_changes(&mut self) {
        for waiting in std::mem::take(&mut self.member_changes) {
            let text = uncertain(&waiting, self.gateway.now.mono_us);
            self.answer(waiting, Err(text));
        }
    }

    /// Answers clients after a deadline, a lost entry or a finished transfer.
    pub(super) fn tick_changes(&mut self) {
        if self.member_changes.is_empty() {
            return;
        }
        let now_us = self.gateway.now.mono_us;
        let applied = self.group.consensus.applied;
        let leader = self.group.raft.leader();
        let is_transferring = self.group.raft.status().transferring.is_some();
        let own = self.gateway.config.node;
        let mut decided = Vec::new();
        let waiting = std::mem::take(&mut self.member_changes);
        for one in waiting {
            let outcome = match one.goal {
                Goal::Applied(entry) | Goal::Removed { first: entry, .. }
                    if entry.index <= applied =>
                {
                    Some(Err(LOST.to_owned()))
                }
                Goal::Leads(to) if leader == Some(to) => Some(Ok(())),
                Goal::Leads(to) if leader == Some(own) && !is_transferring => Some(Err(format!(
                    "ERR node {} did not take over within the election timeout, node {} goes on leading",
                    to.0, own.0
                ))),
                _ if one.deadline_us <= now_us => Some(Err(uncertain(&one, now_us))),
                _ => None,
            };
            match outcome {
                Some(outcome) => decided.push((one, outcome)),
                None => self.member_changes.push(one),
            }
        }
        for (one, outcome) in decided {
            self.answer(one, outcome);
        }
    }

    /// Answers clients whose removal of a node is committed.
    pub(super) fn answer_gone(&mut self) {
        if self.member_changes.is_empty() {
            return;
        }
        let conf = self.group.raft.conf_committed().1;
        let is_gone = |waiting: &mut Waiting| matches!(waiting.goal, Goal::Gone(node) if !conf.contains(node));
        let done: Vec<Waiting> = self.member_changes.extract_if(.., is_gone).collect();
        for waiting in done {
            self.answer(waiting, Ok(()));
        }
    }

    pub(super) fn answer(&mut self, waiting: Waiting, outcome: Result<(), String>) {
        let Waiting {
            deferred, answer, ..
        } = waiting;
        self.gateway.answer(deferred, |out| match outcome {
            Ok(()) => answer.write(&self.group, out),
            Err(text) => out.error(&text),
        });
    }
}

/// The entry of a change is not in the log, and never will be.
const LOST: &str =
    "ERR another leader took over before the change was committed, nothing was changed: ask again";

pub(super) fn uncertain(waiting: &Waiting, now_us: u64) -> String {
    let waited_ms = waiting.deferred.waited_ms(now_us);
    match waiting.goal {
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
