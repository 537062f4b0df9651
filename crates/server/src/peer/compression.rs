//! Compresses the batches in appends and forwards.
//!
//! Each batch is compressed on its own. Followers get different messages with the same batches, so
//! a leader can reuse the result.

use std::collections::VecDeque;
use std::net::IpAddr;

use bytes::Bytes;
use kv::compression::{self, Compressor, INPUT_BYTES_MAX, INPUT_BYTES_MIN};

use super::codec::DecodeError;
use super::wire::Body;
use crate::config::PeerCompression;

/// The most bytes to which the compressed batches of one message expand.
const MESSAGE_BYTES_MAX: usize = INPUT_BYTES_MAX;

/// A peer with this round trip is probably in another zone or region, where traffic is billed. The
/// time to compress a batch is also small beside it.
const DISTANT_US: u64 = 500;

/// Round trips to measure before a peer counts as distant. A busy node answers some pings late.
const ROUND_TRIPS_MIN: u32 = 4;

/// Limits on the results that are kept for other followers.
const RECENT_COUNT_MAX: usize = 256;
const RECENT_BYTES_MAX: usize = 4 * INPUT_BYTES_MAX;

/// Decides if one connection carries compressed batches.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum LinkPolicy {
    Never,
    Always,
    /// Compresses once enough round trips were long. The first short one changes this to `Never`.
    IfDistant {
        long_round_trips: u32,
    },
}

impl LinkPolicy {
    /// Chooses the policy for a connection between two addresses.
    pub(super) fn new(setting: PeerCompression, own: IpAddr, peer: IpAddr) -> LinkPolicy {
        let is_local = peer == own || peer.to_canonical().is_loopback();
        match setting {
            PeerCompression::Yes => LinkPolicy::Always,
            PeerCompression::Auto if !is_local => LinkPolicy::IfDistant {
                long_round_trips: 0,
            },
            PeerCompression::Auto | PeerCompression::No => LinkPolicy::Never,
        }
    }

    /// Records a round trip. Load only makes it longer, so one short trip proves that the peer is near.
    pub(super) fn note_round_trip(&mut self, round_trip_us: u64) {
        if let LinkPolicy::IfDistant { long_round_trips } = self {
            match round_trip_us < DISTANT_US {
                true => *self = LinkPolicy::Never,
                false => *long_round_trips = long_round_trips.saturating_add(1),
            }
        }
    }

    pub(super) fn compresses(&self) -> bool {
        match self {
            LinkPolicy::Never => false,
            LinkPolicy::Always => true,
            LinkPolicy::IfDistant { long_round_trips } => *long_round_trips >= ROUND_TRIPS_MIN,
        }
    }
}

/// Compresses batches for all peers of a node.
#[derive(Debug, Default)]
pub(super) struct BatchCompressor {
    compressor: Compressor,
    /// Recent batches and their compressed forms, oldest first. A batch is recognized by its
    /// address, which cannot be reused while the batch is held here.
    recent: VecDeque<(Bytes, Option<Bytes>)>,
    /// The uncompressed size of `recent`.
    recent_bytes: usize,
}

impl BatchCompressor {
    /// Replaces the batches that shrink by their compressed forms. Returns the bytes saved.
    pub(super) fn compress(&mut self, body: &mut Body) -> u64 {
        let (mut bytes_left, mut saved_bytes) = (MESSAGE_BYTES_MAX, 0);
        for (batch, is_compressed) in batches(body) {
            if (INPUT_BYTES_MIN..=bytes_left).contains(&batch.len())
                && let Some(compressed) = self.compressed(batch)
            {
                bytes_left -= batch.len();
                saved_bytes += (batch.len() - compressed.len()) as u64;
                (*batch, *is_compressed) = (compressed, true);
            }
        }
        saved_bytes
    }

    fn compressed(&mut self, batch: &Bytes) -> Option<Bytes> {
        let is_same =
            |other: &Bytes| (other.as_ptr(), other.len()) == (batch.as_ptr(), batch.len());
        if let Some((_, compressed)) = self.recent.iter().rfind(|(other, _)| is_same(other)) {
            return compressed.clone();
        }
        let compressed = self.compressor.compress(batch).map(Bytes::from);
        self.recent.push_back((batch.clone(), compressed.clone()));
        self.recent_bytes += batch.len();
        while (self.recent.len() > RECENT_COUNT_MAX || self.recent_bytes > RECENT_BYTES_MAX)
            && let Some((oldest, _)) = self.recent.pop_front()
        {
            self.recent_bytes -= oldest.len();
        }
        compressed
    }
}

/// Restores the compressed batches of a received message.
pub(super) fn decompress(body: &mut Body) -> Result<(), DecodeError> {
    let mut bytes_left = MESSAGE_BYTES_MAX;
    for (batch, is_compressed) in batches(body) {
        if std::mem::take(is_compressed) {
            let restored = compression::decompress(batch, bytes_left);
            *batch = restored.ok_or(DecodeError::Compression)?.into();
            bytes_left -= batch.len();
        }
    }
    Ok(())
}

