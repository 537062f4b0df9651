//! The data of Redis modules.

use crate::input::Input;
use crate::malformed::Malformed;

/// The letters of the names of modules' types, six bits each.
const LETTERS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";

/// The tags before the parts of a module's data.
pub(crate) mod part {
    pub(crate) const END: u8 = 0;
    pub(crate) const SIGNED: u8 = 1;
    pub(crate) const UNSIGNED: u8 = 2;
    pub(crate) const FLOAT: u8 = 3;
    pub(crate) const DOUBLE: u8 = 4;
    pub(crate) const STRING: u8 = 5;
}

/// Decodes a module type's nine-letter name from its id. The id's lowest ten bits are a version.
pub(crate) fn type_name(id: u64) -> String {
    let letters = (0..9).map(|place| LETTERS[(id >> (58 - 6 * place)) as usize & 0x3f]);
    letters.map(char::from).collect()
}

/// Skips tagged parts up to the end tag.
pub(crate) fn skip_parts<I: Input>(input: &mut I) -> Result<(), I::Error> {
    loop {
        let tag = input.number()?;
        match u8::try_from(tag) {
            Ok(part::END) => return Ok(()),
            Ok(part::SIGNED | part::UNSIGNED) => input.number().map(drop)?,
            Ok(part::FLOAT) => input.skip(4)?,
            Ok(part::DOUBLE) => input.skip(8)?,
            Ok(part::STRING) => input.skip_text()?,
            _ => return Err(input.error(Malformed::UnknownModulePart(tag))),
        }
    }
}
