//! Gives a sidecar's session a [branch](kv::Branch) in each shard to which it sends a numbered request.
//!
//! The session itself is in this node's shard, and serves as the branch there. It lists the others, so that another
//! node can fence them all, and learn the [`Outcomes`] of the requests.
//!
//! 1. A numbered record leaves only for a branch that is listed as open.
//! 2. A branch is closed with the highest number that it may have run, and is never used again. So a shard that is silent
//!    or removed does not concern the resumption of later requests.
//! 3. No record of a write enters a log after its sidecar's deadline. The link ends instead. A sidecar that still waits
//!    resumes the session, and sends the write again with more time.

use std::collections::BTreeMap;

use group::entry::batch::Numbered;
use kv::{Branch, RequestId, SESSION_LIFE_MS, SessionNote};
use resp::Value;
use shards::ShardId;

use super::{Client, Shared};
use crate::channel::Place;
use crate::job::{Job, Join, Kind, Rank};
use crate::lane::{Answer, BranchTicket, Ticket};
use crate::lanes::shard_of_identity;
use crate::outcomes::{News, Outcomes};
use crate::replies;
use crate::request::{Numbering, Session};

/// The time for which a closed branch must be remembered. Nobody renews it, so it has expired by then.
const CLOSED_US: u64 = 2 * SESSION_LIFE_MS * 1_000;

/// A client's session, with the branches that are not known to be closed.
#[derive(Debug)]
pub(super) struct Branches {
    session: Session,
    acknowledged: u64,
    /// The highest number that an earlier generation may have run, of those that are in doubt.
    inherited: u64,
    /// The branches whose outcomes are missing from that number.
    unfenced_count: usize,
    /// Invariant: each shard has at most one that is not closing.
    used: Vec<UsedBranch>,
}

#[derive(Debug)]
struct UsedBranch {
    /// `None` if the shard is gone.
    shard: Option<ShardId>,
    identity: u64,
    stage: Stage,
    /// True while a note about it is on its way.
    is_asking: bool,
    /// The highest number that this node may have run there, apart from those in flight.
    through: u64,
}

/// All but the first and the last hold the branch's id.
#[derive(Debug, PartialEq, Eq)]
enum Stage {
    Opening,
    Unlisted(u64),
    Listed(u64),
    Closing(u64),
    /// Holds the error for the next request.
    Refused(Vec<u8>),
}

/// The branches that this node has begun to close, by their shard's identity and their id. The session's next
/// connection may still find such a branch listed as open.
#[derive(Debug, Default)]
pub(crate) struct ClosedBranches(BTreeMap<(u64, u64), u64>);

impl ClosedBranches {
    pub(crate) fn forget_expired(&mut self, now_us: u64) {
        self.0.retain(|_, until_us| now_us < *until_us);
    }
}

impl<K: Copy + Ord> Client<K> {
    /// Takes the session of an idle client, with the branches that it lists.
    pub(crate) fn adopt(
        &mut self,
        (shared, place): (&mut Shared<K>, &Place<'_>),
        session: Session,
        listed: &[Branch],
    ) {
        self.give_up_session(shared);
        shared.adopters.insert(session.id, self.key);
        let mut used = Vec::<UsedBranch>::new();
        for &Branch { identity, id, .. } in listed.iter().filter(|it| it.through == Branch::OPEN) {
            let is_spare = used.iter().any(|it| it.serves(identity));
            let stage = match is_spare || shared.closed.0.contains_key(&(identity, id)) {
                true => Stage::Closing(id),
                false => Stage::Listed(id),
            };
            used.push(UsedBranch::new(
                shard_of_identity(place, identity),
                identity,
                stage,
            ));
        }
        self.branches = Some(Box::new(Branches {
            session,
            acknowledged: 0,
            inherited: 0,
            unfenced_count: listed
                .iter()
                .filter(|it| it.is_in_doubt(session.first_doubt))
                .count(),
            used,
        }));
        self.close_branches(shared, place);
    }

    /// Forgets that this client has had its session last.
    pub(crate) fn give_up_session(&self, shared: &mut Shared<K>) {
        if let Some(branches) = &self.branches
            && shared.adopters.get(&branches.session.id) == Some(&self.key)
        {
            shared.adopters.remove(&branches.session.id);
        }
    }

    /// Returns the job that fences the listed branches that may have a request in doubt.
    pub(crate) fn fences(session: &Session, doubtful: &[(ShardId, Branch)]) -> Job {
        let notes = doubtful.iter().map(|(shard, branch)| {
            let note = SessionNote::Fence {
                session: branch.id,
                secret: session.secret,
                generation: session.generation,
                first: session.first_doubt,
            };
            (*shard, note.to_args())
        });
        Job::notes(Kind::Fence, Join::Fenced, notes)
    }

    /// Takes a branch's reply to its fence. Returns the part's own reply.
    pub(super) fn take_outcomes(&mut self, shared: &mut Shared<K>, reply: &[u8]) -> &'static [u8] {
        let (Some(outcomes), Some(branches)) = (Outcomes::of_reply(reply), &mut self.branches)
        else {
            return b"";
        };
        let last = outcomes.requests.last_key_value().map_or(0, |it| *it.0);
        branches.inherited = branches.inherited.max(last).max(outcomes.unknown_through);
        branches.unfenced_count -= 1;
        shared.news.push((self.key, News::Outcomes(outcomes)));
        replies::OK
    }

