//! A library: its source, and the value of its key.

use script::{Engine, Flags, Function, Rules, is_function_name};

use super::guard::catch;
use super::{ENGINE_FAILED, rules_of};
use crate::system::fields::Fields;
use crate::system::{System, tables};
use crate::work::meter;

/// Steps that the program of a library may take. Redis gives it half a second; nothing else is applied meanwhile.
pub(crate) const LOAD_STEPS_MAX: u64 = 3_000_000;

/// The same below feature level 5, where a step leaves out much of the work.
const COARSE_LOAD_STEPS_MAX: u64 = 1_000_000;

/// Bytes that the program of a library may allocate.
const LOAD_MEMORY_MAX: usize = 16 << 20;

/// The name of the only engine, as Redis spells it.
pub(crate) const ENGINE: &str = "LUA";

const BAD_NAME: &str = "ERR Library names can only contain letters, numbers, or underscores(_) and must be at \
    least one character long";

/// A library whose program has run.
pub(crate) struct Library {
    pub(crate) name: Vec<u8>,
    pub(crate) functions: Vec<Function>,
    /// The engine that has loaded it, for the first call.
    pub(crate) engine: Option<Box<Engine>>,
    pub(crate) source: Vec<u8>,
}

impl Library {
    /// Runs the program of a library within `steps_max` steps and the per-library limits.
    /// `is_taken` returns true for the name of a library that may not be replaced.
    ///
    /// # Errors
    /// Returns the error reply if the source is not a valid library.
    pub(crate) fn load(
        source: &[u8],
        feature_level: u32,
        steps_max: u64,
        is_taken: impl FnOnce(&[u8]) -> bool,
    ) -> Result<Library, Vec<u8>> {
        let (name, program) = read_first_line(source)?;
        if is_taken(&name) {
            return Err([b"ERR Library '", &name[..], b"' already exists"].concat());
        }
        let rules = rules_of(feature_level);
        let steps_max = steps_max.min(match rules {
            Rules::Coarse => COARSE_LOAD_STEPS_MAX,
            Rules::Metered => LOAD_STEPS_MAX,
        });
        meter::charge_read(program.len());
        let load = || match feature_level >= levels::UNIFORM_NAN {
            true => Engine::load_library_with_uniform_nan(program, steps_max, LOAD_MEMORY_MAX),
            false => Engine::load_library(program, rules, steps_max, LOAD_MEMORY_MAX),
        };
        let (engine, functions) = run(load).inspect_err(|_| meter::charge(steps_max as usize))?;
        meter::charge(engine.steps() as usize);
        if functions.is_empty() {
            return Err(b"ERR No functions registered".into());
        }
        Ok(Library {
            name,
            functions,
            engine: Some(Box::new(engine)),
            source: source.into(),
        })
    }
}

/// Runs a library's code after its first line.
fn run<T>(load: impl FnOnce() -> Result<T, Vec<u8>>) -> Result<T, Vec<u8>> {
    match catch(load) {
        Ok(Ok(loaded)) => Ok(loaded),
        Ok(Err(error)) => Err([b"ERR ", &error[..]].concat()),
        Err(_) => Err(ENGINE_FAILED.into()),
    }
}

/// Makes the engine of a library that was loaded before.
pub(super) fn engine_of(source: &[u8]) -> Result<Box<Engine>, Vec<u8>> {
    let (_, program) = read_first_line(source)?;
    run(|| Engine::reload_library(program)).map(Box::new)
}

