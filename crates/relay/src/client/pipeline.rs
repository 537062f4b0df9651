//! The jobs of one client. Only this module changes the [stage](Stage) of a part, and the counts that follow from it.
//!
//! | from | to | when |
//! |---|---|---|
//! | `Waiting`, `Asking` | `Asking` | It asks a shard for loans, or for a list of keys. |
//! | `Asking` | `Waiting` | The last of those answers comes. |
//! | `Waiting` | `Sent` | The [order](super::order) lets it leave. |
//! | `Sent` | `Bounced` | It is known not to have run. |
//! | `Bounced` | `Waiting` | A round begins, and no part is in flight to that shard. |
//! | all but `Done` | `Done` | It gets a reply or an error. |

use std::collections::VecDeque;
use std::ops::Index;

use bytes::Bytes;
use shards::ShardId;
use smallvec::SmallVec;

use crate::job::{Attempt, Job, Join, JointRead, Part, Path, Span, Stage};
use crate::lane::PartId;

use super::order::Order;

/// The index of a job, and that of one of its parts. It is valid until the oldest job leaves.
pub(super) type At = (usize, usize);

#[derive(Debug, Default)]
pub(super) struct Pipeline {
    jobs: VecDeque<Job>,
    /// The number of the oldest job.
    first_number: u64,
    counts: Counts,
}

/// Sums over all parts.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Counts {
    pub(super) parts: usize,
    waiting: usize,
    asking: usize,
    pub(super) bounced: usize,
    /// The parts in flight on each path that has any, in the order of the paths.
    sent: SmallVec<(Path, usize), 2>,
    /// The parts of writes that are not done.
    pub(super) open_writes: usize,
    pub(super) request_bytes: usize,
    /// The replies that wait for earlier ones.
    pub(super) reply_bytes: usize,
}

impl Pipeline {
    /// Adds a new job. Returns its index.
    #[inline]
    pub(super) fn push(&mut self, mut job: Job) -> usize {
        self.admit(&mut job);
        self.jobs.push_back(job);
        self.jobs.len() - 1
    }

    /// Removes the oldest job if all its parts are done.
    #[inline]
    pub(super) fn pop_finished(&mut self) -> Option<Job> {
        self.jobs.front().filter(|job| job.open_count == 0)?;
        let job = self.jobs.pop_front()?;
        self.counts.add_job(&job, -1);
        self.first_number += 1;
        Some(job)
    }

    /// Takes back the job that was just removed, with new parts.
    pub(super) fn put_back(&mut self, mut job: Job) {
        self.admit(&mut job);
        self.jobs.push_front(job);
        self.first_number -= 1;
    }

    /// Gives the oldest job other parts, and returns those that it had. No connection may wait for one of those.
    pub(super) fn replace_first_parts(&mut self, parts: SmallVec<Part, 1>) -> SmallVec<Part, 1> {
        let mut job = self.jobs.pop_front().expect("the client has a job");
        self.counts.add_job(&job, -1);
        let old = std::mem::replace(&mut job.parts, parts);
        self.admit(&mut job);
        self.jobs.push_front(job);
        old
    }

    /// Counts a question that a part puts to a shard.
    pub(super) fn ask(&mut self, at: At) {
        let count = match self.part(at).stage {
            Stage::Asking(count) => count,
            _ => 0,
        };
        self.change(at, Stage::Asking(count + 1));
    }

    /// Counts the answer to such a question. Returns `None` if the part has ended meanwhile.
    pub(super) fn answer(&mut self, id: PartId) -> Option<At> {
        let at = (id.job >= self.first_number).then(|| self.at(id))?;
        match self.part(at).stage {
            Stage::Asking(1) => self.change(at, Stage::Waiting),
            Stage::Asking(count) => self.change(at, Stage::Asking(count - 1)),
            Stage::Done(_) => return None,
            ref stage => panic!("{id:?} has asked nothing, and is {stage:?}"),
        }
        Some(at)
    }

    #[inline]
    pub(super) fn send(&mut self, at: At, path: Path, attempt: Attempt) {
        self.change(at, Stage::Sent(path));
        self.part_mut(at).attempt = attempt;
    }

    /// Notes that a part has not run. It keeps `reply` for the case that a later part has.
    pub(super) fn bounce(&mut self, at: At, reply: Option<Bytes>) {
        self.change(at, Stage::Bounced(self.path(at), reply));
    }

