//! The questions for all shards, and their answers.

use borsh::{BorshDeserialize, BorshSerialize};
use group::{Group, Now};
use shards::{Member, ShardId, State};

use crate::sharded::place;

use super::Counts;
use super::subscribers::Announcement;

/// The last byte of these messages on a link. Releases that do not know it drop them.
pub(crate) const FOR_ALL_SHARDS: u8 = 7;

/// A frozen state travels as `(u64 length | block of a snapshot)* | u64 0`, little-endian.
pub(crate) const BLOCK_HEAD_BYTES: usize = size_of::<u64>();

#[derive(Debug, BorshSerialize, BorshDeserialize)]
pub(super) struct Message {
    /// The sender's cluster, shard and peer address.
    pub(super) cluster: u64,
    pub(super) shard: ShardId,
    pub(super) address: String,
    /// Names a census, an attempt of a collector, an inquiry or an announcer. The asking node draws it.
    pub(super) id: u64,
    pub(super) body: Body,
}

#[derive(Debug, BorshSerialize, BorshDeserialize)]
pub(super) enum Body {
    Question(Question),
    Counts(Box<Counts>),
    Answer(Answer),
    /// Holds [`group::AskSubscribers::command`].
    Inquiry(Vec<u8>),
    /// Holds the answering node, and [`group::Subscribers::counts`].
    InquiryAnswer(u64, Option<Vec<u8>>),
    Announcement(Announcement),
    /// Names the version of the announcer's counts that the answering node has.
    Announced(u64),
    /// A text for the status. Only the shell reads it, and nobody answers.
    Bulletin(String),
}

/// All but the first are the steps of a collector, in their order.
#[derive(Clone, Copy, Debug, BorshSerialize, BorshDeserialize)]
pub(super) enum Question {
    Count,
    /// Only a leader that can set a mark answers.
    Find,
    Mark {
        hold_ms: u64,
    },
    Release,
    /// Asks for the piece with this number. The state begins again after its last piece.
    Read(u64),
    /// Says that the collector will read the state later.
    Keep,
    End,
}

#[derive(Clone, Debug, BorshSerialize, BorshDeserialize)]
pub(super) enum Answer {
    Leads,
    /// Holds the encoded [`shards::State`] at the mark.
    Marked(Vec<u8>),
    Confirmed {
        time_ms: u64,
    },
    Piece {
        number: u64,
        bytes: Vec<u8>,
        is_last: bool,
    },
    /// The node has no such mark or state.
    Void,
}

/// The messages of one turn.
pub(super) struct Post {
    pub(super) now_us: u64,
    /// See [`bytes_max`].
    pub(super) bytes_max: usize,
    cluster: u64,
    shard: ShardId,
    address: String,
    messages: Vec<(String, Message)>,
}

impl Post {
    pub(super) fn new(group: &Group, now: Now) -> Post {
        let place = place(group, now);
        Post {
            now_us: now.mono_us,
            bytes_max: bytes_max(group),
            cluster: place.state.cluster(),
            shard: place.state.number().unwrap_or(ShardId(0)),
            address: place.address.to_owned(),
            messages: Vec::new(),
        }
    }

    pub(super) fn send(&mut self, address: &str, id: u64, body: Body) {
        let message = Message {
            cluster: self.cluster,
            shard: self.shard,
            address: self.address.clone(),
            id,
            body,
        };
        if !address.is_empty() {
            self.messages.push((address.to_owned(), message));
        }
    }

    pub(super) fn ask(&mut self, address: &str, id: u64, question: Question) {
        self.send(address, id, Body::Question(question));
    }

    /// Puts the messages for this node into its `inbox`, and encodes the others.
    pub(super) fn finish(self, inbox: &mut Vec<Message>, links: &mut Vec<(String, Vec<u8>)>) {
        for (address, message) in self.messages {
            if address == self.address {
                inbox.push(message);
            } else {
                let mut bytes = borsh::to_vec(&message).expect("a vector takes all bytes");
                bytes.push(FOR_ALL_SHARDS);
                links.push((address, bytes));
            }
        }
    }

    pub(super) fn is_of_cluster(&self, cluster: u64) -> bool {
        cluster != 0 && cluster == self.cluster
    }
}

/// Returns the size of the largest body. A link of an older release takes an entry and 4 MiB more.
pub(crate) fn bytes_max(group: &Group) -> usize {
    group.config().entry_bytes_max + (3 << 20)
}

/// Returns the nodes of all other shards, except those that their leaders miss.
pub(crate) fn other_nodes(state: &State) -> impl Iterator<Item = (ShardId, &Member)> {
    let shards = state.roster().shards();
    let others = shards.filter(|(number, _)| Some(*number) != state.number());
    others.flat_map(|(number, shard)| {
        let members = shard.contact.members.iter();
        let up = members.filter(|it| !it.is_down && !it.peer_address.is_empty());
        up.map(move |member| (number, member))
    })
}
