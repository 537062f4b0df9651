//! Begins, serves and ends waits.

use resp::{Encoder, Protocol};

use super::note::{UnblockReply, WaitNote};
use super::{lane_of, record_bytes, with_record};
use crate::commands::by_id;
use crate::data::Key;
use crate::runtime::{
    CommandId, CommandSpec, Cursor, Effects, Estimate, Handler, PopId, Propagation, State,
    WaitEvent, WaitingClient, WriteContext, feeds, gate,
};
use crate::store::Store;
use crate::store::subscribers::set_subscribers;
use crate::system::{CONFIRM_BLOCKING_POPS, DATABASE_COUNT, Parcel, Record, WaitId, tables};
use crate::types::{list, zset};

/// The maximum number of waits that time out in one entry. Later entries end the rest.
const ENDED_PER_ENTRY_MAX: usize = 1_000;

/// The maximum number of waits whose time for another attempt one entry serves.
const RETRIED_PER_ENTRY_MAX: usize = 16;

/// The reply to a client that CLIENT UNBLOCK … ERROR frees.
const UNBLOCKED: &str = "UNBLOCKED client unblocked via CLIENT UNBLOCK";

/// The reply to a client that waits when the cluster begins to follow another server.
const FOLLOWS: &str =
    "UNBLOCKED force unblock from blocking operation, instance state changed (master -> replica?)";

/// The steps of trying a wait, apart from its command.
const ATTEMPT_STEPS: u64 = 50;

/// A wait whose command is being executed again.
#[derive(Debug)]
pub(super) struct Attempt {
    cursor: Cursor,
    client: WaitingClient,
    reply: Vec<u8>,
    /// The number of changed keys before the attempt.
    changed_count: usize,
}

/// The result of an [`Attempt`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Tried {
    /// The wait has its elements or its error, or was over before.
    Ended,
    FoundNothing,
    Paused,
}

impl Store {
    /// Sets the node that sent the following commands.
    pub fn set_gateway(&mut self, gateway: u64) {
        (self.state.waits.gateway, self.state.waits.relayed) = (gateway, None);
    }

    /// Sets the relay that sent the following commands, and the protocol of their clients.
    pub fn set_relay(&mut self, gateway: u64, protocol: Protocol) {
        (self.state.waits.gateway, self.state.waits.relayed) = (gateway, Some(protocol));
        crate::runtime::loans::set_growth_cap(&mut self.state);
    }

    /// Ends due sessions, and times out due waits, ordered by (time, id). Call it after [`Store::begin_entry`].
    pub fn end_due_waits(&mut self, effects: &mut dyn Effects) {
        self.end_due_sessions();
        for _ in 0..ENDED_PER_ENTRY_MAX {
            match self.waits.deadlines.first() {
                Some(&(until_ms, wait)) if until_ms <= self.time_ms() => {
                    self.end_wait(wait, effects, |out| out.null_array());
                }
                _ => break,
            }
        }
        for wait in self.waits_of_follower(ENDED_PER_ENTRY_MAX) {
            self.end_wait(wait, effects, |out| out.error(FOLLOWS));
        }
        if !self.waits.retries.is_empty() {
            self.retry_due_waits();
        }
        // Keys may have expired.
        self.serve_waits(effects);
    }

    /// Queues the waits whose time for another attempt has come. The attempt sets their next time.
    fn retry_due_waits(&mut self) {
        let due = self
            .waits
            .retries
            .range(..=(self.time_ms(), WaitId(u64::MAX)));
        for (_, wait) in Vec::from_iter(due.take(RETRIED_PER_ENTRY_MAX).copied()) {
            let bytes = record_bytes(&self.state, wait).unwrap_or_default();
            if let Some(record) = Record::decode(&bytes) {
                self.state.waits.retry(wait, &record, &lane_of(&record));
            }
        }
    }

    /// Returns true if a waiting command runs again by this time, although no key changes.
    pub(in crate::store) fn retries_wait_by(&self, time_ms: u64) -> bool {
        let first = self.waits.retries.first();
        first.is_some_and(|it| it.0 <= time_ms.max(self.time_ms()))
    }