    /// Lets the bounced parts wait for another attempt, unless a part in flight may still overtake them.
    pub(super) fn release_bounced(&mut self) {
        for job in 0..self.jobs.len() {
            if self.counts.bounced == 0 {
                return;
            }
            for at in self.parts_of(job) {
                if let Stage::Bounced(path, _) = self.part(at).stage
                    && !self.is_busy(path.shard())
                {
                    self.change(at, Stage::Waiting);
                }
            }
        }
    }

    /// Gives a part its reply.
    #[inline]
    pub(super) fn finish(&mut self, at: At, reply: impl Into<Bytes>) {
        self.change(at, Stage::Done(reply.into()));
        add(&mut self.jobs[at.0].open_count, -1);
    }

    /// Appends a reply to that of the last job. It counts as a request, so that the window bounds it.
    pub(super) fn append_reply(&mut self, reply: &[u8]) {
        let job = self.jobs.back_mut().expect("the client has a job");
        job.later_replies.extend_from_slice(reply);
        self.counts.request_bytes += reply.len();
    }

    pub(super) fn joint_read_mut(&mut self) -> Option<&mut JointRead> {
        match &mut self.jobs.back_mut()?.join {
            Join::Joint(read) => Some(read),
            _ => None,
        }
    }

    /// Returns the joint read. No job follows one.
    #[inline]
    pub(super) fn joint_read(&self) -> Option<&JointRead> {
        match &self.jobs.back()?.join {
            Join::Joint(read) => Some(read),
            _ => None,
        }
    }

    pub(super) fn set_request(&mut self, at: At, request: Vec<u8>) {
        let growth = request.len() as isize - self.part(at).request.len() as isize;
        add(&mut self.counts.request_bytes, growth);
        self.part_mut(at).request = request;
    }

    #[inline]
    pub(super) fn set_note_at(&mut self, at: At, offset: usize) {
        self.part_mut(at).note_at = offset;
    }

    pub(super) fn set_span(&mut self, at: At, span: Option<Box<Span>>) {
        self.part_mut(at).span = span;
    }

    pub(super) fn span_mut(&mut self, at: At) -> Option<&mut Span> {
        self.part_mut(at).span.as_deref_mut()
    }

    #[inline]
    pub(super) fn counts(&self) -> &Counts {
        &self.counts
    }

    #[inline]
    pub(super) fn len(&self) -> usize {
        self.jobs.len()
    }

