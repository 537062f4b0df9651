//! Internal commands that nodes write to the log about waits and subscribers.

use crate::runtime::PopId;
use crate::system::{Parcel, Record, SubscriberCount, WaitId};

/// The error of a request that has no effect, and whose reply does not fit into a node's memory.
pub const REPLY_TOO_LARGE: &str = "OOM the reply is too large for this node's memory, nothing was written; ask for less at a time";

/// The error of a relayed pop that has no effect, and that its relay may repeat.
pub const POP_DEFERRED: &str =
    "OOM other replies fill this node's memory, nothing was written; try again";

/// A statement about clients that wait for keys or messages. A note that names a wait counts only if the client's node wrote it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum WaitNote {
    /// Claims the elements that were set aside for a connected client.
    Take(WaitId),
    /// The client is gone. Elements that were set aside for it go back.
    Forget(WaitId),
    /// Ends a wait for CLIENT UNBLOCK. The note's own reply is 1, or 0 if the wait was already
    /// over.
    Unblock(WaitId, UnblockReply),
    /// Puts back elements that did not reach their client. Holds the record from [`WaitEvent::Unclaimed`](crate::WaitEvent) or
    /// [`Pop::record`](crate::Pop::record). The id has no effect on the state: it tells later runs of the node that the pop was returned.
    Return(Option<PopId>, Vec<u8>),
    /// Resumes a dropped wait. Holds the record from [`WaitEvent::Dropped`](crate::WaitEvent).
    Renew(WaitId, Vec<u8>),
    /// Drops the waits and the subscribers of a dead or silent node. The second number is its incarnation; the caller
    /// checks it.
    Gone(u64, u64),
    /// Removes a dropped wait whose client has left. Needs feature level 3.
    Discard(WaitId),
    /// Removes the dropped waits of a former member. Needs feature level 3.
    Removed(u64),
    /// Sets counts of the node's subscribers. Needs feature level 5.
    Subscribers {
        /// True if the node's other counts are removed.
        replaces: bool,
        counts: Vec<SubscriberCount>,
    },
    /// Takes the place of a relayed pop whose reply would not fit, and replies with an error. Needs feature level 11.
    Withheld { may_fit_later: bool },
    /// Takes the place of such a relayed claim, and asks for that claim again. Needs feature level 11.
    Remind(WaitId),
}

/// The reply to a client that CLIENT UNBLOCK frees.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum UnblockReply {
    /// The reply to a timeout.
    Timeout,
    /// An error.
    Error,
}

impl WaitNote {
    /// Splits a [`WaitNote::Return`] of several elements into two notes. Applied in order, they restore the elements' order.
    pub fn split(&self) -> Option<[WaitNote; 2]> {
        let WaitNote::Return(pop, bytes) = self else {
            return None;
        };
        let mut record = Record::decode(bytes)?;
        let rest = record.parcel.as_mut().and_then(Parcel::split_off_half)?;
        let first = record.encode();
        record.parcel = Some(rest);
        Some([record.encode(), first].map(|half| WaitNote::Return(*pop, half)))
    }

    /// Encodes the note as the arguments of a command.
    pub fn to_args(&self) -> [Vec<u8>; 3] {
        let (kind, number, rest) = match self {
            WaitNote::Take(wait) => (0, wait.0, Vec::new()),
            WaitNote::Forget(wait) => (1, wait.0, Vec::new()),
            WaitNote::Unblock(wait, UnblockReply::Timeout) => (2, wait.0, Vec::new()),
            WaitNote::Unblock(wait, UnblockReply::Error) => (3, wait.0, Vec::new()),
            WaitNote::Return(pop, record) => (4, pop.map_or(0, |pop| pop.0), record.clone()),
            WaitNote::Renew(wait, record) => (5, wait.0, record.clone()),
            WaitNote::Gone(gateway, incarnation) => {
                (6, *gateway, incarnation.to_le_bytes().to_vec())
            }
            WaitNote::Discard(wait) => (7, wait.0, Vec::new()),
            WaitNote::Removed(gateway) => (8, *gateway, Vec::new()),
            WaitNote::Subscribers { replaces, counts } => {
                (9, u64::from(*replaces), SubscriberCount::encode_all(counts))
            }
            WaitNote::Withheld { may_fit_later } => (10, u64::from(*may_fit_later), Vec::new()),
            WaitNote::Remind(wait) => (11, wait.0, Vec::new()),
        };
        [vec![kind], number.to_le_bytes().to_vec(), rest]
    }

    /// Decodes a note. Returns `None` if the arguments are malformed.
    pub fn of_args(args: &[&[u8]]) -> Option<WaitNote> {
        let [kind, number, rest] = *args else {
            return None;
        };
        let number = u64::from_le_bytes(number.try_into().ok()?);
        Some(match kind {
            [0] => WaitNote::Take(WaitId(number)),
            [1] => WaitNote::Forget(WaitId(number)),
            [2] => WaitNote::Unblock(WaitId(number), UnblockReply::Timeout),
            [3] => WaitNote::Unblock(WaitId(number), UnblockReply::Error),
            [4] => WaitNote::Return((number > 0).then_some(PopId(number)), rest.to_vec()),
            [5] => WaitNote::Renew(WaitId(number), rest.to_vec()),
            [6] => WaitNote::Gone(number, u64::from_le_bytes(rest.try_into().ok()?)),
            [7] => WaitNote::Discard(WaitId(number)),
            [8] => WaitNote::Removed(number),
            [9] => WaitNote::Subscribers {
                replaces: number != 0,
                counts: SubscriberCount::decode_all(rest)?,
            },
            [10] => WaitNote::Withheld {
                may_fit_later: number != 0,
            },
            [11] => WaitNote::Remind(WaitId(number)),
            _ => return None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_note_reads_back_as_it_was_written() {
        let wait = WaitId(u64::MAX - 1);
        let notes = [
            WaitNote::Take(wait),
            WaitNote::Forget(wait),
            WaitNote::Unblock(wait, UnblockReply::Timeout),
            WaitNote::Unblock(wait, UnblockReply::Error),
            WaitNote::Return(None, b"record".to_vec()),
            WaitNote::Return(Some(PopId(7)), b"record".to_vec()),
            WaitNote::Renew(wait, b"record".to_vec()),
            WaitNote::Gone(3, 7),
            WaitNote::Discard(wait),
            WaitNote::Removed(3),
            WaitNote::Remind(wait),
            WaitNote::Withheld {
                may_fit_later: true,
            },
            WaitNote::Subscribers {
                replaces: true,
                counts: vec![SubscriberCount {
                    topic: crate::Topic::Pattern,
                    name: b"news.*".to_vec(),
                    count: 2,
                }],
            },
        ];
        for note in notes {
            let args = note.to_args();
            let args: Vec<&[u8]> = args.iter().map(Vec::as_slice).collect();
            assert_eq!(WaitNote::of_args(&args), Some(note));
            assert_eq!(WaitNote::of_args(&args[..2]), None);
        }
        assert_eq!(WaitNote::of_args(&[&[12], &[0; 8], b""]), None);
        assert_eq!(WaitNote::of_args(&[&[9], &[0; 8], &[3; 9]]), None);
        assert_eq!(WaitNote::of_args(&[&[0], &[0; 7], b""]), None);
    }
}
