//! Links, which carry the messages between shards.
//!
//! A link is a connection to a peer port, with its TLS and authority. It has no membership check,
//! because each message names its sender. The first message for an address dials it, and a link
//! that nobody uses is closed. Messages keep their order on one connection. A failure or a full
//! queue drops them, and their senders repeat them.
//!
//! After the handshake, each frame of the dialler holds one message. The acceptor answers received
//! bytes with an empty frame, a *receipt*. So the dialler notices a dead connection without pings,
//! and a large message on a slow network does not look like one.
//!
//! # Strangers
//! Without peer TLS, anybody who reaches the port can act as a shard, as they can act as a member.
//! A node that is not sharded only introduces itself, so it keeps small [`Limits`]. A dialled
//! address gets nothing but a greeting until it has answered as a node.

mod accepted;
mod dialled;
mod statistics;

use std::collections::BTreeMap;
use std::net::SocketAddr;

use raft::NodeId;
use tracing::{debug, warn};

use crate::config::Address;
use crate::net::resolver::RESOLVER;
use crate::net::tokens::Source;
use crate::os::descriptors;

use self::accepted::Accepted;
use self::dialled::Dialled;
use super::frame::FRAME_BYTES_MAX;
use super::handshake::{Hello, Purpose, TEXT_BYTES_MAX};
use super::stream::Stream;
use super::{PeerContext, PeerEvent};

pub(crate) use self::statistics::LinkStatistics;

/// The dialler closes a link that has had no message for this long.
const IDLE_US: u64 = 30_000_000;

/// A link with a shorter queue takes a message, whatever the other links hold.
const QUEUE_BYTES_MIN: usize = 64 << 10;

/// The room for the fields around the largest element, and for the roster of a large cluster.
const MESSAGE_EXTRA_BYTES: usize = 4 << 20;

/// The bounds of the memory that links use.
#[derive(Debug, Clone, Copy)]
struct Limits {
    /// The number of links in each direction.
    link_count: usize,
    message_bytes: usize,
    /// A link with a longer queue drops messages.
    queue_bytes: usize,
    /// The same for the sum of all queues.
    queues_bytes: usize,
}

impl Limits {
    const UNSHARDED: Limits = Limits {
        link_count: 256,
        message_bytes: 64 << 10,
        queue_bytes: 0,
        queues_bytes: 0,
    };

    fn sharded(entry_bytes_max: usize) -> Limits {
        let usual_bytes = entry_bytes_max + MESSAGE_EXTRA_BYTES;
        Limits {
            link_count: Source::LINKS_MAX,
            // A node with a higher `max-entry-size` may have accepted the element that moves here.
            message_bytes: FRAME_BYTES_MAX,
            queue_bytes: usual_bytes + (16 << 20),
            queues_bytes: usual_bytes + (128 << 20),
        }
    }
}

/// All links of a node. A turn costs only as much as the links that are active in it.
#[derive(Debug)]
pub(super) struct ShardLinks {
    entry_bytes_max: usize,
    is_sharded: bool,
    dialled: Vec<Option<Dialled>>,
    /// The index in `dialled` of each address.
    indexes: BTreeMap<String, usize>,
    accepted: Vec<Option<Accepted>>,
    /// The links with a poll event or unread input.
    ready: Vec<Source>,
    /// The dialled links with messages of this turn.
    unflushed: Vec<usize>,
    /// The counters that no link in `dialled` holds.
    counted: LinkStatistics,
}

impl ShardLinks {
    pub(super) fn new(entry_bytes_max: usize) -> ShardLinks {
        ShardLinks {
            entry_bytes_max,
            is_sharded: false,
            dialled: Vec::new(),
            indexes: BTreeMap::new(),
            accepted: Vec::new(),
            ready: Vec::new(),
            unflushed: Vec::new(),
            counted: LinkStatistics::default(),
        }
    }

    /// Raises the limits once the node's state says that it belongs to a shard.
    pub(super) fn set_sharded(&mut self, context: &PeerContext, is_sharded: bool) {
        if is_sharded && !self.is_sharded && context.hello.direct_addr.is_empty() {
            warn!(
                "this node belongs to a shard, and has no direct port: start it with direct-bind"
            );
        }
        self.is_sharded = is_sharded;
    }

    /// Queues a message for the node at a peer address, or drops it.
    pub(super) fn send(&mut self, address: &str, message: Vec<u8>, now_us: u64) {
        let index = self.indexes.get(address).copied();
        let Some(index) = index.or_else(|| self.add(address)) else {
            self.counted.messages_dropped += 1;
            return;
        };
        let has_room = message.len() <= FRAME_BYTES_MAX && self.has_room(index);
        match self.dialled[index].as_mut().filter(|_| has_room) {
            Some(link) => link.send(message, now_us),
            None => {
                self.counted.messages_dropped += 1;
                return debug!(address, "dropped a message for a full link");
            }
        }
        self.unflushed.push(index);
    }

    pub(super) fn has_dialled(&self, address: &str) -> bool {
        self.indexes.contains_key(address)
    }

    /// Sends this turn's messages, and dials the addresses that they need.
    pub(super) fn flush(&mut self, context: &PeerContext, now_us: u64) {
        while let Some(index) = self.unflushed.pop() {
            if let Some(link) = &mut self.dialled[index] {
                link.advance(context, now_us);
            }
        }
    }

