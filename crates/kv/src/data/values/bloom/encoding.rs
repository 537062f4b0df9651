//! Bloom filters in snapshots: the first piece begins with the header, and the bits follow as a string.

use rdb::bloom::Header;

use super::value::BloomValue;
use crate::data::Pool;
use crate::data::values::data_type::Decoder;
use crate::data::values::piece::Output;
use crate::data::values::{DataType, MalformedPiece, StringValue, piece};

/// Appends the bits from `mark` on, at most `bytes_max` bytes of them.
pub(super) fn encode(
    filter: &BloomValue,
    mark: u64,
    bytes_max: usize,
    out: &mut impl Output,
) -> Option<u64> {
    if mark == 0 {
        piece::put_bytes(&filter.header().encode(), out);
    }
    filter.bits().encode(mark, bytes_max.max(1), out)
}

/// Rebuilds a filter from snapshot pieces.
#[derive(Debug)]
pub(crate) struct BloomDecoder {
    header: Option<Header>,
    bits: <StringValue as DataType>::Decoder,
}

impl BloomDecoder {
    /// Returns the bits of a piece. Takes the header from the first one.
    fn bits_of<'p>(&mut self, mut piece: &'p [u8]) -> Result<&'p [u8], MalformedPiece> {
        if self.header.is_none() {
            let header = Header::decode(piece::take_bytes(&mut piece)?);
            self.header = Some(header.ok_or(MalformedPiece)?);
        }
        Ok(piece)
    }
}

impl Decoder for BloomDecoder {
    type Value = BloomValue;

    fn new(form: u8) -> Option<Self> {
        let bits = Decoder::new(StringValue::EMPTY.form())?;
        (form == 0).then_some(BloomDecoder { header: None, bits })
    }

    fn piece(&mut self, piece: &[u8]) -> Result<(), MalformedPiece> {
        let bits = self.bits_of(piece)?;
        self.bits.piece(bits)
    }

    fn share(&mut self, pool: &mut Pool) {
        self.bits.share(pool);
    }

    fn finish(mut self, last: &[u8], pool: &mut Pool) -> Result<BloomValue, MalformedPiece> {
        let last = self.bits_of(last)?;
        let bits = self.bits.finish(last, pool)?;
        let filter = self.header.and_then(|header| BloomValue::new(header, bits));
        filter.ok_or(MalformedPiece)
    }
}
