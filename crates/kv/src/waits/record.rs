//! The encoding of a wait, in the system database and in notes.
//!
//! `u64 gateway | u64 until_ms | u8 hears_of_loss | u8 database | u16 command | u32 first key, u32 count | u32 count of arguments, (u32 length, bytes)* |
//! parcel`, little-endian. The parcel is missing while the client waits.

use std::ops::Range;

use smallvec::SmallVec;

use super::Parcel;
use crate::command::CommandId;

/// The initial capacity for encoding. It holds a command with a small element.
const USUAL_BYTES: usize = 256;

/// A command that waits, or whose elements are set aside.
#[derive(Debug)]
pub(super) struct Record<'a> {
    /// The node of the client.
    pub(super) gateway: u64,
    /// The log time at which the wait ends; 0 for never.
    pub(super) until_ms: u64,
    /// See [`Request::hears_of_loss`](super::Request).
    pub(super) hears_of_loss: bool,
    pub(super) database: u8,
    pub(super) command: CommandId,
    pub(super) args: SmallVec<[&'a [u8]; 8]>,
    /// The arguments that are the keys to wait for.
    pub(super) keys: Range<usize>,
    /// The elements that were taken for the client.
    pub(super) parcel: Option<Parcel>,
}

impl<'a> Record<'a> {
    pub(super) fn keys(&self) -> &[&'a [u8]] {
        &self.args[self.keys.clone()]
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(USUAL_BYTES);
        out.extend_from_slice(&self.gateway.to_le_bytes());
        out.extend_from_slice(&self.until_ms.to_le_bytes());
        out.push(u8::from(self.hears_of_loss));
        out.push(self.database);
        out.extend_from_slice(&self.command.0.to_le_bytes());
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
    pub(super) fn decode(bytes: &'a [u8]) -> Option<Record<'a>> {
        let mut fields = Fields(bytes);
        let gateway = fields.u64()?;
        let until_ms = fields.u64()?;
        let hears_of_loss = fields.u8()? != 0;
        let database = fields.u8()?;
        let command = CommandId(fields.u16()?);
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
            until_ms,
            hears_of_loss,
            database,
            command,
            args,
            keys: first..end,
            parcel,
        })
    }
}

/// Appends length-prefixed bytes.
pub(crate) fn push_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    out.extend_from_slice(&(bytes.len() as u32).to_le_bytes());
    out.extend_from_slice(bytes);
}

/// Reads little-endian fields, checking every length.
pub(crate) struct Fields<'a>(pub(crate) &'a [u8]);

impl<'a> Fields<'a> {
    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (array, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(*array)
    }

    pub(crate) fn u8(&mut self) -> Option<u8> {
        self.array().map(u8::from_le_bytes)
    }

    pub(crate) fn u16(&mut self) -> Option<u16> {
        self.array().map(u16::from_le_bytes)
    }

    pub(crate) fn u32(&mut self) -> Option<u32> {
        self.array().map(u32::from_le_bytes)
    }

    pub(crate) fn u64(&mut self) -> Option<u64> {
        self.array().map(u64::from_le_bytes)
    }

    /// Reads length-prefixed bytes.
    pub(crate) fn bytes(&mut self) -> Option<&'a [u8]> {
        let length = self.u32()? as usize;
        let (bytes, rest) = self.0.split_at_checked(length)?;
        self.0 = rest;
        Some(bytes)
    }
}
