//! Client sessions, with which a sidecar repeats requests at another node (Raft thesis, 6.3).
//!
//! - A write runs only in its session's current generation, and only if its number is new.
//! - Resuming raises the generation. So afterwards, `last` tells for good which writes have run.
//! - A wait counts as run only once it is answered. Resuming ends an open wait, returns its
//!   elements, and takes its number back, so that the request can run again.
//! - An id is a position in the log, so an expired session never returns.
//!
//! With shards, a session lists a [`Branch`] for each other shard that it uses. A branch is an ordinary session of
//! that shard. A request can come to a shard after later ones, or come again after a miss, so there any number
//! passes. The numbers of batches prevent a second execution within a generation. Across generations, a node does that:
//! it fences all listed branches, and learns from them which requests have run.
//!
//! The replies are no part of the state. Each gateway keeps them beside it.

use std::collections::{BTreeMap, BTreeSet};

use resp::Encoder;

use super::Store;
use crate::runtime::{Effects, VERSION_OPERATION_BITS, WaitEvent};
use crate::system::{Branch, ClientSession, Record, RequestId, SessionNote, WaitId, tables};

/// The time for which a session outlasts its opening, or its last renewal.
pub const SESSION_LIFE_MS: u64 = 120_000;

/// The most sessions of one user.
pub const SESSIONS_PER_USER_MAX: usize = 65_536;

/// The most sessions that expire in one entry. Later entries end the rest.
const ENDED_PER_ENTRY_MAX: usize = 1_000;

/// The most branches of one session. A shard has more than one only while replies are unacknowledged.
const BRANCHES_MAX: usize = 4_096;

const TOO_MANY: &str = "NOSESSION this user has the most sessions that a cluster allows";
const SHARDED: &str =
    "NOSESSION a cluster with shards has no sessions before its upgrade is finished";
const TOO_WIDE: &str = "NOSESSION the session has the most branches that a cluster allows";
const UNKNOWN: &str = "NOSESSION the session has expired, or belongs to another client";
const CROWDED: &str = "TRYAGAIN the entry has too many commands to name a session";

/// The reply for a connection that its sidecar has given up.
const RESUMED: &str = "UNCERTAIN the session was resumed on another connection";

/// The parsed records of [`tables::SESSIONS`].
#[derive(Debug, Default)]
pub(super) struct SessionIndex {
    records: BTreeMap<u64, ClientSession>,
    ends: BTreeSet<(u64, u64)>,
    counts_by_user: BTreeMap<u64, usize>,
    /// The session whose `last` is not stored yet. A pipeline thus stores it once.
    /// Invariant: `None` between entries.
    unstored: Option<u64>,
}

impl Store {
    /// Begins a record of a batch. Returns the state that its session had before, or `None` if the
    /// record must not run. Without shards, a read changes no session.
    pub fn begin_request(&mut self, id: RequestId, is_read: bool) -> Option<ClientSession> {
        if self.sessions.unstored != Some(id.session) {
            self.store_last_request();
        }
        let has_branches = self.has_branches();
        let session = self.sessions.records.get_mut(&id.session)?;
        let before = *session;
        let is_admitted = match has_branches {
            // A resumption without requests in doubt fences no branch. Its first record does that.
            true => id.generation >= session.generation,
            false => id.generation == session.generation && id.number > session.last,
        };
        if !is_admitted {
            return None;
        }
        if has_branches || !is_read {
            session.generation = id.generation;
            (session.last, session.wait) = (session.last.max(id.number), None);
            self.sessions.unstored = Some(id.session);
        }
        Some(before)
    }

    /// Names the request of the record that runs next.
    #[inline]
    pub fn set_request(&mut self, id: Option<RequestId>) {
        self.state.waits.request_id = id;
    }

    /// Stores the number of the last request. Call it at the end of a batch.
    #[inline]
    pub fn store_last_request(&mut self) {
        if let Some(id) = self.sessions.unstored.take() {
            self.store_session(id);
        }
    }

