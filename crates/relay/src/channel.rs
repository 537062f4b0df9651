//! A reliable stream of frames in each direction between a relay and an endpoint.
//!
//! Links may lose, repeat and reorder packets. So the bytes are numbered, and the sender repeats those that are
//! not acknowledged in time. A broken link between two living nodes therefore causes no error.
//!
//! Many bytes may only be slow, so the sender first repeats one of them, as a *probe*. An acknowledgement that ends
//! just behind that byte proves that the others are lost.
//!
//! The relay draws the channel's id, and the endpoint answers with a *token*. The relay sends no frame before
//! it has that. So a late packet cannot run a write again after the endpoint has forgotten the channel.
//!
//! A frame is `u32 length | u64 connection | u8 kind | body`, little-endian. The body of kind 0 is a part of the
//! connection's requests or replies, and that of kind 1 is a [`Control`].

use borsh::{BorshDeserialize, BorshSerialize};
use shards::SlotSet;

use crate::tracking::{Changes, Tracking};
use crate::wire::{Offer, ToIntake, ToLane};

/// The most bytes that are sent and not acknowledged.
const WINDOW_BYTES: u64 = 4 << 20;
const PACKET_BYTES_MAX: usize = 128 << 10;
const FRAME_BYTES_MAX: usize = 256 << 10;

/// A larger frame gets its memory at once, because each doubling would leave a copy behind.
const LARGE_FRAME_BYTES: usize = 4 << 20;

const HEADER_BYTES: usize = 13;
const DATA: u8 = 0;
const CONTROL: u8 = 1;

/// An acknowledgement waits this long for frames to travel with, unless it covers many bytes.
const ACK_DELAY_US: u64 = 20_000;
const ACK_BYTES: u64 = WINDOW_BYTES / 8;

/// The first and the longest wait for an acknowledgement.
const RESEND_US: u64 = 100_000;
const RESEND_US_MAX: u64 = 800_000;

/// The most bytes that are repeated without a probe.
const RESEND_BYTES_MAX: u64 = 4 << 10;

/// Each side sends a packet at least this often.
const PING_US: u64 = 250_000;

/// The replies of one inner connection that may be on their way, or wait at the relay.
pub(crate) const CREDIT_BYTES: u64 = 256 << 10;

/// This node, as its packets name it.
#[derive(Clone, Copy, Debug)]
pub struct Place<'a> {
    pub state: &'a shards::State,
    /// Its peer address.
    pub address: &'a str,
    pub now_us: u64,
    /// The time for which a request waits for a shard, and a channel for a sign of life.
    pub timeout_us: u64,
}

/// A message between a relay and an endpoint.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Packet {
    pub(crate) is_for_endpoint: bool,
    /// The cluster's identity. An endpoint adds that of its shard by XOR.
    pub(crate) cluster: u64,
    /// The sender's peer address.
    pub(crate) address: String,
    pub(crate) id: u64,
    /// 0 while the relay asks for one.
    pub(crate) token: u64,
    /// True if the endpoint's node hears the relay, knows a leader, and is neither behind nor stopping.
    pub(crate) is_fit: bool,
    /// `None` if the sender does not know the channel any more.
    pub(crate) segment: Option<Segment>,
}

impl Packet {
    /// Returns the packet's bytes, with room for a tag behind them.
    pub fn encode(&self) -> Vec<u8> {
        let length = borsh::object_length(self).expect("a packet is short");
        let mut bytes = Vec::with_capacity(length + 1);
        borsh::to_writer(&mut bytes, self).expect("a vector takes all bytes");
        bytes
    }

    /// Returns `None` if the bytes are malformed.
    pub fn decode(bytes: &[u8]) -> Option<Packet> {
        borsh::from_slice(bytes).ok()
    }

    pub fn is_for_endpoint(&self) -> bool {
        self.is_for_endpoint
    }

