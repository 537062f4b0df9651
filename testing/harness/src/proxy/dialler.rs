//! Finds the node that has opened a connection.

use std::{fs, net::TcpStream};

use super::{State, guard};

const MAGIC: &[u8] = b"QUORATE\x01";

/// Stands for a dialler without a proxy. No link names it.
const STRANGER: usize = 0;

/// Returns the node that sent these first bytes, or `None` if more are needed.
///
/// A greeting is: magic (8 bytes), length (4, little-endian), checksum (4), protobuf message.
/// Field 1 of the message is the greeting. Its field 5 is the id, and field 13 the peer address.
pub(super) fn identify(first: &[u8], stream: &TcpStream, state: &State) -> Option<usize> {
    if !first.starts_with(MAGIC) && !MAGIC.starts_with(first) {
        return Some(owner(stream, state).unwrap_or(STRANGER));
    }
    let length = u32::from_le_bytes(first.get(8..12)?.try_into().ok()?) as usize;
    let Some(Field::Bytes(hello)) = field(first.get(16..16 + length)?, 1) else {
        panic!("a greeting is a message")
    };
    Some(match (field(hello, 13), field(hello, 5)) {
        (Some(Field::Bytes(address)), _) if state.has_shards => state
            .node_at(&String::from_utf8_lossy(address))
            .unwrap_or(STRANGER),
        (_, Some(Field::Number(id))) if !state.has_shards => id as usize,
        _ => owner(stream, state).unwrap_or(STRANGER),
    })
}

/// Returns the node whose process holds the other end of a connection.
fn owner(stream: &TcpStream, state: &State) -> Option<usize> {
    let ends = [stream.peer_addr().ok()?, stream.local_addr().ok()?];
    let [from, to] = ends.map(|end| format!(":{:04X}", end.port()));
    let table = fs::read_to_string("/proc/net/tcp").ok()?;
    let socket = table.lines().find_map(|line| {
        let columns: Vec<&str> = line.split_whitespace().collect();
        let is_match = columns[1].ends_with(&from) && columns[2].ends_with(&to);
        is_match.then(|| format!("socket:[{}]", columns[9]))
    })?;
    let processes = guard(&state.processes).clone();
    processes.into_iter().find_map(|(node, process)| {
        let files = fs::read_dir(format!("/proc/{process}/fd")).ok()?.flatten();
        let mut targets = files.filter_map(|file| fs::read_link(file.path()).ok());
        targets
            .any(|it| it.to_str() == Some(&socket))
            .then_some(node)
    })
}

enum Field<'a> {
    Number(u64),
    Bytes(&'a [u8]),
}

/// One field of a protobuf message.
fn field(mut message: &[u8], wanted: u64) -> Option<Field<'_>> {
    while !message.is_empty() {
        let key = varint(&mut message);
        let (number, wire_type) = (key >> 3, key & 7);
        let value = match wire_type {
            0 => Field::Number(varint(&mut message)),
            1 => Field::Bytes(message.split_off(..8).expect("eight bytes")),
            2 => {
                let length = varint(&mut message) as usize;
                Field::Bytes(
                    message
                        .split_off(..length)
                        .expect("as many bytes as announced"),
                )
            }
            other => panic!("wire type {other} in a greeting"),
        };
        if number == wanted {
            return Some(value);
        }
    }
    None
}

fn varint(bytes: &mut &[u8]) -> u64 {
    let mut value = 0;
    for shift in (0..64).step_by(7) {
        let byte = *bytes.split_off_first().expect("a complete varint");
        value |= u64::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            break;
        }
    }
    value
}
