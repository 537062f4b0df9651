//! Uploads one key, in a single command or in pieces.
//!
//! Pieces go to a temporary key, which is renamed at the end, so no client sees a partial value.
//! The temporary key expires if the import is aborted. Each piece states the expected element
//! count, so a late duplicate changes nothing.

use rdb::{Element, Kind};
use resp::Value;

use super::{
    record::{self, Gathered, Record},
    target::{Answer, Existing, Target},
};
use crate::failure::Failure;

/// Bytes of a piece, not counting its last element.
const PIECE_BYTES: usize = 1 << 20;

const DISAPPEARED: &str =
    "the partly uploaded value was evicted or deleted; raise maxmemory, and repeat the import";

/// A key whose elements are being read.
pub(crate) struct Upload<'t> {
    target: &'t mut Target,
    database: u32,
    key: Vec<u8>,
    expires_at_ms: Option<i64>,
    value: Gathered,
    state: State,
}

/// The state of an upload.
enum State {
    /// Nothing was sent yet.
    Gathering,
    /// Pieces were sent to a temporary key.
    InPieces {
        temporary: Vec<u8>,
        element_count: i64,
        byte_count: usize,
    },
    /// The key is counted, and nothing more is sent.
    Settled,
}

impl<'t> Upload<'t> {
    pub(crate) fn new(
        target: &'t mut Target,
        kind: Kind,
        database: u32,
        key: Vec<u8>,
        expires_at_ms: Option<i64>,
    ) -> Self {
        Self {
            key: target.selection.name_of(key),
            target,
            database,
            expires_at_ms,
            value: Gathered::new(kind),
            state: State::Gathering,
        }
    }

    /// Takes the next element.
    pub(crate) fn push(&mut self, element: Element<'_>) -> Result<(), Failure> {
        if matches!(self.state, State::Settled) {
            return Ok(());
        }
        self.value.push(element);
        match self.value.piece_bytes() >= PIECE_BYTES {
            true => self.send_piece(),
            false => Ok(()),
        }
    }

    /// Takes the end of the value.
    pub(crate) fn finish(mut self) -> Result<(), Failure> {
        match self.state {
            State::Settled => return Ok(()),
            State::Gathering => {
                let Some(value) = self.value.finish() else {
                    self.target.tally.skip_for("it has no elements");
                    return Ok(());
                };
                return self.target.put(Record {
                    database: self.database,
                    key: self.key,
                    value,
                    expires_at_ms: self.expires_at_ms,
                });
            }
            State::InPieces { .. } => self.send_piece()?,
        }
        self.give_name()
    }

    /// Abandons the upload and removes its pieces.
    pub(crate) fn give_up(self, reason: &str) -> Result<(), Failure> {
        if !matches!(self.state, State::Settled) {
            self.target.tally.skip_for(reason);
        }
        self.drop_temporary()
    }

    /// Removes the pieces that were sent, and counts nothing.
    pub(crate) fn drop_temporary(self) -> Result<(), Failure> {
        if let State::InPieces { temporary, .. } = self.state {
            self.target
                .insist_for(&self.key, &[b"UNLINK", &temporary])?;
        }
        Ok(())
    }

    fn send_piece(&mut self) -> Result<(), Failure> {
        if matches!(self.state, State::Gathering) && !self.begin()? {
            self.state = State::Settled;
            return Ok(());
        }
        let State::InPieces {
            temporary,
            element_count,
            byte_count,
        } = &mut self.state
        else {
            return Ok(());
        };
        let piece = self.value.next_piece();
        *byte_count += piece.len();
        let count = element_count.to_string();
        let words: [&[u8]; 5] = [
            b"QUORATE",
            b"UPLOAD",
            &temporary[..],
            count.as_bytes(),
            &piece,
        ];
        match self.target.insist_for(&self.key, &words)? {
            // The count has fallen, so another client removed the key.
            Answer::Reply(Value::Integer(count)) if count >= *element_count => {
                *element_count = count;
            }
            Answer::Reply(_) => {
                self.target.tally.fail(&self.key, DISAPPEARED.to_owned());
                self.state = State::Settled;
            }
            Answer::Refused(answer) => {
                self.target.tally.fail(&self.key, answer);
                let unlink = [b"UNLINK".as_slice(), temporary];
                self.target.insist_for(&self.key, &unlink)?;
                self.state = State::Settled;
            }
        }
        Ok(())
    }

    /// Prepares for the first piece. Returns false if the key is not wanted.
    fn begin(&mut self) -> Result<bool, Failure> {
        if self.target.is_preview() {
            // A preview needs only the name.
            let named = Record {
                database: self.database,
                key: self.key.clone(),
                value: record::Value::Dumped(Vec::new()),
                expires_at_ms: self.expires_at_ms,
            };
            return self.target.put(named).map(|()| false);
        }
        if !self.target.admits(self.database, self.expires_at_ms) {
            return Ok(false);
        }
        self.target.select(self.database)?;
        self.target.flush()?;
        if self.target.existing() == Existing::Keep {
            let found = self.target.insist_for(&self.key, &[b"EXISTS", &self.key])?;
            if matches!(found, Answer::Reply(Value::Integer(1))) {
                self.target.skip_existing();
                return Ok(false);
            }
        }
        self.state = State::InPieces {
            temporary: self.target.temporary_name(&self.key),
            element_count: 0,
            byte_count: 0,
        };
        Ok(true)
    }

    /// Renames the temporary key to its final name.
    fn give_name(self) -> Result<(), Failure> {
        let State::InPieces {
            temporary,
            byte_count,
            ..
        } = &self.state
        else {
            return Ok(());
        };
        let expiry = self.expires_at_ms.map(|at| at.max(1).to_string());
        match &expiry {
            Some(at) => self
                .target
                .insist_for(&self.key, &[b"PEXPIREAT", temporary, at.as_bytes()])?,
            None => self
                .target
                .insist_for(&self.key, &[b"PERSIST", temporary])?,
        };
        let keeps = self.target.existing() == Existing::Keep;
        let rename: &[u8] = if keeps { b"RENAMENX" } else { b"RENAME" };
        match self
            .target
            .insist_for(&self.key, &[rename, temporary, &self.key])?
        {
            Answer::Reply(Value::Integer(0)) => {
                self.target.skip_existing();
                return self.drop_temporary();
            }
            Answer::Reply(_) => self.target.tally.import(self.key.len() + byte_count),
            Answer::Refused(answer) if answer == "ERR no such key" => {
                // An earlier attempt may have renamed it, and its answer was lost.
                let exists = [b"EXISTS", &self.key[..]];
                if self.target.has_repeated()
                    && matches!(
                        self.target.insist_for(&self.key, &exists)?,
                        Answer::Reply(Value::Integer(1))
                    )
                {
                    self.target.tally.import(self.key.len() + byte_count);
                } else if self.target.admits(self.database, self.expires_at_ms) {
                    self.target.tally.fail(&self.key, DISAPPEARED.to_owned());
                }
            }
            Answer::Refused(answer) => {
                self.target.tally.fail(&self.key, answer);
                return self.drop_temporary();
            }
        }
        Ok(())
    }
}
