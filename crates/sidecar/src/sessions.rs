//! Replicated sessions. A later connection of the same login reuses one, so an application that
//! connects for each request opens few.

use std::collections::BTreeMap;
use std::hash::Hasher;

use siphasher::sip::SipHasher13;

/// The time for which a session without a link is used again. A node renews the session of a link
/// when half of its life is over, so at least that half is left when the link ends.
const IDLE_US_MAX: u64 = kv::SESSION_LIFE_MS * 1_000 * 3 / 8;

#[derive(Debug)]
pub(crate) struct Session {
    pub(crate) id: u64,
    pub(crate) secret: u64,
    /// The highest generation that was asked for.
    pub(crate) generation: u32,
    pub(crate) next_number: u64,
    /// True if an earlier link may have left something behind that only `@resume` settles.
    pub(crate) needs_resume: bool,
    /// The run of the node that has had it last, and the number of shards then.
    pub(crate) place: (u64, Option<u64>),
    /// The last time at which a link had it.
    pub(crate) linked_us: u64,
}

impl Session {
    pub(crate) fn is_stale(&self, now_us: u64) -> bool {
        now_us >= self.linked_us + IDLE_US_MAX
    }
}

#[derive(Debug)]
pub(crate) struct Pool {
    /// By the request that logs in. The last session is taken first. So a client that repeats an
    /// uncertain write on a new connection usually fences the first attempt.
    idle: BTreeMap<Vec<u8>, Vec<Session>>,
    secrets: SipHasher13,
}

impl Pool {
    pub(crate) fn new(seed: &[u8; 16]) -> Pool {
        Pool {
            idle: BTreeMap::new(),
            secrets: SipHasher13::new_with_key(seed),
        }
    }

    pub(crate) fn new_secret(&mut self) -> u64 {
        self.secrets.write_u8(0);
        self.secrets.finish()
    }

    pub(crate) fn take(&mut self, login: &[u8], now_us: u64) -> Option<Session> {
        let sessions = self.idle.get_mut(login)?;
        std::iter::from_fn(|| sessions.pop()).find(|it| !it.is_stale(now_us))
    }

    pub(crate) fn put(&mut self, login: &[u8], session: Session) {
        self.idle.entry(login.to_vec()).or_default().push(session);
    }

    pub(crate) fn forget_stale(&mut self, now_us: u64) {
        self.idle.retain(|_, sessions| {
            sessions.retain(|it| !it.is_stale(now_us));
            !sessions.is_empty()
        });
    }

    pub(crate) fn clear(&mut self) {
        self.idle.clear();
    }
}