    /// Returns true if an endpoint's packet may come from the shard with this identity.
    pub(crate) fn may_be_from(&self, place: &Place<'_>, identity: u64) -> bool {
        self.cluster == (place.state.cluster() ^ identity)
    }

    /// Makes a packet that ends a channel. Give it a segment to continue the channel instead.
    pub(crate) fn reset(place: &Place<'_>, is_for_endpoint: bool, id: u64, token: u64) -> Packet {
        Packet {
            is_for_endpoint,
            cluster: place.state.cluster() ^ (place.state.identity() * u64::from(!is_for_endpoint)),
            address: place.address.to_owned(),
            id,
            token,
            is_fit: false,
            segment: None,
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) struct Segment {
    /// The number of bytes that the sender has received in order.
    ack: u64,
    offset: u64,
    bytes: Vec<u8>,
}

/// The part of a client's session that its requests depend on.
#[derive(Clone, Debug, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Context {
    /// The client's login, as an encoded [`kv::users::Caller`].
    pub caller: Vec<u8>,
    pub is_resp3: bool,
    pub database: u8,
    pub no_touch: bool,
    /// The client's address, for CLIENT LIST and the logs.
    pub address: String,
}

/// A frame about an inner connection, or about the connection of a lane.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) enum Control {
    /// Opens the connection, or changes the context of an idle one.
    Open(Context),
    /// Adds a reply to that of the next request: those of these slots that the request has covered, and the
    /// number of their keys.
    Cover(SlotSet),
    /// Allows more bytes of replies.
    Credit(u64),
    /// The endpoint has popped elements for the client. It keeps them until the relay answers [`Control::Here`].
    Ask,
    Here,
    /// The client has left.
    Close,
    /// The endpoint has ended the connection. If that `is_clean`, no unanswered request has run or will run.
    Closed {
        is_clean: bool,
    },
    /// The endpoint's node stops. It has ended all connections cleanly, also those that it has not seen yet.
    Bye,
    /// Follows [`Control::Open`]. The relay marks the scripts whose source it [supplies](kv::users::supplied), and
    /// the endpoint marks the errors that are [a script's own](crate::SCRIPT_ERROR).
    UseMarks,
    /// Concerns the whole channel.
    Offer(Offer),
    ToIntake(ToIntake),
    ToLane(ToLane),
    /// Adds a reply to that of the next request: the session's watches, which it then forgets.
    Watches,
    /// The client's last write in this shard has this index. WAIT counts its copies.
    Written(u64),
    /// The running read waits. It goes on with these arguments if it is sent again.
    Resolved(Vec<Vec<u8>>),
    /// Follows [`Control::Open`], and asks for [`Control::Changed`]. With true, the first names everything.
    Track(Tracking, bool),
    Changed(Changes),
    /// Makes the session stamp the state that its next request reads.
    Stamp,
    /// Stands for a request. After a new read index, its reply says whether the keys with these
    /// [hashes](kv::key_hash) are as they were at the stamp.
    Confirm(Vec<u32>),
    /// Makes the session answer its next query with a [`kv::Share`] for those of these keys that it serves.
    Share(kv::Extent),
    /// Follows [`Control::Cover`], and asks for a [`kv::CoverNote`] on this extent instead.
    Follow(kv::Extent),
    /// The zone of the endpoint's node, if it has one. It follows the first offer.
    Zone(String),
    /// The size of the largest batch that the endpoint's shard has memory for.
    BatchLimit(u64),
    /// A reading of the endpoint's monotonic clock. The first comes before the first offer.
    Clock(u64),
    /// The lane's next batch may enter the log only before this time on [that clock](group::PeerClock).
    Deadline(u64),
    /// The most bytes of replies to one of the lane's batches for which the relay's node has memory.
    ReplyLimit(u64),
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Frame<'a> {
    Data(&'a [u8]),
    Control(Control),
}

#[derive(Debug, Default)]
pub(crate) struct Channel {
    /// The frames from the stream's offset `base` on.
    out: Vec<u8>,
    base: u64,
    acked: u64,
    sent: u64,
    /// The connection and the place in `out` of the last frame, if it is data that no packet has taken.
    open_frame: Option<(u64, usize)>,
    /// The time at which the unacknowledged bytes are sent again, and the wait for that.
    resend_at_us: u64,
    resend_us: u64,
    /// True if a probe has left since the last acknowledgement.
    is_probing: bool,
    /// The time by which the next packet must leave.
    due_us: u64,
    /// The beginning of the next frame.
    input: Vec<u8>,
    received: u64,
    reported: u64,
    heard_us: u64,
}

impl Channel {
    pub(crate) fn new(now_us: u64) -> Self {
        Channel {
            heard_us: now_us,
            resend_us: RESEND_US,
            ..Channel::default()
        }
    }

