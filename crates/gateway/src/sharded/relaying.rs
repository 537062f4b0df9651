//! This node's [`Relay`] for its own clients, and its [`Endpoint`] for those of all nodes.
//!
//! Both exist only from their first use on, so an unsharded node pays nothing.

use group::{Config, Group};
use kv::Store;
use relay::{Endpoint, Packet, Place, Relay};
use shards::Standing;
use shards::loans::Stored as _;

use super::links::FOR_RELAY;
use crate::client::ClientId;

#[derive(Debug)]
pub(crate) struct Relaying {
    pub(crate) relay: Relay<ClientId>,
    pub(crate) endpoint: Endpoint<ClientId>,
    /// The packets that have come in this turn.
    pub(super) inbox: Vec<Packet>,
    /// The peer addresses whose links have broken in this turn, each with true if its process is gone.
    pub(super) broken: Vec<(String, bool)>,
    /// The messages that leave in this turn, each with a peer address.
    pub(super) links: Vec<(String, Vec<u8>)>,
    /// True once the relay has this node's zone.
    knows_zone: bool,
    /// The time from which the health of the shards must be checked again.
    pub(crate) next_survey_us: u64,
}

impl Relaying {
    pub(super) fn new(config: &Config) -> Box<Self> {
        let mut random = raft::Random::new(!config.seed ^ config.cluster.0.rotate_left(32));
        Box::new(Relaying {
            relay: Relay::new(random.next_u64(), config.node.0, config.incarnation)
                .with_checks(buggify::ENABLED),
            endpoint: Endpoint::new(random.next_u64()),
            inbox: Vec::new(),
            broken: Vec::new(),
            links: Vec::new(),
            knows_zone: false,
            next_survey_us: 0,
        })
    }

    #[inline]
    pub(crate) fn has_packets(&self) -> bool {
        !self.inbox.is_empty()
    }

    /// Lets the relay borrow once this shard has logged the beginning of loans. A retired shard logs no such entry.
    #[inline]
    pub(crate) fn follow_beginning(&mut self, store: &Store) {
        let is_retired = store.shards().standing() == Standing::Retired;
        self.relay.let_borrow(is_retired || store.may_any_borrow());
    }

    /// Returns the bytes in the buffers of all channels.
    pub(crate) fn held_bytes(&self) -> usize {
        self.relay.held_bytes() + self.endpoint.held_bytes()
    }

    /// Takes the packets that have come from other nodes.
    pub(crate) fn receive(
        &mut self,
        place: &Place<'_>,
        node: &mut impl relay::Sessions<Id = ClientId>,
    ) {
        for packet in self.inbox.drain(..) {
            match packet.is_for_endpoint() {
                true => self.endpoint.receive(place, packet, node),
                false => self.relay.receive(place, packet),
            }
        }
    }

    /// Tells the relay this node's zone, and the links that have broken.
    pub(crate) fn follow_links(
        &mut self,
        group: &Group,
        now_us: u64,
        node: &mut impl relay::Sessions<Id = ClientId>,
    ) {
        if !std::mem::replace(&mut self.knows_zone, true) {
            self.relay.set_zone(group.zone(group.config().node));
        }
        for (address, is_gone) in self.broken.drain(..) {
            self.relay.link_broken(&address, is_gone, now_us);
            if is_gone {
                self.endpoint.node_gone(&address, node);
            }
        }
    }

    /// Sends a packet, or returns it if it is for this node. That saves a round of the turn in each direction.
    pub(crate) fn send(
        &mut self,
        place: &Place<'_>,
        address: String,
        packet: Packet,
    ) -> Option<Packet> {
        if address == place.address {
            return Some(packet);
        }
        let mut message = packet.encode();
        message.push(FOR_RELAY);
        self.links.push((address, message));
        None
    }
}
