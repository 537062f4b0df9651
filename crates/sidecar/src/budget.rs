//! Counts the memory of all connections, and decides how much each may read.
//!
//! Only a whole frame can leave the sidecar. So if all reading stopped at a limit, the parts of frames could fill it
//! for good. Instead, the reading of requests and of replies slows down in three steps, each flow by itself:
//!
//! 1. All connections read while the large ones together hold little.
//! 2. Beyond that, a connection reads only while it is small. Ordinary requests thus pass a broadcast or a bulk load.
//! 3. The others queue for the *turn*. Its holder reads to the end of its frame, which then leaves.
//!
//! A frame of known length starts only if all of it fits, and large frames leave a reserve to the small connections.
//! A reply frees its request, so replies never queue behind requests.

use std::collections::VecDeque;

/// A connection is small in a flow while it holds less than this.
const SMALL_BYTES: usize = 8 << 10;

/// The most bytes that one read brings.
const READ_BYTES: usize = 64 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Flow {
    Requests,
    Replies,
}

pub(crate) const FLOWS: [Flow; 2] = [Flow::Requests, Flow::Replies];

/// The memory of one connection.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Charge {
    /// The bytes that stay while it is idle: its structures, subscriptions and watches.
    pub(crate) lasting_bytes: usize,
    /// The bytes of each [`Flow`].
    pub(crate) flow_bytes: [usize; 2],
    /// The largest copy that its next event may make, when a buffer grows or a whole frame is passed on.
    pub(crate) copy_bytes: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fit {
    Now,
    /// Other connections must free memory first.
    Later,
    Never,
}

#[derive(Debug)]
pub(crate) struct Budget {
    bytes_max: usize,
    lasting_bytes: usize,
    buffered_bytes: usize,
    /// The copy of the last connection that has had an event. If it counted only once it is made,
    /// one large frame could take the process to twice the limit.
    copy_bytes: usize,
    lanes: [Lane; 2],
}

#[derive(Debug, Default)]
pub(crate) struct Lane {
    /// The bytes by which the connections exceed [`SMALL_BYTES`].
    excess_bytes: usize,
    pub(crate) turn: Option<Turn>,
    /// The slots of the connections that wait for the turn.
    pub(crate) queue: VecDeque<usize>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Turn {
    pub(crate) slot: usize,
    pub(crate) has_read: bool,
    /// The time of its start, or of its last read.
    pub(crate) active_us: u64,
}

impl Budget {
    pub(crate) fn new(bytes_max: usize) -> Budget {
        Budget {
            bytes_max,
            lasting_bytes: 0,
            buffered_bytes: 0,
            copy_bytes: 0,
            lanes: Default::default(),
        }
    }

    /// Replaces a connection's charge.
    #[inline]
    pub(crate) fn recharge(&mut self, charge: &mut Charge, new: Charge) {
        let old = std::mem::replace(charge, new);
        self.lasting_bytes = self.lasting_bytes - old.lasting_bytes + new.lasting_bytes;
        self.buffered_bytes = self.buffered_bytes - old.buffered_bytes() + new.buffered_bytes();
        self.copy_bytes = new.copy_bytes;
        for flow in FLOWS {
            let excess_bytes = &mut self.lane_mut(flow).excess_bytes;
            *excess_bytes = *excess_bytes - old.excess_bytes(flow) + new.excess_bytes(flow);
        }
    }

    pub(crate) fn lane_mut(&mut self, flow: Flow) -> &mut Lane {
        &mut self.lanes[flow as usize]
    }

    #[inline]
    pub(crate) fn lane(&self, flow: Flow) -> &Lane {
        &self.lanes[flow as usize]
    }

    /// Returns true if a further connection leaves a quarter of the memory to requests and replies.
    pub(crate) fn admits(&self, lasting_bytes: usize) -> bool {
        self.lasting_bytes + lasting_bytes <= self.bytes_max / 4 * 3
    }

