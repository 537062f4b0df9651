//! Elements that were taken from a key for a client, and are not handed out yet.

use resp::Encoder;

use super::Fields;
use crate::context::WriteContext;
use crate::types::list::{Moved, Popped};
use crate::types::zset::PoppedMembers;

/// The elements, by the type of their key.
#[derive(Debug)]
pub(crate) enum Parcel {
    List(Popped),
    SortedSet(PoppedMembers),
    Moved(Moved),
}

/// The type tags in a record. Never change or reuse one.
const LIST: u8 = 1;
const SORTED_SET: u8 = 2;
const MOVED: u8 = 3;

impl Parcel {
    /// Writes the elements as a reply.
    pub(crate) fn reply(&self, out: &mut Encoder<'_>) {
        match self {
            Parcel::List(popped) => popped.reply(out),
            Parcel::Moved(moved) => moved.reply(out),
            Parcel::SortedSet(popped) => popped.reply(out),
        }
    }

    /// Puts the elements back where they were taken. They are discarded if the key has another
    /// type by now.
    pub(super) fn give_back(&self, context: &mut WriteContext<'_>) {
        match self {
            Parcel::List(popped) => popped.give_back(context),
            Parcel::Moved(moved) => moved.give_back(context),
            Parcel::SortedSet(popped) => popped.give_back(context),
        }
    }

    /// Splits off the half of the elements that was taken last. Returns `None` for a single element.
    pub(super) fn split_off_half(&mut self) -> Option<Parcel> {
        match self {
            Parcel::List(popped) => popped.split_off_half().map(Parcel::List),
            Parcel::SortedSet(popped) => popped.split_off_half().map(Parcel::SortedSet),
            Parcel::Moved(_) => None,
        }
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Parcel::List(popped) => {
                out.push(LIST);
                popped.encode(out);
            }
            Parcel::Moved(moved) => {
                out.push(MOVED);
                moved.encode(out);
            }
            Parcel::SortedSet(popped) => {
                out.push(SORTED_SET);
                popped.encode(out);
            }
        }
    }

    pub(super) fn decode(fields: &mut Fields<'_>) -> Option<Parcel> {
        match fields.u8()? {
            LIST => Popped::decode(fields).map(Parcel::List),
            SORTED_SET => PoppedMembers::decode(fields).map(Parcel::SortedSet),
            MOVED => Moved::decode(fields).map(Parcel::Moved),
            _ => None,
        }
    }
}
