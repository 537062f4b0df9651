//! Scripts and functions, as the store's caller sees them.

use script::Flags;

use super::Store;
use crate::runtime::{CommandSpec, PausedCommand};
use crate::system::{digest_of, parse_first_line, tables};

impl Store {
    /// Returns the source of a stored script.
    pub fn script_source(&self, digest: &crate::system::Digest) -> Option<Vec<u8>> {
        tables::SCRIPTS.get(self.state.system(), digest)
    }

    /// Returns the paused script or function, if there is one.
    pub fn paused_command(&self) -> Option<PausedCommand> {
        self.state.paused_script.command()
    }

    /// The numbers of libraries and of functions: FUNCTION STATS.
    pub fn function_counts(&self) -> (usize, usize) {
        self.state.functions().counts()
    }

    /// Returns the name of the paused function, if any, and the request that called it.
    pub fn running_function(&self) -> Option<(Vec<u8>, Vec<Vec<u8>>)> {
        let is_function = self.state.paused_script.command()?.is_function;
        is_function.then(|| self.state.functions().running())?
    }

    /// Returns the digests of the stored scripts.
    pub fn script_digests(&self) -> impl Iterator<Item = &[u8]> {
        let entries = tables::SCRIPTS.entries(self.state.system());
        entries.map(|(digest, _)| digest)
    }

    pub fn script_count(&self) -> usize {
        tables::SCRIPTS.entries(self.state.system()).count()
    }

    /// Returns true if CLIENT PAUSE WRITE holds this request back. Its arity must be valid.
    ///
    /// Every EVAL goes through the log, but a script that declares `no-writes` may run.
    pub fn is_paused_as_write(&self, spec: &CommandSpec, args: &[&[u8]]) -> bool {
        let flags = match (spec.container, spec.name) {
            ("script", "load") | ("", "replicaof" | "slaveof") => return false,
            // Redis holds it back because it may store the estimate.
            ("", "pfcount") => return true,
            ("", "migrate") => return true,
            ("", "eval") => declared_flags(args[1]),
            ("", "evalsha") => {
                let source = tables::SCRIPTS.get(self.state.system(), &digest_of(args[1]));
                source.and_then(|source| declared_flags(&source))
            }
            ("", "fcall") => self.state.functions().flags_of(args[1]),
            _ => None,
        };
        spec.is_write() && !flags.is_some_and(|flags| flags.contains(Flags::NO_WRITES))
    }
}

fn declared_flags(text: &[u8]) -> Option<Flags> {
    parse_first_line(text).ok()?.0
}
