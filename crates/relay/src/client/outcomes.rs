//! Takes the replies to a client's parts, and the news that an inner connection has ended.

use bytes::{Buf, Bytes, BytesMut};
use kv::ShardRule;
use shards::{SLOT_COUNT, ShardId};

use crate::channel::Place;
use crate::job::{Join, Kind, Part, Stage, Target, rewrite};
use crate::replies::{self, SCRIPT_ERROR, Walk};

use super::loans::misses_of;
use super::{Client, Shared};

const OVERTAKEN: &str = "TRYAGAIN the key has moved away and back during this pipeline, nothing was read \
    or written; later commands on that slot have run";

/// A blocking command that has waited this long has reached its shard. A later failure gets a new deadline.
const SETTLED_US: u64 = 1_000_000;

impl<K: Copy + Ord> Client<K> {
    /// Takes bytes of the replies of a connection.
    pub(crate) fn receive(
        &mut self,
        shared: &mut Shared<K>,
        place: &Place<'_>,
        id: u64,
        bytes: &[u8],
    ) {
        let Some(index) = self.connections.iter().position(|it| it.id == id) else {
            return;
        };
        let mut inbox = std::mem::take(&mut self.connections[index].inbox);
        inbox.uncredited += bytes.len() as u64;
        inbox.bytes.extend_from_slice(bytes);
        while let Some(&(number, part)) = self.connections[index].sent.front() {
            let job = (number - self.first_job) as usize;
            let sent = &self.jobs[job].parts[part];
            let added_count = u32::from(sent.has_reversal) + u32::from(sent.has_watches);
            let walk = Walk::over(sent.reply_count + added_count);
            let Some(length) = inbox.walk.get_or_insert(walk).end(&inbox.bytes) else {
                break;
            };
            let reply = inbox.bytes.split_to(length);
            self.jobs[job].parts[part].note_at = inbox.walk.take().map_or(0, |it| it.last_at);
            self.connections[index].sent.pop_front();
            self.sent_count -= 1;
            self.take_session_reply((shared, place), index, (job, part), reply);
        }
        if inbox.bytes.is_empty() {
            // The replies share this buffer, and an idle connection must not keep it.
            inbox.bytes = BytesMut::new();
        }
        self.connections[index].inbox = inbox;
    }

    /// Lets the read that waits on a connection keep its place in its streams, wherever it is sent next.
    pub(crate) fn resolve(&mut self, id: u64, args: &[Vec<u8>]) {
        let connection = self.connections.iter().find(|it| it.id == id);
        let Some(&(number, part)) = connection.and_then(|it| it.sent.front()) else {
            return;
        };
        let job = &mut self.jobs[(number - self.first_job) as usize];
        if let Kind::Blocking(_, ShardRule::StreamRead) = job.kind
            && let Some(request) = rewrite::with_ids(&job.parts[part].request, args)
        {
            self.request_bytes += request.len();
            self.request_bytes -= std::mem::replace(&mut job.parts[part].request, request).len();
        }
    }

    /// Ends a blocking command with a reply, if it has no wait in a log. Returns false if there is no such command.
    pub(crate) fn unblock(&mut self, shared: &mut Shared<K>, reply: Vec<u8>) -> bool {
        let Some(job) = self
            .jobs
            .front()
            .filter(|it| matches!(it.kind, Kind::Blocking(..)))
        else {
            return false;
        };
        match job.parts[0].stage {
            Stage::Unsent(_) => self.bounced_count -= 1,
            Stage::Sent if !job.is_write => {
                self.sent_count -= 1;
                self.close_where(shared, |it| !it.sent.is_empty());
            }
            Stage::Sent | Stage::Done(_) => return false,
        }
        self.finish((0, 0), reply);
        true
    }