    /// Returns the earliest deadline. When it is due, an entry must advance the log time.
    pub fn next_wait_end(&self) -> Option<u64> {
        if !self.waits_of_follower(1).is_empty() {
            return Some(0);
        }
        let firsts = [self.waits.deadlines.first(), self.waits.retries.first()];
        firsts
            .into_iter()
            .flatten()
            .map(|(time_ms, _)| *time_ms)
            .chain(self.next_session_end())
            .min()
    }

    /// Returns waits that must end because the cluster follows another server.
    #[inline]
    fn waits_of_follower(&self, count_max: usize) -> Vec<WaitId> {
        if !self.state.follows() {
            return Vec::new();
        }
        let waits = self.waiting_gateways().flat_map(|it| self.waits_of(it));
        let waiting = waits.filter(|(_, is_set_aside)| !is_set_aside);
        waiting.map(|(wait, _)| wait).take(count_max).collect()
    }

    /// The nodes whose clients wait, or have elements set aside for them.
    pub fn waiting_gateways(&self) -> impl Iterator<Item = u64> + '_ {
        self.waits.gateways.keys().copied()
    }

    /// The waits of a node's clients, and whether elements are set aside for each.
    pub fn waits_of(&self, gateway: u64) -> impl Iterator<Item = (WaitId, bool)> + '_ {
        let waits = self.waits.gateways.get(&gateway);
        (waits.into_iter().flatten()).map(|&wait| (wait, self.is_set_aside(wait)))
    }

    /// Applies a node's note about a wait.
    pub fn apply_note(&mut self, note: WaitNote, effects: &mut dyn Effects, out: &mut Encoder<'_>) {
        self.state.count_operations(1);
        match note {
            WaitNote::Take(wait) => self.hand_out(wait, effects),
            WaitNote::Forget(wait) => {
                if is_of_gateway(&self.state, wait)
                    && let Some(record) = self.take_record(wait)
                {
                    self.return_parcel(&record, effects);
                }
            }
            WaitNote::Unblock(wait, reply) => {
                let is_waiting = with_record(&self.state, wait, |record| record.parcel.is_none());
                let is_ended = is_waiting == Some(true) && is_of_gateway(&self.state, wait);
                if is_ended {
                    self.end_wait(wait, effects, |out| match reply {
                        UnblockReply::Timeout => out.null_array(),
                        UnblockReply::Error => out.error(UNBLOCKED),
                    });
                }
                out.integer(i64::from(is_ended));
            }
            WaitNote::Return(_, record) => {
                if self.takes_pop_back(&record) {
                    self.return_parcel(&record, effects);
                }
            }
            WaitNote::Renew(wait, record) => self.renew(wait, &record, effects),
            WaitNote::Gone(gateway, _) => self.drop_gateway(gateway, effects),
            WaitNote::Discard(wait) => self.discard(self.state.waits.gateway, wait),
            WaitNote::Removed(gateway) => self.discard_all(gateway),
            WaitNote::Subscribers { replaces, counts } => {
                set_subscribers(&mut self.state, replaces, counts)
            }
            WaitNote::Remind(wait) => {
                if is_of_gateway(&self.state, wait) && self.is_set_aside(wait) {
                    effects.wait_event(self.state.waits.gateway, wait, WaitEvent::SetAside);
                }
            }
            WaitNote::Withheld { may_fit_later } => out.error(match may_fit_later {
                true => super::POP_DEFERRED,
                false => super::REPLY_TOO_LARGE,
            }),
        }
        self.serve_waits(effects);
    }

    /// Returns the event that a [`WaitNote::Take`] would cause now, or `None` if no elements are set aside.
    pub fn claim_event(&self, wait: WaitId, client: WaitingClient) -> Option<WaitEvent> {
        with_record(&self.state, wait, |record| delivery(record, client, None))?
    }

    /// Begins a wait, if the command that was just executed has asked for one.
    pub(in crate::store) fn begin_wait(
        &mut self,
        spec: &CommandSpec,
        database: u8,
        args: &[&[u8]],
        effects: &mut dyn Effects,
    ) {
        let Some(request) = self.state.waits.request.take() else {
            return;
        };
        if self.feature_level() >= levels::BUDGET {
            // XREADGROUP may have created its consumer. That gives older waits nothing.
            self.state.waits.forget_changes(0);
        }
        let record = Record {
            gateway: self.state.waits.gateway,
            relayed: self.state.waits.relayed,
            request_id: self.state.waits.request_id,
            until_ms: request.until_ms,
            retry_ms: request.retry_ms,
            hears_of_loss: request.hears_of_loss,
            database,
            command_id: spec.id.0,
            args: args.into(),
            keys: request.keys,
            parcel: None,
        };
        let mut wait = WaitId(self.state.current_version());
        // Ids collide only after a million commands in one entry.
        while with_record(&self.state, wait, |_| ()).is_some() {
            wait.0 += 1;
        }
        self.put_record(wait, &record);
        if let Some(id) = record.request_id {
            self.begin_session_wait(id, wait);
        }
        effects.wait_event(record.gateway, wait, WaitEvent::Began(record.until_ms));
    }

    /// Serves the clients that wait for keys that have changed. Their commands may change further keys. Each client is
    /// served once, so this ends.
    ///
    /// The oldest wait of all changed keys comes first. Going key by key would let a client that waits for two keys take an
    /// element of the second key ahead of that key's older clients.
    pub(in crate::store) fn serve_waits(&mut self, effects: &mut dyn Effects) {
        if !self.state.is_in_transaction() {
            self.serve(effects, false);
        }
    }

    /// Like [`Store::serve_waits`], but returns false if that takes another turn.
    #[inline]
    pub(in crate::store) fn serve_waits_in_turn(&mut self, effects: &mut dyn Effects) -> bool {
        self.are_waits_settled() || self.serve(effects, true)
    }

    /// Returns true if no wait needs to be tried.
    #[inline]
    fn are_waits_settled(&self) -> bool {
        self.state.waits.is_settled() && self.waits.attempt.is_none()
    }

    fn serve(&mut self, effects: &mut dyn Effects, may_pause: bool) -> bool {
        while let Some(mut attempt) = self.next_attempt(effects) {
            match self.try_wait(&mut attempt, may_pause, effects) {
                Tried::Paused => {
                    self.waits.attempt = Some(Box::new(attempt));
                    return false;
                }
                // Older levels try every wait, which updates the times of its consumer.
                Tried::FoundNothing if self.feature_level() >= levels::BUDGET => {}
                Tried::FoundNothing | Tried::Ended => self.state.waits.advance(attempt.cursor),
            }
            self.state.work().finish_write(ATTEMPT_STEPS);
            if may_pause && self.is_turn_over() {
                return self.are_waits_settled();
            }
        }
        true
    }

    /// Returns the paused attempt, or begins the next one.
    fn next_attempt(&mut self, effects: &dyn Effects) -> Option<Attempt> {
        if let Some(paused) = self.waits.attempt.take() {
            return Some(*paused);
        }
        loop {
            let cursor = self.state.waits.next_cursor()?;
            if cursor.lane.hears_of_loss
                || holds_elements(&self.state, cursor.database, &cursor.key)
            {
                let wait = cursor.wait;
                let client = with_record(&self.state, wait, |it| reader_of(it, wait, effects));
                return Some(Attempt {
                    cursor,
                    client: client.unwrap_or(WaitingClient::Elsewhere),
                    reply: Vec::new(),
                    changed_count: self.state.waits.changed_count(),
                });
            }
        }
    }

    /// Executes the command of a wait again. It goes on waiting if there is nothing for it.
    fn try_wait(
        &mut self,
        attempt: &mut Attempt,
        may_pause: bool,
        effects: &mut dyn Effects,
    ) -> Tried {
        if self.state.follows() {
            // The elements belong to the source. The next entry ends the wait.
            return Tried::FoundNothing;
        }
        let (wait, client) = (attempt.cursor.wait, attempt.client);
        let bytes = record_bytes(&self.state, wait).unwrap_or_default();
        // A wait for several keys may have been served through another one.
        let Some(mut record) = Record::decode(&bytes).filter(|record| record.parcel.is_none())
        else {
            return Tried::Ended;
        };
        let Some((spec, Handler::Write(handler))) =
            by_id(CommandId(record.command_id)).map(|spec| (spec, spec.handler))
        else {
            return Tried::Ended;
        };
        let (database, args) = (record.database, &record.args[..]);
        if may_pause && !gate::admits(&self.state, (spec, database, args)) {
            return Tried::Paused;
        }
        if !self.state.is_paused() {
            let estimate = Estimate::of(&self.state, spec, database, args);
            self.state.begin_unit(&estimate, u64::MAX);
        }
        self.state.waits.is_serving = true;
        let out = &mut encoder(client, &mut attempt.reply);
        let is_kept = self.run_handler((spec, handler), database, args, may_pause, effects, out);
        self.state.waits.is_serving = false;
        if !is_kept {
            self.state.undo(false);
            let rejection = self.state.take_rejection();
            if let Some(id) = record.request_id
                && rejection.is_elsewhere()
            {
                self.answer_session_wait((id, wait), &[], effects);
            }
            self.end_wait(wait, effects, |out| rejection.write(out));
            return Tried::Ended;
        } else if self.state.is_paused() {
            return Tried::Paused;
        }
        self.state.commit(effects, false);
        if let Some(request) = self.state.waits.request.take() {
            // XREADGROUP may have updated its consumer. That change must not wake other waits.
            self.state.waits.forget_changes(attempt.changed_count);
            if request.retry_ms != record.retry_ms {
                self.dequeue(wait, &record);
                record.retry_ms = request.retry_ms;
                self.put_record(wait, &record);
            }
            return Tried::FoundNothing;
        }
        record.parcel = self.state.waits.parcel.take();
        // No replica knows whether the client of a relay or of a session is still there.
        let needs_claim = record.relayed.is_some()
            || record.request_id.is_some()
            || self.setting(&CONFIRM_BLOCKING_POPS) != 0;
        if record.parcel.is_some() && needs_claim {
            self.dequeue(wait, &record);
            self.state
                .set_record(&tables::WAITS, &wait, Some(&record.encode()));
            effects.wait_event(record.gateway, wait, WaitEvent::SetAside);
            return Tried::Ended;
        }
        self.remove_record(wait, &record);
        if let Some(id) = record.request_id {
            self.answer_session_wait((id, wait), &attempt.reply, effects);
        }
        // The client may have left during a pause.
        let client = client_of(&record, wait, effects);
        let reply = WaitEvent::Answered(std::mem::take(&mut attempt.reply));
        let event = delivery(&record, client, None).unwrap_or(reply);
        effects.wait_event(record.gateway, wait, event);
        Tried::Ended
    }

    /// Ends a wait with a reply.
    pub(super) fn end_wait(
        &mut self,
        wait: WaitId,
        effects: &mut dyn Effects,
        reply_with: impl FnOnce(&mut Encoder<'_>),
    ) {
        let found = with_record(&self.state, wait, |it| {
            (it.gateway, it.request_id, reader_of(it, wait, effects))
        });
        self.take_record(wait);
        let Some((gateway, request_id, client)) = found else {
            return;
        };
        let mut reply = Vec::new();
        reply_with(&mut encoder(client, &mut reply));
        if let Some(id) = request_id {
            self.answer_session_wait((id, wait), &reply, effects);
        }
        effects.wait_event(gateway, wait, WaitEvent::Answered(reply));
    }

    /// Removes a wait as if it had never begun, and gives its node the `event`.
    pub(in crate::store) fn cancel_wait(
        &mut self,
        wait: WaitId,
        event: WaitEvent,
        effects: &mut dyn Effects,
    ) {
        if let Some(gateway) = with_record(&self.state, wait, |it| it.gateway)
            && let Some(record) = self.take_record(wait)
        {
            effects.wait_event(gateway, wait, event);
            self.return_parcel(&record, effects);
            self.serve_waits(effects);
        }
    }

    /// Hands out the elements that are set aside.
    fn hand_out(&mut self, wait: WaitId, effects: &mut dyn Effects) {
        let gateway = self.state.waits.gateway;
        let Some(bytes) = record_bytes(&self.state, wait) else {
            return;
        };
        let is_claimed = |record: &Record<'_>| record.gateway == gateway && record.parcel.is_some();
        let Some(record) = Record::decode(&bytes).filter(is_claimed) else {
            return;
        };
        self.remove_record(wait, &record);
        let parcel = record.parcel.as_ref();
        if let Some((id, parcel)) = record.request_id.zip(parcel) {
            let mut reply = Vec::new();
            parcel.reply(&mut Encoder::new(&mut reply, id.protocol));
            self.answer_session_wait((id, wait), &reply, effects);
        }
        let owner = (Some(wait), record.request_id);
        let pop = parcel.and_then(|parcel| self.state.pop_of(record.database, owner, parcel));
        if let Some(pop) = &pop {
            effects.popped(pop);
        }
        let id = pop.map(|pop| pop.id);
        if let Some(event) = delivery(&record, client_of(&record, wait, effects), id) {
            effects.wait_event(gateway, wait, event);
        }
    }

    /// Puts a record's elements back. They are discarded if their key has another type by now, or if
    /// a source has replaced the data.
    pub(in crate::store) fn put_back(&mut self, record: &[u8], effects: &mut dyn Effects) {
        if let Some(record) = Record::decode(record)
            && record.database < DATABASE_COUNT
            && !self.state.following.has_copied()
            && let Some(parcel) = record.parcel
        {
            let version = self.state.current_version();
            self.state.begin_changes(Propagation::Stated);
            let context =
                &mut WriteContext::new(&mut self.state, record.database, version, effects);
            match &parcel {
                Parcel::List(popped) => list::return_elements(popped, context),
                Parcel::Moved(moved) => list::move_back(moved, context),
                Parcel::SortedSet(popped) => zset::return_members(popped, context),
            }
            self.state.end_changes();
            feeds::append(&mut self.state, effects, false);
        }
    }
}

