//! Keeps the channels to other nodes, and chooses the node for the inner connections of each shard.
//!
//! A node on the relay's own machine is best, and then one in its zone. A follower is next, because that spares the
//! leader the reads. A node names its zone when its channel opens, so the relay tries the nodes until it finds one.
//! Each packet says whether its node is *fit*: it makes progress, and does not stop. Reads leave an unfit node.

use std::collections::BTreeMap;

use group::PeerClock;
use shards::{Member, ShardId};

use crate::channel::{Channel, Packet, Place};
use crate::table::Row;
use crate::wire::Offer;

/// After this silence, a channel that is opening is given up, and an open one gets no new connections.
pub(crate) const DOUBT_US: u64 = 1_000_000;

/// The time for which a node that has failed is the last choice.
const AVOIDED_US: u64 = 2_000_000;

/// The time for which the relay remembers that a node is in another zone. The node may return in this one.
const FAR_US: u64 = 60_000_000;

/// The interval at which the choices are made again.
const CHOICE_US: u64 = 10_000;

/// The time for which a channel outlives its last connection.
pub(crate) const UNUSED_US: u64 = 10_000_000;

/// The low bits of a connection's id. A node has fewer clients than they count.
const ROW_BITS: u32 = 24;

/// Returns the row of the client that has opened a connection.
#[inline]
pub(crate) fn row_of(connection: u64) -> Row {
    Row((connection % (1 << ROW_BITS)) as u32)
}

/// The place of a node, as far as the relay knows it. The best comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Zone {
    Own,
    Unknown,
    Other,
}

/// A channel to one node.
#[derive(Debug)]
pub(crate) struct Outbound {
    pub(crate) channel: Channel,
    pub(crate) connection_count: usize,
    /// The endpoint's last offer.
    pub(crate) offer: Option<Offer>,
    /// Its last limit on a batch.
    pub(crate) batch_bytes_max: u64,
    pub(crate) clock: Option<PeerClock>,
    /// True if caches depend on the channel, so that its silence must end it soon.
    pub(crate) has_tracking: bool,
    address: String,
    /// The identity of the shard that must answer. Another shard may have returned at the address.
    identity: u64,
    /// 0 until the endpoint has answered. No frame has left until then.
    token: u64,
    /// False if the node has said that it is unfit, or if its link has broken since it was last heard.
    is_fit: bool,
    zone: Zone,
    used_us: u64,
}

impl Outbound {
    pub(crate) fn is_fit(&self) -> bool {
        self.is_fit
    }

    fn is_doubtful(&self, now_us: u64) -> bool {
        !self.is_fit || self.channel.silent_us(now_us) > DOUBT_US
    }
}

/// A channel that has ended.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Ended {
    pub(crate) id: u64,
    /// True if none of its unanswered requests has run, or will run.
    pub(crate) is_clean: bool,
    /// False if its node has never answered.
    pub(crate) was_open: bool,
}

#[derive(Debug)]
pub(crate) struct Gateways {
    channels: BTreeMap<u64, Outbound>,
    /// The peer addresses of nodes that have failed, each with the end of its time.
    avoided: BTreeMap<String, u64>,
    /// The shards that are known to be below [`levels::OLDEST_SERVED`]. They get no requests.
    pub(crate) outdated: Vec<ShardId>,
    /// The relay's zone, or empty.
    pub(crate) zone: String,
    /// The size of the largest reply for which the relay's node has memory.
    pub(crate) reply_bytes_max: usize,
    /// The peer addresses of nodes in other zones, each with the end of its time.
    far: BTreeMap<String, u64>,
    chosen: BTreeMap<ShardId, u64>,
    chosen_us: u64,
    /// Spreads the relays over the followers.
    random: u64,
    last_id: u64,
    last_connection: u64,
}

impl Gateways {
    pub(crate) fn new(random: u64) -> Self {
        Gateways {
            reply_bytes_max: usize::MAX,
            channels: BTreeMap::new(),
            avoided: BTreeMap::new(),
            outdated: Vec::new(),
            zone: String::new(),
            far: BTreeMap::new(),
            chosen: BTreeMap::new(),
            chosen_us: 0,
            random,
            last_id: random >> 1,
            last_connection: 0,
        }
    }

    /// Returns the id for a new connection. It [has](row_of) the row of its client, so a reply needs no search.
    pub(crate) fn new_connection(&mut self, row: Row) -> u64 {
        self.last_connection += 1;
        self.last_connection << ROW_BITS | u64::from(row.0)
    }

    /// Makes a node the last choice for a while.
    pub(crate) fn avoid(&mut self, address: &str, now_us: u64) {
        self.avoided.insert(address.to_owned(), now_us + AVOIDED_US);
        self.chosen.clear();
    }

