//! The data of Redis modules.

use crate::input::Input;
use crate::malformed::Malformed;

/// The letters of the names of modules' types, six bits each.
const LETTERS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";

/// Decodes a module type's nine-letter name from its id. The id's lowest ten bits are a version.
pub(crate) fn type_name(id: u64) -> String {
    let letters = (0..9).map(|place| LETTERS[(id >> (58 - 6 * place)) as usize & 0x3f]);
    letters.map(char::from).collect()
}

/// Skips tagged parts up to the end tag.
pub(crate) fn skip_parts<I: Input>(input: &mut I) -> Result<(), I::Error> {
    loop {
        match input.number()? {
            0 => return Ok(()),
            1 | 2 => input.number().map(drop)?,
            3 => input.skip(4)?,
            4 => input.skip(8)?,
            5 => input.skip_text()?,
            part => return Err(input.error(Malformed::UnknownModulePart(part))),
        }
    }
}
