//! Reads strings in any encoding.

use crate::input::{Input, Length};
use crate::lzf;
use crate::malformed::Malformed;

/// The longest string that is held in memory: what Redis allows by default (`proto-max-bulk-len`).
pub const STRING_BYTES_MAX: u64 = 512 * 1024 * 1024;

/// A reusable buffer for one string.
#[derive(Debug, Default)]
pub struct Text {
    bytes: Vec<u8>,
    /// Bytes that are about to be unpacked.
    packed: Vec<u8>,
    is_too_long: bool,
}

impl Text {
    /// Reads a string. One of more than [`STRING_BYTES_MAX`] is skipped, reads as empty, and sets
    /// [`Text::is_too_long`].
    pub fn read<I: Input>(&mut self, input: &mut I) -> Result<&[u8], I::Error> {
        self.bytes.clear();
        self.is_too_long = false;
        match input.length()? {
            Length::Plain(count) if count > STRING_BYTES_MAX => {
                self.is_too_long = true;
                input.skip(count)?;
            }
            Length::Plain(count) => input.bytes(count, &mut self.bytes)?,
            Length::Integer(integer) => {
                let text = itoa::Buffer::new().format(integer).to_owned();
                self.bytes.extend_from_slice(text.as_bytes());
            }
            Length::Compressed => {
                let (packed, count) = (input.number()?, input.number()?);
                if count > STRING_BYTES_MAX {
                    self.is_too_long = true;
                    input.skip(packed)?;
                } else {
                    input.bytes(packed, &mut self.packed)?;
                    lzf::unpack(&self.packed, count, &mut self.bytes)
                        .map_err(|error| input.error(Malformed::Compression(error)))?;
                }
            }
        }
        Ok(&self.bytes)
    }

    /// The string that was read last.
    #[must_use]
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Returns true if the string that was read last had more than [`STRING_BYTES_MAX`].
    #[must_use]
    pub fn is_too_long(&self) -> bool {
        self.is_too_long
    }
}