/// Returns each batch of a message, with the flag that marks it as compressed.
fn batches(body: &mut Body) -> impl Iterator<Item = (&mut Bytes, &mut bool)> {
    let (entries, forward) = match body {
        Body::AppendEntries(append) => (Some(&mut append.entries), None),
        Body::Forward(forward) => (None, Some(forward)),
        _ => (None, None),
    };
    let entries = entries.into_iter().flatten();
    entries
        .map(|entry| (&mut entry.payload, &mut entry.is_compressed))
        .chain(forward.map(|forward| (&mut forward.batch, &mut forward.is_compressed)))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use prost::Message as _;

    use super::*;
    use crate::peer::wire;

    fn append(batches: &[Bytes], is_compressed: bool) -> Body {
        let entries = batches.iter().map(|batch| wire::Entry {
            payload: batch.clone(),
            is_compressed,
            ..wire::Entry::default()
        });
        Body::AppendEntries(wire::AppendEntries {
            entries: entries.collect(),
            ..wire::AppendEntries::default()
        })
    }

    #[test]
    fn the_setting_the_protocol_and_the_distance_decide() {
        use PeerCompression::{Auto, No, Yes};
        let compresses = |setting, peer: &str, round_trips: &[u64]| {
            let peer = peer.parse().expect("an address");
            let mut policy = LinkPolicy::new(setting, [192, 0, 2, 1].into(), peer);
            for round_trip_us in round_trips {
                policy.note_round_trip(*round_trip_us);
            }
            policy.compresses()
        };
        assert!(compresses(Yes, "127.0.0.1", &[10]));
        assert!(compresses(Auto, "192.0.2.2", &[900; 4]));
        assert!(!compresses(Auto, "192.0.2.2", &[900; 3]));
        assert!(!compresses(Auto, "192.0.2.2", &[90, 900, 900, 900, 900]));
        assert!(!compresses(Auto, "192.0.2.2", &[900, 900, 900, 900, 90]));
        assert!(!compresses(No, "192.0.2.2", &[900; 4]));
        for local in ["127.0.0.2", "::1", "::ffff:127.0.0.1", "192.0.2.1"] {
            assert!(!compresses(Auto, local, &[900; 4]), "{local}");
        }
    }

    #[test]
    fn the_wire_format_is_pinned() {
        let field = b"\x0e\x14\0\0\0\x1av\x01\0\x50vvvvv".as_slice();
        let forward = [b"\x82\x02\x12\x12".as_slice(), field, b"\x18\x01"].concat();
        let append = [b"\xa2\x01\x14\x2a\x12\x2a".as_slice(), field, b"\x30\x01"].concat();
        for frame in [forward, append] {
            let frame = wire::Frame::decode(frame.as_slice()).expect("a frame");
            let mut body = frame.body.expect("a body");
            assert_eq!(decompress(&mut body), Ok(()));
            let (batch, _) = batches(&mut body).next().expect("a batch");
            assert_eq!(batch[..], [b'v'; 20]);
        }
    }

    #[test]
    fn a_batch_is_compressed_once_for_all_followers() {
        let mut compressor = BatchCompressor::default();
        let batch = Bytes::from(vec![7; 1000]);
        let first = compressor.compressed(&batch).expect("it shrinks");
        assert_ne!(
            compressor.compressed(&batch.slice(..900)),
            Some(first.clone())
        );
        let second = compressor.compressed(&batch).expect("it shrinks");
        assert_eq!(first.as_ptr(), second.as_ptr());
        for _ in 0..2 * RECENT_COUNT_MAX {
            compressor.compressed(&vec![7; 600].into());
        }
        assert_eq!(compressor.recent_bytes, RECENT_COUNT_MAX * 600);
    }

    #[test]
    fn both_sides_limit_the_expansion_of_a_message() {
        let mut compressor = BatchCompressor::default();
        let batch = Bytes::from(vec![0; MESSAGE_BYTES_MAX / 8]);
        let compressed = compressor.compressed(&batch).expect("it shrinks");
        let mut too_large = append(&vec![compressed; 9], true);
        assert_eq!(decompress(&mut too_large), Err(DecodeError::Compression));
        let mut sent = append(&vec![batch; 9], false);
        compressor.compress(&mut sent);
        assert_eq!(batches(&mut sent).filter(|(_, flag)| **flag).count(), 8);
        assert_eq!(decompress(&mut sent), Ok(()));
    }

    fn batch() -> impl Strategy<Value = Bytes> {
        let part = prop::collection::vec(any::<u8>(), 0..700);
        (part, 1..4_usize).prop_map(|(part, count)| Bytes::from(part.repeat(count)))
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(128))]

        #[test]
        fn messages_are_restored_and_never_grow(sent in prop::collection::vec(batch(), 0..5)) {
            let plain = append(&sent, false);
            let mut body = plain.clone();
            BatchCompressor::default().compress(&mut body);
            prop_assert!(body.encoded_len() <= plain.encoded_len());
            prop_assert_eq!(decompress(&mut body), Ok(()));
            prop_assert_eq!(body, plain);
        }

        #[test]
        fn damaged_batches_are_refused_or_have_their_announced_length(
            batch in batch(),
            edits in prop::collection::vec(any::<(usize, u8)>(), 0..20),
        ) {
            let compressed = Compressor::default().compress(&batch);
            let mut bytes = compressed.unwrap_or_else(|| [&[9, 1, 0, 0], &batch[..]].concat());
            for (place, byte) in edits {
                let place = place % bytes.len();
                bytes[place] = byte;
            }
            if let Some(restored) = compression::decompress(&bytes, MESSAGE_BYTES_MAX) {
                prop_assert!(bytes.starts_with(&(restored.len() as u32).to_le_bytes()));
            }
        }
    }
}
