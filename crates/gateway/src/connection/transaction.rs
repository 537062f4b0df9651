//! A connection's open transaction and its watched keys. The two end together.

use group::entry::batch::Watch;
use group::entry::command::push_command;
use kv::{Bound, CommandSpec, Handler};
use resp::Protocol;

use super::{Connection, database};

/// Commands queued since MULTI. Only the connection changes them: others get a shared reference.
#[derive(Debug, Default)]
pub(crate) struct Multi {
    /// The queued commands, encoded one after the other (see [`group::entry::command`]).
    pub(crate) commands: Vec<u8>,
    pub(crate) count: u32,
    /// A command was refused while queueing: EXEC answers EXECABORT.
    pub(crate) aborted: bool,
    /// The transaction is aborted because its user may not run a command.
    pub(crate) is_denied: bool,
    /// The transaction is aborted for its size, so it keeps no commands.
    is_dropped: bool,
    pub(crate) write_count: u32,
    /// A queued command reads the keyspace.
    pub(crate) has_read: bool,
    /// A queued command concerns the connection, the node or the cluster.
    pub(crate) has_session: bool,
    /// A queued command changes the connection, so later requests must wait for EXEC.
    pub(crate) solo: bool,
    /// A queued command subscribes or changes the protocol. It must run in its place, so no relay can take the
    /// transaction.
    pub(crate) changes_connection: bool,
    /// A queued command is UNWATCH, which has no effect there.
    has_unwatch: bool,
    pub(crate) may_pop: bool,
    /// A queued command runs a script.
    pub(crate) has_script: bool,
    /// A queued command reads a search index or a cursor.
    pub(crate) has_search: bool,
    /// The audit log may record a queued command.
    pub(crate) has_audited: bool,
    /// The database of the last queued SELECT, if any.
    db: Option<u8>,
}

impl Multi {
    /// Returns true if every replica can answer the transaction when its sidecar repeats it.
    pub(crate) fn is_portable(&self, feature_level: u32) -> bool {
        !self.has_search && (!self.has_local_commands() || feature_level >= levels::MIXED_REPLIES)
    }

    /// Returns true if only the client's node runs some of its commands, such as PING.
    pub(crate) fn has_local_commands(&self) -> bool {
        self.has_session || self.has_unwatch
    }
}

impl Connection {
    /// Opens a transaction, for MULTI.
    pub(crate) fn begin_transaction(&mut self) {
        self.multi = Some(Multi::default());
    }

    pub(crate) fn note_audited_command(&mut self) {
        if let Some(multi) = &mut self.multi {
            multi.has_audited = true;
        }
    }

    /// Queues a command in the open transaction. The flags set [`Multi::has_session`] and [`Multi::solo`].
    pub(crate) fn enqueue(
        &mut self,
        spec: &CommandSpec,
        args: &[&[u8]],
        is_session: bool,
        is_solo: bool,
    ) {
        let db = self.queued_db();
        let other_version: &[u8] = match self.protocol {
            Protocol::Resp2 => b"3",
            Protocol::Resp3 => b"2",
        };
        let Some(multi) = self.multi.as_mut().filter(|it| !it.is_dropped) else {
            return;
        };
        push_command(&mut multi.commands, spec.id, db, args.iter().copied());
        multi.count += 1;
        multi.write_count += u32::from(spec.is_write());
        multi.has_read |= matches!(spec.handler, Handler::Read(_));
        multi.has_session |= is_session;
        multi.solo |= is_solo || spec.is_query();
        multi.changes_connection |= is_solo
            && match spec.name {
                "subscribe" | "psubscribe" | "ssubscribe" => true,
                "hello" => args.get(1) == Some(&other_version),
                _ => false,
            };
        multi.has_unwatch |= spec.name == "unwatch";
        multi.may_pop |= spec.may_pop();
        multi.has_search |= spec.is_query();
        multi.has_script |= matches!(spec.bound, Bound::Script);
        if spec.name == "select" {
            let index = args.get(1).and_then(|arg| kv::number::parse_integer(arg));
            multi.db = index.and_then(database).or(multi.db);
        }
    }

