//! Keeps a shard from passing the feature level of its cluster. That would stop moves, and end the way back.
//!
//! A group that waits for its enrolment rises only to a level that its cluster has named. A new one asks the node of
//! `shard-of`, which any release answers. The node that enrols a group names its own level too.
//! A closed shard rises to the level of any other, because it opens only once it has copied the users from there.

use std::cmp::Ordering;

use crate::message::{Body, Introduction};
use crate::overview::Overview;
use crate::roster::ShardId;
use crate::state::{Standing, State};

use super::host::Host;
use super::{Agent, Turn};

/// The token with which a new group asks for the level.
pub(super) const TOKEN: u64 = 1 << 62;

impl<C> Agent<C> {
    /// Returns the highest level that a cluster has named to this group, or 0.
    pub fn named_level(&self) -> u32 {
        self.named_level
    }

    /// Returns the highest level of another shard, if this node leads a closed one.
    pub fn level_to_open(&self, state: &State) -> Option<u32> {
        let is_closed = state.standing() == Standing::Closed;
        let peers = &self.leader.as_ref().filter(|_| is_closed)?.peers;
        let reports = (state.roster().shards()).filter_map(|(it, _)| peers.report(state, it));
        reports.map(|it| it.figures.level).max()
    }

    /// Returns the level of the first shard if that could rise and does not, or 0 while its level is unknown.
    pub fn held_level_of_first(&self, state: &State) -> Option<u32> {
        if !state.is_sharded() || state.is_first() {
            return None;
        }
        let leader = self.leader.as_ref();
        match leader.and_then(|it| it.peers.report(state, ShardId::FIRST)) {
            Some(it) => (it.figures.level != it.figures.level_max).then_some(it.figures.level),
            None => Some(0),
        }
    }
}

/// Returns the level that a message names for this group.
pub(super) fn named_by(body: &Body) -> Option<u32> {
    match *body {
        Body::Level(level)
        | Body::Introduction {
            token: TOKEN,
            about: Introduction { level, .. },
        } => Some(level),
        _ => None,
    }
}

/// Asks a group to rise to this shard's level.
pub(super) fn name(turn: &mut Turn<'_, impl Host>, identity: u64, about: &Introduction) {
    let level = turn.local.figures.level;
    if about.level < level {
        let addresses = about
            .contact
            .members
            .iter()
            .map(|it| it.peer_address.as_str());
        (turn.outbox).send_sealed(turn.host, addresses, Body::Level(level), identity);
    }
}

/// Returns true if a group may join at its level, and false while it may still rise. The error continues a sentence
/// about the group. Only a replacement has `others`.
///
/// A disaster can interrupt `finish-upgrade`, which needs all shards. So a replacement may have a level that its data
/// or another shard has reached.
pub(super) fn fits(
    turn: &Turn<'_, impl Host>,
    about: &Introduction,
    others: Option<&Overview>,
    is_late: bool,
) -> Result<bool, String> {
    let (own, theirs, has_data) = (
        turn.local.figures.level,
        about.level,
        about.number.is_some(),
    );
    let mut views = others.iter().flat_map(|it| &it.shards);
    match theirs.cmp(&own) {
        Ordering::Equal => Ok(true),
        Ordering::Greater if has_data || views.any(|it| it.level >= theirs) => Ok(true),
        Ordering::Greater => Err(format!(
            "runs at feature level {theirs}, and this shard at {own}; start its nodes on empty disks with \
             --feature-level-max {own}"
        )),
        Ordering::Less if !is_late => Ok(false),
        // A failover needs only a majority of the standbys, and a rise needs all.
        Ordering::Less if has_data && theirs >= levels::OLDEST_SERVED => Ok(true),
        Ordering::Less => Err(format!(
            "stays at feature level {theirs}, and this shard runs at {own}; start all its nodes, with this release and \
             without feature-level-max, and repeat the command"
        )),
    }
}