    /// Gives a new job its number, if a branch must know that it has run.
    #[inline]
    pub(super) fn number(&mut self, job: &mut Job, numbering: Numbering, crosses: bool) {
        let Some(branches) = &mut self.branches else {
            return;
        };
        branches.acknowledged = numbering.acknowledged;
        let is_whole = matches!(job.join, Join::Only | Join::Transaction);
        // Any other read may take several rounds, or needs a session that tracks its keys or waits for them.
        let is_kept_read = is_whole
            && job.kind == Kind::Plain
            && !job.is_unfenced
            && !crosses
            && self.tracking.is_none();
        if job.is_data && (job.is_write || is_kept_read) {
            (job.number, job.is_kept) = (numbering.number, is_whole && numbering.is_kept);
            job.read_hash = None;
            // A wait can be served at any later time anyway.
            if job.is_write && !matches!(job.kind, Kind::Blocking(..)) {
                job.limit_us = numbering.limit_us;
            }
            // A record names one slot at most.
            if crosses {
                job.rank = Rank::Barrier;
            }
        }
    }

    /// Ends the link of an overdue write. No later request may leave, because the write could not be repeated behind it.
    #[cold]
    pub(super) fn miss_deadline(&mut self, shared: &mut Shared<K>) {
        self.is_doomed = true;
        shared.news.push((self.key, News::Overdue));
    }

