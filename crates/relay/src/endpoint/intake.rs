//! The far end of a lane: it puts the lane's batches into the log, and sends back their reports.
//!
//! An intake holds nothing that the lane needs. If its node dies, the lane opens another one elsewhere.

use std::collections::VecDeque;

use group::Group;
use group::entry::relayed::Relayed;
use raft::NodeId;

use crate::channel::{Channel, Control};
use crate::reports::Reports;
use crate::wire::{Gap, Report, SharedReport, ToLane};

use super::Sessions;

/// The interval at which a lane hears that its batches wait for a long command.
const WORKING_US: u64 = 100_000;

/// A node's decision about a relayed batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    Log,
    /// The node has no room for it now.
    Wait,
    /// Holds the reply to each of its commands.
    Refuse(String),
}

/// The limits on the replies to one batch of a lane.
#[derive(Clone, Copy, Debug)]
pub struct ReplyRoom {
    /// The most bytes for which the relay's node has memory.
    pub bytes_max: usize,
    /// The bytes of the lane's reports that the batch does not confirm.
    pub unconfirmed_bytes: usize,
}

/// A node's way into the log of its shard.
pub trait Log: Sessions {
    /// Returns true if the shard has its users, and this node knows them.
    fn has_users(&self) -> bool;

    fn judge(&self, batch: &[u8]) -> Verdict;

    /// Sends a record to the log, in a batch of its own. Its commands are counted for `session`.
    /// The node gives it up unless it enters the log before `deadline_us`.
    /// Returns a mark for [`Log::has_ended`].
    fn log(
        &mut self,
        session: Self::Id,
        record: &[u8],
        deadline_us: Option<u64>,
        room: ReplyRoom,
    ) -> u64;

    /// Returns true if the node has applied that record, or has given it up.
    fn has_ended(&self, mark: u64) -> bool;

    /// Returns the most bytes of reports that the node keeps.
    fn kept_bytes_max(&self) -> usize;
}

/// A record that waits for room.
#[derive(Debug)]
struct Queued {
    record: Vec<u8>,
    may_refuse: bool,
    deadline_us: Option<u64>,
}

#[derive(Debug)]
pub(crate) struct Intake<S> {
    pub(crate) gateway: u64,
    incarnation: u64,
    /// Stands for the lane's clients in MONITOR, the slow log and the statistics.
    pub(crate) session: S,
    /// The lane has all reports up to this index.
    sent_index: Option<u64>,
    queue: VecDeque<Queued>,
    /// The deadline of the record that comes next.
    pub(crate) next_deadline_us: Option<u64>,
    /// See [`Control::ReplyLimit`].
    pub(crate) reply_bytes_max: usize,
    /// The refused batch. Later ones are dropped until it comes again.
    refused: Option<u64>,
    /// The sequence and the mark of each record that is on its way into the log.
    logged: VecDeque<(u64, u64)>,
    working_us: u64,
}

impl<S: Copy> Intake<S> {
    pub(crate) fn new(gateway: u64, incarnation: u64, after: Option<u64>, session: S) -> Self {
        Intake {
            gateway,
            incarnation,
            session,
            sent_index: after,
            queue: VecDeque::new(),
            next_deadline_us: None,
            reply_bytes_max: usize::MAX,
            refused: None,
            logged: VecDeque::new(),
            working_us: 0,
        }
    }

    pub(crate) fn push(&mut self, record: Vec<u8>, may_refuse: bool) {
        self.queue.push_back(Queued {
            record,
            may_refuse,
            deadline_us: self.next_deadline_us.take(),
        });
    }

    pub(crate) fn drop_queue(&mut self) {
        self.queue.clear();
    }

    /// Returns true if no batch is on its way into the log.
    pub(crate) fn is_idle(&self) -> bool {
        self.logged.is_empty()
    }

    pub(crate) fn held_bytes(&self) -> usize {
        self.queue.iter().map(|it| it.record.len()).sum()
    }

