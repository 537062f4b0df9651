//! Slots and positions, which define the order of keys.

use memchr::memchr;
use siphasher::sip::SipHasher13;

/// The number of hash slots, as in Redis Cluster.
pub const SLOT_COUNT: u16 = shards::SLOT_COUNT;

/// The bits of a position below its slot.
const HASH_BITS: u32 = 50;

/// Returns the key's slot: CRC16 modulo 16384. If the key has a non-empty *hash tag* between the
/// first `{` and the next `}`, only the tag is hashed (Redis Cluster specification, "Hash tags").
#[inline]
pub fn key_slot(key: &[u8]) -> u16 {
    crc16_xmodem(hash_tag(key).unwrap_or(key)) % SLOT_COUNT
}

#[inline]
fn hash_tag(key: &[u8]) -> Option<&[u8]> {
    let open = memchr(b'{', key)?;
    let tail = &key[open + 1..];
    let close = memchr(b'}', tail)?;
    (close > 0).then(|| &tail[..close])
}

/// CRC16-CCITT as XMODEM uses it: polynomial 0x1021, start 0, no reflection, no final xor.
///
/// It takes four bytes at a time ("slicing"), because a lookup for each byte would wait for the previous one.
#[inline]
fn crc16_xmodem(bytes: &[u8]) -> u16 {
    let look_up = |zeros: usize, byte: u8| CRC16_TABLES[zeros][usize::from(byte)];
    let (words, rest) = bytes.as_chunks();
    let crc = words.iter().fold(0_u16, |crc, &[a, b, c, d]| {
        let [high, low] = crc.to_be_bytes();
        look_up(3, a ^ high) ^ look_up(2, b ^ low) ^ (look_up(1, c) ^ look_up(0, d))
    });
    rest.iter().fold(crc, |crc, byte| {
        (crc << 8) ^ look_up(0, (crc >> 8) as u8 ^ byte)
    })
}

/// The CRC of each byte, followed by no zero byte, or by up to three.
static CRC16_TABLES: [[u16; 256]; 4] = {
    let mut tables = [[0; 256]; 4];
    let mut byte = 0;
    while byte < 256 {
        let mut crc = (byte as u16) << 8;
        let mut bit = 0;
        while bit < 32 {
            crc = (crc << 1) ^ if crc & 0x8000 != 0 { 0x1021 } else { 0 };
            tables[bit / 8][byte] = crc;
            bit += 1;
        }
        byte += 1;
    }
    tables
};

/// The sort key of the keyspace: the slot in the upper 14 bits and a keyed hash in the lower 50.
///
/// The slot comes first so that its keys are adjacent. The hash uses the cluster's secret so that
/// clients cannot force collisions. Keys with equal positions are ordered by their bytes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) struct Position(pub(crate) u64);

impl Position {
    pub(crate) const FIRST: Position = Position(0);

    /// Returns the position in the same slot that has the upper bits of `hash`.
    pub(crate) fn with_hash(self, hash: u64) -> Position {
        Position(self.0 >> HASH_BITS << HASH_BITS | hash >> (64 - HASH_BITS))
    }

    pub(crate) fn slot(self) -> u16 {
        (self.0 >> HASH_BITS) as u16
    }

    /// Returns the first position of a slot, or `None` past the last slot.
    pub(crate) fn of_slot(slot: u16) -> Option<Position> {
        (slot < SLOT_COUNT).then(|| Position(u64::from(slot) << HASH_BITS))
    }
}

/// Computes positions with the secret of the cluster.
#[derive(Clone, Debug)]
pub(crate) struct Placement {
    keyed: SipHasher13,
}

impl Placement {
    pub(crate) fn new(secret: [u8; 16]) -> Self {
        Placement {
            keyed: SipHasher13::new_with_key(&secret),
        }
    }

    #[inline]
    pub(crate) fn position(&self, key: &[u8]) -> Position {
        let slot = u64::from(key_slot(key));
        Position(slot << HASH_BITS | self.keyed.hash(key) >> (64 - HASH_BITS))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slots_are_those_of_redis_cluster() {
        assert_eq!(crc16_xmodem(b"123456789"), 0x31c3);
        assert_eq!(key_slot(b"foo"), 12_182);
        assert_eq!(key_slot(b"bar"), 5_061);
        assert_eq!(key_slot(b""), 0);
    }

    #[test]
    fn the_tables_give_the_crc_of_single_bits() {
        let shift = |crc: u16, _| (crc << 1) ^ if crc & 0x8000 != 0 { 0x1021 } else { 0 };
        let bytes = Vec::from_iter((0..4_096_u32).map(|at| (at * 167 + at / 256) as u8));
        for start in 0..bytes.len() - 16 {
            let key = &bytes[start..start + start % 17];
            let by_bits = |crc, byte: &u8| (0..8).fold(crc ^ u16::from(*byte) << 8, shift);
            assert_eq!(crc16_xmodem(key), key.iter().fold(0, by_bits), "{key:?}");
        }
    }

    #[test]
    fn only_a_closed_tag_that_is_not_empty_decides_the_slot() {
        assert_eq!(key_slot(b"{user1000}.following"), key_slot(b"user1000"));
        assert_eq!(
            key_slot(b"foo{}{bar}"),
            crc16_xmodem(b"foo{}{bar}") % SLOT_COUNT
        );
        assert_eq!(key_slot(b"foo{{bar}}zap"), key_slot(b"{bar"));
        assert_eq!(key_slot(b"foo{bar}{zap}"), key_slot(b"bar"));
        assert_eq!(key_slot(b"foo{bar"), crc16_xmodem(b"foo{bar") % SLOT_COUNT);
    }

    #[test]
    fn a_position_starts_with_the_slot() {
        let placement = Placement::new([7; 16]);
        for key in [&b"foo"[..], b"bar", b"", b"{user1000}.following"] {
            let position = placement.position(key);
            assert_eq!(position.0 >> HASH_BITS, u64::from(key_slot(key)));
            assert!(position >= Position::of_slot(key_slot(key)).expect("a slot in range"));
        }
        assert_eq!(Position::of_slot(SLOT_COUNT), None);
    }
}
