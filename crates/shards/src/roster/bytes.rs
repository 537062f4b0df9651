//! The stored form of an entry of the roster.
//!
//! Feature level 5 has no count of removals that were taken back. So a count above 0 goes before the
//! status, behind a byte that no status has.

use std::io::{self, Read, Write};

use borsh::{BorshDeserialize, BorshSerialize};

use super::{Shard, Status};

const COUNTED: u8 = 0xff;

/// The status of a shard, with its count.
pub(super) struct Stage(u32, Status);

impl Shard {
    pub(super) fn stage(&self) -> Stage {
        Stage(self.stay_count, self.status)
    }
}

impl BorshSerialize for Shard {
    fn serialize<W: Write>(&self, writer: &mut W) -> io::Result<()> {
        (self.life, self.identity, self.stage()).serialize(writer)?;
        (self.accepts_loss, &self.grant, &self.contact).serialize(writer)
    }
}

impl BorshDeserialize for Shard {
    fn deserialize_reader<R: Read>(reader: &mut R) -> io::Result<Self> {
        let (life, identity, Stage(stay_count, status), accepts_loss, grant, contact) =
            BorshDeserialize::deserialize_reader(reader)?;
        Ok(Shard {
            life,
            identity,
            status,
            stay_count,
            accepts_loss,
            grant,
            contact,
        })
    }
}

impl BorshSerialize for Stage {
    fn serialize<W: Write>(&self, writer: &mut W) -> io::Result<()> {
        if self.0 > 0 {
            (COUNTED, self.0).serialize(writer)?;
        }
        self.1.serialize(writer)
    }
}

impl BorshDeserialize for Stage {
    fn deserialize_reader<R: Read>(reader: &mut R) -> io::Result<Self> {
        let (count, status) = match u8::deserialize_reader(reader)? {
            COUNTED => BorshDeserialize::deserialize_reader(reader)?,
            status => (0, borsh::from_slice(&[status])?),
        };
        Ok(Stage(count, status))
    }
}
