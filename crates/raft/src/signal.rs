//! The messages of leases and of commits by followers.
//!
//! They are optional, so they are no [`Message`](crate::Message): a caller that never enables those
//! features need not carry them. A signal never changes a term. Its receiver ignores it unless the
//! terms are equal. The network may lose, duplicate, reorder and delay signals.

use std::fmt;
use std::num::NonZeroU64;

use crate::raft::Raft;
use crate::types::{LogIndex, NodeId, Term};

/// A message from [`Raft::take_signals`], for [`Raft::signal`] of another member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Signal {
    pub(crate) term: Term,
    pub(crate) body: Body,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Body {
    /// The leader's disk has its log up to this index, and forms a quorum with the receiver's.
    Synced(LogIndex, Addressee),
    /// The follower uses no announcement up to `index`. Its disk has the leader's log up to `durable`.
    Declined {
        index: LogIndex,
        durable: LogIndex,
        process: NonZeroU64,
    },
    /// The follower's log matches the leader's up to this index, but may not be durable.
    Received(LogIndex),
    LeaseRequest(LeaseRequest),
    /// The lease is valid only if the follower has the leader's entry at `last`.
    LeaseGrant {
        request: LeaseRequest,
        length_us: u64,
        last: LogIndex,
    },
    /// The sender led the previous term, and has left no lease with this member.
    Unbound(NodeId),
}

/// The process of a follower that may use an announcement.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Addressee {
    Process(NonZeroU64),
    /// The leader only wants a decline.
    Nobody,
    /// The leader runs release 0.5.0, which ignores declines.
    Anybody,
}

/// Names one request for a lease. The grant repeats it, so the follower need not remember it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct LeaseRequest {
    /// A random number of the process, because the clock of a new process starts again.
    pub(crate) process: u64,
    /// The time of the request by that process's clock.
    pub(crate) asked_us: u64,
}

impl Signal {
    /// Appends the signal's kind, its term and its fields, each as a little-endian `u64`.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let (kind, fields): (u64, &[u64]) = match self.body {
            Body::Synced(index, Addressee::Anybody) => (1, &[index.0]),
            Body::Received(index) => (2, &[index.0]),
            Body::LeaseRequest(it) => (3, &[it.process, it.asked_us]),
            Body::LeaseGrant {
                request,
                length_us,
                last,
            } => (4, &[request.process, request.asked_us, length_us, last.0]),
            Body::Synced(index, Addressee::Process(it)) => (5, &[index.0, it.get()]),
            Body::Synced(index, Addressee::Nobody) => (5, &[index.0, 0]),
            Body::Declined {
                index,
                durable,
                process,
            } => (6, &[index.0, durable.0, process.get()]),
            Body::Unbound(member) => (7, &[member.0]),
        };
        for number in [kind, self.term.0].iter().chain(fields) {
            out.extend_from_slice(&number.to_le_bytes());
        }
    }

    /// Returns `None` if the bytes are no signal.
    pub fn decode(bytes: &[u8]) -> Option<Signal> {
        let ([kind, term, fields @ ..], []) = bytes.as_chunks() else {
            return None;
        };
        let number = |bytes: &[u8; 8]| u64::from_le_bytes(*bytes);
        let request = |process, asked| LeaseRequest {
            process: number(process),
            asked_us: number(asked),
        };
        let body = match (number(kind), fields) {
            (1, [index]) => Body::Synced(LogIndex(number(index)), Addressee::Anybody),
            (2, [index]) => Body::Received(LogIndex(number(index))),
            (3, [process, asked]) => Body::LeaseRequest(request(process, asked)),
            (4, [process, asked, length, last]) => Body::LeaseGrant {
                request: request(process, asked),
                length_us: number(length),
                last: LogIndex(number(last)),
            },
            (5, [index, process]) => {
                let to = NonZeroU64::new(number(process)).map(Addressee::Process);
                Body::Synced(LogIndex(number(index)), to.unwrap_or(Addressee::Nobody))
            }
            (6, [index, durable, process]) => Body::Declined {
                index: LogIndex(number(index)),
                durable: LogIndex(number(durable)),
                process: NonZeroU64::new(number(process))?,
            },
            (7, [member]) => Body::Unbound(NodeId(number(member))),
            _ => return None,
        };
        let term = Term(number(term));
        Some(Signal { term, body })
    }
}

