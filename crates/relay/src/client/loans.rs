//! Gathers the keys of a part in one shard: see [`shards::loans`].
//!
//! The part asks the homes to lend its keys, and then runs on the first shard. A shard that lacks a key answers with
//! a miss, and the part tries again. Nothing here decides who serves a key, so a wrong guess only costs a round.

use std::collections::{BTreeMap, BTreeSet};

use group::entry::command::push_command;
use group::entry::relayed::Style;
use kv::routing::{Misses, Refusal};
use kv::{SHARD_LOAN, key_slot};
use shards::ShardId;
use shards::loans::Entry;

use crate::channel::Place;
use crate::job::{Kind, Span, Target};
use crate::lane::{Answer, Failure, Ticket};
use crate::lanes::Way;
use crate::replies;

use super::{Client, Shared};

/// Marks the part of a ticket as a request for loans.
pub(super) const LOAN_TICKET: usize = 1 << (usize::BITS - 1);

/// The job in the ticket of a request whose answer concerns none.
const NO_JOB: u64 = u64::MAX;

/// The size of the names in one request for loans. It is half of the lowest `max-entry-size`.
const REQUEST_BYTES_MAX: usize = 8 << 10;

/// The most keys of an operation that needs loans. More would not meet within the time of a request.
pub(super) const KEYS_MAX: usize = 100_000;

/// A part takes no more guesses once it has this many.
const SUCCESSORS_MAX: usize = 1_024;

/// A part tries again at once after this many misses. Later attempts wait, because its keys are large or far away.
pub(super) const HURRIED_MISSES_MAX: u32 = 8;

/// A blocking command that misses after this time has waited, and its keys have left since.
const WAITED_US: u64 = 100_000;

impl<K: Copy + Ord> Client<K> {
    /// Gives a part its span.
    pub(super) fn span_of(&mut self, shard: ShardId, (job, part): (usize, usize)) -> &mut Span {
        let (watches, job) = (&self.watches, &mut self.jobs[job]);
        let (kind, part) = (job.kind, &mut job.parts[part]);
        part.span.get_or_insert_with(|| {
            let commands = kind.commands(&part.request, self.context.database);
            let commands = commands.map(|(db, it)| (db, replies::arguments(it).collect()));
            let has_watches = kind == Kind::Transaction { has_watches: true };
            Span::new(commands, if has_watches { watches } else { &[] }, shard)
        })
    }

    /// Gives a part its span if one of its keys is probably lent, and updates the guesses of an existing one.
    #[inline]
    pub(super) fn guess_loans(
        &mut self,
        shared: &Shared<K>,
        now_us: u64,
        (job, part): (usize, usize),
    ) {
        let known = &mut self.jobs[job].parts[part];
        match (&mut known.span, known.target) {
            (Some(span), _) => span.guess(&shared.lent, now_us),
            (None, Target::Slot(slot)) if shared.lent.may_have_slot(slot, now_us) => {
                let span = self.span_of(shared.routes.owner(slot), (job, part));
                span.guess(&shared.lent, now_us);
                self.jobs[job].parts[part]
                    .span
                    .take_if(|it| !it.has_loans());
            }
            (None, _) => {}
        }
    }