    /// Makes the EXEC of the open transaction fail, if there is one.
    pub(crate) fn abort_transaction(&mut self) {
        if let Some(multi) = &mut self.multi {
            multi.aborted = true;
        }
    }

    /// Like [`Connection::abort_transaction`], for a command that the user may not run.
    pub(crate) fn deny_transaction(&mut self) {
        if let Some(multi) = &mut self.multi {
            (multi.aborted, multi.is_denied) = (true, true);
        }
    }

    /// Like [`Connection::abort_transaction`], and frees its commands.
    pub(crate) fn drop_transaction(&mut self) {
        if let Some(multi) = &mut self.multi {
            *multi = Multi {
                aborted: true,
                is_dropped: true,
                ..Multi::default()
            };
            self.holdings.outdate();
        }
    }

    /// Ends the transaction, and returns its commands and the watched keys.
    pub(crate) fn end_transaction(&mut self) -> (Multi, Vec<Watch>) {
        (self.multi.take().unwrap_or_default(), self.take_watches())
    }

    /// Takes back [`Connection::end_transaction`] for a transaction without watched keys.
    pub(crate) fn resume_transaction(&mut self, multi: Multi) {
        self.multi = Some(multi);
    }

    /// Sends the reply to a relayed or deferred command, unless CLIENT REPLY silences it.
    #[inline]
    pub(crate) fn end_reply(&mut self, reply: &[u8]) {
        // A transaction that has not reached its log fails as a whole.
        let has_failed = || reply.starts_with(b"-CLUSTERDOWN") || reply.starts_with(b"-UNCERTAIN");
        let is_sole = self.relayed.as_mut().map(|it| &mut it.is_sole_command);
        let is_element = is_sole.is_some_and(std::mem::take) && !has_failed();
        if !self.reply_mode.is_silent() {
            if is_element {
                self.output.push(b"*1\r\n");
            }
            self.output.push(reply);
        }
        self.reply_mode.end();
    }

    /// Adds watched keys. A key that is watched twice keeps its first version.
    pub(crate) fn watch(&mut self, keys: impl Iterator<Item = Watch>) {
        let watches = &mut self.watches;
        watches.extend(keys);
        // The sort is stable.
        watches.sort_by(|left, right| (left.db, &left.key).cmp(&(right.db, &right.key)));
        watches.dedup_by(|left, right| left.db == right.db && left.key == right.key);
        self.holdings.watch_bytes = watches.iter().map(|it| it.key.len()).sum();
    }

    pub(crate) fn take_watches(&mut self) -> Vec<Watch> {
        self.holdings.watch_bytes = 0;
        std::mem::take(&mut self.watches)
    }

    pub(crate) fn unwatch(&mut self) {
        self.take_watches();
    }

    /// Returns the open transaction.
    #[inline]
    pub(crate) fn multi(&self) -> Option<&Multi> {
        self.multi.as_ref()
    }

    pub(crate) fn watches(&self) -> &[Watch] {
        &self.watches
    }

    /// Returns the database of the next command that is queued.
    pub(crate) fn queued_db(&self) -> u8 {
        self.multi().and_then(|multi| multi.db).unwrap_or(self.db)
    }

    /// Returns the bytes of the commands queued since MULTI.
    pub(crate) fn queued_bytes(&self) -> usize {
        self.multi().map_or(0, |multi| multi.commands.len())
    }

    /// Returns the number of those commands.
    pub(crate) fn queued_count(&self) -> usize {
        self.multi().map_or(0, |multi| multi.count as usize)
    }

    /// Returns the most bytes that the transaction takes in a batch, with its watched keys.
    pub(crate) fn transaction_bytes(&self) -> usize {
        let watches = self.watches.iter().map(|watch| 13 + watch.key.len());
        self.queued_bytes() + 10 + watches.sum::<usize>()
    }
}
