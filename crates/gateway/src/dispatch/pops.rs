//! Keeps pops out of the log while their replies would not fit: see [`crate::blocked::held`].

use std::ops::ControlFlow::{self, Break, Continue};

use group::entry::batch::with_withheld;
use group::entry::command::{Command, Reader};
use group::entry::relayed::Relayed;
use kv::{CommandFlags, CommandSpec, PopForecast, WAIT_NOTE, WaitNote};
use relay::ReplyRoom;

use super::{Run, Taken};
use crate::blocked::held::Held;
use crate::client::ClientId;
use crate::commands::COMMANDS;
use crate::connection::account::FREE_BYTES;
use crate::errors;
use crate::node::{Gateway, Node};

/// The bytes up to which the small pops of one relayed batch need no room.
const SMALL_POPS_BYTES: usize = 4 << 20;

impl Gateway {
    /// Returns true if the first of the line may go on. Reads that have waited longer come first.
    #[inline]
    pub(crate) fn has_room_for_held(&self) -> bool {
        let (held, now_us) = (&self.blocked.held, self.now.mono_us);
        !held.is_empty()
            && !self.connections.account.is_short()
            && held.starved_us(now_us) >= self.reads.starved_us(now_us)
    }

    /// Returns true if a client may make large output now, without passing any that waits for room.
    pub(super) fn has_room_for(&self, client: ClientId) -> bool {
        let held = &self.blocked.held;
        (held.served == Some(client) || (held.is_empty() && !self.reads.has_starved()))
            && !self.connections.account.is_short()
    }

    /// Keeps room for the replies to the open batch's newest record.
    #[inline]
    pub(crate) fn promise(&mut self, bytes: usize) {
        self.outbox.gathering().promised_bytes += bytes;
        self.connections.account.promised_bytes += bytes;
    }

    /// Ends the promises of the batches that are answered. Call it between entries.
    #[inline]
    pub(crate) fn end_promises(&mut self) {
        if self.connections.account.promised_bytes > 0 {
            self.connections.account.promised_bytes = self.outbox.promised_bytes();
        }
    }
}