/// Returns true if a key has a type that clients wait for.
fn holds_elements(state: &State, database: u8, key: &Key) -> bool {
    let entry = state.database(database).live(key, state.time_ms());
    let type_name = entry.map(|entry| entry.value.type_name());
    matches!(type_name, Some("list" | "zset" | "stream"))
}

fn is_of_gateway(state: &State, wait: WaitId) -> bool {
    with_record(state, wait, |record| record.gateway) == Some(state.waits.gateway)
}

fn client_of(record: &Record<'_>, wait: WaitId, effects: &dyn Effects) -> WaitingClient {
    match (effects.waiting_client(record.gateway, wait), record.relayed) {
        (WaitingClient::Here(_), Some(protocol)) => WaitingClient::Here(protocol),
        (client, _) => client,
    }
}

/// Like [`client_of`], to decide whether this replica encodes the reply. All do for a session.
fn reader_of(record: &Record<'_>, wait: WaitId, effects: &dyn Effects) -> WaitingClient {
    match record.request_id {
        Some(id) => WaitingClient::Here(id.protocol),
        None => client_of(record, wait, effects),
    }
}

/// Returns the event that hands a record's elements to this node, if they are meant for it.
fn delivery(record: &Record<'_>, client: WaitingClient, pop: Option<PopId>) -> Option<WaitEvent> {
    let parcel = record.parcel.as_ref()?;
    match client {
        WaitingClient::Elsewhere => None,
        WaitingClient::Gone => Some(WaitEvent::Unclaimed(pop, record.encode())),
        WaitingClient::Here(protocol) => {
            let mut reply = Vec::new();
            parcel.reply(&mut Encoder::new(&mut reply, protocol));
            Some(WaitEvent::Answered(reply))
        }
    }
}

fn encoder(client: WaitingClient, reply: &mut Vec<u8>) -> Encoder<'_> {
    match client {
        WaitingClient::Here(protocol) => Encoder::new(reply, protocol),
        WaitingClient::Elsewhere | WaitingClient::Gone => Encoder::discard(Protocol::Resp2),
    }
}
