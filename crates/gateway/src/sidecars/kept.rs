//! The replies that a replica keeps for sessions, until their sidecars acknowledge them.

use std::collections::BTreeMap;

use backlog::{Holding, Item, Owners, Queue};
use group::entry::batch::Numbered;
use kv::{ClientSession, RequestId};
use relay::{Fate, Outcome, Outcomes};
use smallvec::SmallVec;

/// The size of a kept reply, without its bytes.
const REPLY_BYTES: usize = size_of::<Reply>();

/// The size from which a reply is freed by itself. Smaller ones go with their session's others.
const LARGE_BYTES: usize = 1_024;

/// An empty queue keeps room for this many replies.
const IDLE_CAPACITY: usize = 4;

#[derive(Debug, Default)]
pub(crate) struct KeptReplies {
    sessions: Owners<Kept>,
    /// The number of requests so far, as a measure of age.
    request_count: u64,
}

#[derive(Debug, Default)]
struct Kept {
    user: u64,
    /// This node does not know the fate of the lost requests, unless it has their replies.
    replies: Queue<Reply>,
    /// The value of `request_count` at its last request.
    used: u64,
}

#[derive(Debug)]
struct Reply {
    number: u64,
    slot: Option<u16>,
    /// `None` if it could not be kept.
    bytes: Option<SmallVec<u8, 24>>,
}

/// Replies that could be freed. The costliest go first.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Candidate {
    /// Their bytes, times their age in requests.
    cost: u64,
    session: u64,
    /// The place of one large reply, or `None` for all of the session.
    place: Option<usize>,
}

impl KeptReplies {
    /// Begins a request that runs, and frees the replies that it acknowledges.
    pub(crate) fn begin(&mut self, numbered: &Numbered, session: &ClientSession) {
        self.request_count += 1;
        let new = || Kept::new(session.user, session.last);
        self.sessions.change(numbered.id.session, new, |kept| {
            kept.used = self.request_count;
            let replies = &mut kept.replies;
            let is_acknowledged = |it: &Reply| it.number <= numbered.acknowledged;
            while replies.pop_front_if(is_acknowledged).is_some() {}
            // These belong to reads that run again, and to a pop that was taken back.
            let is_repeated = |it: &Reply| it.number >= numbered.id.number.max(session.last + 1);
            while replies.pop_back_if(is_repeated).is_some() {}
            if replies.items().is_empty() && replies.items().capacity() > 8 * IDLE_CAPACITY {
                replies.shrink_to(IDLE_CAPACITY);
            }
        });
    }

    /// Keeps the reply to a user's request, or notes with `None` that it has none.
    pub(crate) fn keep(
        &mut self,
        (id, slot): (RequestId, Option<u16>),
        user: u64,
        reply: Option<&[u8]>,
    ) {
        let (number, bytes) = (id.number, reply.map(SmallVec::from));
        let (reply, new) = (
            Reply {
                number,
                slot,
                bytes,
            },
            || Kept::new(user, number - 1),
        );
        (self.sessions).change(id.session, new, |it| it.replies.insert(reply));
    }

    /// Frees replies if they exceed the limit. The user with the most gives up its large and old
    /// ones. So no user can push another below an equal share, and one connection's large replies
    /// do not cost the others their small ones.
    #[inline]
    pub(crate) fn trim(&mut self, bytes_max: usize) {
        if self.bytes() > bytes_max {
            // The margin spreads the cost of the search over many replies.
            self.shrink_to(bytes_max - bytes_max / 8);
        }
    }

    /// Frees the replies of the sessions that have ended.
    pub(crate) fn retain(&mut self, exists: impl Fn(u64) -> bool) {
        self.sessions.retain(|id, _| exists(id));
    }

    /// Returns the fate of a request whose number is not above its session's last, in a cluster without shards.
    pub(crate) fn fate(&self, session: u64, number: u64) -> Fate<'_> {
        let Some(kept) = self.sessions.holdings().get(&session) else {
            return Fate::Unknown;
        };
        let replies = kept.replies.items();
        match replies.binary_search_by_key(&number, |it| it.number) {
            Ok(at) => (replies[at].bytes.as_deref()).map_or(Fate::Unknown, Fate::Answered),
            Err(_) if number <= kept.replies.lost() => Fate::Unknown,
            Err(_) => Fate::Refused,
        }
    }

    /// Returns the outcomes of a fenced session's requests from number `first` on.
    pub(crate) fn outcomes(&self, id: u64, session: &ClientSession, first: u64) -> Outcomes {
        let (kept, last) = (self.sessions.holdings().get(&id), session.last);
        let replies = kept.iter().flat_map(|it| it.replies.items());
        let requests = replies
            .filter(|it| (first..=last).contains(&it.number))
            .map(|it| {
                let reply = it.bytes.as_deref().map(<[u8]>::to_vec);
                (
                    it.number,
                    Outcome {
                        slot: it.slot,
                        reply,
                    },
                )
            });
        Outcomes {
            last,
            unknown_through: kept.map_or(last, |it| it.replies.lost().min(last)),
            requests: requests.collect(),
        }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.sessions.bytes()
    }

    /// Estimates the memory that [`KeptReplies::bytes`] lacks.
    pub(crate) fn index_bytes(&self) -> usize {
        self.sessions.holdings().len() * (2 * size_of::<Kept>() + IDLE_CAPACITY * REPLY_BYTES)
    }

    #[cold]
    fn shrink_to(&mut self, bytes_max: usize) {
        let mut users = BTreeMap::<u64, (usize, Vec<Candidate>)>::new();
        let sessions = self.sessions.holdings().iter();
        for (id, kept) in sessions.filter(|it| it.1.bytes() > 0) {
            let (bytes, candidates) = users.entry(kept.user).or_default();
            *bytes += kept.bytes();
            kept.add_candidates(*id, self.request_count, candidates);
        }
        users.values_mut().for_each(|it| it.1.sort_unstable());
        while self.bytes() > bytes_max
            && let Some((bytes, candidates)) = users.values_mut().max_by_key(|it| it.0)
            && let Some(Candidate { session, place, .. }) = candidates.pop()
        {
            let before = self.bytes();
            (self.sessions).change(session, Kept::default, |it| it.free(place));
            *bytes -= before - self.bytes();
        }
    }
}