    /// Returns true if a numbered record may enter the open lane of a shard, and false while its branch is on its way.
    ///
    /// # Errors
    /// Returns the request's reply if the shard has refused a branch.
    #[inline]
    pub(super) fn has_branch(
        &mut self,
        (shared, place): (&mut Shared<K>, &Place<'_>),
        shard: ShardId,
    ) -> Result<bool, Vec<u8>> {
        let (Some(branches), Some(lane)) = (&mut self.branches, shared.lanes.open.get(&shard))
        else {
            return Ok(false);
        };
        let identity = lane.identity();
        if identity == place.state.identity() {
            return Ok(true);
        }
        let at = branches.used.iter().position(|it| it.serves(identity));
        let at = at.unwrap_or_else(|| {
            branches
                .used
                .push(UsedBranch::new(Some(shard), identity, Stage::Opening));
            branches.used.len() - 1
        });
        match &mut branches.used[at].stage {
            Stage::Listed(_) => return Ok(true),
            Stage::Refused(error) => {
                let error = std::mem::take(error);
                branches.used.remove(at);
                return Err(error);
            }
            _ => branches.ask((shared, place), self.key, at),
        }
        Ok(false)
    }

    /// Returns the head of a job's record for the shard with this identity, which [has a branch](Client::has_branch).
    #[inline]
    pub(super) fn numbered(&self, identity: u64, job: usize) -> Option<Numbered> {
        let protocol = self.protocol();
        let job = Some(&self.jobs[job]).filter(|it| it.number > 0)?;
        let branches = self.branches.as_ref()?;
        let listed = branches.used.iter().find_map(|it| match it.stage {
            Stage::Listed(id) if it.identity == identity => Some(id),
            _ => None,
        });
        Some(Numbered {
            id: RequestId {
                session: listed.unwrap_or(branches.session.id),
                generation: branches.session.generation,
                number: job.number,
                protocol,
            },
            acknowledged: branches.acknowledged.min(job.number - 1),
            is_kept: job.is_kept,
            knows_shards: true,
            slot: job.only_slot().filter(|_| job.rank == Rank::InSlots),
        })
    }

    /// Notes a request that a shard has answered, or may have run. One that must go elsewhere does not concern the branch.
    #[inline]
    pub(super) fn note_outcome(&mut self, shard: ShardId, number: u64) {
        let used = self.branches.iter_mut().flat_map(|it| &mut it.used);
        for branch in
            used.filter(|it| it.shard == Some(shard) && matches!(it.stage, Stage::Listed(_)))
        {
            branch.through = branch.through.max(number);
        }
    }

    /// Follows a shard's refusal of a numbered record. Either the branch has expired, and the next round opens another
    /// one. Or the session is resumed elsewhere, and then refuses to list that one.
    pub(super) fn lose_branch(&mut self, shared: &Shared<K>, place: &Place<'_>, shard: ShardId) {
        let identity = shared.lanes.open.get(&shard).map(|it| it.identity());
        self.is_doomed |= identity == Some(place.state.identity());
        for branch in self.branches.iter_mut().flat_map(|it| &mut it.used) {
            if let Stage::Listed(id) = branch.stage
                && Some(branch.identity) == identity
            {
                branch.stage = Stage::Closing(id);
            }
        }
    }

    /// Closes the branches that are lost, and the unused ones of shards that are silent or gone.
    pub(crate) fn close_branches(&mut self, shared: &mut Shared<K>, place: &Place<'_>) {
        // A client that has logged in as another user has left its session to the next connection.
        let is_own = |it: &Branches| shared.adopters.get(&it.session.id) == Some(&self.key);
        let may_close =
            |it: &&mut Box<Branches>| it.session.may_close && it.unfenced_count == 0 && is_own(it);
        let Some(branches) = self.branches.as_mut().filter(may_close) else {
            return;
        };
        for at in 0..branches.used.len() {
            let branch = &mut branches.used[at];
            let is_busy = branch.shard.is_some_and(|it| self.jobs.is_busy(it));
            if let Stage::Listed(id) = branch.stage
                && !is_busy
                && shard_of_identity(place, branch.identity)
                    .is_none_or(|it| shared.silent.contains(&it))
            {
                branch.stage = Stage::Closing(id);
            }
            if matches!(branch.stage, Stage::Closing(_)) {
                branches.ask((shared, place), self.key, at);
            }
        }
    }

    /// Takes a shard's answer to a note about a branch. Without a reply, a later round or check sends the note again.
    pub(super) fn take_branch_answer(
        &mut self,
        shard: ShardId,
        ticket: BranchTicket,
        answer: &Answer,
    ) {
        let Some(branches) = self
            .branches
            .as_mut()
            .filter(|it| it.session.id == ticket.session)
        else {
            return;
        };
        let asked = match ticket {
            BranchTicket { id: 0, .. } => Stage::Opening,
            BranchTicket {
                id, closes: true, ..
            } => Stage::Closing(id),
            BranchTicket { id, .. } => Stage::Unlisted(id),
        };
        let is_it =
            |it: &UsedBranch| it.is_asking && it.identity == ticket.identity && it.stage == asked;
        let Some(at) = branches.used.iter().position(is_it) else {
            return;
        };
        let branch = &mut branches.used[at];
        branch.is_asking = false;
        let Answer::Reply(reply, _) = answer else {
            return;
        };
        match asked {
            Stage::Opening => {
                branch.stage = match replies::decode(reply) {
                    Some(Value::Integer(id)) => Stage::Unlisted(id.cast_unsigned()),
                    _ => Stage::Refused(replies::error(format_args!(
                        "TRYAGAIN shard {shard} has refused the sidecar a session ({}), nothing was read or written",
                        replies::text(reply)
                    ))),
                };
            }
            Stage::Unlisted(_) if replies::is_error(reply) => self.is_doomed = true,
            Stage::Unlisted(id) => branch.stage = Stage::Listed(id),
            _ => _ = branches.used.remove(at),
        }
        self.hurry();
    }
}

impl Branches {
    /// Sends the note that takes a branch to its next stage, unless that is on its way or its lane is not open yet.
    #[cold]
    fn ask<K: Copy + Ord>(
        &mut self,
        (shared, place): (&mut Shared<K>, &Place<'_>),
        client: K,
        at: usize,
    ) {
        let (session, branch) = (self.session, &mut self.used[at]);
        let identity = branch.identity;
        let list = |id, through| SessionNote::List {
            session: session.id,
            generation: session.generation,
            acknowledged: self.acknowledged,
            branch: Branch {
                identity,
                id,
                through,
            },
        };
        let (id, shard, note) = match branch.stage {
            _ if branch.is_asking => return,
            Stage::Opening => {
                let (user, secret) = (session.user, session.secret);
                (
                    0,
                    shard_of_identity(place, identity),
                    SessionNote::Open { user, secret },
                )
            }
            Stage::Unlisted(id) => (id, place.state.number(), list(id, Branch::OPEN)),
            Stage::Closing(id) => {
                (shared.closed.0).insert((identity, id), place.now_us + CLOSED_US);
                (
                    id,
                    place.state.number(),
                    list(id, branch.through.max(self.inherited)),
                )
            }
            Stage::Listed(_) | Stage::Refused(_) => return,
        };
        if let Some(shard) = shard
            && shared.lanes.try_open(place, &mut shared.gateways, shard)
        {
            let closes = matches!(branch.stage, Stage::Closing(_));
            let ticket = BranchTicket {
                session: session.id,
                identity,
                id,
                closes,
            };
            (shared.lanes).push_session_note(
                shard,
                Ticket::Branch(client, ticket),
                &note,
                place.now_us,
            );
            branch.is_asking = true;
        }
    }
}

impl UsedBranch {
    fn new(shard: Option<ShardId>, identity: u64, stage: Stage) -> UsedBranch {
        UsedBranch {
            shard,
            identity,
            stage,
            is_asking: false,
            through: 0,
        }
    }

    /// Returns true if it takes the further requests for the shard with this identity.
    fn serves(&self, identity: u64) -> bool {
        self.identity == identity && !matches!(self.stage, Stage::Closing(_))
    }
}