    pub(crate) fn avoided_until_us(&self, address: &str, now_us: u64) -> Option<u64> {
        let until_us = self.avoided.get(address).copied();
        until_us.filter(|until_us| now_us < *until_us)
    }

    #[inline]
    pub(crate) fn get(&mut self, id: u64) -> Option<&mut Outbound> {
        self.channels.get_mut(&id)
    }

    pub(crate) fn held_bytes(&self) -> usize {
        self.channels
            .values()
            .map(|it| it.channel.held_bytes())
            .sum()
    }

    /// Returns the id of the channel for new connections to a shard, and opens it if needed.
    pub(crate) fn choose(&mut self, place: &Place<'_>, shard: ShardId) -> Option<u64> {
        if self.outdated.contains(&shard) {
            return None;
        }
        if place.now_us >= self.chosen_us + CHOICE_US {
            self.chosen.clear();
            self.avoided.retain(|_, until_us| place.now_us < *until_us);
            self.far.retain(|_, until_us| place.now_us < *until_us);
            self.chosen_us = place.now_us;
        }
        if let Some(id) = self.chosen.get(&shard) {
            return Some(*id);
        }
        let identity = match place.state.number() == Some(shard) {
            true => place.state.identity(),
            false => place.state.roster().get(shard)?.identity,
        };
        let id = self.open(self.best_address(place, shard)?, identity, place.now_us);
        self.chosen.insert(shard, id);
        Some(id)
    }

    /// Takes a reading of the clock of a channel's node.
    pub(crate) fn note_clock(&mut self, id: u64, reading_us: u64, now_us: u64) {
        if let Some(outbound) = self.channels.get_mut(&id) {
            outbound.clock = Some(PeerClock::new(reading_us, now_us));
        }
    }

    /// Takes the zone that the node of a channel has named.
    pub(crate) fn note_zone(&mut self, id: u64, zone: &str, now_us: u64) {
        let Some(outbound) = self.channels.get_mut(&id).filter(|_| !self.zone.is_empty()) else {
            return;
        };
        outbound.zone = if zone == self.zone {
            Zone::Own
        } else {
            Zone::Other
        };
        if outbound.zone == Zone::Other {
            self.far.insert(outbound.address.clone(), now_us + FAR_US);
        }
        self.chosen.clear();
    }

    /// Returns the channels whose connections should move. Each comes with false if its node is unfit or silent, and
    /// with true if it is only in another zone.
    pub(crate) fn unwanted(&self, now_us: u64) -> Vec<(u64, bool)> {
        let used = self.channels.iter().filter(|it| it.1.connection_count > 0);
        let unwanted = used.filter(|(_, it)| it.is_doubtful(now_us) || it.zone == Zone::Other);
        (unwanted.map(|(id, it)| (*id, !it.is_doubtful(now_us)))).collect()
    }

    /// Returns true if the node for new connections to a shard has said that it is fit. If `needs_zone`, it must also
    /// be in the relay's zone.
    pub(crate) fn has_fit_choice(
        &mut self,
        place: &Place<'_>,
        shard: ShardId,
        needs_zone: bool,
    ) -> bool {
        let chosen = self
            .choose(place, shard)
            .and_then(|id| self.channels.get(&id));
        chosen.is_some_and(|it| {
            it.token != 0 && !it.is_doubtful(place.now_us) && (it.zone == Zone::Own || !needs_zone)
        })
    }

    /// Returns the id of the channel to a peer address of the shard with this identity, and opens it if needed.
    pub(crate) fn open(&mut self, address: &str, identity: u64, now_us: u64) -> u64 {
        let mut channels = self.channels.iter();
        let known = channels.find(|(_, it)| it.identity == identity && it.address == address);
        known.map(|(id, _)| *id).unwrap_or_else(|| {
            self.last_id += 1;
            let outbound = Outbound {
                channel: Channel::new(now_us),
                connection_count: 0,
                offer: None,
                batch_bytes_max: u64::MAX,
                clock: None,
                has_tracking: false,
                address: address.to_owned(),
                identity,
                token: 0,
                is_fit: true,
                zone: Zone::Unknown,
                used_us: now_us,
            };
            self.channels.insert(self.last_id, outbound);
            self.last_id
        })
    }