impl fmt::Display for Signal {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let term = self.term;
        match self.body {
            Body::Synced(index, Addressee::Nobody) => {
                write!(formatter, "Synced {term} index={index} for nobody")
            }
            Body::Synced(index, _) => write!(formatter, "Synced {term} index={index}"),
            Body::Declined { index, durable, .. } => {
                write!(formatter, "Declined {term} index={index} durable={durable}")
            }
            Body::Received(index) => write!(formatter, "Received {term} index={index}"),
            Body::LeaseRequest(it) => write!(formatter, "LeaseRequest {term} at={}", it.asked_us),
            Body::LeaseGrant { request, last, .. } => {
                let asked_us = request.asked_us;
                write!(formatter, "LeaseGrant {term} at={asked_us} last={last}")
            }
            Body::Unbound(member) => write!(formatter, "Unbound {term} member={member}"),
        }
    }
}

impl Raft {
    /// Handles a signal from a peer.
    pub fn signal(&mut self, from: NodeId, signal: Signal) {
        if signal.term != self.term || from == self.config.id {
            return;
        }
        let is_from_leader = self.leader() == Some(from);
        match signal.body {
            Body::Synced(index, to) if is_from_leader => self.on_synced(index, to),
            Body::Declined {
                index,
                durable,
                process,
            } => self.on_declined(from, index, durable, process),
            Body::Received(index) => self.on_received(from, index),
            Body::LeaseRequest(request) => self.on_lease_request(from, request),
            Body::LeaseGrant {
                request,
                length_us,
                last,
            } if is_from_leader => self.on_lease_grant(request, length_us, last),
            Body::Unbound(member) => self.on_unbound(member),
            Body::Synced(..) | Body::LeaseGrant { .. } => {}
        }
        self.check();
    }

    /// Takes the signals to send, each with its receiver. Send them after the messages of the drain.
    pub fn take_signals(&mut self) -> impl Iterator<Item = (NodeId, Signal)> {
        self.outbox.signals.drain(..)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_signal_has_fixed_bytes_and_no_other_length() {
        let request = LeaseRequest {
            process: 7,
            asked_us: 8,
        };
        let grant = Body::LeaseGrant {
            request,
            length_us: 9,
            last: LogIndex(5),
        };
        let process = NonZeroU64::new(7).expect("above 0");
        let synced = |to| Body::Synced(LogIndex(5), to);
        let declined = Body::Declined {
            index: LogIndex(5),
            durable: LogIndex(4),
            process,
        };
        for (body, numbers) in [
            (synced(Addressee::Anybody), &[1_u64, 6, 5][..]),
            (Body::Received(LogIndex(5)), &[2, 6, 5]),
            (Body::LeaseRequest(request), &[3, 6, 7, 8]),
            (grant, &[4, 6, 7, 8, 9, 5]),
            (synced(Addressee::Process(process)), &[5, 6, 5, 7]),
            (synced(Addressee::Nobody), &[5, 6, 5, 0]),
            (declined, &[6, 6, 5, 4, 7]),
            (Body::Unbound(NodeId(3)), &[7, 6, 3]),
        ] {
            let (term, mut bytes) = (Term(6), Vec::new());
            Signal { term, body }.encode(&mut bytes);
            assert_eq!(
                bytes,
                Vec::from_iter(numbers.iter().flat_map(|it| it.to_le_bytes()))
            );
            assert_eq!(Signal::decode(&bytes), Some(Signal { term, body }));
            bytes.push(0);
            assert_eq!(Signal::decode(&bytes), None);
            assert_eq!(Signal::decode(&bytes[..bytes.len() - 9]), None);
        }
    }
}
