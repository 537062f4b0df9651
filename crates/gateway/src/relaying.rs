//! This node's [`Relay`] for its own clients, and its [`Endpoint`] for those of all nodes.
//!
//! Both exist only from their first use on, so an unsharded node pays nothing.

use group::Config;
use relay::{Endpoint, Packet, Relay};

use crate::client::ClientId;

/// The last byte of a message on a link names its receiver.
pub(crate) const FOR_AGENT: u8 = 0;
pub(crate) const FOR_RELAY: u8 = 1;

#[derive(Debug)]
pub(crate) struct Relaying {
    pub(crate) relay: Relay<ClientId>,
    pub(crate) endpoint: Endpoint<ClientId>,
    /// The packets that have come in this turn.
    pub(crate) inbox: Vec<Packet>,
    /// The peer addresses whose links have broken in this turn, each with true if its process is gone.
    pub(crate) broken: Vec<(String, bool)>,
    /// The messages that leave in this turn, each with a peer address.
    pub(crate) links: Vec<(String, Vec<u8>)>,
    /// True once the relay has this node's zone.
    pub(crate) knows_zone: bool,
    /// True if all shards keep a transaction in order with the other requests of its pipeline.
    pub(crate) chains_transactions: bool,
    /// The time from which that, and the health of the shards, must be checked again.
    pub(crate) next_survey_us: u64,
}

impl Relaying {
    pub(crate) fn new(config: &Config) -> Box<Self> {
        let mut random = raft::Random::new(!config.seed ^ config.cluster.0.rotate_left(32));
        Box::new(Relaying {
            relay: Relay::new(random.next_u64())
                .with_lanes(config.node.0, config.incarnation)
                .with_checks(buggify::ENABLED),
            endpoint: Endpoint::new(random.next_u64()),
            inbox: Vec::new(),
            broken: Vec::new(),
            links: Vec::new(),
            knows_zone: false,
            chains_transactions: false,
            next_survey_us: 0,
        })
    }
}