    /// Notes a sign of life of the other side, whose packets may wait behind a large message.
    pub(crate) fn note_contact(&mut self, now_us: u64) {
        self.heard_us = now_us;
    }

    pub(crate) fn silent_us(&self, now_us: u64) -> u64 {
        now_us.saturating_sub(self.heard_us)
    }

    /// Returns the bytes of the frames that are not acknowledged or not complete.
    pub(crate) fn held_bytes(&self) -> usize {
        (self.end() - self.acked) as usize + self.input.len()
    }

    /// Returns true if the other side has all frames.
    pub(crate) fn is_flushed(&self) -> bool {
        self.acked == self.end()
    }

    /// Returns a number that rises while bytes arrive on either side.
    pub(crate) fn moved_bytes(&self) -> u64 {
        self.acked + self.received
    }

    /// Returns true if several packets in one direction are on their way.
    pub(crate) fn is_in_large_transfer(&self) -> bool {
        self.held_bytes() > PACKET_BYTES_MAX
    }

    /// Makes a packet due at once, and with it the repair of lost ones.
    pub(crate) fn hurry(&mut self) {
        (self.due_us, self.resend_at_us) = (0, 0);
    }

    pub(crate) fn push(&mut self, connection: u64, control: &Control) {
        let bytes = match control {
            Control::ToIntake(ToIntake::Batch { record, .. }) => record.len(),
            Control::ToLane(ToLane::Report(report)) => report.0.memory(),
            _ => 0,
        };
        if bytes >= LARGE_FRAME_BYTES {
            self.out.reserve(bytes + LARGE_FRAME_BYTES);
        }
        let start = self.out.len();
        self.push_frame(connection, CONTROL, &[]);
        borsh::to_writer(&mut self.out, control).expect("a vector takes all bytes");
        let length = self.out.len() - start - HEADER_BYTES;
        self.out[start..start + 4].copy_from_slice(&(length as u32).to_le_bytes());
        self.open_frame = None;
    }

    #[inline]
    pub(crate) fn push_data(&mut self, connection: u64, bytes: &[u8]) {
        if let Some((_, start)) = self.open_frame.filter(|(last, _)| *last == connection)
            && let length = self.out.len() - start - HEADER_BYTES + bytes.len()
            && length <= FRAME_BYTES_MAX
        {
            self.out[start..start + 4].copy_from_slice(&(length as u32).to_le_bytes());
            return self.out.extend_from_slice(bytes);
        }
        for part in bytes.chunks(FRAME_BYTES_MAX) {
            self.open_frame = Some((connection, self.out.len()));
            self.push_frame(connection, DATA, part);
        }
    }

    fn push_frame(&mut self, connection: u64, kind: u8, body: &[u8]) {
        self.out.extend((body.len() as u32).to_le_bytes());
        self.out.extend(connection.to_le_bytes());
        self.out.push(kind);
        self.out.extend_from_slice(body);
    }

