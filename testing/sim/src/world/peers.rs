//! Connects nodes and delivers their packets.

use group::{Disconnect, Notice, PeerMessage, Refusal};
use raft::{Message, NodeId};

use crate::judges::Fact;
use crate::report::{FaultClass, TraceKind};
use crate::tape::{Site, SiteKind};
use crate::world::World;
use crate::world::bandwidth::frame_bytes;
use crate::world::network::Packet;
use crate::world::node::Down;
use crate::world::queue::Event;

/// How often two nodes that are not connected try.
const CONNECT_PERIOD_US: u64 = 100_000;

/// How long a node waits in silence before it gives a connection up.
const LOST_AFTER_US: u64 = 3_000_000;

/// The network's treatment of a packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    Arrives,
    IsLost,
    ArrivesTwice,
    IsLate,
    IsDamaged,
    IsReplayedLater,
}

impl World {
    /// Has two nodes try to connect.
    pub(super) fn connect_later(&mut self, one: usize, other: usize) {
        let pair = self.network.pair_index(one, other);
        let state = self.network.pair(one, other);
        if !state.is_connected && !state.connect_scheduled {
            state.connect_scheduled = true;
            self.queue
                .push(self.now_us + CONNECT_PERIOD_US / 4, Event::Connect { pair });
        }
    }

    pub(super) fn try_connect(&mut self, pair: usize) {
        let (one, other) = self.network.ends(pair);
        let state = self.network.pair(one, other);
        state.connect_scheduled = false;
        if state.is_connected {
            return;
        }
        let is_for_ever = |node: usize| {
            let place = &self.nodes[node];
            matches!(place.down, Down::Frozen | Down::Off | Down::Refused) || !place.is_present()
        };
        if is_for_ever(one)
            || is_for_ever(other)
            || !(self.dials(one, other) || self.dials(other, one))
        {
            return;
        }
        let is_cut = self.network.is_cut(one, other) || self.network.is_cut(other, one);
        let are_awake = [one, other].map(|node| self.nodes[node].is_awake(self.now_us));
        if !is_cut && are_awake == [true, true] {
            self.meet(one, other);
            return;
        }
        self.network.pair(one, other).connect_scheduled = true;
        self.queue
            .push(self.now_us + CONNECT_PERIOD_US, Event::Connect { pair });
        for (node, peer) in [(one, other), (other, one)] {
            let dialler = &self.nodes[node];
            if is_cut || !dialler.is_awake(self.now_us) {
                continue;
            }
            let targets = dialler.expects_at(&self.nodes[peer]);
            for hello in Vec::from_iter(targets.filter_map(|target| dialler.hello(target))) {
                self.looked_for(peer, &hello);
            }
        }
        // Dialling a node without a process is refused.
        for (node, peer) in [(one, other), (other, one)] {
            let is_refused = self.nodes[peer].process.is_none();
            let is_told = is_refused && self.dials(node, peer);
            if !is_cut && is_told && self.nodes[node].is_awake(self.now_us) {
                let peer = self.nodes[peer].id;
                self.input(node, |replica, now| {
                    replica
                        .at(now)
                        .group_mut()
                        .peer_disconnected(peer, Disconnect::Reset);
                });
            }
        }
    }

    /// Ends the connections on which a clog still holds packets. Later ones would wait behind them.
    pub(super) fn drop_held_packets(&mut self) {
        const HELD_US_MIN: u64 = 500_000;
        for from in 0..self.nodes.len() {
            for to in (0..self.nodes.len()).filter(|&to| to != from) {
                let link = self.network.link(from, to);
                if link.last_arrival_us >= self.now_us + HELD_US_MIN {
                    link.last_arrival_us = self.now_us;
                    self.break_connection(from, to, Disconnect::Lost);
                }
            }
        }
    }

    /// Ends a connection. A running node notices soon if its peer's answer gets through, or
    /// otherwise after a timeout.
    pub(super) fn break_connection(&mut self, one: usize, other: usize, reason: Disconnect) {
        self.break_connection_with(one, other, [reason, reason]);
    }