    fn best_address<'a>(&self, place: &Place<'a>, shard: ShardId) -> Option<&'a str> {
        if place.state.number() == Some(shard) && !self.avoided.contains_key(place.address) {
            return Some(place.address);
        }
        let contact = &place.state.roster().get(shard)?.contact;
        let host = |address: &'a str| address.rsplit_once(':').map(|(host, _)| host);
        let drawbacks = |member: &&'a Member| {
            let address = member.peer_address.as_str();
            let known = self.find(address).map(|id| &self.channels[&id]);
            (
                self.avoided.get(address),
                member.is_down,
                known.is_some_and(|it| it.is_doubtful(place.now_us)),
                host(address) != host(place.address),
                match known.map_or(Zone::Unknown, |it| it.zone) {
                    Zone::Unknown if self.far.contains_key(address) => Zone::Other,
                    zone => zone,
                },
                member.id == contact.leader,
                known.is_none(),
                (member.id ^ self.random).wrapping_mul(0x9e37_79b9_7f4a_7c15),
            )
        };
        let members = contact.members.iter();
        let best = members
            .filter(|it| !it.peer_address.is_empty())
            .min_by_key(drawbacks)?;
        Some(&best.peer_address)
    }

    fn find(&self, address: &str) -> Option<u64> {
        let mut channels = self.channels.iter();
        channels
            .find(|(_, it)| it.address == address)
            .map(|(id, _)| *id)
    }

    /// Takes an endpoint's packet. Returns the frames that it completes, or the channel that it ends.
    pub(crate) fn receive(
        &mut self,
        place: &Place<'_>,
        packet: Packet,
        out: &mut Vec<(String, Packet)>,
    ) -> Result<Vec<u8>, Ended> {
        let known = self.channels.get_mut(&packet.id);
        let known = known.filter(|it| {
            it.token == packet.token || (it.token == 0 && packet.may_be_from(place, it.identity))
        });
        match (known, packet.segment) {
            (Some(known), Some(segment)) => {
                if known.token == 0 {
                    known.channel.hurry();
                }
                (known.token, known.is_fit) = (packet.token, packet.is_fit);
                return Ok(known.channel.take(segment, place.now_us));
            }
            (Some(_), None) => return Err(self.end(packet.id, place.now_us)),
            (None, Some(_)) => {
                let reset = Packet::reset(place, true, packet.id, packet.token);
                out.push((packet.address, reset));
            }
            (None, None) => {}
        }
        Ok(Vec::new())
    }

    /// Counts the bytes of a node's unfinished message as contact, except for caches, whose invalidations are late.
    pub(crate) fn link_sending(&mut self, address: &str, now_us: u64) {
        for outbound in self.channels.values_mut() {
            if outbound.address == address && outbound.token != 0 && !outbound.has_tracking {
                outbound.channel.note_contact(now_us);
            }
        }
    }

    /// Notes that the link to a node has broken. If the node `is_gone`, returns its channel.
    pub(crate) fn link_broken(
        &mut self,
        address: &str,
        is_gone: bool,
        now_us: u64,
    ) -> Option<Ended> {
        let id = self.find(address)?;
        if is_gone {
            return Some(self.end(id, now_us));
        }
        let outbound = self.channels.get_mut(&id)?;
        if std::mem::take(&mut outbound.is_fit) {
            // The next dial shows whether the process lives.
            outbound.channel.hurry();
        }
        self.chosen.clear();
        None
    }

    /// Forgets a channel, and avoids its node.
    pub(crate) fn end(&mut self, id: u64, now_us: u64) -> Ended {
        let outbound = self.channels.remove(&id);
        let is_clean = outbound.as_ref().is_none_or(|it| it.token == 0);
        self.avoided
            .extend(outbound.map(|it| (it.address, now_us + AVOIDED_US)));
        self.chosen.clear();
        Ended {
            id,
            is_clean,
            was_open: !is_clean,
        }
    }

    /// Ends the channels that are silent or unused, and returns the first kind.
    pub(crate) fn expire(
        &mut self,
        place: &Place<'_>,
        out: &mut Vec<(String, Packet)>,
    ) -> Vec<Ended> {
        let (now_us, mut silent) = (place.now_us, Vec::new());
        self.channels.retain(|id, outbound| {
            if outbound.connection_count > 0 {
                outbound.used_us = now_us;
            }
            let patience_us = match outbound.token == 0 || outbound.has_tracking {
                true => DOUBT_US,
                false => place.timeout_us.max(DOUBT_US),
            };
            let is_unused = now_us >= outbound.used_us + UNUSED_US;
            if is_unused {
                let reset = Packet::reset(place, true, *id, outbound.token);
                out.push((outbound.address.clone(), reset));
                self.chosen.clear();
            } else if outbound.channel.silent_us(now_us) > patience_us {
                silent.push(*id);
            }
            !is_unused
        });
        silent.into_iter().map(|id| self.end(id, now_us)).collect()
    }

    /// Adds the packets that are due, each with its peer address.
    pub(crate) fn transmit(&mut self, place: &Place<'_>, out: &mut Vec<(String, Packet)>) {
        for (id, outbound) in &mut self.channels {
            while let Some(segment) = match outbound.token {
                0 => outbound.channel.next_greeting(place.now_us),
                _ => outbound.channel.next_segment(place.now_us),
            } {
                let mut packet = Packet::reset(place, true, *id, outbound.token);
                packet.segment = Some(segment);
                out.push((outbound.address.clone(), packet));
            }
        }
    }
}