    /// Returns an empty segment if one is due. It asks for the endpoint's token.
    pub(crate) fn next_greeting(&mut self, now_us: u64) -> Option<Segment> {
        (now_us >= self.due_us).then(|| {
            self.due_us = now_us + RESEND_US;
            Segment::default()
        })
    }

    /// Returns the next segment that is due.
    pub(crate) fn next_segment(&mut self, now_us: u64) -> Option<Segment> {
        if self.sent > self.acked && now_us >= self.resend_at_us {
            self.resend_us = RESEND_US_MAX.min(2 * self.resend_us);
            self.is_probing = self.sent - self.acked > RESEND_BYTES_MAX;
            if self.is_probing {
                self.resend_at_us = now_us + self.resend_us;
                return Some(self.segment(self.acked, 1, now_us));
            }
            self.sent = self.acked;
        }
        let sendable = self.end().min(self.acked + WINDOW_BYTES) - self.sent;
        if sendable == 0 && now_us < self.due_us {
            return None;
        }
        if sendable == 0 {
            // A busy channel keeps its room, because growing again would copy every byte once more.
            self.out.shrink_to(2 * self.out.len() + FRAME_BYTES_MAX);
        }
        if self.sent == self.acked {
            self.resend_at_us = now_us + self.resend_us;
        }
        let (offset, count) = (self.sent, PACKET_BYTES_MAX.min(sendable as usize));
        self.sent += count as u64;
        Some(self.segment(offset, count, now_us))
    }

    fn segment(&mut self, offset: u64, count: usize, now_us: u64) -> Segment {
        let bytes = self.out[(offset - self.base) as usize..][..count].to_vec();
        (self.open_frame, self.reported) = (None, self.received);
        self.due_us = now_us + PING_US;
        let ack = self.received;
        Segment { ack, offset, bytes }
    }

    /// Takes the other side's segment. Returns the frames that it completes, for [`frames`].
    pub(crate) fn take(&mut self, segment: Segment, now_us: u64) -> Vec<u8> {
        self.heard_us = now_us;
        self.note_acked(segment.ack, now_us);
        if segment.bytes.is_empty() {
            return Vec::new();
        }
        self.due_us = self.due_us.min(now_us + ACK_DELAY_US);
        let known = self.received.checked_sub(segment.offset);
        let Some(known) = known.filter(|known| *known < segment.bytes.len() as u64) else {
            return Vec::new();
        };
        self.received += segment.bytes.len() as u64 - known;
        if self.received - self.reported >= ACK_BYTES {
            self.due_us = now_us;
        }
        match (self.input.is_empty(), known) {
            (true, 0) => self.input = segment.bytes,
            _ => self.input.extend(&segment.bytes[known as usize..]),
        }
        let mut complete = 0;
        while let Some((_, _, body)) = first_frame(&self.input[complete..]) {
            complete += HEADER_BYTES + body.len();
        }
        if complete == 0 {
            if self.input.len() >= LARGE_FRAME_BYTES
                && let Some(length) = self.input.first_chunk().copied().map(u32::from_le_bytes)
            {
                // The last packet may also bring the start of the next frames.
                let bytes = HEADER_BYTES + length as usize + PACKET_BYTES_MAX;
                self.input.reserve(bytes - self.input.len());
            }
            return Vec::new();
        }
        let rest = self.input.split_off(complete);
        std::mem::replace(&mut self.input, rest)
    }

    fn note_acked(&mut self, ack: u64, now_us: u64) {
        if ack <= self.acked || ack > self.end() {
            return;
        }
        if std::mem::take(&mut self.is_probing) && ack == self.acked + 1 {
            self.sent = ack;
        }
        (self.acked, self.sent) = (ack, self.sent.max(ack));
        (self.resend_us, self.resend_at_us) = (RESEND_US, now_us + RESEND_US);
        let done = (self.acked - self.base) as usize;
        if 2 * done >= self.out.len() {
            self.out.drain(..done);
            (self.base, self.open_frame) = (self.acked, None);
        }
    }

