//! The payload of FUNCTION DUMP and FUNCTION RESTORE: library sources with the footer of a DUMP.

use crate::input::Input;
use crate::payload::{self, Payload};
use crate::text::Text;
use crate::writer::{VERSION, push_text};

/// The byte before a source.
const LIBRARY: u8 = 245;
/// The byte before a library from a release candidate of Redis 7.0, which also stores its name and
/// engine.
const PREVIEW_LIBRARY: u8 = 246;

/// Writes libraries.
#[must_use]
pub fn dump<'a>(sources: impl IntoIterator<Item = &'a [u8]>) -> Vec<u8> {
    let mut out = Vec::new();
    for source in sources {
        out.push(LIBRARY);
        push_text(source, &mut out);
    }
    payload::seal(VERSION, &mut out);
    out
}

/// Reads the sources of libraries.
///
/// # Errors
/// Returns Redis's error text if the payload holds anything else.
pub fn read(payload: &Payload<'_>) -> Result<Vec<Vec<u8>>, &'static str> {
    let mut input = payload.contents;
    let mut sources = Vec::new();
    while let [kind, rest @ ..] = input {
        input = rest;
        sources.push(match *kind {
            LIBRARY => text(&mut input).ok_or("Failed loading library payload")?,
            PREVIEW_LIBRARY => {
                let name = text(&mut input).ok_or("Failed loading library name")?;
                let engine = text(&mut input).ok_or("Failed loading engine name")?;
                let has_description = input
                    .number()
                    .map_err(|_| "Failed loading library description indicator")?;
                if has_description != 0 {
                    text(&mut input).ok_or("Failed loading library description")?;
                }
                let source = text(&mut input).ok_or("Failed loading library blob")?;
                [b"#!", &engine[..], b" name=", &name, b"\n", &source].concat()
            }
            _ => return Err("given type is not a function"),
        });
    }
    Ok(sources)
}

fn text(input: &mut &[u8]) -> Option<Vec<u8>> {
    let mut text = Text::default();
    let read = text.read(input).ok()?.to_vec();
    (!text.is_too_long()).then_some(read)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn libraries_are_read_as_they_were_written_and_damage_is_an_error() {
        let sources = [&b"#!lua name=x\nreturn 1"[..], b"12", b""];
        let dumped = dump(sources);
        let payload = payload::open(&dumped).expect("a payload");
        assert_eq!(read(&payload), Ok(sources.map(<[u8]>::to_vec).to_vec()));
        let preview = b"\xf6\x01x\x03lua\x01\x04text\x08return 1";
        let read_of = |contents| {
            read(&Payload {
                contents,
                ..payload
            })
        };
        assert_eq!(
            read_of(preview),
            Ok(vec![b"#!lua name=x\nreturn 1".to_vec()])
        );
        for end in 1..preview.len() {
            assert!(read_of(&preview[..end]).is_err(), "{end} bytes");
        }
        assert_eq!(read_of(b"\0\x01a"), Err("given type is not a function"));
    }
}