    pub fn apply_session_note(
        &mut self,
        note: SessionNote,
        effects: &mut dyn Effects,
        out: &mut Encoder<'_>,
    ) {
        self.state.count_operations(1);
        match note {
            _ if self.shards().is_sharded() && !self.has_branches() => out.error(SHARDED),
            SessionNote::Open { user, secret } => self.open_session(user, secret, out),
            SessionNote::Resume {
                session,
                user,
                secret,
                generation,
            } => match self.session(session) {
                Some(it)
                    if (it.user, it.secret) == (user, secret) && it.generation < generation =>
                {
                    self.resume_session(session, generation, effects);
                    out.ok();
                }
                _ => out.error(UNKNOWN),
            },
            SessionNote::Renew(sessions) => {
                sessions.into_iter().for_each(|it| self.renew_session(it))
            }
            SessionNote::List {
                session,
                generation,
                acknowledged,
                branch,
            } => match self.session(session) {
                Some(it) if it.generation == generation => {
                    self.list_branch(session, branch, acknowledged, out)
                }
                _ => out.error(UNKNOWN),
            },
            SessionNote::Fence {
                session,
                secret,
                generation,
                ..
            } => match self.session(session) {
                Some(it) if it.secret == secret && it.generation <= generation => {
                    self.resume_session(session, generation, effects);
                    out.ok();
                }
                _ => out.error(UNKNOWN),
            },
        }
    }

    #[inline]
    pub fn session(&self, id: u64) -> Option<&ClientSession> {
        self.sessions.records.get(&id)
    }

    /// Returns true if this is a shard whose sessions follow the rules for branches.
    #[inline]
    pub fn has_branches(&self) -> bool {
        self.shards().is_sharded() && self.feature_level() >= levels::BRANCHES
    }

    /// Returns the branches that a session lists.
    pub fn branches(&self, session: u64) -> Vec<Branch> {
        let bytes = tables::BRANCHES.get(self.state.system(), &session);
        Branch::decode_all(&bytes.unwrap_or_default())
    }

    #[inline]
    pub fn session_count(&self) -> usize {
        self.sessions.records.len()
    }

    /// Returns the index of the entry that has opened a session.
    pub fn opening_index(session: u64) -> u64 {
        session >> VERSION_OPERATION_BITS
    }
}

impl Store {
    /// Indexes the sessions of a loaded state.
    pub(super) fn index_sessions(&mut self) {
        let table = &tables::SESSIONS;
        let stored = table.entries(self.state.system()).filter_map(|(id, it)| {
            let id = str::from_utf8(id).ok()?.parse().ok()?;
            Some((id, ClientSession::decode(&table.decode(it)?)?))
        });
        stored.for_each(|(id, session)| self.sessions.insert(id, session));
    }

    #[inline]
    pub(super) fn end_due_sessions(&mut self) {
        for _ in 0..ENDED_PER_ENTRY_MAX {
            match self.sessions.ends.first() {
                Some(&(until_ms, id)) if until_ms <= self.time_ms() => {
                    self.sessions.remove(id);
                    self.store_session(id);
                    if self.has_branches() {
                        self.state.set_record(&tables::BRANCHES, &id, None);
                    }
                }
                _ => break,
            }
        }
    }

    pub(super) fn next_session_end(&self) -> Option<u64> {
        self.sessions.ends.first().map(|it| it.0)
    }

    /// Notes the wait that a request has begun.
    pub(super) fn begin_session_wait(&mut self, id: RequestId, wait: WaitId) {
        if let Some(session) = self.sessions.records.get_mut(&id.session) {
            session.wait = Some(wait);
            self.store_session(id.session);
        }
    }

    /// Hands the reply of a session's wait to every replica. It is empty if the request must go to another shard.
    pub(super) fn answer_session_wait(
        &mut self,
        (id, wait): (RequestId, WaitId),
        reply: &[u8],
        effects: &mut dyn Effects,
    ) {
        if let Some(session) = self.sessions.records.get_mut(&id.session)
            && session.wait.take_if(|it| *it == wait).is_some()
        {
            if !reply.is_empty() {
                effects.request_answered(id, session.user, reply);
            }
            self.store_session(id.session);
        }
    }