    /// Asks homes for the keys of a part, which stays unsent. Returns its reply if they cannot lend.
    pub(super) fn borrow(
        &mut self,
        (shared, place): (&mut Shared<K>, &Place<'_>),
        (job, part): (usize, usize),
        homes: BTreeSet<ShardId>,
    ) -> Option<Vec<u8>> {
        let span = self.jobs[job].parts[part].span.as_mut()?;
        if span.key_count() > KEYS_MAX {
            return Some(too_many_keys_error());
        }
        self.failing_since_us.get_or_insert(place.now_us);
        for shard in homes.iter().copied().chain([ShardId::FIRST]) {
            span.shard = shard;
            match shared.lanes.way(place, &mut shared.gateways, shard) {
                Way::Lane if shared.early_homes.contains(&shard) => return None,
                Way::Lane => {}
                Way::Unknown => return None,
                Way::Sessions => return Some(replies::error(Refusal::CrossSlot)),
            }
        }
        let ticket = Ticket {
            client: self.key,
            job: self.first_job + job as u64,
            part: part | LOAN_TICKET,
        };
        let needed_count = span.key_count() as u64;
        let needed = homes
            .into_iter()
            .map(|home| (home, span.ask(&shared.routes, home)));
        let (needed, successors) = (Vec::from_iter(needed), std::mem::take(&mut span.successors));
        for (home, keys) in needed {
            self.ask_home(shared, (home, ticket), (keys, needed_count), place.now_us);
        }
        let mut guessed = BTreeMap::<ShardId, Vec<Vec<u8>>>::new();
        for key in successors {
            guessed
                .entry(shared.routes.owner(key_slot(&key)))
                .or_default()
                .push(key);
        }
        guessed.retain(|home, _| *home != ShardId::FIRST && !shared.early_homes.contains(home));
        for (home, keys) in guessed {
            if shared.lanes.way(place, &mut shared.gateways, home) == Way::Lane {
                let ticket = Ticket {
                    job: NO_JOB,
                    ..ticket
                };
                self.ask_home(shared, (home, ticket), (keys, 0), place.now_us);
            }
        }
        None
    }

    /// Adds requests for loans to the open lane of a home.
    fn ask_home(
        &mut self,
        shared: &mut Shared<K>,
        (home, ticket): (ShardId, Ticket<K>),
        (keys, needed_count): (Vec<Vec<u8>>, u64),
        now_us: u64,
    ) {
        let lane = shared.lanes.open.get_mut(&home).expect("the lane is open");
        for keys in in_requests(keys) {
            let entry = Entry::Lend { keys, needed_count }.encode();
            let records = lane.add(ticket, (Style::default(), false), entry.len() + 32, now_us);
            push_command(records, SHARD_LOAN.id, 0, [&[][..], &entry].into_iter());
            (self.sent_count, self.logged_count) = (self.sent_count + 1, self.logged_count + 1);
        }
        self.only_way = None;
    }

    /// Takes a home's answer to a request for loans, or for a list of keys.
    pub(super) fn take_loan_answer(
        &mut self,
        shared: &mut Shared<K>,
        home: ShardId,
        ticket: Ticket<K>,
        answer: Answer,
    ) {
        // CLIENT UNBLOCK may have ended the job.
        let job =
            (ticket.job.checked_sub(self.first_job)).and_then(|it| self.jobs.get_mut(it as usize));
        let Some(span) = job.and_then(|it| it.parts[ticket.part & !LOAN_TICKET].span.as_mut())
        else {
            return self.hurry();
        };
        let misses = match answer {
            Answer::Reply(reply, _) if reply.starts_with(b"*") => {
                let job = (ticket.job - self.first_job) as usize;
                return self.take_listing(home, (job, ticket.part & !LOAN_TICKET), &reply);
            }
            Answer::Reply(reply, _) if !replies::is_error(&reply) => return self.hurry(),
            Answer::Reply(reply, _) => misses_of(&reply).ok_or_else(|| reply.to_vec()),
            Answer::Bounced | Answer::Failed(Failure::Lost) => Ok(Misses::default()),
            Answer::Failed(Failure::Unsent { waited_ms } | Failure::Unconfirmed { waited_ms }) => {
                Err(super::unsent_error(home, waited_ms))
            }
            Answer::Failed(Failure::Refused(error)) => Err(replies::error(error)),
        };
        match misses {
            Ok(misses) => {
                span.forget_home(&mut shared.lent, &shared.routes, home);
                span.miss_count += 1;
                follow_owners(shared, home, &misses);
            }
            Err(error) => {
                span.refusal = Some(error);
                self.hurry();
            }
        }
    }

    /// Takes the miss of a part that was sent `waited_us` ago.
    pub(super) fn take_miss(
        &mut self,
        (shared, place): (&mut Shared<K>, &Place<'_>),
        (shard, waited_us): (ShardId, u64),
        at: (usize, usize),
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
            span.learn(shard, misses, &mut shared.lent, place.now_us);
            self.count_miss(shared, at, waited_us);
        }
        self.bounce(at, None, waited_us);
    }

    /// Takes the `MOVED` of a part that has a span. The shard has no key of that slot.
    pub(super) fn take_redirect(
        &mut self,
        (shared, place): (&mut Shared<K>, &Place<'_>),
        (shard, waited_us): (ShardId, u64),
        at: (usize, usize),
        (slot, address): (u16, &str),
    ) {
        if shared.routes.owner(slot) == shard {
            shared.routes.redirect(place.state, slot, address);
        }
        if shard == ShardId::FIRST {
            self.span_of(shard, at)
                .forget(&mut shared.lent, |it| it == slot);
        }
        self.count_miss(shared, at, waited_us);
        self.bounce(at, None, waited_us);
    }

    /// Counts a part that has its reply, if it has needed keys of several shards.
    #[inline]
    pub(super) fn count_crossing(&self, shared: &mut Shared<K>, (job, part): (usize, usize)) {
        let job = &self.jobs[job];
        if let Some(span) = &job.parts[part].span {
            // Only its shard sees the other keys of a script.
            let crosses = span.crosses || matches!(job.kind, Kind::Script { .. });
            shared.crossing_count += u64::from(crosses && span.has_loans());
        }
    }

    fn count_miss(&mut self, shared: &mut Shared<K>, (job, part): (usize, usize), waited_us: u64) {
        shared.miss_count += 1;
        let job = &mut self.jobs[job];
        let Some(span) = &mut job.parts[part].span else {
            return;
        };
        if matches!(job.kind, Kind::Blocking(..)) && waited_us >= WAITED_US {
            (span.miss_count, self.failing_since_us) = (0, None);
        }
        span.miss_count += 1;
        if span.miss_count <= HURRIED_MISSES_MAX {
            self.hurry();
        }
    }
}

/// Returns the miss that a reply is, if it is one.
pub(super) fn misses_of(reply: &[u8]) -> Option<Misses> {
    Misses::decode(reply.strip_prefix(b"-")?)
}

pub(super) fn too_many_keys_error() -> Vec<u8> {
    replies::error(format_args!(
        "CROSSSLOT an operation may use {KEYS_MAX} keys of several shards, nothing was read or written; \
         use fewer at a time, or set split-commands"
    ))
}

pub(super) fn scattered_error(waited_ms: u64) -> Vec<u8> {
    replies::error(format_args!(
        "TRYAGAIN the command's keys did not meet in one shard within {waited_ms} ms, nothing was read or written; \
         try again, or give large keys the same hash tag"
    ))
}

/// Corrects the routes of the slots that a shard has denied to own.
pub(super) fn follow_owners<K>(shared: &mut Shared<K>, shard: ShardId, misses: &Misses) {
    for (key, owner) in &misses.keys {
        let slot = key_slot(key);
        if let Some(owner) = owner.filter(|_| shared.routes.owner(slot) == shard) {
            shared.routes.set_owner(slot, owner);
        }
    }
}

/// Divides keys among requests that fit into any entry.
fn in_requests(keys: Vec<Vec<u8>>) -> Vec<Vec<Vec<u8>>> {
    let (mut requests, mut bytes) = (Vec::<Vec<Vec<u8>>>::new(), 0);
    for key in keys {
        bytes += key.len() + 4;
        match requests.last_mut().filter(|_| bytes <= REQUEST_BYTES_MAX) {
            Some(request) => request.push(key),
            None => {
                bytes = key.len() + 4;
                requests.push(vec![key]);
            }
        }
    }
    requests
}
