//! The ports of a dev cluster. Only those for clients are fixed, so that several clusters fit on one machine.

use std::{collections::BTreeSet, net::TcpListener, ops::Range, path::Path};

use server::config::Address;
use vfs::StdVfs;

use crate::failure::Failure;

pub(super) const HOST: &str = "127.0.0.1";

/// The first client port, unless `--port` names another.
pub(super) const DEFAULT_BASE: u16 = 7001;

/// The first client ports that the demo tries. They omit the default, whose clients expect another cluster.
const DEMO_BASES: Range<u16> = 7101..8001;

/// Distance of the preferred metrics port from the client port.
const METRICS_DISTANCE: u16 = 2000;

/// Distance of the preferred direct port from the client port.
const DIRECT_DISTANCE: u16 = 3000;

/// Distance of the peer port in data of the first release, which has no CHARTER.
const FIRST_PEER_DISTANCE: u16 = 1000;

/// Ports that are chosen freely. Linux gives higher ones to outgoing connections.
const SPARE: Range<u16> = 20_537..32_768;

/// Hands out each port once.
pub(super) struct Ports {
    given: BTreeSet<u16>,
}

impl Ports {
    pub(super) fn beside(clients: impl Iterator<Item = u16>) -> Ports {
        Ports {
            given: clients.collect(),
        }
    }

    /// Returns the peer port of node `id`: the one in the data directory of any node. Take these before
    /// any free port.
    pub(super) fn recorded_peer(
        &mut self,
        id: u64,
        client: u16,
        mut data_dirs: impl Iterator<Item = impl AsRef<Path>>,
    ) -> Option<u16> {
        let recorded = data_dirs.find_map(|dir| recorded_peer(dir.as_ref(), id, client));
        self.given.extend(recorded);
        recorded
    }

    /// Returns the port unless it was handed out before.
    pub(super) fn claim(&mut self, port: Option<u16>) -> Option<u16> {
        port.filter(|port| self.given.insert(*port))
    }

    /// Returns a free peer port.
    pub(super) fn peer(&mut self, client: u16) -> Result<u16, Failure> {
        self.free(None, client)
    }

    /// Returns the usual metrics port, or a free one if that is taken.
    pub(super) fn metrics(&mut self, client: u16) -> Result<u16, Failure> {
        self.free(client.checked_add(METRICS_DISTANCE), client)
    }

    /// Returns the usual direct port, or a free one if that is taken.
    pub(super) fn direct(&mut self, client: u16) -> Result<u16, Failure> {
        self.free(client.checked_add(DIRECT_DISTANCE), client)
    }

    /// Returns a free port. The search for one begins at a place that depends on `client`.
    pub(super) fn free(&mut self, preferred: Option<u16>, client: u16) -> Result<u16, Failure> {
        // Clusters that start at the same moment search from different places.
        let start = SPARE.start + client % (SPARE.end - SPARE.start);
        let mut ports = preferred
            .into_iter()
            .chain(start..SPARE.end)
            .chain(SPARE.start..start);
        ports
            .find(|port| self.given.insert(*port) && TcpListener::bind((HOST, *port)).is_ok())
            .ok_or_else(|| {
                Failure::usage(format!(
                    "no port of {HOST} is free: is the loopback interface up?"
                ))
            })
    }
}

/// Returns the first of `count` free client ports for the demo, or else the port that it prefers.
pub(super) fn demo_base(count: u16) -> u16 {
    let is_free = |port| TcpListener::bind((HOST, port)).is_ok();
    let mut bases = DEMO_BASES.step_by(100);
    (bases.find(|base| (*base..base + count).all(is_free))).unwrap_or(DEMO_BASES.start)
}

fn recorded_peer(data_dir: &Path, id: u64, client: u16) -> Option<u16> {
    let Some(charter) = server::read_charter(data_dir).ok()? else {
        wal::data_dir::read_identity(&StdVfs::new(), data_dir).ok()??;
        return client.checked_add(FIRST_PEER_DISTANCE);
    };
    let (_, address) = charter.members.iter().find(|(member, _)| *member == id)?;
    Some(address.parse::<Address>().ok()?.port)
}
