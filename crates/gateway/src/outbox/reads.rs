//! Pending reads, which run once their read index is confirmed and applied.
//!
//! All reads that arrive in one turn share a read index (thesis, section 6.4). They need no disk and no
//! entry, unless they find a key that has expired by this node's clock but not yet in the log.

use std::collections::VecDeque;

use buggify::Point;
use kv::Fetch;
use raft::{LogIndex, ReadToken};

use crate::errors::Failure;
use crate::outbox::plan::{Plan, Step};

/// The queue of pending reads.
#[derive(Debug, Default)]
pub(crate) struct Reads {
    /// The reads of this turn.
    gathering: Plan,
    /// Reads that wait for their index, oldest first.
    waiting: VecDeque<Waiting>,
    /// Runs that may continue, because their clients have read the earlier replies.
    begun: VecDeque<Plan>,
    /// Confirmed runs whose next reply is large, and waits for room in the account. The oldest is first.
    starved: VecDeque<Plan>,
    /// The time since which none of those has continued.
    starved_since_us: u64,
    /// Runs whose next read waits for the spill disk, with its bales. The oldest is first.
    fetching: VecDeque<(Plan, Fetch)>,
    /// The bales of the last such run that has continued.
    fetched: Option<Fetch>,
    /// Runs that found a possibly expired key, and must go through the log.
    pub(crate) for_log: Plan,
    /// The last token used.
    last_token: u64,
}

#[derive(Debug)]
struct Waiting {
    plan: Plan,
    stage: Stage,
    /// True once [`Reads::take_early`] has examined the plan.
    is_examined: bool,
    created_us: u64,
    deadline_us: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// No leader has been asked.
    Unasked,
    /// A read index was requested under this token. Raft retries the request, and reports if it
    /// fails for good.
    Asked(ReadToken),
    /// The reads may run when this index has been applied.
    Confirmed(LogIndex),
}

impl Reads {
    /// Returns the size of all plans.
    pub(crate) fn memory(&self) -> usize {
        let waiting = self.waiting.iter().map(|it| &it.plan);
        let plans = waiting.chain(&self.begun).chain(&self.starved);
        plans
            .chain(self.fetching.iter().map(|it| &it.0))
            .map(Plan::memory)
            .sum()
    }

    /// The plan that reads of this turn are added to.
    pub(crate) fn gathering(&mut self) -> &mut Plan {
        &mut self.gathering
    }

    /// Returns true if any client waits for a read.
    pub(crate) fn is_empty(&self) -> bool {
        self.gathering.is_empty()
            && self.waiting.is_empty()
            && self.begun.is_empty()
            && self.starved.is_empty()
            && self.fetching.is_empty()
    }

    /// Returns true if this turn has reads.
    #[inline]
    pub(crate) fn has_new(&self) -> bool {
        !self.gathering.is_empty()
    }

    /// Queues this turn's reads with a read index that needs no confirmation.
    pub(crate) fn lease(&mut self, index: LogIndex, now_us: u64, timeout_us: u64) {
        let mut plan = std::mem::take(&mut self.gathering);
        plan.confirmed = (index, now_us);
        self.waiting.push_back(Waiting {
            plan,
            stage: Stage::Confirmed(index),
            is_examined: false,
            created_us: now_us,
            deadline_us: now_us + timeout_us,
        });
    }

    /// Returns the number of waiting groups of reads.
    pub(crate) fn waiting_count(&self) -> usize {
        self.waiting.len()
    }

    /// Queues this turn's reads, and requests a read index for all that need one.
    pub(crate) fn ask(
        &mut self,
        read_index: impl FnOnce(ReadToken) -> bool,
        now_us: u64,
        timeout_us: u64,
    ) {
        if !self.gathering.is_empty() {
            let plan = std::mem::take(&mut self.gathering);
            match self.waiting.back_mut() {
                Some(last)
                    if last.stage == Stage::Unasked
                        && last.created_us == now_us
                        && !buggify::point(Point::ReadsApart) =>
                {
                    last.plan.append(plan);
                }
                _ => self.waiting.push_back(Waiting {
                    plan,
                    stage: Stage::Unasked,
                    is_examined: false,
                    created_us: now_us,
                    deadline_us: now_us + timeout_us,
                }),
            }
        }
        if self
            .waiting
            .back()
            .is_some_and(|waiting| waiting.stage == Stage::Unasked)
            && !buggify::point(Point::ReadsAskedLate)
        {
            self.ask_for_all(read_index);
        }
    }