impl Node<'_> {
    /// Lets the line go on while the account has room.
    #[inline]
    pub(super) fn serve_held(&mut self) {
        while self.gateway.has_room_for_held() {
            match self
                .gateway
                .blocked
                .held
                .take_first(self.gateway.now.mono_us)
            {
                Some(Held::Request(client)) => {
                    self.gateway.blocked.held.served = Some(client);
                    self.advance(client, &[]);
                    self.gateway.blocked.held.served = None;
                }
                Some(Held::Claim(wait)) => self.blocking().write_held_claim(wait),
                None => {}
            }
        }
    }

    /// Returns the size of the reply to a pop, or of those to the pops of the transaction that EXEC ends.
    pub(super) fn forecast(
        &self,
        client: ClientId,
        command: Option<(&CommandSpec, &[&[u8]])>,
    ) -> Option<PopForecast> {
        let (store, connection) = (self.group.store(), self.gateway.connections.find(client)?);
        if let Some((spec, args)) = command {
            return store.forecast_pop(spec, connection.db(), args);
        }
        let mut queue = Reader::new(&connection.multi().filter(|it| it.may_pop)?.commands);
        let forecasts = std::iter::from_fn(|| queue.command().ok())
            .filter_map(|it| store.forecast_pop(COMMANDS.by_id(it.id)?, it.db, &it.args));
        // Pops of one key are all measured at its end, so only the largest is certain.
        forecasts.reduce(|sum, it| PopForecast {
            room_bytes: sum.room_bytes.saturating_add(it.room_bytes),
            removed_bytes: sum.removed_bytes.max(it.removed_bytes),
        })
    }

    /// Withholds the pops and claims of a relayed batch whose replies would not fit into this node or into the relay's. They cannot
    /// wait here, because that would hold up all writes of the relay. Returns the bytes to promise, and the changed record.
    ///
    /// The lane may have to read its reports at another node. So several pops together must fit into the reports
    /// that every replica keeps.
    pub(super) fn admit_relayed_pops(
        &self,
        record: &[u8],
        room: ReplyRoom,
    ) -> (usize, Option<Vec<u8>>) {
        let (store, account) = (self.group.store(), &self.gateway.connections.account);
        let relayed = Relayed::decode(record);
        let Some(relayed) = relayed.filter(|_| store.feature_level() >= levels::RETURNED_POPS)
        else {
            return (0, None);
        };
        let bytes_max = (self.gateway.reply_bytes_max().min(room.bytes_max)).min(account.bytes_max);
        let free_bytes =
            (account.bytes_max).saturating_sub(account.bytes() + account.promised_bytes);
        let used_bytes = room.unconfirmed_bytes + account.promised_bytes;
        // A report's copy in the channel counts too.
        let shared_bytes = (account.kept_bytes_max().saturating_sub(used_bytes))
            .min(free_bytes / 2)
            .min(bytes_max);
        let (mut promised_bytes, mut small_bytes) = (0, 0);
        let batch = with_withheld(relayed.batch, |commands| {
            let (mut room_bytes, mut removed_bytes, mut claimed) = (0, 0, None);
            for Command { id, db, args } in commands {
                // The report of a claim or a blocking pop also has the record that can put its elements back.
                if *id == WAIT_NOTE
                    && let Some(WaitNote::Take(wait)) = WaitNote::of_args(args)
                {
                    (room_bytes, claimed) = (2 * store.wait_bytes(wait), Some(wait));
                } else if let Some(spec) = COMMANDS.by_id(*id).filter(|it| it.may_pop())
                    && spec.accepts_argument_count(args.len())
                    && let Some(forecast) = store.forecast_pop(spec, *db, args)
                {
                    let is_blocking = usize::from(spec.flags.contains(CommandFlags::BLOCKING));
                    room_bytes += forecast.room_bytes * (1 + is_blocking);
                    // The limit on one reply has a margin, which holds half of that record.
                    removed_bytes =
                        removed_bytes.max(forecast.removed_bytes * (2 + is_blocking) / 2);
                }
            }
            if room_bytes == 0 || (room_bytes <= FREE_BYTES && small_bytes < SMALL_POPS_BYTES) {
                small_bytes += room_bytes;
                return None;
            }
            let may_fit_later = removed_bytes <= bytes_max;
            let is_alone = promised_bytes == 0 && used_bytes <= account.kept_bytes_max() / 8;
            let fits = promised_bytes + room_bytes <= shared_bytes
                || (is_alone && may_fit_later && removed_bytes <= free_bytes);
            promised_bytes += if fits { room_bytes } else { 0 };
            (!fits).then(|| claimed.map_or(WaitNote::Withheld { may_fit_later }, WaitNote::Remind))
        });
        (
            promised_bytes.min(free_bytes),
            batch.map(|it| relayed.head.record(&it)),
        )
    }

    /// Returns the bytes to promise for a pop. Breaks if the pop must wait, or is refused.
    pub(super) fn admit_pop(
        &mut self,
        client: ClientId,
        run: &mut Run,
        forecast: PopForecast,
    ) -> ControlFlow<Taken, usize> {
        let gateway = &mut *self.gateway;
        let account = &gateway.connections.account;
        let bytes = forecast.room_bytes.min(account.bytes_max);
        run.popped_bytes = run.popped_bytes.saturating_add(bytes);
        if run.popped_bytes <= FREE_BYTES {
            gateway.blocked.held.remove(Held::Request(client));
            return Continue(0);
        }
        let has_room = gateway.has_room_for(client);
        let never_fits = forecast.removed_bytes > gateway.reply_bytes_max().min(account.bytes_max);
        if never_fits && !self.connection(client).reply_mode.silences_next() {
            // The client's earlier writes may change the key.
            return Break(match self.is_alone(client, run) {
                true => self.reply_error(client, run, errors::reply_too_large(false).as_bytes()),
                false => Taken::No,
            });
        }
        if has_room {
            return Continue(bytes);
        }
        // The promises of a node without a majority end only by their timeouts.
        if self.group.consensus().leader.is_none() || self.group.cause().is_some() {
            return Break(self.wait_for_room(client, run));
        }
        let gateway = &mut *self.gateway;
        (gateway.blocked.held).push(Held::Request(client), gateway.now.mono_us);
        // Other nodes may empty the key meanwhile.
        gateway.connections.stall(client);
        Break(Taken::No)
    }
}
