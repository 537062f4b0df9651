//! Chooses the far node of a lane.
//!
//! The leader is best: it saves a hop, and it drops the waits of relays that it does not hear. Any other node will
//! do. A change costs only duplicates in the log, so the lane leaves a node at the first doubt.

use shards::Member;

use crate::channel::{Control, Place};
use crate::gateways::{DOUBT_US, Gateways, UNUSED_US};

use super::{Lane, Outcomes};
use crate::table::Row;
use crate::wire::{Offer, ToIntake};

/// The pause after a batch has not reached the log, and between attempts while all nodes have failed lately.
const ATTEMPT_US: u64 = 50_000;

/// A lane's patience doubles with each node that makes no progress, up to this many times.
const DOUBLINGS_MAX: u32 = 3;

/// The time in which a shard with slow links replicates a byte.
const US_PER_BYTE: u64 = 1;

/// A lane's connection to one node.
#[derive(Debug)]
pub(super) struct Intake {
    pub(super) channel: u64,
    pub(super) connection: u64,
    address: String,
    /// The number of the lane's first batches that this node has been sent.
    pub(super) sent_count: usize,
    /// The last [`Control::ReplyLimit`] that it has been sent.
    pub(super) reply_bytes_max: u64,
    /// The last time at which the node was fit, and at which bytes of a large message moved.
    fit_us: u64,
    moved_us: u64,
    moved_bytes: u64,
}

#[derive(Debug, Default)]
pub(super) struct Link {
    pub(super) intake: Option<Intake>,
    /// True if that node leads.
    pub(super) leads: bool,
    /// The last time at which any node answered.
    pub(super) heard_us: u64,
    /// The last time at which a fit one did.
    pub(super) served_us: u64,
    /// The nodes that were left since the last progress.
    pub(super) stuck_count: u32,
    /// The addresses of the nodes that lack reports, and the time at which the first said so.
    pub(super) lacking: Vec<String>,
    lacking_us: u64,
    attempt_us: u64,
    /// No intake is opened before this time.
    paused_until_us: u64,
}

impl Link {
    /// Sends all batches again after a pause, on a new connection. Late messages of the old one are then ignored.
    pub(super) fn start_again(&mut self, far: &mut Gateways, now_us: u64) {
        self.detach(far);
        self.paused_until_us = now_us + ATTEMPT_US;
    }

    pub(super) fn detach(&mut self, far: &mut Gateways) {
        self.leads = false;
        if let Some(intake) = self.intake.take()
            && let Some(outbound) = far.get(intake.channel)
        {
            outbound.connection_count -= 1;
            outbound.channel.push(intake.connection, &Control::Close);
        }
    }
}

impl<K: Copy + Ord> Lane<K> {
    pub(crate) fn has_connection(&self, connection: u64) -> bool {
        (self.link.intake.as_ref()).is_some_and(|it| it.connection == connection)
    }

    /// Opens an intake at the best node, unless the lane has one.
    pub(super) fn attach(&mut self, place: &Place<'_>, far: &mut Gateways) {
        if self.link.intake.is_some() || place.now_us < self.link.paused_until_us {
            return;
        }
        let drawbacks = |member: &&Member| {
            let address = &member.peer_address;
            (
                self.link.lacking.contains(address),
                far.avoided_until_us(address, place.now_us),
                Some(member.id) != self.terms.leader,
                member.is_down,
                address != place.address,
            )
        };
        let Some(best) = self.members(place).min_by_key(drawbacks) else {
            return;
        };
        let has_failed = (far.avoided_until_us(&best.peer_address, place.now_us)).is_some();
        if !has_failed || place.now_us >= self.link.attempt_us + ATTEMPT_US {
            self.attach_to(&best.peer_address, place.now_us, far);
        }
    }

    /// Leaves a node that fails, and follows the leader.
    pub(super) fn steer(&mut self, place: &Place<'_>, far: &mut Gateways, out: &mut Outcomes<K>) {
        let is_needed = !self.batches.is_empty() || !self.waits.is_empty();
        if self.link.intake.is_some() && !self.is_served(place.now_us, far) {
            out.failover_count += 1;
            self.link.detach(far);
        }
        if is_needed {
            self.attach(place, far);
            self.follow_leader(place, far);
        } else if place.now_us >= self.closed_us.max(self.progress_us) + UNUSED_US {
            self.link.detach(far);
        }
    }

    /// Leaves a node that lacks reports, if another may still have them. Returns false if none can.
    pub(super) fn look_elsewhere(&mut self, place: &Place<'_>, far: &mut Gateways) -> bool {
        if self.link.lacking.is_empty() {
            self.link.lacking_us = place.now_us;
        }
        let address = self.link.intake.as_ref().map(|it| it.address.clone());
        self.link.lacking.extend(address);
        let is_untried = |it: &Member| !self.link.lacking.contains(&it.peer_address);
        let has_hope = self.has_time_to_look(place) && self.members(place).any(is_untried);
        if has_hope {
            self.link.detach(far);
        }
        has_hope
    }

