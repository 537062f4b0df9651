//! Handles the requests that a move or a loan has overtaken.
//!
//! A node runs a lone read of its own shard without the relay, and all requests while it knows of no shards. Their keys
//! may have left when they run, and the store refuses them as it does on the direct port. Such a request has had no
//! effect, so it goes back into the input, and the relay takes it.
//!
//! This is impossible for a transaction, whose queue is gone, and for a request with later ones in flight, which
//! have run before it. These get `TRYAGAIN`.

use group::entry::command::Command;
use kv::Store;
use kv::routing::Refusal;
use shards::Standing;

use crate::client::ClientPort;
use crate::commands::COMMANDS;
use crate::outbox::plan::Step;

use super::Runner;
use super::relayed::is_script_error;

const OVERTAKEN: &str = "TRYAGAIN the cluster has got its second shard while this request was under way, nothing was \
    read or written; repeat it";

impl Runner<'_> {
    /// Takes the error at `start` back if its command was overtaken. Returns true if the command will run again.
    #[cold]
    pub(super) fn repeats_overtaken(
        &mut self,
        store: &Store,
        command: &Command<'_>,
        (start, is_stopped): (usize, bool),
    ) -> bool {
        let error = self.out[start + 1..].trim_ascii_end();
        // A script can return any text, but only the store stops it.
        let is_overtaken = match is_stopped {
            // The other errors of a query may begin with the name of its index.
            _ if COMMANDS.by_id(command.id).is_some_and(|it| it.is_query()) => {
                error == kv::ONE_SHARD_ONLY.as_bytes() && self.is_plain_client()
            }
            true => self.is_overtaken(store, error, Some(command)),
            false => {
                self.is_overtaken(store, error, None)
                    && !is_script_error(store, self.is_relayed(), command)
            }
        };
        if !is_overtaken {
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

    /// Returns the error for a transaction that the store has refused.
    #[cold]
    pub(super) fn exec_refusal<'e>(&self, error: &'e str) -> &'e str {
        match self.is_plain_client() && error.starts_with("MOVED ") {
            true => OVERTAKEN,
            false => error,
        }
    }

    /// Returns the error for a transaction that the store has stopped at this command.
    #[cold]
    pub(super) fn exec_error<'e>(
        &self,
        store: &Store,
        error: &'e str,
        stopped: &Command<'_>,
    ) -> &'e str {
        match self.is_overtaken(store, error.as_bytes(), Some(stopped)) {
            true => OVERTAKEN,
            false => error,
        }
    }

    /// Returns true if the relay would take the request now, and would not get this error.
    fn is_overtaken(&self, store: &Store, error: &[u8], stopped: Option<&Command<'_>>) -> bool {
        let relays = matches!(
            store.shards().standing(),
            Standing::Open | Standing::Retired
        ) && self.is_plain_client();
        let may_borrow = |script: &Command<'_>| {
            let spec = COMMANDS.by_id(script.id);
            spec.is_some_and(|it| matches!(it.bound, kv::Bound::Script))
        };
        let has_left_slot = || {
            [
                Refusal::UndeclaredKey,
                Refusal::TwoDatabases,
                Refusal::SortPattern,
                Refusal::WholeKeyspace,
            ]
            .iter()
            .any(|it| error == it.to_string().as_bytes())
        };
        relays
            && (error.starts_with(b"MOVED ")
                || (stopped.is_some_and(may_borrow) && has_left_slot()))
    }

    fn is_plain_client(&self) -> bool {
        self.connection()
            .is_some_and(|it| it.info.port == ClientPort::Data)
    }
}
