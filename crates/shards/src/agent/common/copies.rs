//! A leader's part in copying the common state. The shard that lags asks for one piece at a time.

use xxhash_rust::xxh3::xxh3_64;

use crate::agent::Turn;
use crate::agent::host::{Host, Limits};
use crate::agent::peers::Peers;
use crate::agent::resend::Resend;
use crate::common::{Entry, Note, Piece, Stored as _};
use crate::message::Body;

/// The interval at which an unanswered request for a piece is repeated.
const FETCH_US: u64 = 250_000;

/// The time for which an encoded state outlives the last request for it.
const KEPT_US: u64 = 2_000_000;

/// The most encoded states. An older one lets a shard finish its copy while the state keeps changing.
const KEPT_MAX: usize = 4;

/// The encoded records of one version.
#[derive(Debug)]
struct Encoded {
    version: u64,
    hash: u64,
    bytes: Vec<u8>,
    used_us: u64,
}

#[derive(Debug, Default)]
pub(super) struct Copies {
    /// The states that other shards are copying, the newest last.
    encoded: Vec<Encoded>,
    /// The hash of the copy that this shard is making.
    hash: u64,
    /// Its subject is this shard's version, and the copied bytes.
    fetch: Resend<(u64, u64)>,
    /// This shard's version at the last poll.
    version: u64,
}

impl Copies {
    pub(super) fn poll(&mut self, turn: &mut Turn<'_, impl Host>, peers: &mut Peers) {
        let (state, own, now_us) = (turn.state, turn.local.figures, turn.now_us);
        self.encoded.retain(|it| now_us < it.used_us + KEPT_US);
        let shards = || state.roster().shards().map(|(number, _)| number);
        if std::mem::replace(&mut self.version, own.common_version) != own.common_version
            && state.is_first()
        {
            // A client waits for the other shards.
            shards().for_each(|number| peers.repeat_to(number));
        }
        let reports = shards().filter_map(|it| Some((it, peers.report(state, it)?.figures)));
        let sources = reports.filter(|(it, _)| state.orders_changes() || state.copies_from(*it));
        let Some((from, newest)) = sources.max_by_key(|(_, it)| it.common_version) else {
            return;
        };
        let lags = newest.common_version > own.common_version;
        if state.orders_changes() {
            // The version is 0 only if all shards that had the users are lost.
            if lags || own.common_version == 0 {
                let entry = Entry::Exceed(newest.common_version);
                turn.outbox.propose_common(&entry, now_us);
            }
        } else if lags && newest.level <= own.level {
            let (hash, offset) = (self.hash, turn.host.common().copied_bytes(self.hash));
            let progress = (own.common_version, offset);
            if self.fetch.take_due(progress, FETCH_US, now_us) {
                peers.send(turn, from, Body::Common(Note::Fetch { hash, offset }));
            }
        }
    }

    /// Writes another shard's piece to the log.
    pub(super) fn take(&mut self, turn: &mut Turn<'_, impl Host>, piece: Piece) {
        let version = turn.local.figures.common_version;
        if piece.version > version {
            self.hash = piece.hash;
        }
        let copied_bytes = turn.host.common().copied_bytes(piece.hash);
        if piece.is_next(turn.state, version, copied_bytes) {
            let entry = Entry::Piece(piece);
            turn.outbox.propose_common(&entry, turn.now_us);
        }
    }

    /// Answers a [`Note::Fetch`].
    pub(super) fn piece(
        &mut self,
        turn: &Turn<'_, impl Host>,
        hash: u64,
        offset: u64,
        limits: &Limits,
    ) -> Option<Piece> {
        let begun = self.encoded.iter().rposition(|it| it.hash == hash);
        let (encoded, offset) = match begun.filter(|_| offset > 0) {
            Some(index) => (&mut self.encoded[index], offset),
            None => (self.newest(turn)?, 0),
        };
        encoded.used_us = turn.now_us;
        let rest = encoded.bytes.get(usize::try_from(offset).ok()?..)?;
        Some(Piece {
            from: turn.state.number()?,
            life: turn.state.life(),
            version: encoded.version,
            hash: encoded.hash,
            offset,
            is_last: rest.len() <= limits.piece_bytes,
            bytes: rest[..rest.len().min(limits.piece_bytes)].to_vec(),
        })
    }

    fn newest(&mut self, turn: &Turn<'_, impl Host>) -> Option<&mut Encoded> {
        let version = turn.local.figures.common_version;
        if self.encoded.last().is_none_or(|it| it.version != version) {
            if self.encoded.len() == KEPT_MAX {
                let oldest = (0..KEPT_MAX).min_by_key(|index| self.encoded[*index].used_us)?;
                self.encoded.remove(oldest);
            }
            let bytes = crate::encode(&turn.host.common().records());
            self.encoded.push(Encoded {
                version,
                hash: xxh3_64(&bytes),
                bytes,
                used_us: turn.now_us,
            });
        }
        self.encoded.last_mut()
    }
}
