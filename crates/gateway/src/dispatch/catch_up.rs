//! Refuses a request that this node's replica would reject: it needs a higher feature level, or adds
//! data to a full store. So it does not fill the log. A write that passes is checked again when it is applied.
//!
//! A lagging node may not have seen the entry that raised the level or made room. So it refuses only
//! after it has applied a read index, and only requests that had arrived when it asked for that index.

use std::ops::ControlFlow;

use kv::{CommandFlags, CommandSpec};

use crate::client::ClientId;
use crate::node::Node;
use crate::session::CatchUp;

use super::Run;

impl Node<'_> {
    /// Returns the refusal of a request, if any. Breaks if the request must wait for a read index.
    #[inline]
    pub(super) fn check_state(
        &mut self,
        client: ClientId,
        run: &mut Run,
        spec: &CommandSpec,
        args: &[&[u8]],
    ) -> ControlFlow<(), Option<String>> {
        let lacks_memory =
            || spec.flags.contains(CommandFlags::DENYOOM) && self.group.store().stays_full();
        match self.lacks_level(spec, args) || lacks_memory() {
            false => ControlFlow::Continue(None),
            true => self.refuse(client, run, spec, args).map_continue(Some),
        }
    }

    #[cold]
    fn refuse(
        &mut self,
        client: ClientId,
        run: &mut Run,
        spec: &CommandSpec,
        args: &[&[u8]],
    ) -> ControlFlow<(), String> {
        if !self.is_alone(client, run) {
            return ControlFlow::Break(());
        }
        let refusal = match run.caught_up.map(|catch_up| catch_up.failure) {
            None => None,
            Some(Some(failure)) => failure.of_unsent(),
            Some(None) if self.lacks_level(spec, args) => Some(self.level_error(spec, args)),
            Some(None) => Some(self.group.store().memory_error().to_owned()),
        };
        if refusal.is_none() {
            // An empty run of reads ends when this node has applied its read index.
            self.target_reads(run);
            self.session(client).catch_up = Some(CatchUp {
                input_bytes: run.input_bytes,
                failure: None,
            });
        }
        refusal.map_or(ControlFlow::Break(()), ControlFlow::Continue)
    }

    /// Returns the outcome of a client's read index, once.
    #[inline]
    pub(super) fn take_caught_up(&mut self, client: ClientId) -> Option<CatchUp> {
        let session = self.gateway.sessions.find_mut(client)?;
        let has_ended = !session.has_run_in_flight();
        session.catch_up.take_if(|_| has_ended)
    }

    /// Keeps that outcome for the requests that still wait, for example until the users are confirmed.
    pub(super) fn keep_caught_up(
        &mut self,
        client: ClientId,
        mut outcome: CatchUp,
        consumed: usize,
    ) {
        outcome.input_bytes = outcome.input_bytes.saturating_sub(consumed);
        if let Some(session) = self.gateway.sessions.find_mut(client)
            && outcome.input_bytes > 0
        {
            session.catch_up.get_or_insert(outcome);
        }
    }
}
