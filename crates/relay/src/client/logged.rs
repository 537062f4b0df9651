//! Gives a client's parts to the lanes of their shards, and takes the lanes' answers.

use bytes::{Bytes, BytesMut};
use group::entry::batch::{Watch, push_chain, push_listed, push_origin, push_transaction};
use group::entry::command::push_command;
use group::entry::relayed::Style;
use kv::{CommandId, WAIT_NOTE};
use shards::ShardId;
use smallvec::SmallVec;

use crate::channel::Place;
use crate::job::{Attempt, Kind, Path, Stage};
use crate::lane::{Answer, Demands, Failure, Ticket};
use crate::outcomes::News;
use crate::replies::{self, SCRIPT_ERROR, contents, elements};

use super::pipeline::At;
use super::rounds::{Obstacle, unsent_error};
use super::{Client, Shared};

/// The bytes that a record, and each of its watches, may have beyond those of its request.
const HEAD_BYTES: usize = 32;

impl<K: Copy + Ord> Client<K> {
    /// Adds a part to the open lane of its shard.
    pub(super) fn log(
        &mut self,
        (shared, place): (&mut Shared<K>, &Place<'_>),
        shard: ShardId,
        at: At,
        adapted: Option<Vec<u8>>,
    ) {
        let (kind, style) = (self.jobs[at.0].kind, self.style());
        let ticket = Ticket::Part(self.key, self.jobs.id(at));
        let span = self.jobs.part(at).span.as_ref();
        let listed = span.and_then(|it| it.encoded_listing());
        // The other jobs run alone.
        let has_chain = matches!(kind, Kind::Plain | Kind::Script { .. })
            || self.jobs[at.0].is_chained
            || listed.is_some();
        let chain = has_chain.then(|| self.chain(shared));
        let lane = shared.lanes.open.get_mut(&shard).expect("the lane is open");
        let numbered = self.numbered(lane.identity(), at.0);
        let watches = match kind {
            Kind::Transaction { has_watches: true } => &self.watches[..],
            _ => &[],
        };
        let job = &self.jobs[at.0];
        // No session tracks the keys of a read in the log.
        self.changes.is_everything |=
            self.tracking.is_some() && !job.is_write && !matches!(kind, Kind::Transaction { .. });
        let sent = &job.parts[at.1];
        let request = adapted.as_ref().unwrap_or(&sent.request);
        let watch_bytes = watches.iter().map(|it| HEAD_BYTES + it.key.len());
        let bytes = HEAD_BYTES + self.caller.len() + request.len() + watch_bytes.sum::<usize>();
        let bytes = bytes + listed.as_ref().map_or(0, |it| HEAD_BYTES + it.len());
        let origin = match kind {
            Kind::Script { .. } | Kind::Transaction { .. } => shared.origins.get(&self.key),
            _ => None,
        };
        let bytes = bytes + origin.map_or(0, |it| HEAD_BYTES + it.len());
        let bytes = bytes + numbered.map_or(0, |_| HEAD_BYTES);
        let may_pop = matches!(kind, Kind::Blocking(..));
        let limit_us = self.branches.is_some().then_some(job.limit_us);
        let records = lane.add(
            ticket,
            Demands {
                style,
                may_pop,
                limit_us,
            },
            bytes,
            place.now_us,
        );
        if let Some(numbered) = numbered {
            numbered.push(records);
        }
        chain.into_iter().for_each(|it| push_chain(records, it));
        listed.into_iter().for_each(|it| push_listed(records, &it));
        match origin {
            Some(origin) => push_origin(records, origin.as_bytes(), &self.context.caller),
            None => records.extend_from_slice(&self.caller),
        }
        let database = self.context.database;
        match kind {
            Kind::Transaction { .. } => {
                push_transaction(records, watches, sent.reply_count - 2);
                for (database, request) in kind.commands(request, database) {
                    push_request(records, request, database);
                }
            }
            Kind::Unblock | Kind::Fence => {
                let args = Vec::from_iter(elements(request).map(contents));
                push_command(records, WAIT_NOTE, 0, args.into_iter());
            }
            _ => push_request(records, request, database),
        }
        let attempt = Attempt {
            is_adapted: adapted.is_some(),
            ..Attempt::default()
        };
        self.jobs.send(at, Path::Lane(shard), attempt);
        self.logged_us = place.now_us;
    }

    /// Takes a lane's answer to a record.
    pub(crate) fn take_answer(
        &mut self,
        (shared, place): (&mut Shared<K>, &Place<'_>),
        shard: ShardId,
        ticket: Ticket<K>,
        answer: Answer,
    ) {
        let is_late = answer.is_late();
        let at = match ticket {
            Ticket::Part(_, id) => Some(self.jobs.at(id)),
            // CLIENT UNBLOCK may have ended the job.
            Ticket::Loan(_, id) | Ticket::Listing(_, id) => self.jobs.answer(id),
            Ticket::Return(_, pair) => {
                return self.take_return_answer((shared, place), pair, answer);
            }
            Ticket::Branch(_, ticket) => return self.take_branch_answer(shard, ticket, &answer),
            Ticket::Note(_) => None,
        };
        let Some(at) = at else { return };
        if matches!(answer, Answer::Reply(..)) {
            self.stretch.note_answer(shard);
        }
        match (ticket, answer) {
            (Ticket::Part(..), answer) => self.take_part_answer((shared, place), shard, at, answer),
            (Ticket::Listing(..), Answer::Reply(reply, _)) if !replies::is_error(&reply) => {
                self.take_listing(shard, at, &reply);
            }
            (_, answer) => self.take_loan_answer((shared, place), shard, at, answer),
        }
        if is_late && at.0 == 0 && self.jobs.has_unsent() {
            self.fail_overdue((shared, place), Obstacle::Shard(shard));
        }
    }

    #[inline]
    fn take_part_answer(
        &mut self,
        (shared, place): (&mut Shared<K>, &Place<'_>),
        shard: ShardId,
        at: At,
        answer: Answer,
    ) {
        assert_eq!(self.jobs.path(at), Path::Lane(shard));
        let is_write = self.jobs[at.0].is_write;
        match answer {
            Answer::Reply(reply, _)
                if self.jobs[at.0].number > 0 && reply == replies::NO_BRANCH =>
            {
                self.lose_branch(shared, place, shard);
                self.bounce(at, 0);
            }
            Answer::Reply(reply, index) if self.jobs[at.0].kind == Kind::Fence => {
                // WAIT then covers the writes of earlier links.
                self.note_written(shared, shard, index);
                let reply = self.take_outcomes(shared, &reply);
                self.jobs.finish(at, reply);
            }
            Answer::Reply(reply, index) => {
                if is_write {
                    self.note_written(shared, shard, index);
                }
                if self.jobs.part(at).wanted.is_some() {
                    let length = replies::split(&reply).next().map_or(0, <[u8]>::len);
                    self.jobs.set_note_at(at, length);
                }
                let is_of_script = reply[0] == SCRIPT_ERROR;
                let reply = if is_of_script {
                    unmarked(&reply)
                } else {
                    reply
                };
                let source = (shard, self.logged_us);
                self.take_reply((shared, place), source, at, (reply, is_of_script));
            }
            Answer::Bounced => {
                // The lane knows the new epoch, and a pause would let it change again.
                self.pace.hurry_for(at);
                self.bounce(at, place.now_us - self.logged_us);
            }
            // A fence may be repeated. Another record of its batch may have caused the refusal.
            Answer::Failed(Failure::Refused(_) | Failure::Lost)
                if self.jobs[at.0].kind == Kind::Fence =>
            {
                self.bounce(at, 0)
            }
            Answer::Failed(failure) => {
                if matches!(failure, Failure::Overdue) {
                    self.miss_deadline(shared);
                }
                self.jobs.finish(at, error(&failure, shard, is_write));
            }
        }
        if self.jobs[at.0].number > 0 && matches!(self.jobs.part(at).stage, Stage::Done(_)) {
            self.note_outcome(shard, self.jobs[at.0].number);
        }
    }

    /// Takes the versions that a WATCH has seen.
    pub(super) fn take_watches(&mut self, shared: &mut Shared<K>, at: At, note: &[u8]) {
        let seen: Option<Vec<(u8, Vec<u8>, u64)>> = borsh::from_slice(contents(note)).ok();
        self.has_lost_watch |= seen.is_none();
        self.add_watches(seen.into_iter().flatten().map(|(db, key, version)| Watch {
            db,
            key: key.into(),
            version,
        }));
        let version_of = |key: &[u8]| {
            let wanted = (self.context.database, key);
            let found = (self.watches).binary_search_by_key(&wanted, |it| (it.db, &it.key[..]));
            Some(self.watches[found.ok()?].version)
        };
        let keys = replies::arguments(&self.jobs.part(at).request).skip(1);
        if let Some(versions) = keys.map(version_of).collect() {
            shared.news.push((self.key, News::Versions(versions)));
        }
    }

    pub(super) fn add_watches(&mut self, added: impl Iterator<Item = Watch>) {
        let watches = &mut self.watches;
        watches.extend(added);
        // A key keeps its first version, because the sort is stable.
        watches.sort_by(|left, right| (left.db, &left.key).cmp(&(right.db, &right.key)));
        watches.dedup_by(|left, right| left.db == right.db && left.key == right.key);
    }

    /// Begins a new chain, because a shard may have fenced the old one.
    pub(super) fn restart_chain(&mut self) {
        if self.chain != 0 {
            let count = (self.chain as u32).wrapping_add(1);
            self.chain = self.chain >> 32 << 32 | u64::from(count);
        }
    }

    #[inline]
    fn chain(&mut self, shared: &mut Shared<K>) -> u64 {
        if self.chain == 0 {
            shared.chain_count = shared.chain_count.wrapping_add(1).max(1);
            self.chain = u64::from(shared.chain_count) << 32;
        }
        self.chain
    }

    /// Notes the entry of a write that the lane of a shard has just answered.
    #[inline]
    pub(super) fn note_written(&mut self, shared: &Shared<K>, shard: ShardId, index: u64) {
        let lane = shared.lanes.open.get(&shard).expect("the lane is open");
        self.written.note((shard, lane.identity()), index);
    }

    fn style(&self) -> Style {
        Style {
            protocol: self.protocol(),
            no_touch: self.context.no_touch,
            quiet_id: self.tracking.as_ref().and_then(|it| it.quiet_id),
        }
    }
}

/// Appends an encoded request as a command of a batch.
#[inline]
fn push_request(records: &mut Vec<u8>, request: &[u8], database: u8) {
    let args: SmallVec<&[u8], 8> = replies::arguments(request).collect();
    // Every replica refuses an id that no command has.
    let id = kv::lookup_request(&args).map_or(CommandId(CommandId::LIMIT), |spec| spec.id);
    push_command(records, id, database, args.iter().copied());
}

fn unmarked(reply: &[u8]) -> Bytes {
    let mut reply = BytesMut::from(reply);
    reply[0] = b'-';
    reply.freeze()
}

fn error(failure: &Failure, shard: ShardId, is_write: bool) -> Vec<u8> {
    let (code, outcome) = match is_write {
        true => ("UNCERTAIN", "the command may or may not take effect"),
        false => ("CLUSTERDOWN", "nothing was read"),
    };
    match failure {
        Failure::Unsent { waited_ms } => unsent_error(shard, *waited_ms),
        Failure::Unconfirmed { waited_ms } => replies::error(format_args!(
            "{code} shard {shard} did not confirm the request within {waited_ms} ms, {outcome}; see \"quorate status\""
        )),
        Failure::Overdue => replies::error(format_args!(
            "{code} the request has not reached shard {shard} before the deadline of a sidecar, {outcome}"
        )),
        Failure::Lost => replies::error(format_args!(
            "{code} no running node of shard {shard} has the reply to the request, {outcome}"
        )),
        Failure::Refused(error) => replies::error(error),
    }
}
