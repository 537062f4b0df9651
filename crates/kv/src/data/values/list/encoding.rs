//! The snapshot encoding of lists: length-prefixed elements, in as many pieces as needed.

use std::sync::Arc;

use super::value::{End, List, SMALL_BYTES_MAX};
use crate::data::Pool;
use crate::data::tree::{Builder, Items};
use crate::data::values::data_type::Decoder;
use crate::data::values::piece::Output;
use crate::data::values::{MalformedPiece, piece};

/// Appends the elements from index `mark` on, until they have `bytes_max` bytes.
pub(super) fn encode(
    list: &List,
    mark: u64,
    bytes_max: usize,
    out: &mut impl Output,
) -> Option<u64> {
    let elements = list.range(mark as usize..list.len());
    piece::put_elements(elements, mark, bytes_max, out, piece::put_bytes)
}

/// Rebuilds a list from snapshot pieces.
#[derive(Debug)]
pub(crate) struct ListDecoder {
    /// The elements of the pieces before the last, if there were any.
    elements: Option<Builder<Items>>,
}

impl Decoder for ListDecoder {
    type Value = List;

    fn new(form: u8) -> Option<Self> {
        (form == 0).then_some(ListDecoder { elements: None })
    }

    fn piece(&mut self, mut piece: &[u8]) -> Result<(), MalformedPiece> {
        let elements = self.elements.get_or_insert_default();
        while !piece.is_empty() {
            elements.push_back(piece::take_bytes(&mut piece)?);
        }
        Ok(())
    }

    fn share(&mut self, pool: &mut Pool) {
        if let Some(elements) = &mut self.elements {
            elements.share(pool);
        }
    }

    fn finish(mut self, mut last: &[u8], pool: &mut Pool) -> Result<List, MalformedPiece> {
        let mut list = List::default();
        if self.elements.is_none() && last.len() <= SMALL_BYTES_MAX {
            while !last.is_empty() {
                list.push(End::Right, piece::take_bytes(&mut last)?);
            }
        } else {
            self.piece(last)?;
            let elements = self.elements.unwrap_or_default();
            list = List::Large(Arc::new(elements.finish_shared(pool)));
        }
        // A key without elements does not exist.
        if list.len() == 0 {
            return Err(MalformedPiece);
        }
        Ok(list)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decoded(pieces: &[Vec<u8>]) -> Result<List, MalformedPiece> {
        let mut decoder = ListDecoder::new(0).expect("the only form");
        let (last, others) = pieces.split_last().expect("a piece");
        for piece in others {
            decoder.piece(piece)?;
        }
        decoder.finish(last, &mut Pool::default())
    }

    #[test]
    fn a_list_is_put_together_from_its_pieces() {
        for count in [1, 50, 5_000] {
            let mut list = List::default();
            for number in 0..count {
                list.push(End::Left, &vec![b'a'; number * 7 % 300]);
            }
            for bytes_max in [1, 1_000, usize::MAX] {
                let (mut pieces, mut mark) = (Vec::new(), Some(0));
                while let Some(next) = mark {
                    let mut piece = Vec::new();
                    mark = encode(&list, next, bytes_max, &mut piece);
                    pieces.push(piece);
                }
                assert_eq!(decoded(&pieces), Ok(list.clone()));
                let last = pieces.last_mut().expect("a piece");
                last.pop();
                last.push(b'\x05');
                last.push(b'a');
                assert_eq!(decoded(&pieces), Err(MalformedPiece));
            }
        }
        assert_eq!(decoded(&[Vec::new()]), Err(MalformedPiece));
    }
}
