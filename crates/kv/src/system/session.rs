//! The records of client sessions, and the ids of their requests. All numbers are little-endian.

use resp::Protocol;
use smallvec::SmallVec;

use super::fields::Fields;
use super::wait::WaitId;

/// The name of one request of a session, with the protocol of its reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestId {
    /// The log position at which the session was opened.
    pub session: u64,
    /// The session's generation when the request was sent.
    pub generation: u32,
    /// Rises within the session. A repeated request keeps its number.
    pub number: u64,
    pub protocol: Protocol,
}

impl RequestId {
    pub const LENGTH: usize = 21;

    /// `u64 session | u32 generation | u64 number | u8 version of RESP`
    #[inline]
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.session.to_le_bytes());
        out.extend_from_slice(&self.generation.to_le_bytes());
        out.extend_from_slice(&self.number.to_le_bytes());
        out.push(match self.protocol {
            Protocol::Resp2 => 2,
            Protocol::Resp3 => 3,
        });
    }

    /// Returns `None` if the bytes are malformed.
    #[inline]
    pub fn decode(bytes: &[u8]) -> Option<RequestId> {
        let mut fields = Fields(bytes);
        Some(RequestId {
            session: fields.u64()?,
            generation: fields.u32()?,
            number: fields.u64().filter(|it| *it > 0)?,
            protocol: match fields.u8()? {
                2 => Protocol::Resp2,
                3 => Protocol::Resp3,
                _ => return None,
            },
        })
    }
}

/// The replicated state of a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClientSession {
    /// The number of the user that has opened it.
    pub user: u64,
    /// The number that its client must know to use it.
    pub secret: u64,
    /// Only requests of this generation run.
    pub generation: u32,
    /// The number of the last write that has run. With shards, it is the highest number of any record.
    pub last: u64,
    /// The log time at which the session ends, unless it is renewed.
    pub until_ms: u64,
    /// The wait that the last write has begun, until it is answered.
    pub wait: Option<WaitId>,
    /// The generation and the number of the last pop whose elements have gone back.
    pub returned: (u32, u64),
    /// The log time of its opening, or 0 if that was below [`levels::BRANCHES`].
    pub opened_ms: u64,
}

impl ClientSession {
    /// Returns true if a node may put back the elements of a pop, and then takes that request back. It is too late
    /// once the session is resumed, because another node then hands out the kept reply. A large pop goes back in
    /// several notes, of which the first decides.
    pub(crate) fn takes_back(&mut self, pop: RequestId) -> bool {
        if self.generation == pop.generation {
            self.returned = (pop.generation, pop.number);
            // A later write has run only if the client has got an error for the pop.
            if self.last == pop.number {
                (self.last, self.wait) = (pop.number - 1, None);
            }
        }
        self.returned == (pop.generation, pop.number)
    }

    /// Eight `u64`: `user | secret | generation | last | until_ms | wait or 0 | returned generation | returned number`.
    /// `opened_ms` follows, unless it is 0.
    pub(crate) fn encode(&self) -> SmallVec<[u8; 8], 9> {
        let wait = self.wait.map_or(0, |it| it.0);
        let generation = self.generation.into();
        let words = [
            self.user,
            self.secret,
            generation,
            self.last,
            self.until_ms,
            wait,
            self.returned.0.into(),
            self.returned.1,
        ];
        let opened_ms = (self.opened_ms > 0).then_some(self.opened_ms);
        (words.into_iter().chain(opened_ms).map(u64::to_le_bytes)).collect()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<ClientSession> {
        let mut fields = Fields(bytes);
        Some(ClientSession {
            user: fields.u64()?,
            secret: fields.u64()?,
            generation: fields.u64()?.try_into().ok()?,
            last: fields.u64()?,
            until_ms: fields.u64()?,
            wait: Some(WaitId(fields.u64()?)).filter(|it| it.0 > 0),
            returned: (fields.u64()?.try_into().ok()?, fields.u64()?),
            opened_ms: fields.u64().unwrap_or(0),
        })
    }
}

/// A session in another shard, which runs the requests that a session of this shard relays there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Branch {
    /// The identity of that shard, which names one life of its log.
    pub identity: u64,
    pub id: u64,
    /// No request with a higher number runs in the branch. It is [`Branch::OPEN`] while the branch is in use.
    pub through: u64,
}

impl Branch {
    pub const OPEN: u64 = u64::MAX;

    /// Returns true if the branch may have got a request from number `first_doubt` on. With 0, none is in doubt.
    pub fn is_in_doubt(&self, first_doubt: u64) -> bool {
        (1..=self.through).contains(&first_doubt)
    }

    /// `(u64 identity | u64 id | u64 through)*`
    pub(crate) fn encode_all(branches: &[Branch]) -> Vec<u8> {
        let words = branches
            .iter()
            .flat_map(|it| [it.identity, it.id, it.through]);
        words.flat_map(u64::to_le_bytes).collect()
    }

    pub(crate) fn decode_all(bytes: &[u8]) -> Vec<Branch> {
        let mut fields = Fields(bytes);
        let next = || {
            Some(Branch {
                identity: fields.u64()?,
                id: fields.u64()?,
                through: fields.u64()?,
            })
        };
        std::iter::from_fn(next).collect()
    }
}

