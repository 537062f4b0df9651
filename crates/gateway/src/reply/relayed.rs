//! Tells a relay which errors it must not read. A script can return any text, such as that of `MOVED`.

use group::entry::command::Command;
use kv::{Bound, ShardRule, Store};

use crate::commands::COMMANDS;

use super::Runner;

impl Runner<'_> {
    /// Marks the error at `start` if it answers a relayed script, unless this shard lacks the script or its slot.
    /// A script changes neither, so the state after it tells.
    #[cold]
    pub(super) fn mark_script_error(&mut self, store: &Store, command: &Command<'_>, start: usize) {
        // The relay does not look into the reply to EXEC.
        let is_read = self.transaction.is_none() && self.session().is_some_and(|it| it.uses_marks);
        let spec = COMMANDS.by_id(command.id);
        let Some(spec) = spec.filter(|it| is_read && matches!(it.bound, Bound::Script)) else {
            return;
        };
        let lacks_script = spec.shard_rule() == ShardRule::ScriptDigest
            && store
                .script_source(&kv::digest_of(command.args[1]))
                .is_none();
        if !lacks_script && store.route_error(spec, command.db, &command.args).is_none() {
            self.out[start] = relay::SCRIPT_ERROR;
        }
    }
}