    /// Ends a connection, with a separate reason for each end.
    pub(super) fn break_connection_with(
        &mut self,
        one: usize,
        other: usize,
        reasons: [Disconnect; 2],
    ) {
        let state = self.network.pair(one, other);
        if !state.is_connected {
            return;
        }
        state.is_connected = false;
        state.epoch += 1;
        for (node, peer, reason) in [(one, other, reasons[0]), (other, one, reasons[1])] {
            self.network.link(node, peer).wire.free_us = 0;
            let life = self.nodes[node].life;
            let (reason, wait_us) = match self.network.is_cut(peer, node) {
                true => (Disconnect::Lost, LOST_AFTER_US),
                false => (reason, self.swarm.latency_us),
            };
            self.queue.push(
                self.now_us + wait_us,
                Event::Disconnected {
                    node,
                    life,
                    peer: self.nodes[peer].id,
                    reason,
                },
            );
        }
        self.connect_later(one, other);
    }

    pub(super) fn peer_gone(&mut self, node: usize, life: u32, peer: NodeId, reason: Disconnect) {
        let is_back = self
            .node_of(peer)
            .is_some_and(|it| self.network.pair(node, it).is_connected);
        if self.process(node, life).is_none() || is_back {
            return;
        }
        self.input(node, |replica, now| {
            replica.at(now).group_mut().peer_disconnected(peer, reason);
        });
    }

    /// Puts a message on its way.
    pub(super) fn post(&mut self, from: usize, to: usize, message: PeerMessage) {
        if matches!(&message, PeerMessage::ForwardRefused(it) if it.reason == Refusal::DiskFull) {
            self.refused_full_us = self.now_us;
        }
        let pair = self.network.pair(from, to);
        let (is_connected, epoch) = (pair.is_connected, pair.epoch);
        let is_raft = matches!(
            message,
            PeerMessage::Raft(_) | PeerMessage::Notice(Notice::Signal(_))
        );
        if !is_connected || self.network.is_cut(from, to) {
            self.show_sent(from, to, None, &message);
            return;
        }
        let fate = self.fate(from, to);
        let copies = match fate {
            Fate::IsLost => 0,
            Fate::ArrivesTwice if is_raft => 2,
            Fate::IsDamaged => {
                self.report.faults.add(FaultClass::CorruptFrame);
                self.show_sent(from, to, None, &message);
                self.break_connection(from, to, Disconnect::Reset);
                return;
            }
            Fate::IsReplayedLater if is_raft => {
                self.network.link(from, to).remember(&message);
                1
            }
            _ => 1,
        };
        if copies == 0 {
            self.show_sent(from, to, None, &message);
        }
        for _ in 0..copies {
            self.occupy_link(from, to, epoch, &message);
            let at_us = self.arrival_us(from, to, is_raft, fate);
            self.show_sent(from, to, Some(at_us), &message);
            let packet = self.network.put(Packet {
                from,
                to,
                epoch,
                is_replay: false,
                sent_us: self.now_us,
                message: message.clone(),
            });
            self.queue.push(at_us, Event::Arrive { packet });
        }
    }

    /// Gives a message its turn on a link, and schedules the arrivals of its parts.
    fn occupy_link(&mut self, from: usize, to: usize, epoch: u32, message: &PeerMessage) {
        let link = self.network.link(from, to);
        let size = frame_bytes(message);
        for left_us in link.wire.carry(size, self.now_us) {
            let at_us = (left_us + self.swarm.latency_us + link.slow_us).max(link.clogged_until_us);
            self.queue.push(
                at_us,
                Event::Bytes {
                    from,
                    to,
                    epoch,
                    size,
                },
            );
        }
        let delay_us = link.wire.free_us - self.now_us + link.slow_us;
        self.network.slowest_us = self.network.slowest_us.max(delay_us);
    }

    pub(super) fn bytes_arrive(&mut self, from: usize, to: usize, epoch: u32, size: usize) {
        let is_open = self.network.pair(from, to).epoch == epoch && !self.network.is_cut(from, to);
        if is_open && self.nodes[to].is_awake(self.now_us) {
            let sender = self.nodes[from].id;
            self.input(to, |replica, now| {
                replica.at(now).group_mut().peer_sending(sender, size)
            });
        }
    }