    /// Requests one read index for all `Unasked` reads, if a leader is known.
    fn ask_for_all(&mut self, read_index: impl FnOnce(ReadToken) -> bool) {
        let token = ReadToken(self.last_token + 1);
        if !read_index(token) {
            return;
        }
        self.last_token = token.0;
        for waiting in &mut self.waiting {
            if waiting.stage == Stage::Unasked {
                waiting.stage = Stage::Asked(token);
            }
        }
    }

    /// Notes the time of a confirmation in its plans, before [`Reads::confirmed`].
    pub(crate) fn time_confirmation(&mut self, token: ReadToken, index: LogIndex, now_us: u64) {
        for waiting in self
            .waiting
            .iter_mut()
            .filter(|it| it.stage == Stage::Asked(token))
        {
            waiting.plan.confirmed = (index, now_us);
        }
    }

    /// A read index was confirmed.
    pub(crate) fn confirmed(&mut self, token: ReadToken, index: LogIndex) {
        if buggify::point(Point::ReadIndexDropped) {
            return self.refused(token);
        }
        self.answered(token, Stage::Confirmed(index));
    }

    /// Marks the reads of a failed request for a retry.
    pub(crate) fn refused(&mut self, token: ReadToken) {
        self.answered(token, Stage::Unasked);
    }

    fn answered(&mut self, token: ReadToken, stage: Stage) {
        for waiting in &mut self.waiting {
            if waiting.stage == Stage::Asked(token) {
                waiting.stage = stage;
            }
        }
    }

    /// Queues the rest of a run after its client has taken the earlier replies. Reading at a later
    /// index is still linearizable. A run that began under a lease needs a read index now.
    pub(crate) fn resume(&mut self, rest: Plan) {
        match rest.is_leased {
            _ if rest.is_empty() => {}
            true => self.gathering.append(rest),
            false => self.begun.push_back(rest),
        }
    }

    /// Returns true if a run may resume.
    pub(crate) fn has_resumable_run(&self) -> bool {
        !self.begun.is_empty() || self.has_new()
    }

    /// Queues the rest of a confirmed run until its bales are read.
    pub(crate) fn await_bales(&mut self, rest: Plan, fetch: Fetch) {
        self.fetching.push_back((rest, fetch));
    }

    /// Queues the rest of a run until the account has room.
    pub(crate) fn starve(&mut self, rest: Plan, now_us: u64) {
        if self.starved.is_empty() {
            self.starved_since_us = now_us;
        }
        self.starved.push_back(rest);
    }

    /// Takes the run that has waited longest for room.
    pub(crate) fn take_starved(&mut self, now_us: u64) -> Option<Plan> {
        self.starved_since_us = now_us;
        self.starved.pop_front()
    }

    #[inline]
    pub(crate) fn has_starved(&self) -> bool {
        !self.starved.is_empty()
    }

    /// Returns the time for which runs have waited for room in vain.
    pub(crate) fn starved_us(&self, now_us: u64) -> u64 {
        match self.has_starved() {
            true => now_us - self.starved_since_us,
            false => 0,
        }
    }

    /// Takes a plan whose read index is at most `applied`.
    pub(crate) fn take_ready(&mut self, applied: LogIndex) -> Option<Plan> {
        let is_ready = |plan: &Plan| plan.early_index.is_none_or(|index| index <= applied);
        self.fetched = None;
        if let Some(ready) = self.fetching.iter().position(|it| it.1.is_ready()) {
            let (plan, fetch) = self.fetching.remove(ready)?;
            self.fetched = Some(fetch);
            return Some(plan);
        }
        if let Some(ready) = self.begun.iter().position(is_ready) {
            return self.begun.remove(ready);
        }
        let ready = self.waiting.iter().position(
            |waiting| matches!(waiting.stage, Stage::Confirmed(index) if index <= applied),
        )?;
        self.waiting.remove(ready).map(|waiting| waiting.plan)
    }