    fn take_session_reply(
        &mut self,
        (shared, place): (&mut Shared<K>, &Place<'_>),
        index: usize,
        (job, part): (usize, usize),
        mut reply: BytesMut,
    ) {
        let (kind, sent) = (self.jobs[job].kind, &self.jobs[job].parts[part]);
        let (shard, has_watches) = (self.connections[index].shard, sent.has_watches);
        let note = has_watches.then(|| reply.split_off(sent.note_at));
        if sent.has_reversal {
            let length = replies::split(&reply).next().map_or(0, <[u8]>::len);
            reply.advance(length);
        }
        let is_of_script = reply[0] == SCRIPT_ERROR;
        if is_of_script {
            reply[0] = b'-';
        }
        let (reply, connection) = (reply.freeze(), &mut self.connections[index]);
        if !is_of_script && (kind != Kind::Plain || replies::is_error(&reply)) {
            connection.is_watching &= !matches!(kind, Kind::Transaction { .. });
            connection.is_pinned |= replies::split(&reply).any(replies::is_uncertain);
        }
        let source = (shard, connection.sent_us);
        match note {
            _ if kind != Kind::Watch || replies::is_error(&reply) => {}
            Some(note) => self.take_watches(&note),
            None => connection.is_watching = true,
        }
        self.take_reply((shared, place), source, (job, part), (reply, is_of_script));
    }

    /// Takes the reply that a shard has made to a part that was sent at `sent_us`.
    pub(super) fn take_reply(
        &mut self,
        (shared, place): (&mut Shared<K>, &Place<'_>),
        (shard, sent_us): (ShardId, u64),
        (job, part): (usize, usize),
        (reply, is_of_script): (Bytes, bool),
    ) {
        let (whole, sent) = (&self.jobs[job], &self.jobs[job].parts[part]);
        let (kind, is_write) = (whole.kind, whole.is_write);
        let (target, has_span) = (sent.target, sent.span.is_some());
        if !is_of_script
            && (matches!(kind, Kind::Transaction { .. }) || replies::is_error(&reply))
            && self.take_refusal(
                (shared, place),
                (shard, place.now_us - sent_us),
                (job, part),
                &reply,
            )
        {
            return;
        }
        match kind {
            Kind::Script { digest, has_source } => {
                let had_source = has_source || self.jobs[job].parts[part].is_adapted;
                if !had_source && !is_of_script && reply.starts_with(b"-NOSCRIPT") {
                    shared.scripts.set_loaded(&digest, shard, false);
                    if shared.scripts.source(&digest).is_some() {
                        return self.bounce((job, part), Some(reply), 0);
                    }
                }
                // A shard stores no script that only reads.
                if had_source && is_write && !replies::is_error(&reply) {
                    shared.scripts.set_loaded(&digest, shard, true);
                }
            }
            Kind::Watch if replies::is_error(&reply) => self.has_lost_watch = true,
            _ => {}
        }
        if self.bounced_count > 0 {
            if !is_write && self.has_overtaken((job, part)) {
                return self.bounce((job, part), None, 0);
            }
            self.fail_overtaken(job, target);
            if matches!(target, Target::Slot(_)) && self.jobs[job].parts.len() > 1 {
                // Lent keys make the parts of a split job take turns, and each turn is progress.
                (self.failing_since_us, self.retry_us) = (None, 0);
            }
        }
        if has_span {
            self.count_crossing(shared, (job, part));
        }
        self.finish((job, part), reply);
    }

    /// Bounces a part if its reply says that another shard has its keys. Returns false for any other reply.
    fn take_refusal(
        &mut self,
        (shared, place): (&mut Shared<K>, &Place<'_>),
        source: (ShardId, u64),
        (job, part): (usize, usize),
        reply: &[u8],
    ) -> bool {
        if let Join::Joint(_) | Join::Gather(_) = self.jobs[job].join {
            return false;
        }
        let (sent, is_write) = (&self.jobs[job].parts[part], self.jobs[job].is_write);
        let last = replies::split(reply).last().unwrap_or_default();
        // A read can miss in the middle of a transaction. One without writes may simply run again.
        let is_repeatable = matches!(self.jobs[job].kind, Kind::Transaction { .. }) && !is_write;
        let inner = replies::split_array(last).filter(|_| is_repeatable);
        let mut all = replies::split(reply).chain(inner.into_iter().flatten());
        if let Some(misses) = all.find_map(misses_of) {
            self.take_miss((shared, place), source, (job, part), misses);
            return true;
        }
        match (replies::split(reply).find_map(redirect), sent.target) {
            (Some(moved), _) if sent.span.is_some() => {
                self.take_redirect((shared, place), source, (job, part), moved);
            }
            (Some((slot, address)), target) if target == Target::Slot(slot) => {
                shared.routes.redirect(place.state, slot, address);
                shared.redirect_count += 1;
                self.bounce(
                    (job, part),
                    Some(replies::error(OVERTAKEN).into()),
                    source.1,
                );
            }
            _ => return false,
        }
        true
    }

    /// Returns true if an earlier part that may use the same keys has bounced.
    fn has_overtaken(&self, (job, part): (usize, usize)) -> bool {
        let crosses = |part: &Part| part.span.as_ref().is_some_and(|it| it.crosses);
        let later = &self.jobs[job].parts[part];
        let mut earlier = self.jobs.range(..job).flat_map(|it| &it.parts);
        earlier.any(|it| {
            matches!(it.stage, Stage::Unsent(_))
                && (it.target == later.target || crosses(it) || crosses(later))
        })
    }

    /// Notes that a part has not run. `waited_us` is the time since it was sent.
    pub(super) fn bounce(
        &mut self,
        (job, part): (usize, usize),
        error: Option<Bytes>,
        waited_us: u64,
    ) {
        if matches!(self.jobs[job].kind, Kind::Blocking(..)) && waited_us >= SETTLED_US {
            self.failing_since_us = None;
        }
        self.jobs[job].parts[part].stage = Stage::Unsent(error);
        self.bounced_count += 1;
    }

    /// Fails the bounced parts for a target in the jobs before `later`, which has run there.
    fn fail_overtaken(&mut self, later: usize, target: Target) {
        for job in 0..later {
            for part in 0..self.jobs[job].parts.len() {
                let earlier = &mut self.jobs[job].parts[part];
                if let (true, Stage::Unsent(error)) = (earlier.target == target, &mut earlier.stage)
                {
                    let error = error
                        .take()
                        .unwrap_or_else(|| replies::error(OVERTAKEN).into());
                    self.bounced_count -= 1;
                    self.finish((job, part), error);
                }
            }
        }
    }

    /// Takes the end of a connection. If it `is_clean`, none of its unanswered requests has run.
    /// `open_until_us` is `None` if it never reached its node, so that no blocking command has waited there.
    pub(crate) fn lose(
        &mut self,
        shared: &mut Shared<K>,
        open_until_us: Option<u64>,
        id: u64,
        is_clean: bool,
    ) {
        let Some(connection) = self.connections.iter_mut().find(|it| it.id == id) else {
            return;
        };
        let shard = connection.shard;
        let waited_us = open_until_us.map_or(0, |it| it - connection.sent_us);
        let sent = connection.sent.drain(..);
        let sent = sent.map(|(number, part)| ((number - self.first_job) as usize, part));
        let sent: Vec<(usize, usize)> = sent.collect();
        self.has_lost_watch |= connection.is_watching;
        self.sent_count -= sent.len();
        self.close_where(shared, |it| it.id == id);
        let may_repeat = is_clean || sent.iter().all(|(job, _)| !self.jobs[*job].is_write);
        self.is_doomed |= !may_repeat;
        for (job, part) in sent {
            if may_repeat {
                self.bounce((job, part), None, waited_us);
                continue;
            }
            let (code, outcome) = match self.jobs[job].is_write {
                true => ("UNCERTAIN", "the command may or may not take effect"),
                false => ("CLUSTERDOWN", "nothing was read"),
            };
            let error = replies::error(format_args!(
                "{code} the node that served this request in shard {shard} is gone, and {outcome}; connect again"
            ));
            self.finish((job, part), error);
        }
    }
}

/// Returns the slot and the address of a `MOVED`.
pub(super) fn redirect(reply: &[u8]) -> Option<(u16, &str)> {
    let text = str::from_utf8(reply.strip_prefix(b"-MOVED ")?).ok()?;
    let (number, address) = text.trim_end().split_once(' ')?;
    Some((number.parse().ok().filter(|it| *it < SLOT_COUNT)?, address))
}
