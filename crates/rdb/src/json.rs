//! JSON documents, as the module RedisJSON stores them.
//!
//! A module's value begins with an id, which holds the name of its type and a version. Source:
//! `redisjson.rs` and `backward.rs` of RedisJSON.
//!
//! | version | written by | contents |
//! |---|---|---|
//! | 0 | RedisJSON 1 | a tree of typed nodes |
//! | 2 | previews of RedisJSON 2 | the text, and the names of a search index |
//! | 3 | RedisJSON 2 to 8.6 | the text |
//! | 4 | RedisJSON 8.8 | CBOR |
//!
//! Every version is read as JSON text. Version 3 is written, because all releases since 2 read it.

mod cbor;
mod floats;
mod output;
mod tree;

use crate::decoder::{Completeness, Decoder, Each};
use crate::element::Element;
use crate::input::Input;
use crate::malformed::Malformed;
use crate::module::{ENCODING, part};
use crate::writer::push_length;

use self::output::Output;

/// The name `ReJSON-RL`, with version 0.
const ID: u64 = 0x45e2_5238_df91_2c00;

const TEXT_VERSION: u64 = 3;

/// Our own version, for a [piece](crate::Pieces) whose text goes on in the next piece.
const UNFINISHED_VERSION: u64 = 1023;

/// The most bytes of text in one element.
const ELEMENT_BYTES_MAX: usize = 8 << 10;

const DAMAGED: Malformed = Malformed::Elements("a JSON document has an unknown layout");

/// Returns the elements of a document's text.
pub fn elements(text: &[u8]) -> impl Iterator<Item = Element<'_>> {
    let count = text.len().div_ceil(ELEMENT_BYTES_MAX).max(1);
    (0..count).map(move |place| Element::Json {
        text: &text[place * ELEMENT_BYTES_MAX..text.len().min((place + 1) * ELEMENT_BYTES_MAX)],
        is_last: place + 1 == count,
    })
}

/// Returns true if a payload begins like a document that can be read.
#[must_use]
pub fn is_document(mut payload: &[u8]) -> bool {
    payload.byte() == Ok(ENCODING) && payload.number().is_ok_and(is_known)
}

/// Returns true if a payload begins like a piece of a document that is not the last one.
#[must_use]
pub fn is_unfinished(payload: &[u8]) -> bool {
    payload.starts_with(&head(false))
}

/// Returns the text of a payload's contents, if they are a piece that is not the last one.
#[must_use]
pub fn unfinished_text(contents: &[u8]) -> Option<&[u8]> {
    let mut rest = contents.strip_prefix(&head(false)[..])?;
    let length = rest.number().ok()?;
    let text = rest.strip_suffix(&[part::END])?;
    (text.len() as u64 == length).then_some(text)
}

/// Returns the bytes before the length of a text: the encoding, the id and the kind of the part.
pub(crate) fn head(is_finished: bool) -> Vec<u8> {
    let version = match is_finished {
        true => TEXT_VERSION,
        false => UNFINISHED_VERSION,
    };
    let mut head = vec![ENCODING];
    push_length(ID | version, &mut head);
    head.push(part::STRING);
    head
}

/// Returns true if a module's id names a version that can be read.
pub(crate) fn is_known(id: u64) -> bool {
    matches!(id ^ ID, 0 | 2..=4)
}

/// Reads the value that follows a [known](is_known) id.
pub(crate) fn read<I: Input, E: From<I::Error>>(
    decoder: &mut Decoder,
    id: u64,
    input: &mut I,
    each: Each<'_, E>,
) -> Result<(), E> {
    let (version, mut output) = (id ^ ID, Output::default());
    match version {
        0 => tree::read(decoder, input, &mut output, 0)?,
        _ => _ = string(decoder, input)?,
    }
    if version == 2 && number(input)? > 0 {
        for _ in 0..2 {
            expect(part::STRING, input)?;
            input.skip_text()?;
        }
    }
    expect(part::END, input)?;
    if version == 4 && decoder.completeness == Completeness::Whole {
        cbor::read(decoder.texts[0].bytes(), &mut output).map_err(|error| input.error(error))?;
    }
    let text = match version {
        2 | 3 => Some(decoder.texts[0].bytes()),
        _ => output.text(),
    };
    match text {
        Some(text) if decoder.completeness == Completeness::Whole => {
            elements(text).try_for_each(each)?;
        }
        _ => decoder.completeness = Completeness::TooLong,
    }
    Ok(())
}

fn string<'d, I: Input>(decoder: &'d mut Decoder, input: &mut I) -> Result<&'d [u8], I::Error> {
    expect(part::STRING, input)?;
    decoder.text(0, input)
}

/// Reads an integer. Redis marks signed ones as unsigned too.
fn number<I: Input>(input: &mut I) -> Result<u64, I::Error> {
    match input.byte()? {
        part::SIGNED | part::UNSIGNED => input.number(),
        _ => Err(input.error(DAMAGED)),
    }
}

fn expect<I: Input>(kind: u8, input: &mut I) -> Result<(), I::Error> {
    match input.byte()? == kind {
        true => Ok(()),
        false => Err(input.error(DAMAGED)),
    }
}
