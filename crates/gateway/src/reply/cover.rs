//! Makes the note that a relay wants behind a count or a list of keys, from the same state as the reply.

use std::sync::Arc;

use kv::{CommandSpec, Extent, ReadEnv, Store};

use super::Runner;

impl Runner<'_> {
    /// Returns the slots or keys for which a relay wants the current read.
    #[inline]
    pub(super) fn wanted_cover(&self, spec: &CommandSpec) -> Option<Arc<Extent>> {
        if !spec.key_specs.is_empty() {
            return None;
        }
        Some(self.connection()?.inner()?.cover.as_ref()?.wanted.clone())
    }

    /// Leaves the note in the connection. This turn's part of the reply begins at `start`.
    #[cold]
    pub(super) fn note_cover(
        &mut self,
        (store, env): (&Store, &ReadEnv),
        wanted: &Extent,
        command: (&CommandSpec, &[&[u8]]),
        start: usize,
    ) {
        let reply = match &self.partial.bytes[..] {
            [] => &self.out[start..],
            earlier => earlier,
        };
        if self.partial.is_cut || reply.starts_with(b"-") {
            return;
        }
        let note = store.cover_note(wanted, command, env, reply);
        if let Some(connection) = self.connection_mut()
            && let Some(cover) = &mut connection.inner_mut().cover
        {
            cover.note = Some(note);
        }
    }
}
