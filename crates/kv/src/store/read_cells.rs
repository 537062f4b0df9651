//! The reads of earlier releases, in terms of [`Store::answer`]. They pass their client and their sequel through cells.

use std::sync::Arc;

use resp::Encoder;

use super::{Payload, Read, Sequel, Store};
use crate::runtime::indexes::{Extent, QueryTicket};
use crate::runtime::{CommandSpec, ReadEnv, ReadOutcome, ReadWait, Remainder};

#[derive(Debug, Default)]
pub(super) struct ReadCells {
    is_no_touch: bool,
    is_relayed: bool,
    wanted_share: Option<Arc<Extent>>,
    remainder: Option<Box<Remainder>>,
}

impl Store {
    /// Executes a read. It is the short form of [`Store::answer`], for a caller without clients.
    pub fn read(
        &self,
        spec: &CommandSpec,
        database: u8,
        args: &[&[u8]],
        env: &ReadEnv,
        out: &mut Encoder<'_>,
    ) -> ReadOutcome {
        self.read_after(&mut 0, spec, database, args, env, out)
    }

    /// Does the same in a transaction. `steps` holds the steps of its earlier reads.
    pub fn read_after(
        &self,
        steps: &mut u64,
        spec: &CommandSpec,
        database: u8,
        args: &[&[u8]],
        env: &ReadEnv,
        out: &mut Encoder<'_>,
    ) -> ReadOutcome {
        let cells = &mut *self.read_cells.borrow_mut();
        let read = Read {
            is_no_touch: cells.is_no_touch,
            is_relayed: cells.is_relayed,
            wanted_share: cells.wanted_share.as_ref(),
            ..Read::new(spec, database, args, *env)
        };
        let (outcome, remainder) = self.execute_read(&read, steps, out);
        cells.remainder = remainder;
        outcome
    }

    #[deprecated(note = "set `Read::is_no_touch`")]
    pub fn set_no_touch(&self, is_on: bool) {
        self.read_cells.borrow_mut().is_no_touch = is_on;
    }

    #[deprecated(note = "set `Read::is_relayed`")]
    pub fn set_reads_relayed(&self, is_relayed: bool) {
        self.read_cells.borrow_mut().is_relayed = is_relayed;
    }

    #[deprecated(note = "set `Read::is_relayed`")]
    pub fn are_reads_relayed(&self) -> bool {
        self.read_cells.borrow().is_relayed
    }

    #[deprecated(note = "set `Read::wanted_share`")]
    pub fn want_share(&self, wanted: Option<Arc<Extent>>) {
        self.read_cells.borrow_mut().wanted_share = wanted;
    }

    #[deprecated(note = "use `route_error_for`")]
    pub fn route_error(&self, spec: &CommandSpec, database: u8, args: &[&[u8]]) -> Option<String> {
        self.route_error_for(self.read_cells.borrow().is_relayed, spec, database, args)
    }

    #[deprecated(note = "use `read_again_for`")]
    pub fn read_again(&self, wait: &ReadWait, out: &mut Encoder<'_>) -> bool {
        self.read_again_for(self.read_cells.borrow().is_relayed, wait, out)
    }

    #[deprecated(note = "`answer` returns it as `Sequel::Wait`")]
    pub fn take_read_wait(&self) -> Option<ReadWait> {
        match self.take_sequel(|it| matches!(it, Remainder::Wait(_)))? {
            Sequel::Wait(wait) => Some(wait),
            _ => None,
        }
    }

    #[deprecated(note = "`answer` returns it as `Sequel::Query`")]
    pub fn take_query(&self) -> Option<QueryTicket> {
        match self.take_sequel(|it| matches!(it, Remainder::Query(_)))? {
            Sequel::Query(ticket) => Some(ticket),
            _ => None,
        }
    }

    #[deprecated(note = "`answer` returns it as `Sequel::Payload`")]
    pub fn take_payload(&self) -> Option<Payload> {
        match self.take_sequel(|it| matches!(it, Remainder::Value(_)))? {
            Sequel::Payload(payload) => Some(payload),
            _ => None,
        }
    }

    fn take_sequel(&self, is_wanted: fn(&Remainder) -> bool) -> Option<Sequel> {
        let remainder = (self.read_cells.borrow_mut().remainder).take_if(|it| is_wanted(it));
        self.sequel_of(*remainder?)
    }
}
