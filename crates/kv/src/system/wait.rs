//! The encoding of a wait, in the system database and in notes.
//!
//! `u64 gateway | u64 until_ms | u8 flags | u64 retry_ms | request id | u8 database | u16 command | u32 first key, u32 count | u32 count of arguments, (u32 length, bytes)* |
//! parcel`, little-endian. The parcel is missing while the client waits, and `retry_ms` and the [`RequestId`] unless their flags are set.

use std::ops::Range;

use resp::Protocol;
use smallvec::SmallVec;

use super::fields::{Fields, push_bytes};
use super::parcel::Parcel;
use super::session::RequestId;

/// The initial capacity for encoding. It holds a command with a small element.
const USUAL_BYTES: usize = 256;

/// The flags of a record. The second needs feature level 5, the next two level 6, and the last level 10.
const HEARS_OF_LOSS: u8 = 1;
const HAS_RETRY: u8 = 2;
const IS_RELAYED: u8 = 4;
const IS_RESP3: u8 = 8;
const HAS_REQUEST_ID: u8 = 16;

/// The log position at which a wait began. Lower ids are served first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct WaitId(pub u64);

/// A command that waits, or whose elements are set aside.
#[derive(Debug)]
pub(crate) struct Record<'a> {
    /// The node of the client.
    pub(crate) gateway: u64,
    /// The client's protocol, if its node is a relay. Every replica then makes the reply.
    pub(crate) relayed: Option<Protocol>,
    /// Present if the client has a session. Every replica then makes the reply too.
    pub(crate) request_id: Option<RequestId>,
    /// The log time at which the wait ends; 0 for never.
    pub(crate) until_ms: u64,
    /// The log time at which the command runs again although no key has changed.
    pub(crate) retry_ms: Option<u64>,
    /// True if the command also runs again when one of its keys is deleted or changes its type.
    pub(crate) hears_of_loss: bool,
    pub(crate) database: u8,
    pub(crate) command_id: u16,
    pub(crate) args: SmallVec<&'a [u8], 8>,
    /// The arguments that are the keys to wait for.
    pub(crate) keys: Range<usize>,
    /// The elements that were taken for the client.
    pub(crate) parcel: Option<Parcel>,
}

impl<'a> Record<'a> {
    pub(crate) fn keys(&self) -> &[&'a [u8]] {
        &self.args[self.keys.clone()]
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(USUAL_BYTES);
        out.extend_from_slice(&self.gateway.to_le_bytes());
        out.extend_from_slice(&self.until_ms.to_le_bytes());
        let relayed = self.relayed.map_or(0, |protocol| match protocol {
            Protocol::Resp2 => IS_RELAYED,
            Protocol::Resp3 => IS_RELAYED | IS_RESP3,
        });
        let retry = self.retry_ms.map_or(0, |_| HAS_RETRY);
        let has_id = self.request_id.map_or(0, |_| HAS_REQUEST_ID);
        out.push((u8::from(self.hears_of_loss) * HEARS_OF_LOSS) | retry | relayed | has_id);
        out.extend(self.retry_ms.iter().flat_map(|time| time.to_le_bytes()));
        if let Some(id) = &self.request_id {
            id.encode(&mut out);
        }
        out.push(self.database);
        out.extend_from_slice(&self.command_id.to_le_bytes());
        for number in [self.keys.start, self.keys.len(), self.args.len()] {
            out.extend_from_slice(&(number as u32).to_le_bytes());
        }
        for arg in &self.args {
            push_bytes(&mut out, arg);
        }
        if let Some(parcel) = &self.parcel {
            parcel.encode(&mut out);
        }
        out
    }

    /// Returns `None` if the bytes are malformed.
    pub(crate) fn decode(bytes: &'a [u8]) -> Option<Record<'a>> {
        let mut fields = Fields(bytes);
        let gateway = fields.u64()?;
        let until_ms = fields.u64()?;
        let flags = fields.u8()?;
        let retry_ms = match flags & HAS_RETRY {
            0 => None,
            _ => Some(fields.u64()?),
        };
        let request_id = match flags & HAS_REQUEST_ID {
            0 => None,
            _ => Some(RequestId::decode(fields.take(RequestId::LENGTH as u32)?)?),
        };
        let database = fields.u8()?;
        let command_id = fields.u16()?;
        let first = fields.u32()? as usize;
        let end = first.checked_add(fields.u32()? as usize)?;
        let mut args = SmallVec::new();
        for _ in 0..fields.u32()? {
            args.push(fields.bytes()?);
        }
        let parcel = match fields.0 {
            [] => None,
            _ => Some(Parcel::decode(&mut fields)?),
        };
        let is_whole = fields.0.is_empty() && end <= args.len();
        is_whole.then_some(Record {
            gateway,
            relayed: (flags & IS_RELAYED != 0).then_some(match flags & IS_RESP3 {
                0 => Protocol::Resp2,
                _ => Protocol::Resp3,
            }),
            request_id,
            until_ms,
            retry_ms,
            hears_of_loss: flags & HEARS_OF_LOSS != 0,
            database,
            command_id,
            args,
            keys: first..end,
            parcel,
        })
    }
}
