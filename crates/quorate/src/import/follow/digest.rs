//! A digest of a DUMP payload that does not depend on its encoding.

use std::hash::{DefaultHasher, Hash, Hasher};

use rdb::{Decoder, Element, Malformed, newer};

/// The header of a HyperLogLog: its mark, its encoding, and its cached estimate.
const SKETCH_HEADER_BYTES: usize = 16;
const REGISTER_COUNT: usize = 1 << 14;

/// Returns `None` for a payload that cannot be read.
///
/// The digest leaves out what a replica need not share: the fields that expire before `horizon_ms`,
/// and the times, counts and idle consumers of a stream's groups.
pub(super) fn digest(bytes: &[u8], horizon_ms: u64) -> Option<u64> {
    let payload = newer::open(bytes)?;
    let (&encoding, mut rest) = payload.contents.split_first()?;
    let mut decoder = Decoder::new(payload.dialect);
    let (mut sum, mut place) = (hash(payload.kind()?.name()), 0_u64);
    let (mut entries, mut document) = (Vec::new(), Vec::new());
    let read = decoder.value::<_, Malformed>(encoding, &mut rest, &mut |element| {
        place += 1;
        sum = sum.wrapping_add(match element {
            Element::String(bytes) => registers(bytes).map_or_else(|| hash(bytes), hash),
            Element::Item(item) => hash((place, item)),
            Element::Member(member) => hash(member),
            // Adding zero turns -0 into 0.
            Element::Scored(member, score) => hash((member, (score + 0.0).to_bits())),
            Element::Field {
                expires_at_ms: Some(at),
                ..
            } if at < horizon_ms => 0,
            Element::Field {
                name,
                value,
                expires_at_ms,
            } => hash((name, value, expires_at_ms)),
            Element::Entry { id, fields } => {
                entries.push(id);
                hash((id, fields))
            }
            Element::Stream(state) => hash(state.last_id),
            // Redis before 7.0 keeps a deleted entry pending when it is claimed.
            Element::Pending { id, .. } if entries.binary_search(&id).is_err() => 0,
            Element::Group { name, last_id, .. } => hash((name, last_id)),
            Element::Pending {
                group,
                consumer,
                id,
                ..
            } => hash((group, consumer, id)),
            Element::Json { text, is_last } => {
                document.extend_from_slice(text);
                if is_last { json_digest(&document) } else { 0 }
            }
            Element::BloomBits(bits) => hash((place, bits)),
            Element::BloomHeader(header) => bloom_digest(header),
            Element::Released { id, .. } if entries.binary_search(&id).is_err() => 0,
            Element::Released { group, id, .. } => hash((group, &b""[..], id)),
            // Each server expires the ids of XADD IDMP by its own clock.
            Element::Receipt { .. } | Element::Producers(_) => 0,
            Element::Consumer { .. } | Element::Module(_) => 0,
        });
        Ok(())
    });
    (read.is_ok() && !newer::has_unread_part(bytes, rest)).then_some(sum)
}

pub(super) fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

/// Ignores the order of members, and the spelling of numbers and strings, in which servers differ.
fn json_digest(text: &[u8]) -> u64 {
    serde_json::from_slice::<serde_json::Value>(text).map_or_else(|_| hash(text), hash)
}

/// Ignores the bits per item. They are a logarithm, whose last digit depends on the platform.
fn bloom_digest(header: &[u8]) -> u64 {
    let mut header = rdb::bloom::Header::decode(header).unwrap_or_default();
    for layer in &mut header.layers {
        layer.bits_per_item = 0.0;
    }
    hash(header.encode())
}

/// Returns the registers of a HyperLogLog. Servers differ in their cached estimate, and in the size
/// at which they leave the sparse encoding. Source: the comment that begins Redis's `hyperloglog.c`.
fn registers(string: &[u8]) -> Option<Vec<u8>> {
    let (header, body) = string.split_at_checked(SKETCH_HEADER_BYTES)?;
    let mut registers = Vec::new();
    match header.strip_prefix(b"HYLL")?[0] {
        0 if body.len() == REGISTER_COUNT * 6 / 8 => {
            for bytes in body.as_chunks::<3>().0 {
                let four = u32::from_le_bytes([bytes[0], bytes[1], bytes[2], 0]);
                registers.extend([0, 6, 12, 18].map(|shift| (four >> shift) as u8 & 0x3f));
            }
        }
        1 => {
            let mut bytes = body.iter().map(|byte| usize::from(*byte));
            while let Some(byte) = bytes.next().filter(|_| registers.len() <= REGISTER_COUNT) {
                let (value, repeats) = match byte >> 6 {
                    0 => (0, byte),
                    1 => (0, (byte & 0x3f) << 8 | bytes.next()?),
                    _ => ((byte >> 2 & 0x1f) + 1, byte & 3),
                };
                registers.extend(std::iter::repeat_n(value as u8, repeats + 1));
            }
        }
        _ => return None,
    }
    (registers.len() == REGISTER_COUNT).then_some(registers)
}