/// A node's statement about sessions. In a batch, it has the id and the form of a
/// [`WaitNote`](crate::WaitNote), with kinds of its own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SessionNote {
    /// Opens a session. The reply is its id.
    Open { user: u64, secret: u64 },
    /// Raises the generation, so that no request that is still under way runs. Also ends the wait.
    Resume {
        session: u64,
        user: u64,
        secret: u64,
        generation: u32,
    },
    /// Keeps sessions that have a connection from expiring.
    Renew(Vec<u64>),
    /// Adds a branch to a session in its current generation, or changes it. Drops the branches whose requests are all
    /// `acknowledged`.
    List {
        session: u64,
        generation: u32,
        acknowledged: u64,
        branch: Branch,
    },
    /// Resumes a branch, which may have this generation already. A node replaces the reply with the outcomes of the
    /// requests from number `first` on.
    Fence {
        session: u64,
        secret: u64,
        generation: u32,
        first: u64,
    },
}

impl SessionNote {
    /// Encodes the note as the arguments of a command.
    pub fn to_args(&self) -> [Vec<u8>; 2] {
        let (kind, numbers) = match *self {
            SessionNote::Open { user, secret } => (10, &[user, secret][..]),
            SessionNote::Resume {
                session,
                user,
                secret,
                generation,
            } => (11, &[session, user, secret, generation.into()][..]),
            SessionNote::Renew(ref sessions) => (12, &sessions[..]),
            SessionNote::List {
                session,
                generation,
                acknowledged,
                branch:
                    Branch {
                        identity,
                        id,
                        through,
                    },
            } => (
                13,
                &[
                    session,
                    generation.into(),
                    acknowledged,
                    identity,
                    id,
                    through,
                ][..],
            ),
            SessionNote::Fence {
                session,
                secret,
                generation,
                first,
            } => (14, &[session, secret, generation.into(), first][..]),
        };
        let bytes = numbers.iter().flat_map(|it| it.to_le_bytes());
        [vec![kind], bytes.collect()]
    }

    /// Returns `None` for any other note.
    pub fn of_args(args: &[&[u8]]) -> Option<SessionNote> {
        let [[kind], bytes] = *args else {
            return None;
        };
        let (words, []) = bytes.as_chunks() else {
            return None;
        };
        let numbers = Vec::from_iter(words.iter().copied().map(u64::from_le_bytes));
        Some(match (kind, &numbers[..]) {
            (10, &[user, secret]) => SessionNote::Open { user, secret },
            (11, &[session, user, secret, generation]) => SessionNote::Resume {
                session,
                user,
                secret,
                generation: generation.try_into().ok()?,
            },
            (12, _) => SessionNote::Renew(numbers),
            (13, &[session, generation, acknowledged, identity, id, through]) => {
                SessionNote::List {
                    session,
                    generation: generation.try_into().ok()?,
                    acknowledged,
                    branch: Branch {
                        identity,
                        id,
                        through,
                    },
                }
            }
            (14, &[session, secret, generation, first]) => SessionNote::Fence {
                session,
                secret,
                generation: generation.try_into().ok()?,
                first,
            },
            _ => return None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_records_have_the_bytes_of_feature_level_10() {
        let id = RequestId {
            session: 1,
            generation: 2,
            number: 3,
            protocol: Protocol::Resp3,
        };
        let mut bytes = Vec::new();
        id.encode(&mut bytes);
        assert_eq!(bytes, b"\x01\0\0\0\0\0\0\0\x02\0\0\0\x03\0\0\0\0\0\0\0\x03");
        assert_eq!(bytes.len(), RequestId::LENGTH);
        assert_eq!(RequestId::decode(&bytes), Some(id));
        assert_eq!(RequestId::decode(&bytes[..20]), None);

        let bytes = [1_u64, 2, 3, 4, 5, 6, 7, 8].map(u64::to_le_bytes);
        let session = ClientSession::decode(bytes.as_flattened()).expect("whole");
        assert_eq!((session.user, session.secret, session.last), (1, 2, 4));
        assert_eq!(session.encode(), bytes);
    }

    #[test]
    fn a_note_reads_back_as_it_was_written() {
        let (session, user, secret, generation) = (1, 2, u64::MAX, u32::MAX);
        for note in [
            SessionNote::Open { user, secret },
            SessionNote::Resume {
                session,
                user,
                secret,
                generation,
            },
            SessionNote::Renew(vec![7, 8]),
        ] {
            let [kind, bytes] = note.to_args();
            assert_eq!(SessionNote::of_args(&[&kind, &bytes]), Some(note));
            assert_eq!(SessionNote::of_args(&[&kind, &bytes[1..]]), None);
            assert_eq!(crate::WaitNote::of_args(&[&kind, &bytes]), None);
        }
    }

    #[test]
    fn a_pop_goes_back_whole_or_not_at_all() {
        let pop = |generation, number| RequestId {
            session: 1,
            generation,
            number,
            protocol: Protocol::Resp2,
        };
        let mut session = ClientSession::decode(&[0; 64]).expect("a session");
        session.last = 5;
        assert!(session.takes_back(pop(0, 5)));
        assert_eq!(session.last, 4);
        // The session is resumed between two notes, and the pop runs again.
        session = ClientSession::decode(session.encode().as_flattened()).expect("a session");
        (session.generation, session.last) = (1, 5);
        assert!(session.takes_back(pop(0, 5)));
        assert!(!session.takes_back(pop(0, 3)));
        session.generation = 2;
        assert!(!session.takes_back(pop(1, 5)));
        assert_eq!(session.last, 5);
    }
}
