//! Takes the batches of relays into the outbox, under the limits of this node's own writes.

use group::entry::batch::{BatchReader, Record};
use relay::{Log, Verdict};

use crate::client::ClientId;
use crate::commands::COMMANDS;
use crate::common_state::lacks_users;
use crate::dispatch::large::{Admission, Size};
use crate::errors;
use crate::node::Node;

impl Log for Node<'_> {
    fn has_users(&self) -> bool {
        !lacks_users(self.group)
    }

    fn judge(&self, batch: &[u8]) -> Verdict {
        let (gateway, bytes) = (&*self.gateway, batch.len());
        let refusal = (gateway.busy_error().map(str::to_owned))
            .or_else(|| self.size_error(bytes))
            .or_else(|| {
                (self.lacks_space_for_batch(batch)).then(|| errors::disk_full().to_owned())
            });
        let size = Size { bytes, count: 0 };
        let (refusal, must_wait) = match size.is_large().then(|| self.admit_large(size, 0)) {
            Some(Admission::Refused(error)) => (refusal.or(Some(error)), false),
            admission => (refusal, matches!(admission, Some(Admission::Waits(_)))),
        };
        match refusal {
            // The relay turns to another member, so its clients get no error.
            _ if self.group.refusal().is_some() => Verdict::Wait,
            Some(error) => Verdict::Refuse(error),
            None if must_wait
                || gateway.holds_requests()
                || self.lacks_room_for(bytes)
                || self.holds_back(None) =>
            {
                Verdict::Wait
            }
            None => Verdict::Log,
        }
    }

    fn log(
        &mut self,
        connection: ClientId,
        record: &[u8],
        deadline_us: Option<u64>,
        room: relay::ReplyRoom,
    ) -> u64 {
        if let Some(connection) = self.gateway.connections.find_mut(connection) {
            connection.inner_mut().reply_bytes_max = Some(room.bytes_max);
        }
        let (promised_bytes, changed) = self.admit_relayed_pops(record, room);
        let (now_us, timeout_us) = (self.gateway.now.mono_us, self.gateway.timeout_us());
        let outbox = &mut self.gateway.outbox;
        outbox.close_batch(now_us, timeout_us);
        let gathering = outbox.gathering();
        gathering.limit_us = deadline_us;
        gathering
            .records()
            .extend_from_slice(changed.as_deref().unwrap_or(record));
        gathering.promised_bytes = promised_bytes;
        self.gateway.connections.account.promised_bytes += promised_bytes;
        gathering.plan.name(connection, now_us);
        outbox.close_batch(now_us, timeout_us);
        outbox.end()
    }

    fn has_ended(&self, mark: u64) -> bool {
        self.gateway.outbox.has_ended(mark)
    }

    fn kept_bytes_max(&self) -> usize {
        self.gateway.connections.account.kept_bytes_max()
    }
}

impl Node<'_> {
    /// Returns true if a full disk refuses any write of a batch.
    fn lacks_space_for_batch(&self, batch: &[u8]) -> bool {
        // A disk with room for a transaction has room for any command.
        if !self.lacks_space_for(None, batch.len()) {
            return false;
        }
        let Ok((_, mut reader)) = BatchReader::open(batch) else {
            return false;
        };
        let mut records = std::iter::from_fn(|| reader.next_record().ok().flatten());
        records.any(|record| match record {
            Record::Transaction { .. } => true,
            Record::Command(command) => (COMMANDS.by_id(command.id)).is_some_and(|spec| {
                spec.is_write() && self.lacks_space_for(Some(spec), batch.len())
            }),
        })
    }
}
