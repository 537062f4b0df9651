//! The handshake on a peer connection.
//!
//! The dialler sends [`MAGIC`] and a `Hello`. The acceptor answers with [`MAGIC`] and either a
//! `Welcome` with the same fields or a `Refused`. The dialler checks the `Welcome` by the same
//! rules and may refuse too. Both sides thus learn and log the reason for a refusal.
//!
//! The rules are in [`group::admission`].

pub use group::admission::{
    Denial, Hello, LivePeer, MemberList, PROTOCOL_VERSION, PROTOCOL_VERSION_MIN, Purpose,
    RefusalReason, Refused, judge_hello, judge_protocol, judge_welcome,
};

/// The first bytes on a peer connection, each way. The last byte is the version of the framing and
/// of the handshake itself, which is meant never to change; everything else is negotiated inside.
pub const MAGIC: [u8; 8] = *b"QUORATE\x01";

/// The largest handshake frame, which limits the memory for an unidentified peer.
pub const HANDSHAKE_BYTES_MAX: usize = 4096;

/// The longest advertised client address and version text taken from a peer.
pub const TEXT_BYTES_MAX: usize = 256;

/// Returns true if a greeting asks for a snapshot: it is the question of a node that has a data
/// directory.
pub(crate) fn asks_for_snapshot(hello: &Hello) -> bool {
    hello.purpose == Purpose::Question && hello.incarnation > 0
}
