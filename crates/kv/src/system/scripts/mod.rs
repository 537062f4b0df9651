//! The compiled forms of scripts and libraries.
//!
//! Sources are records of the system database. Engines and compiled programs are only caches. A
//! recreated engine gives the same results, because every call starts from the same heap.

mod catalogue;
pub(crate) mod guard;
mod library;
mod source;

use std::collections::BTreeMap;
use std::fmt;

use script::{Engine, Flags, Program, Rules};

use self::guard::catch;

pub(crate) use self::catalogue::Catalogue;
pub use self::guard::is_panic_caught;
pub(crate) use self::library::{
    ENGINE, LOAD_STEPS_MAX, Library, encode_library, read_first_line, source_in, source_of,
};
pub(crate) use self::source::{parse_first_line, refusal};

/// The bytes of source that an engine compiles before it is replaced.
const COMPILED_BYTES_MAX: usize = 16 << 20;

/// The bytes that each program adds to its source. Even the shortest takes several allocations.
const PROGRAM_BYTES: usize = 512;

/// The reply if the engine panics while it compiles a program.
pub(crate) const ENGINE_FAILED: &str = "ERR the script engine has failed: nothing was kept";

/// Returns the rules by which the engine counts at a feature level.
fn rules_of(feature_level: u32) -> Rules {
    match feature_level {
        levels::BUDGET.. => Rules::Metered,
        _ => Rules::Coarse,
    }
}

/// Gives an engine the rules and the library of a feature level.
pub(crate) fn set_level(engine: &mut Engine, feature_level: u32) {
    engine.set_rules(rules_of(feature_level));
    engine.set_uniform_nan(feature_level >= levels::UNIFORM_NAN);
    if feature_level >= levels::NEWER_OPTIONS {
        engine.add_newer_names();
    }
}

/// The engine of a replica, and the scripts that it has compiled.
#[derive(Default)]
pub(crate) struct Scripts {
    engine: Option<Box<Engine>>,
    programs: BTreeMap<Digest, (Program, Option<Flags>)>,
    compiled_bytes: usize,
    /// The feature level of `engine` and `programs`.
    feature_level: u32,
}

/// The SHA-1 of a script's source, in hexadecimal digits: its name.
pub type Digest = [u8; DIGEST_LENGTH];

pub(crate) const DIGEST_LENGTH: usize = 40;

impl Scripts {
    /// Frees the memory of the last run.
    pub(crate) fn release(&mut self) {
        if let Some(engine) = &mut self.engine {
            engine.release();
        }
    }

    /// Estimates the engine and its programs, which take about twice the size of their sources.
    pub(crate) fn bytes(&self) -> usize {
        let engine = self.engine.as_ref();
        2 * self.compiled_bytes + engine.map_or(0, |it| it.base_bytes() + it.bytes())
    }

    pub(crate) fn engine(&mut self) -> &mut Engine {
        self.engine.get_or_insert_default()
    }

    /// Compiles a script unless it is cached. Returns the engine, the program and its flags.
    ///
    /// # Errors
    /// Returns the error reply if the source does not compile.
    pub(crate) fn compile(
        &mut self,
        feature_level: u32,
        digest: &Digest,
        source: impl FnOnce() -> Vec<u8>,
    ) -> Result<(&mut Engine, Program, Option<Flags>), Vec<u8>> {
        // The level also decides which sources compile.
        if self.compiled_bytes > COMPILED_BYTES_MAX || self.feature_level != feature_level {
            *self = Scripts::default();
            self.feature_level = feature_level;
        }
        if let Some((program, flags)) = self.programs.get(digest) {
            let engine = self.engine.get_or_insert_default();
            return Ok((engine, program.clone(), *flags));
        }
        let source = source();
        let (flags, text) = parse_first_line(&source)?;
        let engine = self.engine.get_or_insert_default();
        set_level(engine, feature_level);
        let Ok(compiled) = catch(|| engine.compile(text)) else {
            *self = Scripts::default();
            return Err(ENGINE_FAILED.into());
        };
        let program = compiled.map_err(|error| {
            format!("ERR Error compiling script (new function): {error}").into_bytes()
        })?;
        let compiled = (program.clone(), flags);
        self.programs.insert(*digest, compiled);
        self.compiled_bytes += PROGRAM_BYTES + source.len();
        Ok((self.engine.get_or_insert_default(), program, flags))
    }
}

impl fmt::Debug for Scripts {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let compiled = self.programs.len();
        formatter
            .debug_struct("Scripts")
            .field("compiled", &compiled)
            .finish_non_exhaustive()
    }
}

/// Reads a digest in upper or lower case. A text of another length matches no script.
pub fn digest_of(text: &[u8]) -> Digest {
    let mut digest = Digest::try_from(text).unwrap_or([0; DIGEST_LENGTH]);
    digest.make_ascii_lowercase();
    digest
}

/// Computes the digest of a source.
pub fn digest_of_source(source: &[u8]) -> Digest {
    digest_of(script::sha1_hex(source).as_bytes())
}
