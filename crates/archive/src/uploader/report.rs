//! The leader's message about the archive.
//!
//! It consists of little-endian `u64`: the state, and then the tip, the listed spans and the error. A
//! count precedes each list and each optional part. A reader ignores bytes after the error's text, so a
//! later release can add fields.

use bytes::{Buf, BufMut, Bytes};
use raft::{EntryId, LogIndex};

use crate::catalog::Span;
use crate::name::{Origin, Position, TimelineId};

use super::status::{Failure, State};
use super::survey::{SPANS_MAX, StoredSnapshot, Tip};

/// The states, in the order of their numbers.
const STATES: [State; 4] = [
    State::Starting,
    State::Running,
    State::Failing,
    State::NoUploader,
];

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Report {
    pub(super) state: State,
    pub(super) tip: Option<Tip>,
    /// The spans of the last listing. They may include an older form of the tip.
    pub(super) listed: Vec<Span>,
    pub(super) error: Option<Failure>,
}

impl Report {
    pub(super) fn decode(mut bytes: &[u8]) -> Option<Report> {
        let bytes = &mut bytes;
        Some(Report {
            state: *STATES.get(usize::try_from(number(bytes)?).ok()?)?,
            tip: list(bytes, 1, tip)?.pop(),
            listed: list(bytes, SPANS_MAX, span)?,
            error: list(bytes, 1, failure)?.pop(),
        })
    }

    pub(super) fn encode(&self) -> Bytes {
        let mut out = Vec::new();
        out.put_u64_le(self.state as u64);
        out.put_u64_le(self.tip.is_some().into());
        if let Some(tip) = self.tip {
            put_span(&mut out, &tip.span);
            out.put_u64_le(tip.snapshot.is_some().into());
            if let Some(snapshot) = tip.snapshot {
                put_position(&mut out, snapshot.last);
                out.put_u64_le(snapshot.bytes);
            }
            out.put_u64_le(tip.log_bytes);
        }
        out.put_u64_le(self.listed.len() as u64);
        for span in &self.listed {
            put_span(&mut out, span);
        }
        out.put_u64_le(self.error.is_some().into());
        if let Some(error) = &self.error {
            out.put_u64_le(error.time_ms);
            out.put_u64_le(error.text.len() as u64);
            out.put_slice(error.text.as_bytes());
        }
        out.into()
    }

    /// Returns the newest spans that can be restored. The tip's is the last.
    pub(super) fn spans(&self) -> Vec<Span> {
        let mut spans = self.listed.clone();
        if let Some(tip) = self.tip.and_then(|tip| tip.restorable()) {
            spans.retain(|it| it.timeline != tip.timeline || it.to.index() < tip.from.index());
            spans.push(tip);
        }
        spans.split_off(spans.len().saturating_sub(SPANS_MAX))
    }
}

fn put_span(out: &mut Vec<u8>, span: &Span) {
    let TimelineId { origin, number } = span.timeline;
    for number in [origin.cluster, origin.history, origin.shard, number] {
        out.put_u64_le(number);
    }
    put_position(out, span.from);
    put_position(out, span.to);
}

fn put_position(out: &mut Vec<u8>, position: Position) {
    for number in [position.id.term.0, position.index().0, position.time_ms] {
        out.put_u64_le(number);
    }
}

fn list<T>(
    bytes: &mut &[u8],
    count_max: usize,
    item: fn(&mut &[u8]) -> Option<T>,
) -> Option<Vec<T>> {
    let count = number(bytes).filter(|count| *count <= count_max as u64)?;
    (0..count).map(|_| item(bytes)).collect()
}

fn tip(bytes: &mut &[u8]) -> Option<Tip> {
    Some(Tip {
        span: span(bytes)?,
        snapshot: list(bytes, 1, snapshot)?.pop(),
        log_bytes: number(bytes)?,
    })
}

fn snapshot(bytes: &mut &[u8]) -> Option<StoredSnapshot> {
    Some(StoredSnapshot {
        last: position(bytes)?,
        bytes: number(bytes)?,
    })
}

fn span(bytes: &mut &[u8]) -> Option<Span> {
    Some(Span {
        timeline: TimelineId {
            origin: Origin {
                cluster: number(bytes)?,
                history: number(bytes)?,
                shard: number(bytes)?,
            },
            number: number(bytes)?,
        },
        from: position(bytes)?,
        to: position(bytes)?,
    })
}

fn position(bytes: &mut &[u8]) -> Option<Position> {
    let id = EntryId::new(number(bytes)?, number(bytes)?);
    let time_ms = number(bytes)?;
    (id.index <= LogIndex::CLAIM_MAX).then_some(Position { id, time_ms })
}

fn failure(bytes: &mut &[u8]) -> Option<Failure> {
    let time_ms = number(bytes)?;
    let length = usize::try_from(number(bytes)?).ok()?;
    let text = std::str::from_utf8(bytes.split_off(..length)?).ok()?;
    Some(Failure::new(time_ms, text))
}

fn number(bytes: &mut &[u8]) -> Option<u64> {
    bytes.try_get_u64_le().ok()
}
