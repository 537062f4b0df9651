//! The replies that a replica keeps for sessions, until their sidecars acknowledge them.

use std::collections::{BTreeMap, VecDeque};

use group::entry::batch::Numbered;
use kv::{ClientSession, RequestId};
use smallvec::SmallVec;

type Reply = SmallVec<[u8; 24]>;

/// The size of a kept reply, without its bytes.
const REPLY_BYTES: usize = size_of::<(u64, Option<Reply>)>();

/// An empty queue keeps room for this many replies.
const IDLE_CAPACITY: usize = 4;

#[derive(Debug, Default)]
pub(crate) struct KeptReplies {
    sessions: BTreeMap<u64, Kept>,
    bytes: usize,
    /// The number of requests so far, as a measure of age.
    request_count: u64,
}

#[derive(Debug, Default)]
struct Kept {
    user: u64,
    /// This node does not know the fate of the requests up to this number, unless it has their replies.
    unknown_through: u64,
    /// Ordered by number. `None` stands for a reply that could not be kept.
    replies: VecDeque<(u64, Option<Reply>)>,
    bytes: usize,
    /// The value of `request_count` at its last request.
    used: u64,
}

/// The fate of a request whose number is not above its session's last.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Fate<'a> {
    Answered(&'a [u8]),
    /// It has not reached the log, although a later one has.
    Refused,
    Unknown,
}

impl KeptReplies {
    /// Begins a request that runs, and frees the replies that it acknowledges.
    pub(crate) fn begin(&mut self, numbered: &Numbered, session: &ClientSession) {
        self.request_count += 1;
        let kept = self.sessions.entry(numbered.id.session);
        let kept = kept.or_insert_with(|| Kept::new(session.user, session.last));
        kept.used = self.request_count;
        self.bytes -= kept.bytes;
        let is_acknowledged = |it: &(u64, _)| it.0 <= numbered.acknowledged;
        while kept.replies.front().is_some_and(is_acknowledged) {
            kept.bytes -= kept.replies.pop_front().as_ref().map_or(0, size);
        }
        // These belong to reads that run again, and to a pop that was taken back.
        while (kept.replies.back()).is_some_and(|it| it.0 >= numbered.id.number) {
            kept.bytes -= kept.replies.pop_back().as_ref().map_or(0, size);
        }
        if kept.replies.is_empty() && kept.replies.capacity() > 8 * IDLE_CAPACITY {
            kept.replies.shrink_to(IDLE_CAPACITY);
        }
        self.bytes += kept.bytes;
    }

    /// Keeps the reply to a user's request, or notes with `None` that it has none.
    pub(crate) fn keep(&mut self, id: RequestId, user: u64, reply: Option<&[u8]>) {
        let kept = self.sessions.entry(id.session);
        let kept = kept.or_insert_with(|| Kept::new(user, id.number - 1));
        let reply = (id.number, reply.map(Reply::from_slice));
        let bytes = size(&reply);
        kept.replies.push_back(reply);
        (kept.bytes, self.bytes) = (kept.bytes + bytes, self.bytes + bytes);
    }

    /// Frees replies if they exceed the limit. The user with the most gives up those of its least
    /// recently used sessions, so no user can push another below an equal share.
    #[inline]
    pub(crate) fn trim(&mut self, bytes_max: usize) {
        if self.bytes > bytes_max {
            // The margin spreads the cost of the search over many replies.
            self.shrink_to(bytes_max - bytes_max / 8);
        }
    }

    /// Frees the replies of the sessions that have ended.
    pub(crate) fn retain(&mut self, exists: impl Fn(u64) -> bool) {
        self.sessions.retain(|id, _| exists(*id));
        self.bytes = self.sessions.values().map(|it| it.bytes).sum();
    }

    pub(crate) fn fate(&self, session: u64, number: u64) -> Fate<'_> {
        let Some(kept) = self.sessions.get(&session) else {
            return Fate::Unknown;
        };
        match kept.replies.binary_search_by_key(&number, |it| it.0) {
            Ok(at) => (kept.replies[at].1.as_deref()).map_or(Fate::Unknown, Fate::Answered),
            Err(_) if number <= kept.unknown_through => Fate::Unknown,
            Err(_) => Fate::Refused,
        }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Estimates the memory that [`KeptReplies::bytes`] lacks.
    pub(crate) fn index_bytes(&self) -> usize {
        self.sessions.len() * (2 * size_of::<Kept>() + IDLE_CAPACITY * REPLY_BYTES)
    }

    #[cold]
    fn shrink_to(&mut self, bytes_max: usize) {
        let mut users = BTreeMap::<u64, (usize, Vec<&mut Kept>)>::new();
        for kept in self.sessions.values_mut().filter(|it| it.bytes > 0) {
            let (bytes, sessions) = users.entry(kept.user).or_default();
            *bytes += kept.bytes;
            sessions.push(kept);
        }
        for (_, sessions) in users.values_mut() {
            sessions.sort_unstable_by_key(|it| std::cmp::Reverse(it.used));
        }
        while self.bytes > bytes_max
            && let Some((bytes, sessions)) = users.values_mut().max_by_key(|it| it.0)
            && let Some(kept) = sessions.pop()
        {
            (*bytes, self.bytes) = (*bytes - kept.bytes, self.bytes - kept.bytes);
            let last = kept.replies.back().map_or(0, |it| it.0);
            *kept = Kept::new(kept.user, kept.unknown_through.max(last));
        }
    }
}

impl Kept {
    fn new(user: u64, unknown_through: u64) -> Kept {
        Kept {
            user,
            unknown_through,
            ..Kept::default()
        }
    }
}

fn size((_, reply): &(u64, Option<Reply>)) -> usize {
    let spilled = reply.as_ref().filter(|it| it.spilled());
    REPLY_BYTES + spilled.map_or(0, |it| it.len())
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
        };
        let numbered = Numbered {
            id,
            acknowledged,
            is_kept: true,
        };
        kept.begin(&numbered, &state);
        kept.keep(id, user, Some(reply));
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
}
