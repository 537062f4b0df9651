//! Lua scripts: EVAL and its kin.
//!
//! A script is a write like any other: every replica runs it at its place in the log, with the same result.
//! So nothing that a script can see may depend on the replica: its commands read at the log's time, random choices
//! come from the entry, and PUBLISH returns 0, since nodes have different subscribers.
//!
//! The sources of scripts are kept in the [system database](crate::store::SYSTEM_DATABASE), by their SHA-1: they
//! are part of snapshots and of the state's hash like every key. The engine and compiled scripts are not state.
//!
//! # Limits
//! A script and its commands share one [budget](crate::budget). A script that exceeds it is stopped on
//! every replica and undone. One that takes longer than a turn of its node pauses: see [`crate::job`].

mod clock;
mod commands;
mod guard;
mod host;
mod kill;
mod old_cost;
mod pause;
mod run;
mod source;
mod sources;

use std::collections::BTreeMap;
use std::fmt;

use script::{Engine, Flags, Program, Rules};

use crate::budget::BUDGET_LEVEL;

pub(crate) use commands::{eval, eval_read_only, evalsha, evalsha_read_only, exists, flush, load};
pub(crate) use guard::catch;
pub use guard::is_panic_caught;
pub use kill::{KillableScript, Verdict};
pub use run::Kill;
pub(crate) use run::{Limits, Run, Runner};
pub(crate) use source::refusal;
pub(crate) use sources::{count, text_of};

/// Bytes that a script may hold, counting garbage that is not collected yet.
const MEMORY_MAX: usize = 256 << 20;

/// The bytes of source that an engine compiles before it is replaced.
const COMPILED_BYTES_MAX: usize = 16 << 20;

/// The bytes that each program adds to its source. Even the shortest takes several allocations.
const PROGRAM_BYTES: usize = 512;

/// The reply to a program that the engine cannot read, by a fault of its own.
pub(crate) const ENGINE_FAILED: &str = "ERR the script engine has failed: nothing was kept";

/// Returns the rules by which the engine counts at a feature level.
pub(crate) fn rules_of(feature_level: u32) -> Rules {
    match feature_level {
        BUDGET_LEVEL.. => Rules::Metered,
        _ => Rules::Coarse,
    }
}

/// The engine of a replica, and the scripts that it has compiled.
#[derive(Default)]
pub(crate) struct Scripts {
    engine: Option<Box<Engine>>,
    programs: BTreeMap<Digest, (Program, Option<Flags>)>,
    compiled_bytes: usize,
    /// The rules under which `programs` were compiled.
    rules: Rules,
}

/// The SHA-1 of a script's source, in hexadecimal digits: its name.
pub(crate) type Digest = [u8; DIGEST_LENGTH];

const DIGEST_LENGTH: usize = 40;

impl Scripts {
    /// Frees the memory of the last run.
    pub(crate) fn release(&mut self) {
        if let Some(engine) = &mut self.engine {
            engine.release();
        }
    }

    /// The engine, and a script compiled for it.
    ///
    /// # Errors
    /// If the source is no script: the reply.
    fn compile(
        &mut self,
        feature_level: u32,
        digest: &Digest,
        source: impl FnOnce() -> Vec<u8>,
    ) -> Result<(&mut Engine, Program, Option<Flags>), Vec<u8>> {
        // The rules also decide which sources compile.
        let rules = rules_of(feature_level);
        if self.compiled_bytes > COMPILED_BYTES_MAX || self.rules != rules {
            *self = Scripts::default();
            self.rules = rules;
        }
        if let Some((program, flags)) = self.programs.get(digest) {
            let engine = self.engine.get_or_insert_default();
            return Ok((engine, program.clone(), *flags));
        }
        let source = source();
        let (flags, text) = source::parse(&source)?;
        let engine = self.engine.get_or_insert_default();
        engine.set_rules(rules);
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
