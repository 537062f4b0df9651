//! The waits of nodes that have died or seem dead, and those of slots that have left the shard.
//!
//! A node that seems dead may only be cut off, and may catch up from a snapshot. It must then tell a
//! wait that was dropped from a wait whose elements it has claimed. So a dropped wait stays in the
//! state, outside of all queues, until its node renews or discards it, restarts, or is removed.

use super::{unlist, with_record};
use crate::commands::by_id;
use crate::runtime::{CommandId, Effects, Rejection, WaitEvent, WaitingClient};
use crate::store::Store;
use crate::store::subscribers::forget_subscribers;
use crate::system::{DATABASE_COUNT, Record, WaitId, tables};

impl Store {
    /// Returns true if dropped waits stay in the state at the current feature level.
    pub fn keeps_dropped_waits(&self) -> bool {
        self.feature_level() >= levels::DROPPED_WAITS
    }

    /// Returns the nodes that have dropped waits.
    pub fn dropped_gateways(&self) -> impl Iterator<Item = u64> + '_ {
        self.waits.dropped.keys().copied()
    }

    /// Returns a node's dropped waits, each with its record for [`WaitNote::Renew`](crate::WaitNote).
    pub fn dropped_waits_of(&self, gateway: u64) -> impl Iterator<Item = (WaitId, Vec<u8>)> + '_ {
        let waits = self.waits.dropped.get(&gateway).into_iter().flatten();
        let system = self.state.system();
        waits.filter_map(move |wait| Some((*wait, tables::DROPPED_WAITS.get(system, wait)?)))
    }

    /// Ends all waits of a node that has restarted, and puts their elements back.
    pub fn forget_gateway(&mut self, gateway: u64, effects: &mut dyn Effects) {
        self.drop_gateway(gateway, effects);
        self.discard_all(gateway);
    }

    /// Drops all waits and subscribers of a node.
    pub(super) fn drop_gateway(&mut self, gateway: u64, effects: &mut dyn Effects) {
        forget_subscribers(&mut self.state, gateway);
        let Some(waits) = self.waits.gateways.remove(&gateway) else {
            return;
        };
        for bytes in self.drop_waits(Vec::from_iter(waits), effects) {
            self.return_parcel(&bytes, effects);
        }
        self.serve_waits(effects);
    }

    /// Drops waits, given the oldest first. Returns their records with the newest first, because parcels
    /// that go back in that order restore the order of the elements.
    pub(in crate::store) fn drop_waits(
        &mut self,
        waits: Vec<WaitId>,
        effects: &mut dyn Effects,
    ) -> Vec<Vec<u8>> {
        let mut records = Vec::new();
        for wait in waits.into_iter().rev() {
            let Some(bytes) = self.take_record(wait) else {
                continue;
            };
            if let Some(mut record) = Record::decode(&bytes) {
                record.parcel = None;
                let (gateway, dropped) = (record.gateway, record.encode());
                if self.keeps_dropped_waits() {
                    self.state
                        .set_record(&tables::DROPPED_WAITS, &wait, Some(&dropped));
                    self.waits.dropped.entry(gateway).or_default().insert(wait);
                }
                if effects.waiting_client(gateway, wait) != WaitingClient::Elsewhere {
                    effects.wait_event(gateway, wait, WaitEvent::Dropped(dropped));
                }
            }
            records.push(bytes);
        }
        records
    }

    /// Puts a dropped wait back into its old place in the queues. Ends it if its keys have left this shard.
    pub(super) fn renew(&mut self, wait: WaitId, record: &[u8], effects: &mut dyn Effects) {
        let Some(record) = Record::decode(record) else {
            return;
        };
        let is_new = with_record(&self.state, wait, |_| ()).is_none();
        let is_valid = record.gateway == self.state.waits.gateway
            && record.database < DATABASE_COUNT
            && record.parcel.is_none();
        if is_new && is_valid {
            self.discard(record.gateway, wait);
            if self.ends_stale_wait(wait, &record, effects) {
                return;
            }
            self.put_record(wait, &record);
            if let Some(rejection) = self.wait_refusal(&record) {
                self.take_record(wait);
                if let Some(id) = record.request_id {
                    let reply = (!rejection.is_elsewhere()).then(|| rejection.reply());
                    self.answer_session_wait((id, wait), &reply.unwrap_or_default(), effects);
                }
                return effects.wait_event(record.gateway, wait, WaitEvent::Rejected(rejection));
            }
            for key in record.keys() {
                self.state.waits.note_change(record.database, key);
            }
        }
    }

    /// Returns the reason why this shard would refuse the command of a wait now.
    pub fn rejection_of_wait(&self, wait: WaitId) -> Option<Rejection> {
        with_record(&self.state, wait, |it| self.wait_refusal(it)).flatten()
    }

    fn wait_refusal(&self, record: &Record<'_>) -> Option<Rejection> {
        let spec = by_id(CommandId(record.command_id))?;
        self.route_error_for(
            record.relayed.is_some(),
            spec,
            record.database,
            &record.args,
        )
    }

    /// Removes a dropped wait if it belongs to `gateway`.
    pub(super) fn discard(&mut self, gateway: u64, wait: WaitId) {
        if unlist(&mut self.waits.dropped, &gateway, wait) {
            self.state.set_record(&tables::DROPPED_WAITS, &wait, None);
        }
    }

    pub(super) fn discard_all(&mut self, gateway: u64) {
        for wait in self.waits.dropped.remove(&gateway).unwrap_or_default() {
            self.state.set_record(&tables::DROPPED_WAITS, &wait, None);
        }
    }
}
