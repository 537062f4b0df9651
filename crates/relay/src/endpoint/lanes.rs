//! Serves the connections of lanes, and tells each relay how this shard takes writes.

use group::Group;
use group::LARGE_WRITE_BYTES;

use crate::channel::{Context, Control, Frame, Place};
use crate::reports::Reports;
use crate::wire::{Offer, Terms, ToIntake};

use super::intake::{Intake, Log};
use super::{Endpoint, Inbound, Sessions};

/// The limit on a batch changes in steps of this size, so that it is rarely sent.
const LIMIT_STEP_BYTES: u64 = 8 << 20;

/// The interval at which a relay gets a reading of the clock. A delayed one shortens its deadlines until the next.
const CLOCK_US: u64 = 1_000_000;

/// A limit of this size refuses nothing, because no write is larger.
const AMPLE_BYTES: u64 = 576 << 20;

impl<S: Copy + Ord> Endpoint<S> {
    /// Logs the batches that have come, and sends the new reports. Call it before [`Endpoint::poll`].
    /// Returns true if it has logged a batch.
    pub fn serve_lanes(
        &mut self,
        place: &Place<'_>,
        (group, reports): (&Group, &mut Reports),
        node: &mut impl Log<Id = S>,
    ) -> bool {
        let (offer, mut has_logged) = (offer(group, node), false);
        let bytes_max = batch_bytes_max(group, self.channels.len());
        for inbound in self.channels.values_mut().filter(|it| !it.has_said_bye) {
            if std::mem::replace(&mut inbound.batch_bytes_max, bytes_max) != bytes_max {
                inbound.channel.push(0, &Control::BatchLimit(bytes_max));
            }
            if place.now_us >= inbound.clock_due_us {
                inbound.clock_due_us = place.now_us + CLOCK_US;
                inbound.channel.push(0, &Control::Clock(place.now_us));
            }
            let last = inbound.offer.replace(offer);
            if last != Some(offer) {
                inbound.channel.push(0, &Control::Offer(offer));
            }
            if last.is_none()
                && let zone = group.zone(group.config().node)
                && !zone.is_empty()
            {
                inbound.channel.push(0, &Control::Zone(zone.to_owned()));
            }
            // Another relay takes its batches to a node that stays.
            let takes_batches = !node.is_stopping() || inbound.address == place.address;
            for (connection, intake) in &mut inbound.intakes {
                if !takes_batches {
                    intake.drop_queue();
                }
                let channel = (&mut inbound.channel, *connection);
                has_logged |= intake.serve(channel, (group, reports), node, place.now_us);
            }
        }
        let intakes = self.channels.values().flat_map(|inbound| {
            let heard_us = place.now_us - inbound.channel.silent_us(place.now_us);
            inbound
                .intakes
                .values()
                .map(move |it| (it.gateway, heard_us))
        });
        reports.set_intakes(intakes, node.kept_bytes_max());
        has_logged
    }
}

impl<S: Copy> Inbound<S> {
    /// Takes a frame of a lane. Returns any other.
    pub(super) fn take_lane_frame<'a>(
        &mut self,
        connection: u64,
        frame: Frame<'a>,
        node: &mut impl Sessions<Id = S>,
    ) -> Option<Frame<'a>> {
        match frame {
            Frame::Control(Control::ToIntake(ToIntake::Resume {
                gateway,
                incarnation,
                after,
            })) => {
                let context = Context {
                    address: self.address.clone(),
                    ..Context::default()
                };
                (self.intakes.entry(connection)).or_insert_with(|| {
                    Intake::new(gateway, incarnation, after, node.open(&context))
                });
            }
            Frame::Control(Control::ToIntake(ToIntake::Batch { record, may_refuse })) => {
                self.intakes.get_mut(&connection)?.push(record, may_refuse);
            }
            Frame::Control(Control::Deadline(deadline_us)) => {
                self.intakes.get_mut(&connection)?.next_deadline_us = Some(deadline_us);
            }
            Frame::Control(Control::ReplyLimit(bytes)) => {
                let bytes = bytes.try_into().unwrap_or(usize::MAX);
                self.intakes.get_mut(&connection)?.reply_bytes_max = bytes;
            }
            Frame::Control(Control::Close) if self.intakes.contains_key(&connection) => {
                node.close(self.intakes.remove(&connection)?.session);
            }
            other => return Some(other),
        }
        None
    }
}

/// Returns one relay's share of the shard's spare memory. A batch arrives whole before the node can
/// refuse it, and all relays can send one at the same moment.
fn batch_bytes_max(group: &Group, relay_count: usize) -> u64 {
    match group.spare_memory_bytes() / group.share_count().max(relay_count as u64) {
        AMPLE_BYTES.. => u64::MAX,
        bytes => {
            // The margin above the usual limit holds the head of a batch.
            let usual_bytes = group.config().entry_bytes_max.max(LARGE_WRITE_BYTES) as u64;
            (bytes - bytes % LIMIT_STEP_BYTES).max(usual_bytes + (64 << 10))
        }
    }
}

fn offer(group: &Group, node: &impl Log) -> Offer {
    let (state, config) = (group.store().shards(), group.config());
    match group.has_reached_floor() && node.has_users() {
        true => Offer::Lane(Terms {
            identity: state.identity(),
            epoch: state.epoch(),
            leader: group.raft().leader().map(|leader| leader.0),
            batch_bytes_max: config.batch_bytes_max.min(config.entry_bytes_max) as u64,
        }),
        false => Offer::Wait,
    }
}
