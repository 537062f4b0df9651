//! Framing on a peer connection.
//!
//! ```text
//! u32 LE  body length        at most FRAME_BYTES_MAX, checked before anything is allocated
//! u32 LE  CRC-32C of the body
//! [u8]    body               one protobuf message, see `wire`
//! ```
//!
//! TCP's 16-bit checksum occasionally misses damage from a network card or middlebox, and such
//! damage would be replicated. Each frame therefore has its own checksum. A mismatch ends the
//! connection, because the frame boundaries can no longer be trusted.
//!
//! Bodies are [`Bytes`], and long ones share the receive buffer. Payloads reach the log cache, the
//! disk thread and the state machine without further copies.

use bytes::{Buf as _, Bytes, BytesMut};
use thiserror::Error;

use super::burst::Burst;

/// The maximum size of a frame body. An append carries about 1 MiB of entries or one larger entry,
/// and `max-entry-size` is at most 512 MiB.
pub const FRAME_BYTES_MAX: usize = 576 * 1024 * 1024;

pub const FRAME_HEADER_BYTES: usize = 8;

/// The size of a large frame. Once this much has arrived, the reader believes the announced length
/// and allocates it at once, because each doubling would leave a copy behind.
pub(super) const LARGE_BYTES: usize = 4 << 20;

/// The least that the buffer grows at a time.
const GROW_BYTES: usize = 64 * 1024;

/// A shorter body is a copy. Otherwise a small entry in the log cache would keep the whole buffer
/// alive, with all the heartbeats and read indexes that arrived around it.
const SHARED_BYTES_MIN: usize = GROW_BYTES / 2;

/// An invalid frame. Always the fault of the sender or the network.
#[derive(Debug, Error, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum FrameError {
    /// The header announces more than [`FRAME_BYTES_MAX`] (or the smaller limit of a handshake).
    #[error("a frame of {bytes} bytes was announced, the limit is {limit}")]
    TooLarge { bytes: usize, limit: usize },
    #[error(
        "checksum of a frame of {bytes} bytes: {found:#010x} announced, {computed:#010x} found"
    )]
    Checksum {
        bytes: usize,
        /// The header's checksum.
        found: u32,
        /// The checksum of the body as received.
        computed: u32,
    },
}

/// Reserves a frame header in `out` and returns its offset. Encode the body in place, then call
/// [`finish_frame`].
pub fn begin_frame(out: &mut Vec<u8>) -> usize {
    let start = out.len();
    out.extend_from_slice(&[0; FRAME_HEADER_BYTES]);
    start
}

/// Fills in the header of the frame at `start`.
///
/// # Panics
/// If the body exceeds [`FRAME_BYTES_MAX`]. The `max-entry-size` check prevents that.
pub fn finish_frame(out: &mut [u8], start: usize) {
    let (header, body) = out[start..].split_at_mut(FRAME_HEADER_BYTES);
    header.copy_from_slice(&frame_header(body));
}

/// Returns the header of the frame with this body. It panics like [`finish_frame`].
pub(super) fn frame_header(body: &[u8]) -> [u8; FRAME_HEADER_BYTES] {
    assert!(
        body.len() <= FRAME_BYTES_MAX,
        "frame body of {} bytes exceeds the limit of {FRAME_BYTES_MAX}",
        body.len()
    );
    let mut header = [0; FRAME_HEADER_BYTES];
    header[..4].copy_from_slice(&(body.len() as u32).to_le_bytes());
    header[4..].copy_from_slice(&crc32c::crc32c(body).to_le_bytes());
    header
}

/// Gathers received bytes and cuts them into frame bodies.
#[derive(Debug)]
pub struct FrameReader {
    buffer: BytesMut,
    burst: Burst,
    body_bytes_max: usize,
    is_prefix_taken: bool,
}

impl FrameReader {
    pub fn new(body_bytes_max: usize) -> FrameReader {
        FrameReader {
            buffer: BytesMut::new(),
            burst: Burst::default(),
            body_bytes_max: body_bytes_max.min(FRAME_BYTES_MAX),
            is_prefix_taken: false,
        }
    }

    /// Changes the size limit. It is small until the peer has identified itself.
    pub fn set_body_bytes_max(&mut self, body_bytes_max: usize) {
        self.body_bytes_max = body_bytes_max.min(FRAME_BYTES_MAX);
    }

    /// Adds bytes from the socket.
    pub fn extend(&mut self, bytes: &[u8]) {
        if self.burst.ends_with(self.buffer.len() + bytes.len()) {
            self.buffer = BytesMut::from(&self.buffer[..]);
        }
        if self.buffer.capacity() - self.buffer.len() < bytes.len() {
            self.buffer.reserve(bytes.len().max(GROW_BYTES));
        }
        self.buffer.extend_from_slice(bytes);
    }

    /// The next whole body, `None` when more bytes are needed.
    pub fn next_body(&mut self) -> Result<Option<Bytes>, FrameError> {
        let Some((header, rest)) = self.buffer.split_first_chunk::<FRAME_HEADER_BYTES>() else {
            return Ok(None);
        };
        let bytes = read_u32(header, 0) as usize;
        let found = read_u32(header, 4);
        if bytes > self.body_bytes_max {
            return Err(FrameError::TooLarge {
                bytes,
                limit: self.body_bytes_max,
            });
        }
        let Some(body) = rest.get(..bytes) else {
            if rest.len() >= LARGE_BYTES {
                // The last read may also bring the start of the next frames.
                let missing = bytes - rest.len();
                self.buffer.reserve(missing + LARGE_BYTES);
            }
            return Ok(None);
        };
        let computed = crc32c::crc32c(body);
        if computed != found {
            return Err(FrameError::Checksum {
                bytes,
                found,
                computed,
            });
        }
        if bytes < SHARED_BYTES_MIN {
            let body = Bytes::copy_from_slice(body);
            self.buffer.advance(FRAME_HEADER_BYTES + bytes);
            return Ok(Some(body));
        }
        let mut frame = self.buffer.split_to(FRAME_HEADER_BYTES + bytes).freeze();
        if bytes >= LARGE_BYTES {
            // Otherwise the connection would keep the large allocation for ever.
            self.buffer = BytesMut::from(&self.buffer[..]);
        }
        Ok(Some(frame.split_off(FRAME_HEADER_BYTES)))
    }

