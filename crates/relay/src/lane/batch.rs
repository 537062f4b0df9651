//! One batch of a lane. It has either the parts of clients or notes, because only parts may be skipped or refused.

use group::entry::batch::{BatchHeader, HEADER_LENGTH, without_abandoned_pops};
use group::entry::command::{encoded_length, push_command};
use group::entry::relayed::Style;
use kv::{SessionNote, WAIT_NOTE, WaitNote};
use shards::ShardId;

use super::{Answer, Outcomes, Ticket};

/// The limit on the notes of one batch. It is half of the lowest `max-entry-size`. A larger note travels alone.
const NOTE_BYTES_MAX: usize = 8 << 10;

#[derive(Debug)]
pub(super) struct Batch<K> {
    /// 0 until the batch is first sent.
    pub(super) sequence: u64,
    pub(super) style: Style,
    /// The epoch in which its parts may run.
    pub(super) epoch: Option<u64>,
    /// Room for the header, then the records.
    payload: Vec<u8>,
    /// The part of each record, until it is answered or waits.
    pub(super) tickets: Vec<Option<Ticket<K>>>,
    pub(super) notes: Vec<WaitNote>,
    /// True if it has a blocking command or a claim.
    pub(super) may_pop: bool,
    /// The number of copies that may reach the log.
    pub(super) sent_count: u32,
    pub(super) created_us: u64,
    /// The time until which a copy with its parts may enter the log.
    pub(super) valid_us: u64,
    /// See [`Demands::limit_us`](super::Demands).
    pub(super) limit_us: Option<u64>,
}

impl<K: Copy> Batch<K> {
    pub(super) fn empty(now_us: u64) -> Self {
        Batch::of_commands(Style::default(), now_us)
    }

    pub(super) fn of_commands(style: Style, now_us: u64) -> Self {
        Batch {
            sequence: 0,
            style,
            epoch: None,
            payload: vec![0; HEADER_LENGTH],
            tickets: Vec::new(),
            notes: Vec::new(),
            may_pop: false,
            sent_count: 0,
            created_us: now_us,
            valid_us: 0,
            limit_us: None,
        }
    }

    /// Packs notes in their order. Many returned elements are spread over several batches.
    pub(super) fn of_notes(mut notes: Vec<WaitNote>, now_us: u64) -> Vec<Self> {
        let mut batches: Vec<Self> = Vec::new();
        notes.reverse();
        while let Some(note) = notes.pop() {
            let args = note.to_args();
            let args = args.iter().map(Vec::as_slice);
            let bytes = encoded_length(args.clone());
            if bytes > NOTE_BYTES_MAX
                && let Some([first, second]) = note.split()
            {
                notes.extend([second, first]);
                continue;
            }
            if (batches.last()).is_none_or(|it| it.bytes() + bytes > NOTE_BYTES_MAX) {
                batches.push(Batch::empty(now_us));
            }
            let batch = batches.last_mut().expect("one was added");
            push_command(&mut batch.payload, WAIT_NOTE, 0, args);
            batch.may_pop |= matches!(note, WaitNote::Take(_));
            batch.notes.push(note);
        }
        batches
    }

    pub(super) fn of_renewal(branches: Vec<u64>, now_us: u64) -> Self {
        let (mut batch, args) = (Batch::empty(now_us), SessionNote::Renew(branches).to_args());
        push_command(
            &mut batch.payload,
            WAIT_NOTE,
            0,
            args.iter().map(Vec::as_slice),
        );
        batch
    }

    /// Adds a part of about `bytes`. Returns the buffer for its record.
    #[inline]
    pub(super) fn add(&mut self, ticket: Ticket<K>, may_pop: bool, bytes: usize) -> &mut Vec<u8> {
        self.tickets.push(Some(ticket));
        self.may_pop |= may_pop;
        // The margin that `push_command` asks for would double the buffer of a large value.
        self.payload.reserve(bytes + bytes / 512);
        &mut self.payload
    }

    pub(super) fn number(&mut self, header: &BatchHeader) {
        self.sequence = header.sequence;
        header.write(&mut self.payload);
    }

    /// Keeps the blocking commands of clients that have left out of all further copies.
    pub(super) fn withdraw_pops(&mut self, is_gone: impl Fn(K) -> bool) {
        let tickets = self.tickets.iter();
        let is_abandoned =
            Vec::from_iter(tickets.map(|it| it.is_some_and(|it| is_gone(it.client()))));
        if let Some(payload) = without_abandoned_pops(&self.payload, &is_abandoned, true) {
            self.payload = payload;
        }
    }

    /// Gives all parts one answer, and removes their records.
    pub(super) fn answer_all(&mut self, shard: ShardId, answer: &Answer, out: &mut Outcomes<K>) {
        if self.has_parts() {
            let tickets = std::mem::take(&mut self.tickets).into_iter().flatten();
            (out.answers).extend(tickets.map(|ticket| (shard, ticket, answer.clone())));
            self.payload = self.payload[..HEADER_LENGTH].to_vec();
        }
    }

    pub(super) fn payload(&self) -> &[u8] {
        &self.payload
    }

    pub(super) fn bytes(&self) -> usize {
        self.payload.len()
    }

    /// Returns the extra time of a batch on its way: one second for each MiB.
    pub(super) fn travel_us(&self) -> u64 {
        (self.bytes() as u64 >> 20) * 1_000_000
    }

    pub(super) fn has_parts(&self) -> bool {
        !self.tickets.is_empty()
    }

    /// Returns false if the batch has neither a number nor records.
    pub(super) fn is_needed(&self) -> bool {
        self.sequence > 0 || self.bytes() > HEADER_LENGTH
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_read_does_not_make_another_clients_pop_count_as_abandoned() {
        let mut batch = Batch::empty(0);
        for (client, request) in [
            (1, "GET k"),
            (1, "SET k v"),
            (2, "BLPOP a-queue-with-a-long-name 0"),
        ] {
            let args = Vec::from_iter(request.split(' ').map(str::as_bytes));
            let id = kv::lookup_request(&args).unwrap().id;
            push_command(
                batch.add(Ticket::Note(client), true, 0),
                id,
                0,
                args.into_iter(),
            );
        }
        let whole = batch.payload().to_vec();
        batch.withdraw_pops(|client| client == 1);
        assert_eq!(batch.payload(), whole);
        batch.withdraw_pops(|client| client == 2);
        assert!(batch.bytes() < whole.len());
    }
}