    /// Takes over a connection whose greeting asks for a link.
    pub(super) fn accept(
        &mut self,
        context: &PeerContext,
        (stream, origin): (Stream, SocketAddr),
        hello: &Hello,
        now_us: u64,
    ) {
        let link_count = self.limits().link_count;
        let index = free_index(&mut self.accepted, link_count);
        let Some(index) = index.filter(|_| descriptors::admits_client(stream.transport.socket()))
        else {
            return debug!(%origin, "no room is left for a link");
        };
        match Accepted::new(context, (stream, origin), index, hello, now_us) {
            Ok(link) => {
                RESOLVER.retry_soon(&hello.peer_addr);
                self.accepted[index] = Some(link);
                self.ready.push(Source::AcceptedLink(index));
            }
            Err(error) => debug!(%origin, %error, "refused a link"),
        }
    }

    /// Records a poll event.
    pub(super) fn set_ready(
        &mut self,
        source: Source,
        readable: bool,
        writable: bool,
        closed: bool,
    ) {
        let stream = match source {
            Source::DialledLink(index) => {
                slot(&mut self.dialled, index).and_then(|it| it.dialler.stream.as_mut())
            }
            Source::AcceptedLink(index) => slot(&mut self.accepted, index).map(Accepted::stream),
            _ => None,
        };
        if let Some(stream) = stream {
            stream.set_ready(readable, writable, closed);
            if !self.ready.contains(&source) {
                self.ready.push(source);
            }
        }
    }

    /// Reads at most one scratch buffer from each ready link, and adds its messages and failures to `events`.
    pub(super) fn receive(
        &mut self,
        context: &PeerContext,
        now_us: u64,
        scratch: &mut [u8],
        events: &mut Vec<PeerEvent>,
    ) {
        if self.ready.is_empty() {
            return;
        }
        let bytes_max = self.limits().message_bytes;
        self.ready.retain(|source| match *source {
            Source::DialledLink(index) => slot(&mut self.dialled, index).is_some_and(|link| {
                let has_more = link.drive(context, now_us, scratch);
                events.extend(link.take_failure());
                has_more
            }),
            Source::AcceptedLink(index) => {
                let Some(link) = slot(&mut self.accepted, index) else {
                    return false;
                };
                let mut deliver = |message: Vec<u8>| {
                    self.counted.messages_received += 1;
                    self.counted.received_bytes += message.len() as u64;
                    events.push(PeerEvent::Link(message));
                };
                match link.drive(now_us, bytes_max, scratch, &mut deliver) {
                    Ok(has_more) => {
                        events.extend(link.sending(now_us));
                        has_more
                    }
                    Err(error) => {
                        link.report(&error, self.is_sharded);
                        self.accepted[index] = None;
                        false
                    }
                }
            }
            _ => false,
        });
    }

    /// Dials again, sends receipts, and closes dead and idle links.
    pub(super) fn tick(&mut self, context: &PeerContext, now_us: u64, events: &mut Vec<PeerEvent>) {
        for place in &mut self.dialled {
            if let Some(link) = place.take_if(|link| link.is_idle(now_us)) {
                self.indexes.remove(link.dialler.address());
                self.counted.add(link.counted);
            } else if let Some(link) = place {
                link.advance(context, now_us);
                events.extend(link.take_failure());
            }
        }
        for place in &mut self.accepted {
            place.take_if(|link| !link.tick(now_us));
        }
    }

    /// Returns true if another turn is needed without waiting for a poll event.
    pub(super) fn has_work(&self) -> bool {
        !self.ready.is_empty()
    }

    pub(super) fn is_down(&self, address: &str, now_us: u64) -> bool {
        let link = self
            .indexes
            .get(address)
            .and_then(|it| self.dialled[*it].as_ref());
        link.is_some_and(|it| it.is_down(now_us))
    }

    pub(super) fn statistics(&self) -> LinkStatistics {
        let mut sums = self.counted;
        sums.accepted = self.accepted.iter().flatten().count() as u64;
        for link in self.dialled.iter().flatten() {
            sums.add(link.statistics());
        }
        sums
    }

    fn limits(&self) -> Limits {
        match self.is_sharded {
            true => Limits::sharded(self.entry_bytes_max),
            false => Limits::UNSHARDED,
        }
    }

    /// Adds a link, unless there are too many. The address may come from a stranger's message.
    fn add(&mut self, address: &str) -> Option<usize> {
        let is_plain = address.len() <= TEXT_BYTES_MAX && !address.contains(char::is_control);
        if !is_plain || address.parse::<Address>().is_err() {
            return None;
        }
        let link_count = self.limits().link_count;
        let index = free_index(&mut self.dialled, link_count)?;
        self.dialled[index] = Some(Dialled::new(address.to_owned(), index));
        self.indexes.insert(address.to_owned(), index);
        Some(index)
    }

    fn has_room(&self, index: usize) -> bool {
        let limits = self.limits();
        let queued = |link: &Option<Dialled>| link.as_ref().map_or(0, Dialled::queued_bytes);
        let own = queued(&self.dialled[index]);
        own < QUEUE_BYTES_MIN
            || (own < limits.queue_bytes
                && self.dialled.iter().map(queued).sum::<usize>() < limits.queues_bytes)
    }
}

/// Returns this node's greeting on a link. It omits the node's run, which only members may know.
fn greeting(context: &PeerContext) -> Hello {
    Hello {
        target: NodeId(0),
        purpose: Purpose::Link,
        incarnation: 0,
        process: 0,
        directory: 0,
        history: 0,
        remembered: None,
        ..context.hello.clone()
    }
}

fn slot<T>(slots: &mut [Option<T>], index: usize) -> Option<&mut T> {
    slots.get_mut(index)?.as_mut()
}

/// Returns the index of an empty slot, and adds one while there are fewer than `count_max`.
fn free_index<T>(slots: &mut Vec<Option<T>>, count_max: usize) -> Option<usize> {
    let free = slots.iter().position(Option::is_none);
    if free.is_some() || slots.len() >= count_max {
        return free;
    }
    slots.push(None);
    Some(slots.len() - 1)
}