/// Reads `#!lua name=NAME`, and returns the name and the program. The line end stays with the program, so that
/// line numbers are right.
pub(crate) fn read_first_line(source: &[u8]) -> Result<(Vec<u8>, &[u8]), Vec<u8>> {
    if !source.starts_with(b"#!") {
        return Err(b"ERR Missing library metadata".into());
    }
    // Redis reads a C string, so a NUL cuts the line short.
    let end = source.iter().position(|byte| matches!(byte, b'\n' | 0));
    let Some(end) = end.filter(|end| source[*end] == b'\n') else {
        return Err(b"ERR Invalid library metadata".into());
    };
    let (line, program) = source.split_at(end);
    let words = resp::split_args(line).unwrap_or_default();
    let [engine, options @ ..] = &words[..] else {
        return Err(b"ERR Invalid library metadata".into());
    };
    let mut name = None;
    for option in options {
        match option.split_at_checked(5) {
            Some((key, value)) if key.eq_ignore_ascii_case(b"name=") => {
                if name.replace(value).is_some() {
                    let text = "ERR Invalid metadata value, name argument was given multiple times";
                    return Err(text.into());
                }
            }
            _ => return Err([b"ERR Invalid metadata value given: ", &option[..]].concat()),
        }
    }
    let Some(name) = name else {
        return Err(b"ERR Library name was not given".into());
    };
    if !is_function_name(name) {
        return Err(BAD_NAME.into());
    }
    let engine = engine.get(2..).unwrap_or_default();
    if !engine.eq_ignore_ascii_case(ENGINE.as_bytes()) {
        return Err([b"ERR Engine '", engine, b"' not found"].concat());
    }
    Ok((name.into(), program))
}

/// Writes the value of a library's key: the number of functions, each with its flags, name and
/// description, and the source. Lengths are little-endian `u32`. A description stores its length
/// plus one, or 0 if it is absent.
pub(crate) fn encode_library(functions: &[Function], source: &[u8]) -> Vec<u8> {
    let mut value = Vec::with_capacity(source.len() + 64 * functions.len());
    push_length(&mut value, functions.len());
    for function in functions {
        value.push(function.flags.bits());
        push_length(&mut value, function.name.len());
        value.extend_from_slice(&function.name);
        match &function.description {
            None => push_length(&mut value, 0),
            Some(description) => {
                push_length(&mut value, description.len() + 1);
                value.extend_from_slice(description);
            }
        }
    }
    value.extend_from_slice(source);
    value
}

/// Returns the source of a stored library, or nothing if there is none.
pub(crate) fn source_of(system: System<'_>, library: &[u8]) -> Vec<u8> {
    let value = tables::LIBRARIES.get(system, library).unwrap_or_default();
    source_in(&value).unwrap_or_default().into()
}

/// Returns the source in the record of a library.
pub(crate) fn source_in(record: &[u8]) -> Option<&[u8]> {
    decode(record).map(|(_, source)| source)
}

/// Decodes the record of a library.
pub(super) fn decode(value: &[u8]) -> Option<(Vec<Function>, &[u8])> {
    let mut fields = Fields(value);
    let mut functions = Vec::new();
    for _ in 0..fields.u32()? {
        functions.push(Function {
            flags: Flags::from_bits(fields.u8()?),
            name: fields.bytes()?.to_vec(),
            description: match fields.u32()?.checked_sub(1) {
                None => None,
                Some(length) => Some(fields.take(length)?.to_vec()),
            },
        });
    }
    Some((functions, fields.0))
}

fn push_length(value: &mut Vec<u8>, length: usize) {
    value.extend((length as u32).to_le_bytes());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_value_of_a_key_is_read_as_it_was_written() {
        let function = |name: &str, description: Option<&str>, flags| Function {
            name: name.into(),
            description: description.map(Into::into),
            flags,
        };
        let functions = [
            function("f", None, Flags::default()),
            function("g", Some(""), Flags::NO_WRITES),
            function("long_name", Some("a text"), Flags::NO_CLUSTER),
        ];
        let value = encode_library(&functions, b"#!lua name=x\n");
        let read = decode(&value).expect("a library");
        assert_eq!(read, (functions.to_vec(), &b"#!lua name=x\n"[..]));
        let header = value.len() - 13;
        for end in 0..header {
            assert_eq!(decode(&value[..end]), None, "{end} bytes");
        }
    }
}
