//! Receives and starts a write of many keys, which goes through the log in parts: see [`crate::bulk`].
//!
//! No turn may handle all of its keys. So the gateway encodes them while they arrive. It then starts
//! the request with its last keys only, and joins the [earlier ones](EarlierKeys) without a copy.

use std::ops::Range;

use buggify::Point;
use kv::{BulkWrite, CommandSpec};
use resp::RequestParser;

use crate::COMMANDS;
use crate::batch::push_caller;
use crate::bulk::FEATURE_LEVEL;
use crate::config::ClientId;
use crate::encoding::{encoded_length, push_argument, push_head};
use crate::node::Node;
use crate::plan::Plan;
use crate::session::{EarlierKeys, InputBuffer, MANY_PIECES};
use crate::spool::Spool;

use super::{Request, Run, Taken, Target};

/// The fewest keys of a bulk write. Fewer delay other clients by a few milliseconds at most.
pub(super) const KEYS_MIN: usize = 4_096;

/// More than the encoded caller of a record takes.
const CALLER_BYTES_MAX: usize = 64;

/// Returns the number of steps that a write has within a bulk write, and its encoded size. Both
/// include the earlier keys in `input`.
#[inline]
pub(super) fn size(input: &InputBuffer, spec: &CommandSpec, args: &[&[u8]]) -> (usize, usize) {
    let count = input.earlier.as_ref().map_or(0, |earlier| earlier.count) + args.len() - 1;
    (
        BulkWrite::arguments_per_key(spec).map_or(1, |width| count / width),
        encoded_length(args.iter().copied()) + input.earlier_bytes(),
    )
}

/// Encodes a request, with its earlier keys between its name and its other arguments.
pub(super) fn encode(
    earlier: Option<Box<EarlierKeys>>,
    spec: &CommandSpec,
    db: u8,
    args: &[&[u8]],
) -> Spool {
    let (earlier, mut command) = (earlier.unwrap_or_default(), Spool::default());
    push_head(command.end(), spec.id, db, earlier.count + args.len());
    push_argument(command.end(), args[0]);
    command.append(earlier.encoded);
    for arg in &args[1..] {
        push_argument(command.end(), arg);
    }
    command
}

impl Node<'_> {
    /// Encodes the keys that an incomplete MSET, DEL or UNLINK has so far, if they are many. Returns
    /// the number of bytes that this consumes.
    pub(super) fn take_earlier_keys(
        &mut self,
        client: ClientId,
        parser: &mut RequestParser,
        input: &[u8],
    ) -> Option<usize> {
        let count_min = match buggify::is_active(Point::WriteInParts) {
            true => 2,
            false => MANY_PIECES,
        };
        if parser.args().len() < count_min {
            return None;
        }
        let session = self.gateway.sessions.find_mut(client)?;
        let arg = |range: &Range<usize>| &input[range.clone()];
        let (name, ranges) = parser.args().split_at(usize::from(!parser.is_rest()));
        let name = match &session.input.earlier {
            Some(earlier) => &earlier.name[..],
            None => arg(name.first()?),
        };
        let spec = COMMANDS.lookup(name)?;
        let width = BulkWrite::arguments_per_key(spec)?;
        // At least one key stays, so that the rest is a valid request.
        let count = (ranges.len() + parser.args_left() - width).min(ranges.len()) / width * width;
        let ranges = ranges.get(..count).filter(|ranges| !ranges.is_empty())?;
        // A forbidden key stays too, and the checks of the rest find it.
        if let Some(user) = self.group.machine.store.users().by_id(session.login.user) {
            let is_allowed = |key: &[Range<usize>]| {
                let request = Request::from_iter([name].into_iter().chain(key.iter().map(arg)));
                user.root_allows(spec, &request)
            };
            ranges.chunks(width).all(is_allowed).then_some(())?;
        }
        let name = name.to_vec();
        let earlier = session.input.earlier.get_or_insert_default();
        (earlier.name, earlier.count) = (name, earlier.count + count);
        for range in ranges {
            push_argument(earlier.encoded.end(), &input[range.clone()]);
        }
        if earlier.count + parser.args_left() >= KEYS_MIN * width {
            self.gateway.note_bulk();
        }
        Some(parser.split_after(count + usize::from(!parser.is_rest())))
    }

    /// Starts a request of which the input holds only the last keys.
    #[cold]
    pub(super) fn start_rest(&mut self, client: ClientId, run: &mut Run, rest: &[&[u8]]) -> Taken {
        let earlier = self.session(client).input.earlier.as_ref();
        let name = earlier.map_or(Vec::new(), |earlier| earlier.name.clone());
        let taken = self.start(client, run, &[&[&name[..]], rest].concat());
        if taken == Taken::Yes {
            self.session(client).input.earlier = None;
        }
        taken
    }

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
        encode: impl FnOnce(&mut Spool, &mut Plan),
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
        let mut record = Spool::default();
        push_caller(record.end(), &gateway.access.caller(&session.login));
        let mut plan = Plan::default();
        encode(&mut record, &mut plan);
        plan.end_run(client);
        plan.arrived_us = Some(gateway.now.mono_us);
        gateway.uploads.push(client, record, plan);
    }
}
