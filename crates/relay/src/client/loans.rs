//! Gathers the keys of a part in one shard: see [`shards::loans`].
//!
//! The part chooses an anchor, asks the shards that have its other keys to pass them on, and then runs there. A shard that lacks a key answers with
//! a miss, and the part tries again. Nothing here decides who serves a key, so a wrong guess only costs a round.

use std::collections::BTreeMap;

use kv::key_slot;
use kv::routing::Misses;
use shards::ShardId;
use shards::loans::{Anchor, Directive, Request};

use crate::channel::Place;
use crate::job::{Kind, Rank, Span, Target};
use crate::lane::{Answer, Failure, Ticket};
use crate::replies;

use super::detour::Detour;
use super::pipeline::At;
use super::rounds::unsent_error;
use super::{Client, Shared};

/// The size of the names in one request for loans. It is half of the lowest `max-entry-size`.
const REQUEST_BYTES_MAX: usize = 8 << 10;

/// A pipeline of this length saves more rounds by optional loans than they cost.
const LONG_PIPELINE_JOBS: usize = 8;

/// A part takes no more guesses once it has this many.
const SUCCESSORS_MAX: usize = 1_024;

/// A part tries again at once after this many misses. Later attempts wait, because its keys are large or far away.
pub(super) const HURRIED_MISSES_MAX: u32 = 8;

/// The same for a part that follows a contested key. Newer operations would otherwise always reach it first.
const CONTESTED_MISSES_MAX: u32 = 64;

/// A wait [insists](Directive::Insist) once it has asked for keys for this share of its timeout.
const PATIENCE_PERCENT: u64 = 35;

/// A blocking command that misses after this time has waited, and its keys have left since.
pub(super) const WAITED_US: u64 = 100_000;

impl<K: Copy + Ord> Client<K> {
    /// Gives a part its span.
    pub(super) fn span_of(&mut self, shard: ShardId, at: At) -> &mut Span {
        let (kind, part) = (self.jobs[at.0].kind, self.jobs.part(at));
        if part.span.is_none() {
            let commands = kind.commands(&part.request, self.context.database);
            let commands = commands.map(|(db, it)| (db, replies::arguments(it).collect()));
            let has_watches = kind == Kind::Transaction { has_watches: true };
            let watches = if has_watches { &self.watches[..] } else { &[] };
            let span = Span::new(commands, watches, (shard, self.jobs[at.0].is_write));
            self.jobs.set_span(at, Some(span));
        }
        self.jobs.span_mut(at).expect("the part has a span")
    }

    /// Gives a part its span if one of its keys is probably lent, and updates the guesses of an existing one.
    #[inline]
    pub(super) fn guess_loans(&mut self, shared: &Shared<K>, now_us: u64, at: At) {
        let target = self.jobs.part(at).target;
        match (self.jobs.span_mut(at), target) {
            (Some(span), _) => {
                span.guess(&shared.lent, now_us);
                // Earlier parts may have borrowed its keys. No guess of another client must mislead the oldest job.
                if at.0 > 0 {
                    span.add_guesses(&shared.lent, now_us);
                }
            }
            (None, Target::Slot(slot)) if shared.lent.may_have_slot(slot, now_us) => {
                let span = self.span_of(shared.routes.owner(slot), at);
                span.guess(&shared.lent, now_us);
                if !span.has_loans() {
                    self.jobs.set_span(at, None);
                }
            }
            (None, _) => {}
        }
    }