    fn fate(&mut self, from: usize, to: usize) -> Fate {
        if self.swarm.fates.is_empty() || self.is_healing {
            return Fate::Arrives;
        }
        let site = Site::new(SiteKind::PacketFate, self.network.link_index(from, to));
        let drawn = self.tape.below(site, 1_000_000);
        let mut edge = 1_000_000;
        for &(fate, class, ppm) in &self.swarm.fates {
            edge -= ppm;
            if drawn >= edge {
                if fate != Fate::IsDamaged && fate != Fate::IsReplayedLater {
                    self.report.faults.add(class);
                }
                return fate;
            }
        }
        Fate::Arrives
    }

    fn arrival_us(&mut self, from: usize, to: usize, is_raft: bool, fate: Fate) -> u64 {
        let site = Site::new(SiteKind::PacketDelay, self.network.link_index(from, to));
        let mut travels_us = self.swarm.latency_us;
        if self.swarm.jitter_us > 0 {
            travels_us += self.tape.exponential_us(site, self.swarm.jitter_us);
        }
        let is_late = fate == Fate::IsLate && is_raft;
        if is_late {
            let most_us = 10 * self.swarm.election_timeout_max_us();
            travels_us += self.tape.below(site, most_us);
        }
        let (now_us, reorders) = (self.now_us, self.swarm.reorders && is_raft);
        let link = self.network.link(from, to);
        let at_us = (link.wire.free_us + travels_us + link.slow_us).max(link.clogged_until_us);
        if is_late || (reorders && link.wire.free_us == now_us) {
            return at_us;
        }
        link.last_arrival_us = link.last_arrival_us.max(at_us);
        link.last_arrival_us
    }

    pub(super) fn arrive(&mut self, place: u32) {
        let Some(packet) = self.network.take(place) else {
            return;
        };
        let (from, to) = (packet.from, packet.to);
        if self.nodes[to].process.is_none() || self.network.is_cut(from, to) {
            return;
        }
        let epoch = self.network.pair(from, to).epoch;
        if packet.epoch != epoch && !packet.is_replay {
            return;
        }
        let resumes_us = self.nodes[to].hears_from_us();
        if resumes_us > self.now_us {
            let packet = self.network.put(packet);
            self.queue.push(resumes_us, Event::Arrive { packet });
            return;
        }
        self.nodes[to].read_clock(self.now_us);
        let (sender, receiver) = (self.nodes[from].id, self.nodes[to].id);
        self.show(|| TraceKind::Arrived {
            from: sender,
            to: receiver,
            text: super::watch::message_text(&packet.message),
        });
        self.note(((from as u64) << 8) | to as u64, packet.sent_us);
        self.note_first_clocks(to, &packet.message);
        if (self.swarm.churns || self.swarm.is_deployed())
            && let PeerMessage::Raft(message) = &packet.message
            && is_of_election(message)
        {
            let (from, to) = (sender, receiver);
            self.see(&Fact::Received { from, to, message });
        }
        self.input(to, |replica, now| {
            replica.peer_message(now, sender, packet.message);
        });
    }

    /// A node that lacks the log's time adopts it from an answer. The answer's delay bounds the
    /// error.
    fn note_first_clocks(&mut self, node: usize, message: &PeerMessage) {
        let place = &self.nodes[node];
        let is_first = place.process.as_ref().is_some_and(|it| !it.knows_time);
        if let PeerMessage::ClockResponse(response) = message
            && is_first
        {
            let took_us = place
                .clock
                .at(self.now_us)
                .mono_us
                .saturating_sub(response.asked_us);
            self.network.slowest_us = self.network.slowest_us.max(took_us);
        }
    }

    /// Sends old packets of a link once more.
    pub(super) fn replay(&mut self, from: usize, to: usize) -> usize {
        let old = std::mem::take(&mut self.network.link(from, to).old);
        let count = old.len();
        for message in old {
            let at_us = self.now_us + self.swarm.latency_us;
            self.show_sent(from, to, Some(at_us), &message);
            let packet = self.network.put(Packet {
                from,
                to,
                epoch: 0,
                is_replay: true,
                sent_us: self.now_us,
                message,
            });
            self.queue.push(at_us, Event::Arrive { packet });
        }
        count
    }
}

fn is_of_election(message: &Message) -> bool {
    matches!(
        message,
        Message::RequestPreVote(_)
            | Message::RequestPreVoteResponse(_)
            | Message::RequestVote(_)
            | Message::RequestVoteResponse(_)
    )
}
