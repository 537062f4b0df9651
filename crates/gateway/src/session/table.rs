//! The sessions of a node, and the lists of those that need attention.

use std::collections::{BTreeSet, VecDeque};

use crate::client::{ClientId, ClientInfo, Witness};

use super::Session;

/// The sessions of this node, found by slot.
#[derive(Debug, Default)]
pub(crate) struct Sessions {
    slots: Vec<Slot>,
    free: Vec<u32>,
    count: usize,
    next_id: u64,
    /// Clients whose next request may start now. Invariant: exactly these have `is_runnable`.
    runnable: VecDeque<ClientId>,
    /// Clients whose next request waits for time or for room. Each tick wakes them.
    stalled: BTreeSet<ClientId>,
    /// Invariant: exactly the clients in `flush` have `is_flushing`.
    orders: Orders,
}

#[derive(Debug, Default)]
struct Slot {
    generation: u32,
    session: Option<Box<Session>>,
}

impl Sessions {
    /// Adds a session and returns its id.
    pub(crate) fn insert(
        &mut self,
        info: ClientInfo,
        now_us: u64,
        authenticated: bool,
    ) -> ClientId {
        self.next_id += 1;
        let session = Box::new(Session::new(self.next_id, info, now_us, authenticated));
        let slot = self.free.pop().unwrap_or_else(|| {
            self.slots.push(Slot::default());
            (self.slots.len() - 1) as u32
        });
        let entry = &mut self.slots[slot as usize];
        entry.generation = entry.generation.wrapping_add(1);
        entry.session = Some(session);
        self.count += 1;
        ClientId {
            slot,
            generation: entry.generation,
        }
    }

    /// Removes a session; `None` if it is gone already.
    pub(crate) fn remove(&mut self, client: ClientId) -> Option<Box<Session>> {
        let entry = self.slots.get_mut(client.slot())?;
        if entry.generation != client.generation {
            return None;
        }
        let session = entry.session.take()?;
        self.stalled.remove(&client);
        self.free.push(client.slot);
        self.count -= 1;
        Some(session)
    }

    /// Returns the session, or `None` if its client is gone.
    #[inline]
    pub(crate) fn find(&self, client: ClientId) -> Option<&Session> {
        let entry = self.slots.get(client.slot())?;
        if entry.generation != client.generation {
            return None;
        }
        entry.session.as_deref()
    }

    /// Returns the session, or `None` if its client is gone.
    #[inline]
    pub(crate) fn find_mut(&mut self, client: ClientId) -> Option<&mut Session> {
        let entry = self.slots.get_mut(client.slot())?;
        if entry.generation != client.generation {
            return None;
        }
        entry.session.as_deref_mut()
    }

    /// Returns all sessions, by slot.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (ClientId, &Session)> {
        self.slots.iter().enumerate().filter_map(|(slot, entry)| {
            let session = entry.session.as_deref()?;
            Some((
                ClientId {
                    slot: slot as u32,
                    generation: entry.generation,
                },
                session,
            ))
        })
    }

    pub(crate) fn count(&self) -> usize {
        self.count
    }

    /// Returns the number of sessions since the start.
    pub(crate) fn total(&self) -> u64 {
        self.next_id
    }

    /// Disconnects a client once its output is written. Its further input is ignored.
    pub(crate) fn close(&mut self, client: ClientId) {
        if let Some(session) = self.find_mut(client)
            && !session.closing
        {
            session.closing = true;
            self.orders.close.push(client);
        }
    }

    /// Notes that a client has output for the shell to write.
    pub(crate) fn flush(&mut self, client: ClientId) {
        if let Some(session) = self.find_mut(client)
            && !session.is_flushing
        {
            session.is_flushing = true;
            self.orders.flush.push(client);
        }
    }

    /// Lets dispatch try a client's next request in this turn.
    pub(crate) fn wake(&mut self, client: ClientId) {
        if let Some(session) = self.find_mut(client)
            && !session.is_runnable
        {
            session.is_runnable = true;
            self.runnable.push_back(client);
        }
    }

    /// Disconnects the clients that `selects` accepts.
    pub(crate) fn close_where(&mut self, selects: impl Fn(&Session) -> bool) {
        for client in self.select(selects) {
            self.close(client);
        }
    }

    /// Returns the clients that `selects` accepts.
    pub(crate) fn select(&self, selects: impl Fn(&Session) -> bool) -> Vec<ClientId> {
        let selected = self.iter().filter(|(_, session)| selects(session));
        selected.map(|(client, _)| client).collect()
    }

    /// Notes that a request waits for something other than its client's own runs.
    pub(crate) fn stall(&mut self, client: ClientId) {
        self.stalled.insert(client);
    }

    /// Lets dispatch try the stalled requests again.
    pub(crate) fn wake_stalled(&mut self) {
        for client in std::mem::take(&mut self.stalled) {
            self.wake(client);
        }
    }

    /// Returns the woken clients.
    #[inline]
    pub(crate) fn runnable(&self) -> &VecDeque<ClientId> {
        &self.runnable
    }

    /// Takes the client that was woken first. Returns `None` if it is gone.
    pub(crate) fn take_runnable(&mut self) -> Option<ClientId> {
        let client = self.runnable.pop_front()?;
        self.find_mut(client)?.is_runnable = false;
        Some(client)
    }

    /// Lets the shell read a client's socket again.
    pub(crate) fn resume(&mut self, client: ClientId) {
        self.orders.resumed.push(client);
    }

    pub(crate) fn add_witness(&mut self, witness: Witness) {
        self.orders.witnesses.push(witness);
    }

    /// Returns the shell's work. The caller must empty the lists.
    pub(crate) fn orders(&mut self) -> &mut Orders {
        for at in 0..self.orders.flush.len() {
            if let Some(session) = self.find_mut(self.orders.flush[at]) {
                session.is_flushing = false;
            }
        }
        &mut self.orders
    }
}

/// The shell's work on connections.
#[derive(Debug, Default)]
pub struct Orders {
    /// Clients with output to write.
    pub flush: Vec<ClientId>,
    /// Clients to disconnect once their output is written.
    pub close: Vec<ClientId>,
    /// Clients whose sockets may be read again.
    pub resumed: Vec<ClientId>,
    /// The log positions of the replies, for the simulator.
    pub witnesses: Vec<Witness>,
}
