//! The *relief*: the measures that the members' memory calls for before growth is refused.

use super::table::TableValue;
use crate::data::{NewValue, StringValue};

/// The word that follows QUORATE SET in the entry of a relief.
const NAME: &[u8] = b"memory-relief";

/// The leader's orders for members that are short of memory. The default orders nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Relief {
    /// The size of the data above which the policy evicts, as it does above `maxmemory`. It refuses no write.
    pub limit_bytes: Option<u64>,
    /// True if the gateways must slow the writes that can add data.
    pub holds_producers: bool,
}

impl Relief {
    pub fn new(limit_bytes: Option<u64>, holds_producers: bool) -> Relief {
        Relief {
            limit_bytes,
            holds_producers,
        }
    }

    /// Returns the arguments of the QUORATE SET that stores this relief. No client can send its empty command name.
    pub fn to_args(self) -> [Vec<u8>; 4] {
        [Vec::new(), b"SET".into(), NAME.into(), self.text()]
    }

    /// Reverses [`Relief::to_args`]. Returns `None` for any other QUORATE SET.
    pub(crate) fn of_args(args: &[&[u8]]) -> Option<Relief> {
        match *args {
            [b"", _, NAME, value] => Relief::parse(value),
            _ => None,
        }
    }

    fn text(self) -> Vec<u8> {
        let limit = self.limit_bytes.map_or("none".into(), |it| it.to_string());
        format!("{limit}/{}", self.holds_producers).into()
    }

    fn parse(value: &[u8]) -> Option<Relief> {
        let (limit, holds) = str::from_utf8(value).ok()?.split_once('/')?;
        let limit_bytes = match limit {
            "none" => None,
            bytes => Some(bytes.parse().ok()?),
        };
        Some(Relief::new(limit_bytes, holds.parse().ok()?))
    }
}

impl TableValue for Relief {
    type Owned = Relief;

    fn decode(stored: &StringValue) -> Option<Relief> {
        stored.with_bytes(Relief::parse)
    }

    fn encode(&self, store: impl FnOnce(NewValue<'_>)) {
        store(self.text()[..].into());
    }
}