    fn end(&self) -> u64 {
        self.base + self.out.len() as u64
    }
}

/// Returns each frame with its connection. A frame of a later release is skipped.
pub(crate) fn frames(mut bytes: &[u8]) -> impl Iterator<Item = (u64, Frame<'_>)> {
    let raw = std::iter::from_fn(move || {
        let frame = first_frame(bytes)?;
        bytes = &bytes[HEADER_BYTES + frame.2.len()..];
        Some(frame)
    });
    raw.filter_map(|(connection, kind, body)| match kind {
        DATA => Some((connection, Frame::Data(body))),
        _ => Some((connection, Frame::Control(borsh::from_slice(body).ok()?))),
    })
}

fn first_frame(bytes: &[u8]) -> Option<(u64, u8, &[u8])> {
    let (length, rest) = bytes.split_first_chunk()?;
    let (connection, rest) = rest.split_first_chunk()?;
    let (kind, rest) = rest.split_first()?;
    let body = rest.get(..u32::from_le_bytes(*length) as usize)?;
    Some((u64::from_le_bytes(*connection), *kind, body))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A packet takes 260 ms, which is far more than the first wait for an acknowledgement.
    #[test]
    fn bytes_cross_a_narrow_link_once() {
        let (mut sender, mut receiver) = (Channel::new(0), Channel::new(0));
        sender.push_data(1, &vec![7; 6_000_000]);
        let (mut network, mut free_us, mut carried) = (Vec::new(), 0, 0);
        for now_us in (0..15_000_000).step_by(10_000) {
            while let Some(segment) = sender.next_segment(now_us) {
                carried += segment.bytes.len();
                free_us = now_us.max(free_us) + 2 * segment.bytes.len() as u64;
                network.push((free_us, segment));
            }
            for (_, segment) in network.extract_if(.., |it| it.0 <= now_us) {
                receiver.take(segment, now_us);
            }
            if let Some(segment) = receiver.next_segment(now_us) {
                sender.take(segment, now_us);
            }
            assert!(carried < 6_001_000, "{carried} bytes");
        }
        assert!(sender.is_flushed());
    }

    /// Each seed loses, repeats and delays other packets.
    #[test]
    fn frames_arrive_once_and_in_order_over_a_bad_link() {
        for mut seed in 1..20_u64 {
            let mut draw = move |count: u64| {
                seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
                (seed >> 33) % count
            };
            let mut sides = [Channel::new(0), Channel::new(0)];
            let (mut sent, mut got) = ([Vec::new(), Vec::new()], [Vec::new(), Vec::new()]);
            let mut network: Vec<(u64, usize, Segment)> = Vec::new();
            for now_us in (0..60_000_000).step_by(10_000) {
                if now_us < 1_000_000 {
                    let length = [draw(50), draw(50), draw(300_000)][draw(3) as usize];
                    let (connection, bytes) = (draw(2), vec![draw(256) as u8; length as usize]);
                    sides[0].push_data(connection, &bytes);
                    sent[connection as usize].extend(bytes);
                }
                for (from, side) in sides.iter_mut().enumerate() {
                    while let Some(segment) = side.next_segment(now_us) {
                        for _ in 0..[0, 2, 1, 1, 1, 1, 1, 1][draw(8) as usize] {
                            let delay_us = draw(300_000) * u64::from(draw(10) == 0);
                            network.push((now_us + delay_us, 1 - from, segment.clone()));
                        }
                    }
                }
                for (_, to, segment) in network.extract_if(.., |it| it.0 <= now_us) {
                    for (connection, frame) in frames(&sides[to].take(segment, now_us)) {
                        let Frame::Data(bytes) = frame else {
                            panic!("{frame:?}")
                        };
                        got[connection as usize].extend_from_slice(bytes);
                    }
                }
            }
            assert!(sides[0].is_flushed() && got == sent);
        }
    }
}
