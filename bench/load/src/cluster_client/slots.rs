//! The slots of keys, and the replies that name their owners.

use std::{
    io::{self, Read, Write},
    net::TcpStream,
    ops::RangeInclusive,
    time::Duration,
};

use resp::{ReplyParser, Value};

use crate::options::Target;

pub(super) const SLOT_COUNT: usize = 16_384;

const TIMEOUT: Duration = Duration::from_secs(30);

/// A range of slots, and the address of its master.
type Owned = (RangeInclusive<usize>, String);

/// Returns the slot of a key without a hash tag: its CRC-16/XMODEM modulo the number of slots.
pub(super) fn of(key: &[u8]) -> usize {
    let crc = key.iter().fold(0_u16, |crc, byte| {
        let high = (crc >> 8) ^ u16::from(*byte);
        let high = high ^ (high >> 4);
        (crc << 8) ^ (high << 12) ^ (high << 5) ^ high
    });
    usize::from(crc) % SLOT_COUNT
}

/// Returns the slot and the address in a `MOVED` error.
pub(super) fn redirect(error: &str) -> Option<(usize, &str)> {
    let (slot, address) = error.strip_prefix("MOVED ")?.split_once(' ')?;
    Some((slot.parse().ok().filter(|it| *it < SLOT_COUNT)?, address))
}

/// Asks a node for the map of slots. The map has at least one range.
pub(super) fn fetch(target: &Target) -> Result<Vec<Owned>, String> {
    let name = &target.name;
    let map = match ask(target).map_err(|error| format!("{name}: {error}"))? {
        Value::Array(ranges) if !ranges.is_empty() => ranges.iter().map(owned).collect(),
        _ => None,
    };
    map.ok_or_else(|| format!("{name} gives no map for CLUSTER SLOTS; leave --cluster out"))
}

fn ask(target: &Target) -> io::Result<Value> {
    let mut stream = TcpStream::connect_timeout(&target.address, TIMEOUT)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.write_all(b"*2\r\n$7\r\nCLUSTER\r\n$5\r\nSLOTS\r\n")?;
    let (mut input, mut chunk) = (Vec::new(), [0; 4096]);
    loop {
        match stream.read(&mut chunk)? {
            0 => return Err(io::Error::other("the server closed the connection")),
            bytes => input.extend_from_slice(&chunk[..bytes]),
        }
        let parsed = ReplyParser::new().parse(&input);
        if let Some((value, _)) = parsed.map_err(io::Error::other)? {
            return Ok(value);
        }
    }
}

fn owned(range: &Value) -> Option<Owned> {
    use Value::{Array, Bulk, Integer};
    let Array(fields) = range else { return None };
    let [Integer(first), Integer(last), Array(master), ..] = &fields[..] else {
        return None;
    };
    let [Bulk(host), Integer(port), ..] = &master[..] else {
        return None;
    };
    let (first, last) = (usize::try_from(*first).ok()?, usize::try_from(*last).ok()?);
    let address = format!("{}:{port}", String::from_utf8_lossy(host));
    (first <= last && last < SLOT_COUNT).then_some((first..=last, address))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slots_are_those_of_redis_cluster() {
        assert_eq!(of(b"123456789"), 0x31c3);
        assert_eq!(of(b"foo"), 12_182);
    }
}
