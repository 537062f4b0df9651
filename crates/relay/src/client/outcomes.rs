//! Takes the replies to a client's parts, and the news that an inner connection has ended.

use bytes::{Buf, Bytes, BytesMut};
use kv::ShardRule;
use resp::ReplyScanner;
use shards::ShardId;

use crate::channel::Place;
use crate::job::{Job, Kind, Path, Rank, Stage, Target, rewrite};
use crate::replies::{self, SCRIPT_ERROR};
use crate::wire::Offer;

use super::detour::Detour;
use super::loans::WAITED_US;
use super::pipeline::At;
use super::{Client, Shared};

const OVERTAKEN: &str = "TRYAGAIN the key has moved away and back during this pipeline, nothing was read \
    or written; later commands on that slot have run";

/// A blocking command that has waited this long has reached its shard. A later failure gets a new deadline.
const SETTLED_US: u64 = 1_000_000;

impl<K: Copy + Ord> Client<K> {
    /// Takes bytes of the replies of the connection with this index.
    pub(crate) fn receive(
        &mut self,
        shared: &mut Shared<K>,
        place: &Place<'_>,
        index: usize,
        bytes: &[u8],
    ) {
        let mut inbox = std::mem::take(&mut self.connections[index].inbox);
        inbox.uncredited += bytes.len() as u64;
        inbox.bytes.extend_from_slice(bytes);
        while let Some(&id) = self.connections[index].sent.front() {
            let at = self.jobs.at(id);
            let (sent, attempt) = (self.jobs.part(at), self.jobs.part(at).attempt);
            let added_count = u32::from(attempt.has_reversal) + u32::from(attempt.has_watches);
            let scanner = ReplyScanner::over((sent.reply_count + added_count) as usize);
            let Some(length) = inbox.scanner.get_or_insert(scanner).end(&inbox.bytes) else {
                break;
            };
            // A split allocates a count of references.
            let reply = match length == inbox.bytes.len() {
                true => std::mem::take(&mut inbox.bytes),
                false => inbox.bytes.split_to(length),
            };
            let note_at = inbox.scanner.take().map_or(0, |it| it.last_at);
            self.jobs.set_note_at(at, note_at);
            self.connections[index].sent.pop_front();
            self.take_session_reply((shared, place), index, at, reply);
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
        let Some(&id) = connection.and_then(|it| it.sent.front()) else {
            return;
        };
        let at = self.jobs.at(id);
        if let Kind::Blocking(_, ShardRule::StreamRead) = self.jobs[at.0].kind
            && let Some(request) = rewrite::with_ids(&self.jobs.part(at).request, args)
        {
            self.jobs.set_request(at, request);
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
            Stage::Waiting | Stage::Asking(_) | Stage::Bounced(..) => {}
            Stage::Sent(Path::Session(_)) if !job.is_write => {
                self.close_where(shared, |it| !it.sent.is_empty());
            }
            Stage::Sent(_) | Stage::Done(_) => return false,
        }
        self.jobs.finish((0, 0), reply);
        true
    }

    fn take_session_reply(
        &mut self,
        (shared, place): (&mut Shared<K>, &Place<'_>),
        index: usize,
        at: At,
        mut reply: BytesMut,
    ) {
        let (kind, sent) = (self.jobs[at.0].kind, self.jobs.part(at));
        let (shard, has_watches) = (self.connections[index].shard, sent.attempt.has_watches);
        let note = has_watches.then(|| reply.split_off(sent.note_at));
        if sent.attempt.has_reversal {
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
        if kind == Kind::Copies
            && let Some(outbound) = shared.gateways.get(connection.channel)
            && let Some(Offer::Lane(terms)) = outbound.offer
        {
            // A node announces a new identity before it sends another reply.
            self.written.note_counted(shard, terms.identity);
        }
        let source = (shard, connection.sent_us);
        match note {
            _ if kind != Kind::Watch || replies::is_error(&reply) => {}
            Some(note) => self.take_watches(shared, at, &note),
            None => connection.is_watching = true,
        }
        self.take_reply((shared, place), source, at, (reply, is_of_script));
    }

    /// Takes the reply that a shard has made to a part that was sent at `sent_us`.
    pub(super) fn take_reply(
        &mut self,
        (shared, place): (&mut Shared<K>, &Place<'_>),
        (shard, sent_us): (ShardId, u64),
        at: At,
        (reply, is_of_script): (Bytes, bool),
    ) {
        if self.sweeps.is_running() {
            // Only its parts are in flight, and it finds their detours itself.
            return self.jobs.finish(at, reply);
        }
        let (whole, sent) = (&self.jobs[at.0], self.jobs.part(at));
        let (kind, is_write) = (whole.kind, whole.is_write);
        let target = sent.target;
        if !is_of_script
            && let Some(detour) = Detour::of_part(whole, &reply)
            && self.take_detour((shared, place), (shard, place.now_us - sent_us), at, detour)
        {
            return;
        }
        match kind {
            Kind::Script {
                digest,
                has_source,
                was_known,
            } => {
                let had_source = has_source || self.jobs.part(at).attempt.is_adapted;
                if !had_source && !is_of_script && reply.starts_with(b"-NOSCRIPT") {
                    shared.scripts.set_loaded(&digest, shard, false);
                    if was_known && shared.scripts.source(&digest).is_some() {
                        return self.jobs.bounce(at, Some(reply));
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
        // Such a refusal has no effect, so it overtakes nothing. A script may have made it up after a write.
        let lacks_memory = !is_of_script && replies::lacks_memory(&reply);
        // A deferred pop goes again. It ends with this error before a round would blame its shard.
        if lacks_memory
            && replies::text(&reply) == kv::POP_DEFERRED
            && !shared.is_backed_up
            && self.pace.note_attempt(place.now_us) < place.timeout_us / 4 * 3
        {
            return self.jobs.bounce(at, Some(reply));
        }
        if self.jobs.counts().bounced > 0 && !lacks_memory && !self.settle_overtaken(at) {
            return self.jobs.bounce(at, None);
        }
        if at.0 == 0 && matches!(target, Target::Slot(_)) {
            // A split job may need many rounds, and each part is progress.
            self.pace.note_progress();
        }
        if let Some(span) = self.jobs.span_mut(at) {
            span.has_run = true;
            self.count_crossing(shared, at);
            self.renew_guesses(shared, at, place.now_us - sent_us, place.now_us);
        }
        self.jobs.finish(at, reply);
    }

    /// Bounces a part that must go elsewhere. Returns false if the detour does not concern its keys.
    fn take_detour(
        &mut self,
        (shared, place): (&mut Shared<K>, &Place<'_>),
        source: (ShardId, u64),
        at: At,
        detour: Detour<'_>,
    ) -> bool {
        let sent = self.jobs.part(at);
        match detour {
            Detour::Missing(misses) => self.take_miss((shared, place), source, at, misses),
            Detour::Moved { slot, address } if sent.span.is_some() => {
                self.take_redirect((shared, place), source, at, (slot, address));
            }
            Detour::Moved { slot, address } if sent.target == Target::Slot(slot) => {
                shared.routes.redirect(place.state, slot, address);
                shared.redirect_count += 1;
                // The time of its wait does not count as that of a failure.
                if matches!(self.jobs[at.0].kind, Kind::Blocking(..)) && source.1 >= WAITED_US {
                    self.pace.renew_deadline();
                }
                self.bounce(at, source.1);
            }
            Detour::Moved { .. } => return false,
        }
        true
    }

    /// Notes that a part has not run. `waited_us` is the time since it was sent.
    pub(super) fn bounce(&mut self, at: At, waited_us: u64) {
        self.stretch.note_change();
        if matches!(self.jobs[at.0].kind, Kind::Blocking(..)) && waited_us >= SETTLED_US {
            self.pace.renew_deadline();
        }
        self.jobs.bounce(at, None);
    }

    /// Ends the bounced parts that a `later` one has passed on their path, although it may follow them. Returns false
    /// if that one is a read, and must run again instead.
    fn settle_overtaken(&mut self, later: At) -> bool {
        let (path, target) = (self.jobs.path(later), self.jobs.part(later).target);
        let is_wide = |job: &Job| job.rank != Rank::InSlots || !job.slots.is_empty();
        let (is_write, follows_any) = (self.jobs[later.0].is_write, is_wide(&self.jobs[later.0]));
        for job in 0..later.0 {
            for at in self.jobs.parts_of(job) {
                let earlier = self.jobs.part(at);
                let Stage::Bounced(left, reply) = &earlier.stage else {
                    continue;
                };
                let shares_target = earlier.target == target;
                if *left != path || !(shares_target || follows_any || is_wide(&self.jobs[job])) {
                    continue;
                }
                match reply.clone() {
                    Some(reply) => self.jobs.finish(at, reply),
                    None if !is_write => return false,
                    None if shares_target => self.jobs.finish(at, replies::error(OVERTAKEN)),
                    // Only a write on an inner connection gets here. That keeps the order within each slot.
                    None => {}
                }
            }
        }
        true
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
        let sent = Vec::from_iter(connection.sent.drain(..).map(|id| self.jobs.at(id)));
        self.has_lost_watch |= connection.is_watching;
        self.close_where(shared, |it| it.id == id);
        let may_repeat = is_clean || sent.iter().all(|(job, _)| !self.jobs[*job].is_write);
        self.is_doomed |= !may_repeat;
        for at in sent {
            if may_repeat {
                self.bounce(at, waited_us);
                continue;
            }
            let (code, outcome) = match self.jobs[at.0].is_write {
                true => ("UNCERTAIN", "the command may or may not take effect"),
                false => ("CLUSTERDOWN", "nothing was read"),
            };
            let error = replies::error(format_args!(
                "{code} the node that served this request in shard {shard} is gone, and {outcome}; connect again"
            ));
            self.jobs.finish(at, error);
        }
    }
}
