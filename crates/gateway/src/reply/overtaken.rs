//! Handles the requests that a move or a loan has overtaken.
//!
//! A node runs a lone read of its own shard without the relay, and all requests while it knows of no shards. Their keys
//! may have left when they run, and the store refuses them as it does on the direct port. Such a request has had no
//! effect, so it goes back into the input, and the relay takes it.
//!
//! This is impossible for a transaction, whose queue is gone, and for a request with later ones in flight, which
//! have run before it. These get `TRYAGAIN`.

use group::entry::command::Command;
use kv::routing::Refusal;
use kv::{Bound, Rejection, Store, WriteOutcome};
use shards::Standing;

use crate::client::ClientPort;
use crate::commands::COMMANDS;
use crate::outbox::plan::Step;

use super::Runner;

pub(super) const OVERTAKEN: &str = "TRYAGAIN the cluster has got its second shard while this request was under way, nothing was \
    read or written; repeat it";

impl Runner<'_> {
    /// Takes the error at `start` back if its command was overtaken. Returns true if the command will run again.
    #[cold]
    pub(super) fn repeats_overtaken(
        &mut self,
        store: &Store,
        command: &Command<'_>,
        start: usize,
        outcome: &WriteOutcome,
    ) -> bool {
        let stopped = outcome.is_stopped().then_some(command);
        if !(outcome.rejection()).is_some_and(|it| self.is_overtaken(store, it, stopped)) {
            return false;
        }
        self.out.truncate(start);
        let is_last = self.plan.steps.get(self.step + 1) == Some(&Step::EndRun);
        // CLIENT REPLY SKIP holds for one request.
        let may_repeat = is_last && self.transaction.is_none() && !self.is_silent;
        let connection = self.connection_mut().filter(|_| may_repeat);
        let is_repeated = connection.is_some_and(|it| it.repeat_last_request(&command.args));
        if !is_repeated {
            self.encoder().error(OVERTAKEN);
        }
        is_repeated
    }

    /// Returns the error for a transaction that the store has stopped at this command.
    #[cold]
    pub(super) fn exec_error(
        &self,
        store: &Store,
        rejection: &Rejection,
        stopped: &Command<'_>,
    ) -> String {
        match self.is_overtaken(store, rejection, Some(stopped)) {
            true => OVERTAKEN.to_owned(),
            false => rejection.to_string(),
        }
    }

    /// Returns true if the relay would take the request now, and would not get this rejection.
    fn is_overtaken(
        &self,
        store: &Store,
        rejection: &Rejection,
        stopped: Option<&Command<'_>>,
    ) -> bool {
        let relays = matches!(
            store.shards().standing(),
            Standing::Open | Standing::Retired
        );
        let spec = stopped.and_then(|it| COMMANDS.by_id(it.id));
        let may_borrow = spec.is_some_and(|it| matches!(it.bound, Bound::Script));
        let is_for_relay = match rejection {
            Rejection::OneShardOnly => true,
            Rejection::Moved { .. } => relays,
            Rejection::Refused(refusal) | Rejection::CallRefused(refusal) => {
                let has_left_slot = matches!(
                    refusal,
                    Refusal::UndeclaredKey
                        | Refusal::TwoDatabases
                        | Refusal::SortPattern
                        | Refusal::WholeKeyspace
                );
                relays && may_borrow && has_left_slot
            }
            Rejection::Missed(_) | Rejection::Unserved(_) | Rejection::Failed(_) => false,
        };
        is_for_relay && self.is_plain_client()
    }

    pub(super) fn is_plain_client(&self) -> bool {
        self.connection()
            .is_some_and(|it| it.info.port == ClientPort::Data)
    }
}