    /// Takes runs that `allows` accepts and whose read index is at most `index`, which need not be
    /// applied. Each run is offered once.
    pub(crate) fn take_early(
        &mut self,
        index: LogIndex,
        allows: impl FnMut(&[Step], &[u8]) -> bool,
    ) -> Option<Plan> {
        let at = self.waiting.iter().position(|waiting| {
            !waiting.is_examined
                && matches!(waiting.stage, Stage::Confirmed(needed) if needed <= index)
        })?;
        let waiting = &mut self.waiting[at];
        waiting.is_examined = true;
        let mut early = waiting.plan.take_runs(allows);
        early.early_index = Some(index);
        if waiting.plan.is_empty() {
            self.waiting.remove(at);
        }
        Some(early)
    }

    /// Takes the runs that `allows` accepts among those that wait for the answer to one of `tokens`.
    pub(crate) fn take_asked(
        &mut self,
        tokens: &[ReadToken],
        mut allows: impl FnMut(&[Step], &[u8]) -> bool,
    ) -> Plan {
        let mut taken = Plan::default();
        self.waiting.retain_mut(|waiting| {
            if !matches!(waiting.stage, Stage::Asked(token) if tokens.binary_search(&token).is_ok())
            {
                return true;
            }
            let runs = waiting.plan.take_runs(&mut allows);
            if !runs.is_empty() {
                taken.append(runs);
            }
            !waiting.plan.is_empty()
        });
        taken
    }

    /// Moves all waiting reads to `failed`.
    pub(crate) fn give_up(&mut self, failure: Failure, failed: &mut Vec<(Plan, Failure)>) {
        let waiting = self.waiting.drain(..);
        failed.extend(waiting.map(|waiting| (waiting.plan, failure)));
    }

    /// Lets each read wait for at most this time from its creation.
    pub(crate) fn shorten_deadlines(&mut self, patience_us: u64) {
        for waiting in &mut self.waiting {
            waiting.deadline_us = waiting.deadline_us.min(waiting.created_us + patience_us);
        }
    }

    /// Moves overdue reads to `failed`, and retries those without a request.
    pub(crate) fn tick(
        &mut self,
        read_index: impl FnOnce(ReadToken) -> bool,
        now_us: u64,
        failed: &mut Vec<(Plan, Failure)>,
    ) {
        while self
            .waiting
            .front()
            .is_some_and(|waiting| waiting.deadline_us <= now_us)
        {
            if let Some(waiting) = self.waiting.pop_front() {
                let waited_ms = (now_us - waiting.created_us) / 1000;
                failed.push((waiting.plan, Failure::NeverHanded { waited_ms }));
            }
        }
        let mut stages = self.waiting.iter().map(|waiting| waiting.stage);
        if stages.any(|stage| stage == Stage::Unasked) {
            self.ask_for_all(read_index);
        }
    }
}

#[cfg(test)]
mod tests {
    use raft::Raft;

    use super::*;
    use crate::client::ClientId;

    const TIMEOUT_US: u64 = 1_000;

    /// Returns a leader for a group of one, or otherwise a node that knows no leader.
    fn raft(members: u64) -> Raft {
        let config = raft::Config::new(raft::NodeId(1), (1..=members).map(raft::NodeId));
        let mut raft = Raft::new(config, raft::Recovered::default()).expect("valid");
        if members == 1 {
            raft.campaign();
            settle(&mut raft);
            assert!(raft.is_leader());
        }
        raft
    }

    fn asks(raft: &mut Raft) -> impl FnOnce(ReadToken) -> bool {
        |token| raft.read_index(token).is_ok()
    }

    /// Drains Raft, completing its writes, and returns the confirmed reads.
    fn settle(raft: &mut Raft) -> Vec<(ReadToken, LogIndex)> {
        let mut reads = Vec::new();
        while let Some(ready) = raft.ready() {
            if let Some(persist) = ready.persist {
                raft.persisted(persist.write);
            }
            if let Some(entry) = ready.apply.last() {
                raft.applied(entry.id.index);
            }
            reads.extend(ready.reads);
        }
        reads
    }

    fn gather(reads: &mut Reads, reply: &str) {
        let client = ClientId {
            slot: 0,
            generation: 1,
        };
        reads.gathering().literal(client, reply.as_bytes());
    }

