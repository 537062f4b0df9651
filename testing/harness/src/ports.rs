//! Finds free ports.
//!
//! Tests run side by side in many processes, and a node does not hold its port while it restarts.
//! So a process first claims a block of ports, by binding a UDP port that stands for the block.
//! The kernel frees that port when the process ends.

use std::{
    hash::{BuildHasher, RandomState},
    net::{TcpListener, UdpSocket},
    ops::Range,
    sync::{Mutex, PoisonError},
};

/// Lies below the ports that `quorate dev` chooses freely, and those of outgoing connections.
const RANGE: Range<u16> = 10_100..20_500;

const BLOCK_LENGTH: u16 = 25;

/// The distances from a dev cluster's client ports to the other ports that it prefers.
const DEV_DISTANCES: [u16; 4] = [0, 1_000, 2_000, 3_000];

/// Finds free ports on 127.0.0.1. No running test gets one of them again.
pub fn free_ports(count: usize) -> Vec<u16> {
    static UNUSED: Mutex<Range<u16>> = Mutex::new(0..0);
    let mut unused = UNUSED.lock().unwrap_or_else(PoisonError::into_inner);
    let next = |_| {
        if Range::is_empty(&unused) {
            let first = claim(&[0]);
            *unused = first..first + BLOCK_LENGTH;
        }
        unused.next().expect("a block has ports")
    };
    (0..count).map(next).collect()
}

/// Returns the first of 25 free ports. Those 1,000, 2,000 and 3,000 above them are free too.
pub fn free_dev_ports() -> u16 {
    claim(&DEV_DISTANCES)
}

/// Claims a block at each distance from some port, and returns that port.
fn claim(distances: &[u16]) -> u16 {
    let reach = distances.last().expect("a distance");
    let mut firsts: Vec<u16> = (RANGE.start..RANGE.end - reach)
        .step_by(BLOCK_LENGTH.into())
        .collect();
    // A random start avoids the ports of a test that has just ended.
    let start = RandomState::new().hash_one(()) as usize % firsts.len();
    firsts.rotate_left(start);
    for first in firsts {
        let blocks = distances.iter().map(|it| claim_block(first + it));
        if let Some(claims) = blocks.collect::<Option<Vec<_>>>() {
            std::mem::forget(claims);
            return first;
        }
    }
    panic!("not enough free ports in {RANGE:?}");
}

/// Returns `None` if another test has the block, or another program one of its ports.
fn claim_block(first: u16) -> Option<UdpSocket> {
    // The claim lies above the range, so a test may also use its ports for UDP.
    let port = RANGE.end + (first - RANGE.start) / BLOCK_LENGTH;
    let claim = UdpSocket::bind(("127.0.0.1", port)).ok()?;
    let is_free = |port| TcpListener::bind(("127.0.0.1", port)).is_ok();
    (first..first + BLOCK_LENGTH).all(is_free).then_some(claim)
}