    #[inline]
    pub(super) fn front(&self) -> Option<&Job> {
        self.jobs.front()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Job> {
        self.jobs.iter()
    }

    #[inline]
    pub(super) fn parts_of(&self, job: usize) -> impl Iterator<Item = At> + use<> {
        (0..self.jobs[job].parts.len()).map(move |part| (job, part))
    }

    #[inline]
    pub(super) fn part(&self, (job, part): At) -> &Part {
        &self.jobs[job].parts[part]
    }

    #[inline]
    pub(super) fn id(&self, (job, part): At) -> PartId {
        let job = self.first_number + job as u64;
        PartId { job, part }
    }

    #[inline]
    pub(super) fn at(&self, id: PartId) -> At {
        let first = self.first_number;
        assert!(id.job >= first, "{id:?} is older than job {first}");
        ((id.job - first) as usize, id.part)
    }

    /// Returns the path of a part in flight.
    #[inline]
    pub(super) fn path(&self, at: At) -> Path {
        match &self.part(at).stage {
            Stage::Sent(path) => *path,
            stage => panic!("part {at:?} is {stage:?}, and not in flight"),
        }
    }

    /// Returns the paths that have parts in flight, each with their number.
    #[inline]
    pub(super) fn in_flight(&self) -> &[(Path, usize)] {
        &self.counts.sent
    }

    #[inline]
    pub(super) fn has_sent(&self, selects: impl Fn(Path) -> bool) -> bool {
        self.counts.sent.iter().any(|it| selects(it.0))
    }

    /// Returns true if a part is in flight to a shard.
    pub(super) fn is_busy(&self, shard: ShardId) -> bool {
        self.has_sent(|path| path.shard() == shard)
    }

    /// Returns true if a part needs a further round.
    #[inline]
    pub(super) fn has_unsent(&self) -> bool {
        self.counts.waiting + self.counts.asking + self.counts.bounced > 0
    }

    /// Returns true if no part expects an answer.
    #[inline]
    pub(super) fn is_quiet(&self) -> bool {
        self.counts.sent.is_empty() && self.counts.asking == 0
    }

    /// Returns true if the oldest job needs a further round, and expects no answer.
    #[inline]
    pub(super) fn is_stalled(&self) -> bool {
        let expects = |it: &Part| matches!(it.stage, Stage::Sent(_) | Stage::Asking(_));
        let stalls = |job: &Job| job.open_count > 0 && !job.parts.iter().any(expects);
        self.has_unsent() && self.front().is_some_and(stalls)
    }

    /// Panics if a count is wrong, or if a part in flight could pass one that it follows.
    pub(super) fn check_invariants(&self) {
        let (mut counts, mut order) = (Counts::default(), Order::with_slots());
        let mut sent_count: usize = self.counts.sent.iter().map(|it| it.1).sum();
        for (index, job) in self.jobs.iter().enumerate() {
            counts.add_job(job, 1);
            let mut open_count = 0;
            for part in &job.parts {
                open_count += usize::from(!matches!(part.stage, Stage::Done(_)));
                match part.stage {
                    Stage::Sent(path) => {
                        let paths = order.paths(job, part);
                        assert!(paths.contains(path), "job {index}: {path:?}, {paths:?}");
                        add(&mut sent_count, -1);
                    }
                    Stage::Asking(count) => assert!(count > 0 && part.span.is_some()),
                    Stage::Waiting | Stage::Bounced(..) | Stage::Done(_) => {}
                }
            }
            assert_eq!(job.open_count, open_count, "job {index}");
            if sent_count > 0 {
                order.add(job, |_| true);
            }
        }
        assert_eq!(self.counts, counts);
    }

    #[inline]
    fn admit(&mut self, job: &mut Job) {
        let waiting = self.counts.waiting + job.parts.len();
        job.open_count = job.parts.len();
        self.counts.add_job(job, 1);
        assert_eq!(self.counts.waiting, waiting, "a new part must wait");
    }

    #[inline]
    fn change(&mut self, at: At, new: Stage) {
        use Stage::{Asking, Bounced, Done, Sent, Waiting};
        let job = &mut self.jobs[at.0];
        let old = &mut job.parts[at.1].stage;
        let is_allowed = matches!(
            (&*old, &new),
            (Waiting, Asking(_) | Sent(_) | Done(_))
                | (Asking(_), Asking(_) | Waiting | Done(_))
                | (Sent(_), Bounced(..) | Done(_))
                | (Bounced(..), Waiting | Done(_))
        );
        assert!(is_allowed, "part {at:?} goes from {old:?} to {new:?}");
        self.counts.add_stage(old, job.is_write, -1);
        self.counts.add_stage(&new, job.is_write, 1);
        *old = new;
    }

    #[inline]
    fn part_mut(&mut self, (job, part): At) -> &mut Part {
        &mut self.jobs[job].parts[part]
    }
}

impl Index<usize> for Pipeline {
    type Output = Job;

    #[inline]
    fn index(&self, job: usize) -> &Job {
        &self.jobs[job]
    }
}

impl Counts {
    /// Adds a job, or removes it if `sign` is -1.
    #[inline]
    fn add_job(&mut self, job: &Job, sign: isize) {
        add(
            &mut self.request_bytes,
            sign * job.later_replies.len() as isize,
        );
        for part in &job.parts {
            add(&mut self.parts, sign);
            add(&mut self.request_bytes, sign * part.request.len() as isize);
            self.add_stage(&part.stage, job.is_write, sign);
        }
    }

    #[inline]
    fn add_stage(&mut self, stage: &Stage, is_write: bool, sign: isize) {
        match stage {
            Stage::Waiting => add(&mut self.waiting, sign),
            Stage::Asking(_) => add(&mut self.asking, sign),
            Stage::Sent(path) => self.add_sent(*path, sign),
            Stage::Bounced(..) => add(&mut self.bounced, sign),
            Stage::Done(reply) => return add(&mut self.reply_bytes, sign * reply.len() as isize),
        }
        if is_write {
            add(&mut self.open_writes, sign);
        }
    }

    fn add_sent(&mut self, path: Path, sign: isize) {
        let index = self.sent.binary_search_by_key(&path, |it| it.0);
        let index = index.unwrap_or_else(|index| {
            self.sent.insert(index, (path, 0));
            index
        });
        add(&mut self.sent[index].1, sign);
        if self.sent[index].1 == 0 {
            self.sent.remove(index);
        }
    }
}

#[inline]
#[track_caller]
fn add(count: &mut usize, change: isize) {
    match count.checked_add_signed(change) {
        Some(sum) => *count = sum,
        None => panic!("a count of {count} changes by {change}"),
    }
}