    fn taken(reads: &mut Reads, applied: u64) -> Option<String> {
        let plan = reads.take_ready(LogIndex(applied))?;
        Some(String::from_utf8(plan.buffer).expect("text"))
    }

    #[test]
    fn reads_of_a_turn_share_a_question_and_wait_for_their_index() {
        let mut raft = raft(1);
        let mut reads = Reads::default();
        gather(&mut reads, "a");
        gather(&mut reads, "b");
        assert!(!reads.is_empty());
        reads.ask(asks(&mut raft), 0, TIMEOUT_US);
        gather(&mut reads, "c");
        reads.ask(asks(&mut raft), 1, TIMEOUT_US);
        let confirmed = settle(&mut raft);
        assert_eq!(confirmed.len(), 2);
        for (token, index) in &confirmed {
            reads.confirmed(*token, *index);
        }
        let index = confirmed[0].1.0;
        assert_eq!(taken(&mut reads, index - 1), None);
        assert_eq!(taken(&mut reads, index).as_deref(), Some("ab"));
        assert_eq!(taken(&mut reads, index).as_deref(), Some("c"));
        assert!(reads.is_empty());
    }

    #[test]
    fn what_piled_up_without_a_leader_shares_a_question_when_there_is_one() {
        let mut nobody = raft(3);
        let mut reads = Reads::default();
        for (turn, name) in (0..).zip(["a", "b", "c"]) {
            gather(&mut reads, name);
            reads.ask(asks(&mut nobody), turn, TIMEOUT_US);
        }
        assert_eq!(reads.waiting_count(), 3);
        let mut leader = raft(1);
        reads.tick(asks(&mut leader), 3, &mut Vec::new());
        let confirmed = settle(&mut leader);
        assert_eq!(confirmed.len(), 1);
        reads.confirmed(confirmed[0].0, confirmed[0].1);
        for name in ["a", "b", "c"] {
            assert_eq!(taken(&mut reads, u64::MAX).as_deref(), Some(name));
        }
    }

    #[test]
    fn answers_to_nobody_are_ignored() {
        let mut raft = raft(1);
        let mut reads = Reads::default();
        gather(&mut reads, "a");
        reads.ask(asks(&mut raft), 0, TIMEOUT_US);
        reads.confirmed(ReadToken(77), LogIndex(0));
        reads.refused(ReadToken(77));
        assert_eq!(taken(&mut reads, u64::MAX), None);
        let (token, index) = settle(&mut raft)[0];
        reads.confirmed(token, index);
        // Late or repeated answers change nothing.
        reads.refused(token);
        reads.confirmed(token, LogIndex(u64::MAX));
        assert_eq!(taken(&mut reads, index.0).as_deref(), Some("a"));
    }

    #[test]
    fn without_a_leader_reads_fail_at_their_deadline_and_not_before() {
        let mut raft = raft(3);
        let mut reads = Reads::default();
        let mut failed = Vec::new();
        for turn in 0..3 {
            gather(&mut reads, "x");
            reads.ask(asks(&mut raft), turn * 10, TIMEOUT_US);
        }
        assert_eq!(reads.waiting_count(), 3);
        reads.tick(asks(&mut raft), TIMEOUT_US - 1, &mut failed);
        assert!(failed.is_empty());
        reads.tick(asks(&mut raft), TIMEOUT_US + 10, &mut failed);
        assert_eq!(failed.len(), 2);
        assert_eq!(failed[1].1, Failure::NeverHanded { waited_ms: 1 });
        reads.tick(asks(&mut raft), TIMEOUT_US + 20, &mut failed);
        assert!(reads.is_empty());
    }

    #[test]
    fn a_refused_question_is_asked_again_under_another_name() {
        let mut leader = raft(1);
        let mut reads = Reads::default();
        gather(&mut reads, "a");
        reads.ask(asks(&mut leader), 0, TIMEOUT_US);
        let (first, _) = settle(&mut leader)[0];
        reads.refused(first);
        reads.tick(asks(&mut leader), 1, &mut Vec::new());
        let (second, index) = settle(&mut leader)[0];
        assert_ne!(first, second);
        reads.confirmed(first, LogIndex(0));
        assert_eq!(taken(&mut reads, 0), None);
        reads.confirmed(second, index);
        assert_eq!(taken(&mut reads, index.0).as_deref(), Some("a"));
    }
}
