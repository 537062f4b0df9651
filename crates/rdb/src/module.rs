//! The data of Redis modules.

use crate::input::Input;
use crate::malformed::Malformed;
use crate::text::Text;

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

/// The longest name that a description shows.
const NAME_BYTES_SHOWN: usize = 64;

/// Decodes a module type's nine-letter name from its id. The id's lowest ten bits are a version.
pub(crate) fn type_name(id: u64) -> String {
    let letters = (0..9).map(|place| LETTERS[(id >> (58 - 6 * place)) as usize & 0x3f]);
    letters.map(char::from).collect()
}

/// Skips the record in which a module keeps data outside of keys. Returns a description, or `None`
/// if it holds nothing: modules write a count of 0 if they have nothing to save.
///
/// The records of RediSearch begin with the number of their items and the name of the first.
pub(crate) fn skip_own_data<I: Input>(id: u64, input: &mut I) -> Result<Option<String>, I::Error> {
    let module = type_name(id);
    let nouns = match module.as_str() {
        "ft_index0" => Some(("search index", "search indexes")),
        "scdtype00" => Some(("search dictionary", "search dictionaries")),
        _ => None,
    };
    let (mut count, mut name, mut is_empty) = (0, Text::default(), true);
    for place in 0_u64.. {
        match input.number()? {
            tag if tag == u64::from(part::END) => break,
            tag if tag == u64::from(part::UNSIGNED) && is_empty => {
                count = input.number()?;
                is_empty = count == 0;
            }
            tag if tag == u64::from(part::STRING) && place == 1 && nouns.is_some() => {
                name.read(input)?;
                is_empty = false;
            }
            tag => {
                skip_part(tag, input)?;
                is_empty = false;
            }
        }
    }
    let name = name.bytes().iter().take_while(|byte| **byte != 0);
    let name = Vec::from_iter(name.take(NAME_BYTES_SHOWN).copied());
    let name = name.escape_ascii();
    Ok((!is_empty).then(|| match (nouns, count) {
        (Some((one, _)), 1) => format!("the {one} \"{name}\""),
        (Some((_, many)), 2..) => format!("{count} {many}, such as \"{name}\""),
        _ => format!("data of the module type {module}"),
    }))
}

/// Skips tagged parts up to the end tag.
pub(crate) fn skip_parts<I: Input>(input: &mut I) -> Result<(), I::Error> {
    loop {
        match input.number()? {
            tag if tag == u64::from(part::END) => return Ok(()),
            tag => skip_part(tag, input)?,
        }
    }
}

fn skip_part<I: Input>(tag: u64, input: &mut I) -> Result<(), I::Error> {
    match u8::try_from(tag) {
        Ok(part::SIGNED | part::UNSIGNED) => input.number().map(drop),
        Ok(part::FLOAT) => input.skip(4),
        Ok(part::DOUBLE) => input.skip(8),
        Ok(part::STRING) => input.skip_text(),
        _ => Err(input.error(Malformed::UnknownModulePart(tag))),
    }
}
