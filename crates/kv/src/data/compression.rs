//! LZ4 compression for snapshot blocks and for batches between nodes.
//!
//! Compressed data is the original length as a little-endian `u32`, followed by one LZ4 block. It
//! has no checksum, because the snapshot record or peer frame around it has one.

/// The longest input that is compressed. It bounds the time and memory of one call, on both sides.
pub const INPUT_BYTES_MAX: usize = 4 << 20;

/// The shortest input that is compressed. Shorter ones have too few repetitions.
pub const INPUT_BYTES_MIN: usize = 512;

/// Compression must save one part in this many, or decompressing is not worth its time.
const SAVED_PARTS: usize = 16;

/// The most inputs that are skipped between two attempts.
const SKIPS_MAX: u32 = 63;

/// One byte of an LZ4 block yields at most this many bytes.
const EXPANSION_MAX: usize = 255;

/// Compresses a sequence of inputs, and backs off while they do not shrink.
///
/// The results depend only on the sequence, so equal states make equal snapshots.
#[derive(Debug, Default)]
pub struct Compressor {
    /// Inputs to skip before the next attempt.
    skips_left: u32,
    /// Inputs to skip if the next attempt fails. It doubles with each failure in a row.
    skips_next: u32,
}

impl Compressor {
    /// Returns the compressed form, or `None` if the input should stay as it is.
    pub fn compress(&mut self, input: &[u8]) -> Option<Vec<u8>> {
        if !(INPUT_BYTES_MIN..=INPUT_BYTES_MAX).contains(&input.len()) {
            return None;
        }
        if self.skips_left > 0 {
            self.skips_left -= 1;
            return None;
        }
        let output = lz4_flex::block::compress_prepend_size(input);
        if output.len() > input.len() - input.len() / SAVED_PARTS {
            self.skips_left = self.skips_next;
            self.skips_next = (2 * self.skips_next + 1).min(SKIPS_MAX);
            return None;
        }
        self.skips_next = 0;
        Some(output)
    }
}

/// Restores the original bytes. Returns `None` if the data is malformed or announces more than
/// `bytes_max` bytes. The length is checked before memory is allocated.
pub fn decompress(compressed: &[u8], bytes_max: usize) -> Option<Vec<u8>> {
    let (length, block) = compressed.split_first_chunk()?;
    let length = u32::from_le_bytes(*length) as usize;
    if length > bytes_max.min(block.len().saturating_mul(EXPANSION_MAX)) {
        return None;
    }
    let mut output = vec![0; length];
    let filled = lz4_flex::block::decompress_into(block, &mut output).ok()?;
    (filled == length).then_some(output)
}