    /// Returns true, and tells the wait's node, if a session no longer wants its dropped wait.
    pub(super) fn ends_stale_wait(
        &mut self,
        wait: WaitId,
        record: &Record<'_>,
        effects: &mut dyn Effects,
    ) -> bool {
        let is_wanted =
            |id: RequestId| self.session(id.session).and_then(|it| it.wait) == Some(wait);
        let is_stale = !record.request_id.is_none_or(is_wanted);
        if is_stale {
            effects.wait_event(record.gateway, wait, resumed());
        }
        is_stale
    }

    /// Returns true if a node may put back the elements of a pop. See [`ClientSession::takes_back`].
    pub(super) fn takes_pop_back(&mut self, record: &[u8]) -> bool {
        let Some(id) = Record::decode(record).and_then(|it| it.request_id) else {
            return true;
        };
        let session = self.sessions.records.get_mut(&id.session);
        let is_taken = session.is_some_and(|it| it.takes_back(id));
        if is_taken {
            self.store_session(id.session);
        }
        is_taken
    }

    fn open_session(&mut self, user: u64, secret: u64, out: &mut Encoder<'_>) {
        let id = self.state.current_version();
        if self.sessions.counts_by_user.get(&user) >= Some(&SESSIONS_PER_USER_MAX) {
            return out.error(TOO_MANY);
        }
        // All commands of an entry after the first million have one position.
        if self.session(id).is_some() {
            return out.error(CROWDED);
        }
        let session = ClientSession {
            user,
            secret,
            generation: 0,
            last: 0,
            until_ms: self.time_ms() + SESSION_LIFE_MS,
            wait: None,
            returned: (0, 0),
            opened_ms: self.time_ms() * u64::from(self.feature_level() >= levels::BRANCHES),
        };
        self.sessions.insert(id, session);
        self.store_session(id);
        out.integer(id.cast_signed());
    }

    fn list_branch(
        &mut self,
        session: u64,
        branch: Branch,
        acknowledged: u64,
        out: &mut Encoder<'_>,
    ) {
        let mut branches = self.branches(session);
        branches.retain(|it| (it.identity, it.id) != (branch.identity, branch.id));
        branches.push(branch);
        branches.retain(|it| it.through > acknowledged);
        if branches.len() > BRANCHES_MAX {
            return out.error(TOO_WIDE);
        }
        let bytes = Branch::encode_all(&branches);
        let bytes = (!bytes.is_empty()).then_some(&bytes[..]);
        self.state.set_record(&tables::BRANCHES, &session, bytes);
        out.ok();
    }

    fn resume_session(&mut self, id: u64, generation: u32, effects: &mut dyn Effects) {
        let Some(session) = self.sessions.records.get_mut(&id) else {
            return;
        };
        let wait = session.wait.take();
        session.generation = generation;
        session.last -= u64::from(wait.is_some());
        self.renew_session(id);
        if let Some(wait) = wait {
            self.cancel_wait(wait, resumed(), effects);
        }
    }

    fn renew_session(&mut self, id: u64) {
        let until_ms = self.time_ms() + SESSION_LIFE_MS;
        if let Some(session) = self.sessions.records.get_mut(&id) {
            self.sessions.ends.remove(&(session.until_ms, id));
            self.sessions.ends.insert((until_ms, id));
            session.until_ms = until_ms;
            self.store_session(id);
        }
    }

    fn store_session(&mut self, id: u64) {
        let bytes = self.session(id).map(ClientSession::encode);
        let bytes = bytes.as_ref().map(|it| it.as_flattened());
        self.state.set_record(&tables::SESSIONS, &id, bytes);
    }
}

impl SessionIndex {
    fn insert(&mut self, id: u64, session: ClientSession) {
        self.records.insert(id, session);
        self.ends.insert((session.until_ms, id));
        *self.counts_by_user.entry(session.user).or_default() += 1;
    }

    fn remove(&mut self, id: u64) {
        let Some(session) = self.records.remove(&id) else {
            return;
        };
        self.ends.remove(&(session.until_ms, id));
        let count = self.counts_by_user.entry(session.user).or_default();
        *count -= 1;
        if *count == 0 {
            self.counts_by_user.remove(&session.user);
        }
    }
}

fn resumed() -> WaitEvent {
    WaitEvent::Answered(format!("-{RESUMED}\r\n").into_bytes())
}
