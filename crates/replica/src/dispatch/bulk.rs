//! Starts a write of many keys, which goes through the log in parts: see [`crate::bulk`].

use buggify::Point;
use kv::{BulkWrite, CommandSpec};

use crate::batch::push_caller;
use crate::bulk::FEATURE_LEVEL;
use crate::config::ClientId;
use crate::node::Node;
use crate::plan::Plan;

use super::{Run, Target};

/// The fewest keys of a bulk write. Fewer delay other clients by a few milliseconds at most.
const KEYS_MIN: usize = 4_096;

/// More than the encoded caller of a record takes.
const CALLER_BYTES_MAX: usize = 64;

/// Returns the number of steps that a write has within a bulk write.
#[inline]
pub(super) fn key_count(spec: &CommandSpec, args: &[&[u8]]) -> usize {
    BulkWrite::arguments_per_key(spec).map_or(1, |count| (args.len() - 1) / count)
}

/// Returns the arguments that the gateway checks against a user's rights. The replicas check all
/// keys of a bulk write, part by part.
pub(super) fn checked_early<'a>(spec: &CommandSpec, args: &'a [&'a [u8]]) -> &'a [&'a [u8]] {
    match BulkWrite::arguments_per_key(spec) {
        Some(count) => &args[..args.len().min(1 + count * KEYS_MIN)],
        None => args,
    }
}

impl Node<'_> {
    /// Returns true if a write of this size goes in parts.
    #[inline]
    pub(super) fn is_bulk(&self, key_count: usize, bytes: usize) -> bool {
        let has_many_keys =
            key_count >= KEYS_MIN || (key_count > 1 && buggify::is_active(Point::WriteInParts));
        has_many_keys
            && bytes + CALLER_BYTES_MAX <= BulkWrite::BYTES_MAX
            && self.group.machine.feature_level() >= FEATURE_LEVEL
            // The room on a full disk is counted for one entry.
            && !self.group.has_full_disk()
    }

    /// Starts a bulk write as a run of its own, after `run`. `encode` adds its record and its steps.
    pub(super) fn start_bulk(
        &mut self,
        client: ClientId,
        run: &mut Run,
        bytes: usize,
        encode: impl FnOnce(&mut Vec<u8>, &mut Plan),
    ) {
        if run.target == Target::Reads {
            self.target_log(run);
        }
        let gateway = &mut *self.gateway;
        let Some(session) = gateway.sessions.find_mut(client) else {
            return;
        };
        session.runs_in_flight += 1;
        // A later request would overtake the parts.
        session.solo = true;
        let mut record = Vec::with_capacity(CALLER_BYTES_MAX + bytes);
        push_caller(&mut record, &gateway.access.caller(&session.login));
        let mut plan = Plan::default();
        encode(&mut record, &mut plan);
        plan.end_run(client);
        plan.arrived_us = Some(gateway.now.mono_us);
        gateway.uploads.push(client, record, plan);
    }
}