    /// Sends the new reports, and logs the batches that have come. Returns true if it has logged one.
    pub(crate) fn serve(
        &mut self,
        (channel, connection): (&mut Channel, u64),
        (group, reports): (&Group, &Reports),
        node: &mut impl Log<Id = S>,
        now_us: u64,
    ) -> bool {
        let send = &mut |message| channel.push(connection, &Control::ToLane(message));
        let is_waiting = !self.queue.is_empty() || !self.is_idle();
        if !is_waiting && self.sent_index >= Some(group.consensus().applied.0) {
            return false;
        }
        if is_waiting && group.store().is_paused() && now_us >= self.working_us {
            self.working_us = now_us + WORKING_US;
            send(ToLane::Working);
        }
        self.report(group, reports, send);
        let applied = self.applied_sequence(group);
        let mut is_lost = false;
        while let Some(&(sequence, _)) = self.logged.front().filter(|it| node.has_ended(it.1)) {
            // A stopping node stays until the entry has its report.
            if sequence <= applied && is_within_entry(group) {
                break;
            }
            is_lost |= sequence > applied;
            self.logged.pop_front();
        }
        if is_lost {
            send(ToLane::Again);
        }
        let logged_count = self.logged.len();
        self.take_batches((applied, reports), node, send);
        self.logged.len() > logged_count
    }

    fn report(&mut self, group: &Group, reports: &Reports, send: &mut impl FnMut(ToLane)) {
        let index = group.consensus().applied.0;
        let kept = reports.after(self.gateway, self.sent_index.unwrap_or(0));
        match self.sent_index {
            Some(sent) if sent >= index => return,
            Some(sent) if !reports.is_complete(self.gateway, sent) => {
                if is_within_entry(group) {
                    return;
                }
                let store = group.store();
                let waits = store.waits_of(self.gateway);
                let dropped = store.dropped_waits_of(self.gateway);
                send(ToLane::Gap(Gap {
                    reports: kept.map(|it| Report::clone(it)).collect(),
                    index,
                    sequence: self.applied_sequence(group),
                    waits: waits.map(|(wait, is_aside)| (wait.0, is_aside)).collect(),
                    dropped: dropped.map(|(wait, renewal)| (wait.0, renewal)).collect(),
                }));
            }
            sent => {
                kept.for_each(|report| send(ToLane::Report(SharedReport(report.clone()))));
                if sent.is_none() {
                    send(ToLane::Through(index));
                }
            }
        }
        self.sent_index = Some(index);
    }

    fn take_batches(
        &mut self,
        (applied, reports): (u64, &Reports),
        node: &mut impl Log<Id = S>,
        send: &mut impl FnMut(ToLane),
    ) {
        while let Some(Queued {
            record,
            may_refuse,
            deadline_us,
        }) = self.queue.front()
        {
            let wanted = Relayed::decode(record).filter(|Relayed { header, .. }| {
                (header.gateway.0, header.incarnation) == (self.gateway, self.incarnation)
                    && self.refused.is_none_or(|it| header.sequence <= it)
            });
            if let Some(Relayed {
                head,
                header,
                batch,
                ..
            }) = wanted
            {
                let sequence = header.sequence;
                self.refused.take_if(|it| *it == sequence);
                match node.judge(batch) {
                    _ if sequence <= applied => {}
                    Verdict::Wait => return,
                    Verdict::Refuse(error) if *may_refuse => {
                        self.refused = Some(sequence);
                        send(ToLane::Refused { sequence, error });
                    }
                    Verdict::Log | Verdict::Refuse(_) => {
                        let unconfirmed = reports.after(self.gateway, head.received);
                        let room = ReplyRoom {
                            bytes_max: self.reply_bytes_max,
                            unconfirmed_bytes: unconfirmed.map(|it| it.memory()).sum(),
                        };
                        let mark = node.log(self.session, record, *deadline_us, room);
                        self.logged.push_back((sequence, mark));
                    }
                }
            }
            self.queue.pop_front();
        }
    }

    /// Returns the last batch of the lane that has begun to be applied, or 0.
    fn applied_sequence(&self, group: &Group) -> u64 {
        let last = group.machine().last_batch(NodeId(self.gateway));
        let last = last.filter(|it| it.incarnation == self.incarnation);
        last.map_or(0, |it| it.sequence)
    }
}

fn is_within_entry(group: &Group) -> bool {
    group.store().applied() > group.consensus().applied.0
}
