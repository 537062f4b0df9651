//! The checksum of RDB files and DUMP payloads: CRC-64 with the polynomial of Jones (`crc64.c` of Redis).
//!
//! Reflected in and out, without initial value or final inversion, so that it can be computed
//! incrementally.

use crc_fast::{CrcAlgorithm, Digest};

/// Extends a checksum with more bytes.
pub fn crc64(sum: u64, bytes: &[u8]) -> u64 {
    let mut digest = Digest::new_with_init_state(CrcAlgorithm::Crc64Redis, sum);
    digest.update(bytes);
    digest.finalize()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn known_sums() {
        // The check value of the catalogue of CRCs, and of the test in `crc64.c`.
        assert_eq!(crc64(0, b"123456789"), 0xe9c6_d914_c4b8_d9ca);
        assert_eq!(crc64(0, b""), 0);
    }

    /// The library changes its method with the length and the processor, and replicas must agree.
    #[test]
    fn a_sum_over_any_pieces_is_that_of_the_definition() {
        let text = Vec::from_iter((0..1500u32).map(|it| (it * it / 7) as u8));
        let shift = |sum: u64, _| (sum >> 1) ^ ((sum & 1) * 0x95ac_9329_ac4b_c9b5);
        let whole = (text.iter()).fold(0, |sum, byte| (0..8).fold(sum ^ u64::from(*byte), shift));
        for split in 0..=text.len() {
            let (head, tail) = text.split_at(split);
            assert_eq!(crc64(crc64(0, head), tail), whole, "{split}");
        }
    }
}
