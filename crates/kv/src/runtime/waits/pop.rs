//! Elements that leave the state for the client of a blocking pop.
//!
//! From then on only the client's node can put them back, so it is told of each such pop.

use smallvec::SmallVec;

use crate::runtime::{CommandId, State, VERSION_OPERATION_BITS};
use crate::system::{Parcel, Record, RequestId, WaitId};

/// The command id of a note in a batch. No client can send it.
pub const WAIT_NOTE: CommandId = CommandId(0xFFFE);

/// The position that all commands of an entry share after the first million.
const OPERATION_MAX: u64 = (1 << VERSION_OPERATION_BITS) - 1;

/// The log position of a claim, or of a blocking pop that did not wait.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct PopId(pub u64);

impl PopId {
    /// Returns a position after all pops of an entry, and before those of the next.
    pub fn end_of_entry(index: u64) -> PopId {
        PopId(index << VERSION_OPERATION_BITS | OPERATION_MAX)
    }
}

/// Elements that the current command or note hands to its node.
#[derive(Debug)]
pub struct Pop<'a> {
    pub id: PopId,
    /// The node of the client.
    pub gateway: u64,
    /// The claimed wait, or `None` if the command did not wait.
    pub wait: Option<WaitId>,
    request_id: Option<RequestId>,
    database: u8,
    parcel: &'a Parcel,
}

impl Pop<'_> {
    /// Returns true if every replica keeps the reply for a session.
    pub fn is_of_session(&self) -> bool {
        self.request_id.is_some()
    }

    /// Encodes the elements for [`WaitNote::Return`](crate::WaitNote). The record names no command.
    pub fn record(&self) -> Vec<u8> {
        pop_record(self.gateway, self.request_id, self.database, self.parcel)
    }
}

/// See [`Pop::record`].
pub(crate) fn pop_record(
    gateway: u64,
    request_id: Option<RequestId>,
    database: u8,
    parcel: &Parcel,
) -> Vec<u8> {
    let head = Record {
        gateway,
        relayed: None,
        request_id,
        until_ms: 0,
        retry_ms: None,
        hears_of_loss: false,
        database,
        command_id: WAIT_NOTE.0,
        args: SmallVec::new(),
        keys: 0..0,
        parcel: None,
    };
    let mut bytes = head.encode();
    parcel.encode(&mut bytes);
    bytes
}

impl State {
    /// Describes a parcel that is being handed out. Returns `None` if it must not go back later.
    ///
    /// A transaction or script may have acted on its elements. A moved element is safe in its destination,
    /// where its queue's own recovery may already have given it to another worker.
    pub(crate) fn pop_of<'a>(
        &self,
        database: u8,
        (wait, request_id): (Option<WaitId>, Option<RequestId>),
        parcel: &'a Parcel,
    ) -> Option<Pop<'a>> {
        let id = PopId(self.current_version());
        let is_unique = id.0 & OPERATION_MAX != OPERATION_MAX;
        let is_alone = !self.is_in_transaction() && !self.is_in_script();
        (is_unique && is_alone && !matches!(parcel, Parcel::Moved(_))).then_some(Pop {
            id,
            gateway: self.waits.gateway,
            wait,
            request_id,
            database,
            parcel,
        })
    }
}