impl Kept {
    fn new(user: u64, unknown_through: u64) -> Kept {
        Kept {
            user,
            replies: Queue::after(unknown_through),
            used: 0,
        }
    }

    fn add_candidates(&self, session: u64, request_count: u64, candidates: &mut Vec<Candidate>) {
        let mut add = |place, bytes: usize, later_count: usize| {
            let age = request_count - self.used + later_count as u64 + 1;
            candidates.push(Candidate {
                cost: age.saturating_mul(bytes as u64),
                session,
                place,
            });
        };
        let (replies, mut rest_bytes) = (self.replies.items(), self.bytes());
        for (place, reply) in replies.iter().enumerate() {
            let bytes = reply.bytes() - REPLY_BYTES;
            if bytes >= LARGE_BYTES {
                add(Some(place), bytes, replies.len() - 1 - place);
                rest_bytes -= bytes;
            }
        }
        add(None, rest_bytes, 0);
    }

    /// Frees the reply at a place, or else all replies.
    fn free(&mut self, place: Option<usize>) {
        match place {
            Some(place) => self.replies.change(place, |it| it.bytes = None),
            None => {
                self.replies.lose_all();
                self.used = 0;
            }
        }
    }
}

impl Holding for Kept {
    #[inline]
    fn bytes(&self) -> usize {
        self.replies.bytes()
    }
}

impl Item for Reply {
    type Position = u64;

    fn position(&self) -> u64 {
        self.number
    }

    #[inline]
    fn bytes(&self) -> usize {
        let spilled = self.bytes.as_ref().filter(|it| it.spilled());
        REPLY_BYTES + spilled.map_or(0, |it| it.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(kept: &mut KeptReplies, (user, session): (u64, u64), numbers: [u64; 2], reply: &[u8]) {
        let [acknowledged, number] = numbers;
        let id = RequestId {
            session,
            generation: 0,
            number,
            protocol: resp::Protocol::Resp2,
        };
        let state = ClientSession {
            user,
            secret: 0,
            generation: 0,
            last: number - 1,
            until_ms: 0,
            wait: None,
            returned: (0, 0),
            opened_ms: 0,
        };
        let numbered = Numbered {
            id,
            acknowledged,
            is_kept: true,
            slot: None,
            knows_shards: false,
        };
        kept.begin(&numbered, &state);
        kept.keep((id, None), user, Some(reply));
    }

    #[test]
    fn a_request_is_answered_refused_or_unknown() {
        let mut kept = KeptReplies::default();
        run(&mut kept, (1, 9), [3, 5], b":5");
        run(&mut kept, (1, 9), [3, 7], b":7");
        assert_eq!(kept.fate(9, 4), Fate::Unknown, "it precedes a snapshot");
        assert_eq!(kept.fate(9, 5), Fate::Answered(b":5"));
        assert_eq!(kept.fate(9, 6), Fate::Refused);
        assert_eq!(kept.fate(8, 5), Fate::Unknown);

        run(&mut kept, (1, 9), [5, 7], b":again");
        assert_eq!(kept.fate(9, 7), Fate::Answered(b":again"));
        assert_eq!(kept.bytes(), REPLY_BYTES);
        kept.retain(|_| false);
        assert_eq!(kept.bytes(), 0);
    }

    #[test]
    fn the_user_with_the_most_replies_loses_its_oldest() {
        let mut kept = KeptReplies::default();
        run(&mut kept, (1, 1), [0, 1], &[0; 1_000]);
        for session in 2..=9 {
            run(&mut kept, (2, session), [0, 1], &[0; 1_000]);
        }
        kept.trim(5_000);
        let has_reply = |session: &u64| kept.fate(*session, 1) != Fate::Unknown;
        assert_eq!(Vec::from_iter((1..=9).filter(has_reply)), [1, 7, 8, 9]);
        assert!(kept.bytes() <= 5_000);
    }

    #[test]
    fn large_replies_go_before_small_ones_unless_those_are_far_older() {
        let mut kept = KeptReplies::default();
        run(&mut kept, (1, 1), [0, 1], &[0; 50_000]);
        (1..=1_000).for_each(|it| run(&mut kept, (1, 2), [it - 1, it], b"a worker's job"));
        for number in 1..=40 {
            let bytes = if number % 2 == 0 { 2_000 } else { 100_000 };
            run(&mut kept, (1, 3), [0, number], &vec![0; bytes]);
            kept.trim(1_000_000);
            assert!(kept.bytes() <= 1_000_000);
        }
        assert_eq!(kept.fate(1, 1), Fate::Unknown);
        assert_eq!(kept.fate(2, 1_000), Fate::Answered(b"a worker's job"));
        let has_reply = |number| matches!(kept.fate(3, number), Fate::Answered(_));
        assert!((2..=40).step_by(2).all(has_reply) && has_reply(39));
        assert_eq!(kept.fate(3, 1), Fate::Unknown);
        let sessions = kept.sessions.holdings().values();
        let sizes = sessions.flat_map(|it| it.replies.items()).map(Reply::bytes);
        assert_eq!(kept.bytes(), sizes.sum());
    }
}
