//! The agent's work for its node.

use xxhash_rust::xxh3::xxh3_64;

use crate::common::Entry;
use crate::message::{Body, Message, Sender};
use crate::roster::ShardId;
use crate::state::Step;

use super::host::Host;

/// The time after which a step that is still needed is proposed again.
const PROPOSE_AGAIN_US: u64 = 500_000;

/// A task for the agent's node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Pass these bytes to [`Agent::receive`](super::Agent::receive) of the node at a peer address. They may be lost.
    Send { address: String, bytes: Vec<u8> },
    /// Write this encoded [`Step`] to the log. Keep the order of steps.
    Step(Vec<u8>),
    /// Answer a [`Request`](super::Request) with the shard's number, or with the text of an error reply.
    Answer {
        token: u64,
        result: Result<ShardId, String>,
    },
    /// Write this encoded [`Entry`] to the log.
    Common(Vec<u8>),
    /// Answer a [`Change`](crate::common::Change) with these bytes, which are equal in RESP2 and RESP3.
    Reply {
        token: u64,
        reply: Vec<u8>,
        /// True if the change is known to have taken effect on the first shard.
        has_effect: bool,
    },
    /// Stop the node for this reason.
    Stop(String),
}

#[derive(Debug, Default)]
pub(super) struct Outbox {
    pub(super) outputs: Vec<Output>,
    /// The hash of each recent step, and the time of its proposal.
    proposed: Vec<(u64, u64)>,
}

impl Outbox {
    /// Proposes a step, unless the same one is probably on its way.
    pub(super) fn propose(&mut self, step: &Step, now_us: u64) {
        self.write(step.encode(), Output::Step, now_us);
    }

    /// Lets a step be proposed again at once.
    pub(super) fn forget(&mut self, step: &Step) {
        let hash = xxh3_64(&step.encode());
        self.proposed.retain(|(known, _)| *known != hash);
    }

    pub(super) fn propose_common(&mut self, entry: &Entry, now_us: u64) {
        self.write(entry.encode(), Output::Common, now_us);
    }

    fn write(&mut self, bytes: Vec<u8>, output: fn(Vec<u8>) -> Output, now_us: u64) {
        let hash = xxh3_64(&bytes);
        self.proposed
            .retain(|(_, at_us)| now_us < at_us + PROPOSE_AGAIN_US);
        if self.proposed.iter().all(|(known, _)| *known != hash) {
            self.proposed.push((hash, now_us));
            self.outputs.push(output(bytes));
        }
    }

    pub(super) fn send<'a>(
        &mut self,
        host: &impl Host,
        addresses: impl IntoIterator<Item = &'a str>,
        body: Body,
    ) {
        if may_send(host, &body) {
            self.send_bytes(addresses, encode(host, body));
        }
    }

    /// Sends a message that only the shard with this identity takes.
    pub(super) fn send_sealed<'a>(
        &mut self,
        host: &impl Host,
        addresses: impl IntoIterator<Item = &'a str>,
        body: Body,
        identity: u64,
    ) {
        if may_send(host, &body) {
            let mut bytes = encode(host, body);
            bytes.extend(identity.to_le_bytes());
            self.send_bytes(addresses, bytes);
        }
    }

    fn send_bytes<'a>(&mut self, addresses: impl IntoIterator<Item = &'a str>, bytes: Vec<u8>) {
        let addresses: Vec<&str> = addresses.into_iter().filter(|it| !it.is_empty()).collect();
        let copies = std::iter::repeat_n(bytes, addresses.len());
        for (address, bytes) in addresses.into_iter().zip(copies) {
            let address = address.to_owned();
            self.outputs.push(Output::Send { address, bytes });
        }
    }
}

pub(super) fn may_send(host: &impl Host, body: &Body) -> bool {
    body.is_of_meeting() || !host.is_displaced()
}

/// Encodes a message of this node.
pub(super) fn encode(host: &impl Host, body: Body) -> Vec<u8> {
    let state = host.state();
    let sender = Sender {
        cluster: state.cluster(),
        number: state.number().unwrap_or(ShardId(0)),
        life: state.life(),
        identity: state.identity(),
    };
    let address = host.address().to_owned();
    crate::encode(&Message {
        sender,
        address,
        body,
    })
}