    /// New requests wait meanwhile, so the search must end before they fail.
    fn has_time_to_look(&self, place: &Place<'_>) -> bool {
        place.now_us < self.link.lacking_us + place.timeout_us / 2
    }

    /// Returns false if the lane's node is gone, silent, unfit or stuck. It is then avoided.
    fn is_served(&mut self, now_us: u64, far: &mut Gateways) -> bool {
        let link = &mut self.link;
        let Some((outbound, intake)) =
            (link.intake.as_mut()).and_then(|it| Some((far.get(it.channel)?, it)))
        else {
            return false;
        };
        let silent_us = outbound.channel.silent_us(now_us);
        let sent = self.batches.iter().take(intake.sent_count);
        let travel_us = sent.map(|it| it.bytes() as u64 * US_PER_BYTE).sum::<u64>();
        if let Some(Offer::Lane(terms)) = outbound.offer
            && terms.identity == self.terms.identity
        {
            link.heard_us = link.heard_us.max(now_us - silent_us);
            self.terms.leader = terms.leader.or(self.terms.leader);
            self.terms.batch_bytes_max = terms.batch_bytes_max;
            if self.batches.is_empty() {
                self.terms.epoch = self.terms.epoch.max(terms.epoch);
            }
            // Large batches may be the very reason why a leader is slow.
            let is_excused = link.leads && terms.leader.is_some() && travel_us > DOUBT_US;
            if outbound.is_fit() || is_excused {
                intake.fit_us = now_us;
                link.served_us = link.served_us.max(now_us - silent_us);
            }
        }
        let moved_bytes = outbound.channel.moved_bytes();
        if std::mem::replace(&mut intake.moved_bytes, moved_bytes) != moved_bytes
            && outbound.channel.is_in_large_transfer()
        {
            (intake.moved_us, self.working_us) = (now_us, now_us);
        }
        let patience_us = (DOUBT_US + travel_us) << link.stuck_count.min(DOUBLINGS_MAX);
        let active_us = intake.moved_us.max(self.progress_us).max(self.working_us);
        let oldest = self.batches.front();
        let is_stuck = oldest.is_some_and(|it| now_us > it.created_us.max(active_us) + patience_us);
        link.stuck_count += u32::from(is_stuck);
        let has_failed = is_stuck || silent_us > DOUBT_US || now_us > intake.fit_us + DOUBT_US;
        if has_failed {
            far.avoid(&intake.address, now_us);
        }
        !has_failed
    }

    /// Changes to the leader once a channel to it works.
    fn follow_leader(&mut self, place: &Place<'_>, far: &mut Gateways) {
        if !self.link.lacking.is_empty() {
            if self.has_time_to_look(place) {
                return;
            }
            // No node with the reports has answered. The next gap is taken.
            let is_lacking = |it: &Intake| self.link.lacking.contains(&it.address);
            if !self.link.intake.as_ref().is_some_and(is_lacking) {
                let address = self.link.lacking[0].clone();
                if far.avoided_until_us(&address, place.now_us).is_none() {
                    self.attach_to(&address, place.now_us, far);
                }
            }
            return;
        }
        let leader = (self.members(place)).find(|it| Some(it.id) == self.terms.leader);
        let (Some(leader), Some(intake)) = (leader, &self.link.intake) else {
            return;
        };
        let address = &leader.peer_address;
        self.link.leads = intake.address == *address;
        if self.link.leads || far.avoided_until_us(address, place.now_us).is_some() {
            return;
        }
        let channel = far.open(address, self.terms.identity, place.now_us);
        let offer = far.get(channel).filter(|it| it.is_fit());
        if let Some(Offer::Lane(terms)) = offer.and_then(|it| it.offer)
            && terms.leader == Some(leader.id)
        {
            self.attach_to(address, place.now_us, far);
        }
    }

    fn attach_to(&mut self, address: &str, now_us: u64, far: &mut Gateways) {
        self.link.detach(far);
        self.link.attempt_us = now_us;
        let channel = far.open(address, self.terms.identity, now_us);
        let connection = far.new_connection(Row(0));
        let Some(outbound) = far.get(channel) else {
            return;
        };
        let resume = ToIntake::Resume {
            gateway: self.gateway,
            incarnation: self.incarnation,
            after: self.received,
        };
        outbound.connection_count += 1;
        (outbound.channel).push(connection, &Control::ToIntake(resume));
        self.link.intake = Some(Intake {
            channel,
            connection,
            address: address.to_owned(),
            sent_count: 0,
            reply_bytes_max: u64::MAX,
            fit_us: now_us,
            moved_us: now_us,
            moved_bytes: 0,
        });
    }

    fn members<'a>(&self, place: &Place<'a>) -> impl Iterator<Item = &'a Member> + use<'a, K> {
        let shard = place.state.roster().get(self.shard).into_iter();
        let members = shard.flat_map(|it| &it.contact.members);
        members.filter(|it| !it.peer_address.is_empty())
    }
}