    /// Returns the bytes that a connection may read while memory is short. `lacking_bytes` is the least that its
    /// frame still needs, or `None` if it can free memory without reading.
    pub(crate) fn room(
        &self,
        (slot, flow): (usize, Flow),
        charge: &Charge,
        lacking_bytes: Option<usize>,
    ) -> usize {
        let (lane, bytes) = (self.lane(flow), charge.flow_bytes[flow as usize]);
        let has_turn = lane.turn.is_some_and(|it| it.slot == slot)
            && self.fit(charge, lacking_bytes) == Fit::Now;
        let is_alone = lane.excess_bytes - charge.excess_bytes(flow) < self.capacity() / 8;
        // The small connections must leave room for the frame that a turn completes.
        let excess_bytes = self.lanes[0].excess_bytes + self.lanes[1].excess_bytes;
        let has_small_room = self.buffered_bytes - excess_bytes < self.capacity() / 2
            && self.buffered_bytes + READ_BYTES < self.capacity();
        match lacking_bytes {
            _ if has_turn && is_alone && !self.is_used_up() => READ_BYTES,
            // The start of its next frame must leave it small.
            Some(lacking_bytes) if has_turn => lacking_bytes.clamp(SMALL_BYTES / 2, READ_BYTES),
            _ if has_small_room => SMALL_BYTES.saturating_sub(bytes),
            _ => 0,
        }
    }

    /// Returns true if the holder of the turn may give it to the next connection.
    pub(crate) fn is_turn_over(&self, flow: Flow, charge: &Charge, has_frame: bool) -> bool {
        !self.is_short(flow)
            || charge.excess_bytes(flow) == 0
            || (has_frame && self.lane(flow).excess_bytes < self.capacity() / 4)
    }

    /// Returns true if not all connections may read in this flow.
    #[inline]
    pub(crate) fn is_short(&self, flow: Flow) -> bool {
        self.lane(flow).excess_bytes >= self.capacity() / 8 || self.is_used_up()
    }

    #[inline]
    pub(crate) fn is_used_up(&self) -> bool {
        self.buffered_bytes >= self.capacity() / 4 * 3
    }

    /// Judges whether a connection can complete its frame, and make a copy of it.
    pub(crate) fn fit(&self, charge: &Charge, lacking_bytes: Option<usize>) -> Fit {
        let rest_bytes = lacking_bytes.unwrap_or(0).min(self.bytes_max) + READ_BYTES;
        let more_bytes = charge.copy_bytes + 2 * rest_bytes;
        let (own_bytes, capacity) = (charge.buffered_bytes() + more_bytes, self.capacity());
        let unreserved = capacity - capacity / 16;
        let limit = if own_bytes > unreserved {
            capacity
        } else {
            unreserved
        };
        match self.buffered_bytes + more_bytes <= limit {
            true => Fit::Now,
            false if own_bytes <= capacity => Fit::Later,
            false => Fit::Never,
        }
    }

    #[inline]
    pub(crate) fn is_exceeded(&self) -> bool {
        self.lasting_bytes + self.buffered_bytes + self.copy_bytes > self.bytes_max
    }

    pub(crate) fn buffered_bytes(&self) -> usize {
        self.buffered_bytes
    }

    /// Returns the bytes that requests and replies may have.
    #[inline]
    fn capacity(&self) -> usize {
        self.bytes_max.saturating_sub(self.lasting_bytes)
    }
}

impl Charge {
    pub(crate) fn bytes(&self) -> usize {
        self.lasting_bytes + self.buffered_bytes()
    }

    #[inline]
    fn buffered_bytes(&self) -> usize {
        self.flow_bytes[0] + self.flow_bytes[1]
    }

    #[inline]
    pub(crate) fn excess_bytes(&self, flow: Flow) -> usize {
        self.flow_bytes[flow as usize].saturating_sub(SMALL_BYTES)
    }
}
