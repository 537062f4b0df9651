//! Decides which requests CLIENT PAUSE WRITE holds back. Every EVAL goes through the log, but a
//! script that declares `no-writes` changes no key and may run.

use script::Flags;

use super::{source, sources};
use crate::command::CommandSpec;
use crate::store::{SYSTEM_DATABASE, Store};

impl Store {
    /// Returns true if a pause of writes holds this request back. Its arity must be valid.
    pub fn is_paused_as_write(&self, spec: &CommandSpec, args: &[&[u8]]) -> bool {
        let flags = match (spec.container, spec.name) {
            ("script", "load") => return false,
            // Redis holds it back because it may store the estimate.
            ("", "pfcount") => return true,
            ("", "eval") => declared_flags(args[1]),
            ("", "evalsha") => {
                let digest = sources::digest_of(args[1]);
                let entry = sources::find(self.database(SYSTEM_DATABASE), &digest);
                entry.and_then(|entry| declared_flags(&sources::text_of(&entry.value)))
            }
            ("", "fcall") => self.functions().flags_of(args[1]),
            _ => None,
        };
        spec.is_write() && !flags.is_some_and(|flags| flags.contains(Flags::NO_WRITES))
    }
}

fn declared_flags(text: &[u8]) -> Option<Flags> {
    source::parse(text).ok()?.0
}