    /// Returns the announced size of the frame that [`next_body`](Self::next_body) waits for.
    pub(super) fn unfinished_bytes(&self) -> Option<usize> {
        Some(read_u32(self.buffer.first_chunk()?, 0) as usize)
    }

    /// Bytes received that no frame has consumed.
    pub fn buffered(&self) -> usize {
        self.buffer.len()
    }

    /// Takes exactly `N` raw bytes off the front, for the magic that precedes the first frame.
    pub fn take_prefix<const N: usize>(&mut self) -> Option<[u8; N]> {
        let prefix = *self.buffer.first_chunk::<N>()?;
        let _ = self.buffer.split_to(N);
        self.is_prefix_taken = true;
        Some(prefix)
    }

    /// Returns true once [`take_prefix`](Self::take_prefix) has succeeded.
    pub fn is_prefix_taken(&self) -> bool {
        self.is_prefix_taken
    }
}

fn read_u32(header: &[u8; FRAME_HEADER_BYTES], at: usize) -> u32 {
    u32::from_le_bytes([header[at], header[at + 1], header[at + 2], header[at + 3]])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peer::burst::CALM_USE_COUNT;

    fn frame(body: &[u8]) -> Vec<u8> {
        let mut out = Vec::new();
        let start = begin_frame(&mut out);
        out.extend_from_slice(body);
        finish_frame(&mut out, start);
        out
    }

    #[test]
    fn the_bytes_of_a_frame_are_pinned() {
        // CRC-32C of "123456789" is the check value of the polynomial (RFC 3720, appendix B.4).
        let mut expected = vec![9, 0, 0, 0, 0x83, 0x92, 0x06, 0xe3];
        expected.extend_from_slice(b"123456789");
        assert_eq!(frame(b"123456789"), expected);
    }

    #[test]
    fn frames_are_found_at_every_split_point() {
        let mut stream = frame(b"first");
        stream.extend(frame(b""));
        stream.extend(frame(&[7; 300]));
        for split in 0..=stream.len() {
            let mut reader = FrameReader::new(1024);
            let mut bodies = Vec::new();
            for part in [&stream[..split], &stream[split..]] {
                reader.extend(part);
                while let Some(body) = reader.next_body().expect("whole frames") {
                    bodies.push(body);
                }
            }
            assert_eq!(bodies, [&b"first"[..], &[], &[7; 300]], "split at {split}");
            assert_eq!(reader.buffered(), 0);
        }
    }

    #[test]
    fn only_a_long_body_keeps_the_receive_buffer_alive() {
        for (bytes, is_shared) in [(100, false), (GROW_BYTES, true)] {
            let mut reader = FrameReader::new(FRAME_BYTES_MAX);
            reader.extend(&[frame(&vec![7; bytes]), frame(b"heartbeat")].concat());
            let buffer = reader.buffer.as_ptr_range();
            let body = reader.next_body().expect("a frame").expect("all of it");
            assert_eq!(buffer.contains(&body.as_ptr()), is_shared, "{bytes}");
            assert_eq!(reader.next_body(), Ok(Some("heartbeat".into())));
        }
    }

    #[test]
    fn the_buffer_of_a_burst_goes_after_some_small_reads() {
        let mut reader = FrameReader::new(FRAME_BYTES_MAX);
        reader.extend(&frame(&[7; 1_000]).repeat(2_000));
        while reader.next_body().expect("whole frames").is_some() {}
        for _ in 0..CALM_USE_COUNT {
            assert!(reader.buffer.try_reclaim(1 << 20));
            reader.extend(&frame(b"heartbeat"));
            assert_eq!(reader.next_body(), Ok(Some("heartbeat".into())));
        }
        assert!(!reader.buffer.try_reclaim(2 * GROW_BYTES));
    }

    #[test]
    fn an_announced_length_allocates_nothing_before_its_bytes_come() {
        let mut reader = FrameReader::new(FRAME_BYTES_MAX);
        reader.extend(&(FRAME_BYTES_MAX as u32).to_le_bytes());
        reader.extend(&[0; 4]);
        assert_eq!(reader.next_body(), Ok(None));
        assert!(reader.buffer.capacity() <= 2 * GROW_BYTES);
    }

    #[test]
    fn a_length_past_the_limit_is_refused_from_the_header_alone() {
        let mut reader = FrameReader::new(100);
        reader.extend(&[101, 0, 0, 0, 0, 0, 0, 0]);
        let error = FrameError::TooLarge {
            bytes: 101,
            limit: 100,
        };
        assert_eq!(reader.next_body(), Err(error));
    }

    #[test]
    fn every_flipped_bit_of_the_body_is_noticed() {
        let good = frame(b"vote for me");
        for bit in FRAME_HEADER_BYTES * 8..good.len() * 8 {
            let mut bad = good.clone();
            bad[bit / 8] ^= 1 << (bit % 8);
            let mut reader = FrameReader::new(1024);
            reader.extend(&bad);
            assert!(matches!(
                reader.next_body(),
                Err(FrameError::Checksum { .. })
            ));
        }
    }
}