    /// Returns the anchor of a part that has a span, and true if only its pipeline has chosen that.
    pub(super) fn anchor_of(
        &self,
        (shared, place): (&Shared<K>, &Place<'_>),
        at: At,
    ) -> (Anchor, bool) {
        let span = self.jobs.part(at).span.as_deref();
        let span = span.expect("the part has a span");
        let own = span.anchor(&shared.routes, place.state, None);
        let is_free = |it: &ShardId| {
            at.0 > 0 && span.crosses && !span.stays_home && !shared.silent.contains(it)
        };
        match self.borrower.filter(is_free) {
            None => (own, false),
            preferred => {
                let shared = span.anchor(&shared.routes, place.state, preferred);
                (shared, shared.shard != own.shard)
            }
        }
    }

    /// Returns true if a command over several slots should go to the last borrower even if its keys share a shard. It
    /// then stays on the path of the one before it, and a long pipeline need not stop before and after it.
    pub(super) fn prefers_borrower(&self, at: At) -> bool {
        let crossing = |job: usize| {
            let span = self.jobs[job].parts.first()?.span.as_deref();
            span.filter(|it| it.crosses && self.jobs[job].rank == Rank::Barrier)
        };
        at.0 > 0
            && self.jobs.len() >= LONG_PIPELINE_JOBS
            && crossing(at.0)
                .is_some_and(|it| it.key_count() > 1 && !it.is_large() && !it.stays_home)
            && crossing(at.0 - 1).is_some_and(|it| Some(it.shard) == self.borrower)
    }

    /// Asks for the keys of a part, which stays unsent.
    pub(super) fn borrow(
        &mut self,
        (shared, place): (&mut Shared<K>, &Place<'_>),
        at: At,
        anchor: Anchor,
    ) {
        let insists = self.insists(place, at);
        self.claim_turn((shared, place), at, anchor.shard);
        let borrower = anchor.shard;
        let Some(span) = self.jobs.span_mut(at) else {
            return;
        };
        if at.0 == 0 {
            self.pace.note_attempt(place.now_us);
            span.asking_since_us.get_or_insert(place.now_us);
        }
        if !shared.may_borrow {
            return;
        }
        let sources = span.sources(&shared.routes, borrower);
        for shard in sources.iter().copied().chain([borrower]) {
            span.shard = shard;
            // The homes tell the client that they lend nothing to it.
            let is_silent_borrower = shard == borrower && shared.silent.contains(&shard);
            if !shared.lanes.try_open(place, &mut shared.gateways, shard) && !is_silent_borrower {
                return;
            }
        }
        self.borrower = Some(borrower);
        let request = |keys, needed_count| Request {
            anchor,
            keys,
            needed_count,
        };
        let needed_count = span.key_count() as u64 * u64::from(!span.is_of_stretch());
        let needed = (sources.into_iter()).map(|it| (it, span.ask(&shared.routes, it, borrower)));
        let (needed, successors) = (Vec::from_iter(needed), std::mem::take(&mut span.successors));
        let access = span.found_access;
        // No part waits for these answers. They tell the homes of the keys that return, and ask for the successors.
        let mut notes = BTreeMap::<(ShardId, u64), Vec<_>>::new();
        for (source, keys) in needed {
            for key in &keys {
                let home = shared.routes.owner(key_slot(&key.0));
                if home != source && anchor.weight > 0 {
                    notes
                        .entry((home, needed_count))
                        .or_default()
                        .push(key.clone());
                }
            }
            let request = (request(keys, needed_count), insists);
            self.ask(shared, (source, Some(at)), request, place.now_us);
        }
        for key in successors {
            let home = shared.routes.owner(key_slot(&key));
            if home != borrower {
                notes.entry((home, 0)).or_default().push((key, access));
            }
        }
        for ((home, needed_count), keys) in notes {
            if shared.lanes.try_open(place, &mut shared.gateways, home) {
                let request = (request(keys, needed_count), insists);
                self.ask(shared, (home, None), request, place.now_us);
            }
        }
    }

    /// Returns true if a wait has lost its keys for so long that heavier ones must follow them. Two waits would
    /// otherwise take a key from each other until its journeys outweigh their streams. Other parts claim a turn.
    fn insists(&self, place: &Place<'_>, at: At) -> bool {
        let is_blocking = matches!(self.jobs[at.0].kind, Kind::Blocking(..));
        self.jobs.part(at).span.as_deref().is_some_and(|span| {
            (span.asking_since_us).is_some_and(|it| place.now_us >= it + patience_us(place))
                && is_blocking
                && !span.is_large()
        })
    }

    /// Adds a request for keys to the open lane of their source. The part `at` waits for the answers.
    fn ask(
        &mut self,
        shared: &mut Shared<K>,
        (source, at): (ShardId, Option<At>),
        (request, insists): (Request, bool),
        now_us: u64,
    ) {
        let ticket = match at {
            Some(at) => Ticket::Loan(self.key, self.jobs.id(at)),
            None => Ticket::Note(self.key),
        };
        for keys in in_requests(request.keys, |(key, _)| key.len()) {
            let entry = match insists {
                true => Directive::Insist(Request { keys, ..request }).encode(),
                false => Directive::Gather(Request { keys, ..request }).encode(),
            };
            shared.lanes.push_loan_entry(source, ticket, &entry, now_us);
            at.into_iter().for_each(|at| self.jobs.ask(at));
        }
    }

    /// Takes a source's answer to a request for keys, or its refusal to list keys.
    pub(super) fn take_loan_answer(
        &mut self,
        (shared, place): (&mut Shared<K>, &Place<'_>),
        source: ShardId,
        at: At,
        answer: Answer,
    ) {
        let is_late = answer.is_late();
        let misses = match answer {
            Answer::Reply(reply, _) if !replies::is_error(&reply) => {
                return self.pace.hurry_for(at);
            }
            Answer::Reply(reply, _) => match Detour::decode(&reply) {
                Some(Detour::Missing(misses)) => Ok(misses),
                _ => Err(reply.to_vec()),
            },
            Answer::Bounced | Answer::Failed(Failure::Lost | Failure::Overdue) => {
                Ok(Misses::default())
            }
            Answer::Failed(Failure::Unsent { waited_ms } | Failure::Unconfirmed { waited_ms }) => {
                Err(unsent_error(source, waited_ms))
            }
            Answer::Failed(Failure::Refused(error)) => Err(replies::error(error)),
        };
        self.stretch.note_change();
        let span = self.span_of(source, at);
        let is_of_stretch = span.is_of_stretch();
        let asked = span.shard;
        match misses {
            Ok(misses) => {
                span.learn_refusal(source, &misses, &mut shared.lent, place.now_us);
                span.miss_count += u32::from(!span.is_loan_optional);
                span.stays_home |= is_of_stretch && misses.weight > 0;
                let is_kept = |(key, owner): (&Vec<u8>, &Option<ShardId>)| {
                    misses.weight == 0 && owner.is_none() && misses.loan(key).0 == source
                };
                // A borrower keeps a new key for a moment, and no haste shortens that.
                if !misses.is_empty() && may_hurry(span, misses.keys.iter().any(is_kept)) {
                    self.pace.hurry_for(at);
                }
                follow_owners(shared, source, &misses);
                if is_of_stretch {
                    self.stretch
                        .note_refusal(shared, (asked, &misses), place.now_us);
                }
            }
            // The part itself would have waited as long for a silent source.
            Err(_) if span.is_loan_optional && !(is_of_stretch && is_late) => {
                span.forget_source(&mut shared.lent, source);
                span.stays_home = true;
            }
            Err(error) => {
                span.refusal = Some(error);
                self.pace.hurry_for(at);
            }
        }
    }

    /// Takes the miss of a part that was sent `waited_us` ago.
    pub(super) fn take_miss(
        &mut self,
        (shared, place): (&mut Shared<K>, &Place<'_>),
        (shard, waited_us): (ShardId, u64),
        at: At,
        misses: Misses,
    ) {
        if !misses.is_empty() {
            follow_owners(shared, shard, &misses);
            let span = self.span_of(shard, at);
            span.guess(&shared.lent, place.now_us);
            for key in misses.keys.keys() {
                if !span.has_key(key) {
                    // A script that competes for new keys must not fall behind those that have just begun.
                    span.miss_count = 0;
                    if span.successors.len() < SUCCESSORS_MAX {
                        span.successors.extend(shared.successors.after(key));
                    }
                }
            }
            let (has_crossed, has_outgrown) = (span.crosses, misses.weight > 0);
            span.learn(shard, misses, &mut shared.lent, place.now_us);
            if has_outgrown || (span.crosses && !has_crossed) {
                // Each such script would stop a stretch, and leave its declared keys where it cannot use them.
                self.stretch.rest(place.now_us);
            }
            self.stretch.must_end |= has_outgrown;
            self.count_miss((shared, place), at, waited_us);
        }
        self.bounce(at, waited_us);
    }

    /// Takes the `MOVED` of a part that has a span. The shard has no key of that slot.
    pub(super) fn take_redirect(
        &mut self,
        (shared, place): (&mut Shared<K>, &Place<'_>),
        (shard, waited_us): (ShardId, u64),
        at: At,
        (slot, address): (u16, &str),
    ) {
        if shared.routes.owner(slot) == shard {
            shared.routes.redirect(place.state, slot, address);
        }
        (self.span_of(shard, at)).forget_slot(&mut shared.lent, shard, slot);
        self.count_miss((shared, place), at, waited_us);
        self.bounce(at, waited_us);
    }

    /// Notes that a shard has begun the wait of the oldest job. Its keys have met, however soon they leave again.
    pub(crate) fn note_wait(&mut self) {
        if (self.jobs.front()).is_some_and(|it| matches!(it.kind, Kind::Blocking(..)))
            && let Some(span) = self.jobs.span_mut((0, 0))
        {
            span.miss_count = 0;
            self.pace.renew_deadline();
        }
    }

    /// Counts a part that has its reply, if it has needed keys of several shards.
    #[inline]
    pub(super) fn count_crossing(&self, shared: &mut Shared<K>, at: At) {
        let job = &self.jobs[at.0];
        if let Some(span) = &job.parts[at.1].span {
            // Only its shard sees the other keys of a script.
            let crosses = span.crosses || matches!(job.kind, Kind::Script { .. });
            shared.crossing_count += u64::from(crosses && span.has_loans());
        }
    }

    /// Notes the keys of a part that has its reply, and times a write. After a slow one, its guesses count from now.
    pub(super) fn renew_guesses(
        &self,
        shared: &mut Shared<K>,
        at: At,
        waited_us: u64,
        now_us: u64,
    ) {
        let job = &self.jobs[at.0];
        let Some(span) = job.parts[at.1].span.as_deref() else {
            return;
        };
        if span.crosses {
            span.remember_homes(&mut shared.lent, now_us);
        }
        if !job.is_write {
            return;
        }
        if !matches!(job.kind, Kind::Blocking(..)) {
            shared.lent.delay_us = waited_us;
        }
        if waited_us >= WAITED_US {
            span.remember(&mut shared.lent, now_us);
        }
    }

    fn count_miss(
        &mut self,
        (shared, place): (&mut Shared<K>, &Place<'_>),
        at: At,
        waited_us: u64,
    ) {
        shared.miss_count += 1;
        let is_blocking = matches!(self.jobs[at.0].kind, Kind::Blocking(..));
        let Some(span) = self.jobs.span_mut(at) else {
            return;
        };
        if is_blocking && waited_us >= WAITED_US {
            span.miss_count = 0;
            span.forget_weights();
            // A wait that has kept its keys for so long is in no fight for them.
            span.asking_since_us
                .take_if(|_| waited_us >= patience_us(place));
            self.pace.renew_deadline();
        }
        span.miss_count += 1;
        if may_hurry(span, false) {
            self.pace.hurry_for(at);
        }
    }
}

fn patience_us(place: &Place<'_>) -> u64 {
    place.timeout_us / 100 * PATIENCE_PERCENT
}

fn may_hurry(span: &Span, is_key_kept: bool) -> bool {
    span.miss_count <= HURRIED_MISSES_MAX
        || (span.is_contested() && !is_key_kept && span.miss_count <= CONTESTED_MISSES_MAX)
}

/// Corrects the routes of the slots that a shard has denied to own.
pub(super) fn follow_owners<K>(shared: &mut Shared<K>, shard: ShardId, misses: &Misses) {
    for (key, owner) in &misses.keys {
        let slot = key_slot(key);
        if let Some(owner) = *owner
            && shared.routes.owner(slot) == shard
        {
            shared.routes.set_owner(slot, owner);
        }
    }
}

/// Divides keys among requests that fit into any entry.
pub(super) fn in_requests<T>(keys: Vec<T>, name_bytes: impl Fn(&T) -> usize) -> Vec<Vec<T>> {
    let (mut requests, mut bytes) = (Vec::<Vec<_>>::new(), 0);
    for key in keys {
        let key_bytes = name_bytes(&key) + 6;
        bytes += key_bytes;
        match requests.last_mut().filter(|_| bytes <= REQUEST_BYTES_MAX) {
            Some(request) => request.push(key),
            None => {
                bytes = key_bytes;
                requests.push(vec![key]);
            }
        }
    }
    requests
}
