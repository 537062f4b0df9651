//! Turns a configured share, such as `maxmemory = "60%"`, into the same size on every leader.
//!
//! The share refers to the voter with the most memory. A leader that does not know all voters' sizes
//! may raise the limit, but never lowers it. So neither a change of leader nor a voter that is down
//! evicts a key. The measured memory still protects the smaller voters.

use group::{ClusterSetting, Group, Now, VoterSizes};
use kv::{MAXMEMORY, SPILL};

use super::Configured;
use crate::common_state::owns_common_state;

/// The time for which the status names a move of the limit.
const MOVE_SHOWN_US: u64 = 24 * 3_600 * 1_000_000;

/// The value of [`kv::Lines::share`] for a `maxmemory` that is a size. Any other holds the bits of a percentage.
const NO_SHARE: u64 = 1;

/// The configured limits that this node has seen in the log.
#[derive(Debug, Default)]
pub(super) struct ShareHistory {
    logged_bytes: Option<u64>,
    /// The limit before that one, and the time of the move.
    former: Option<(u64, u64)>,
}

impl Configured {
    /// Gives a configured share the value that the voters' sizes call for.
    pub(super) fn resolve_share(&mut self, group: &Group, now: Now) {
        let Some(percent) = self.share().and_then(|it| it.percent) else {
            return;
        };
        let logged = group.store().configured_setting(&MAXMEMORY);
        let history = &mut self.share_history;
        let before = std::mem::replace(&mut history.logged_bytes, logged);
        if let Some(bytes) = before
            && before != logged
        {
            history.former = Some((bytes, now.mono_us));
        }
        let value = match owns_common_state(group) && !self.is_share_suspended(group) {
            true => group.voter_sizes().map(|sizes| {
                let least = sizes.unknown.and(logged).unwrap_or(0);
                share_of(sizes, percent).max(least)
            }),
            // The shard that owns the settings sizes the share for all.
            false => logged,
        };
        let mut settings = self.values.iter_mut();
        if let Some((share, value)) = settings.find(|it| it.percent.is_some()).zip(value) {
            share.resize(value);
        }
    }

    /// Returns sentences for the status, if the share has moved the limit or the voters differ.
    pub(crate) fn share_notes(&self, group: &Group, now: Now) -> Vec<String> {
        let history = &self.share_history;
        let former = (history.former).filter(|it| now.since_us(it.1) < MOVE_SHOWN_US);
        let moved = former.zip(history.logged_bytes).map(|((old, _), new)| {
            format!(
                "the configured maxmemory has moved from {} MiB to {} MiB, because the machines or \
                 the share have changed",
                old >> 20,
                new >> 20
            )
        });
        moved.into_iter().chain(self.basis_note(group)).collect()
    }

    /// On the leader, names the voter that decides the share, unless all are alike.
    fn basis_note(&self, group: &Group) -> Option<String> {
        let decides = group.raft().is_leader() && owns_common_state(group);
        let share = self
            .share()
            .filter(|_| decides && !self.is_share_suspended(group))?;
        let (percent, sizes) = share.percent.zip(group.voter_sizes())?;
        let ((large, most), (small, least)) = (sizes.largest, sizes.smallest);
        let is_share_of = |bytes| share.matches(Some(ClusterSetting::share_bytes(bytes, percent)));
        let (large, small) = (large.0, small.0);
        match sizes.unknown.map(|id| id.0) {
            Some(id) if !is_share_of(most) => Some(format!(
                "the configured maxmemory stays at {} MiB, until node {id} reports its memory or is \
                 removed",
                share.value >> 20
            )),
            _ if !is_share_of(least) => Some(format!(
                "the configured maxmemory is {percent}% of the {} MiB of node {large}, but node \
                 {small} has only {} MiB",
                most >> 20,
                least >> 20
            )),
            _ => None,
        }
    }

    /// Returns the number for [`kv::Lines::share`], once this node's `maxmemory` has had its whole effect.
    pub(super) fn settled_share(&self, group: &Group) -> Option<u64> {
        let mut settings = self.values.iter();
        let line = settings.find(|it| it.setting.name == MAXMEMORY.name)?;
        let logged = group.store().configured_setting(&MAXMEMORY);
        let Some(percent) = line.percent else {
            return line.matches(logged).then_some(NO_SHARE);
        };
        // A lowered share may still wait for a voter's size.
        let sizes = group.voter_sizes();
        let is_sized = sizes.is_none_or(|it| line.matches(Some(share_of(it, percent))));
        (line.matches(logged) && (is_sized || self.is_share_suspended(group)))
            .then(|| percent.to_bits())
    }

    /// Returns true if CONFIG SET has replaced the share, so that other machines must not bring it back.
    ///
    /// Another percentage is a later change, and wins. Lower feature levels cannot tell it from other machines, so
    /// they protect only a cluster that spills, whose data may exceed any share.
    fn is_share_suspended(&self, group: &Group) -> bool {
        let store = group.store();
        if store.configured_setting(&MAXMEMORY).is_none() || !store.is_commanded(&MAXMEMORY) {
            return false;
        }
        if store.feature_level() < levels::LINES {
            return store.setting(&SPILL) == 1;
        }
        let own = self.share().and_then(|it| it.percent).map(f64::to_bits);
        let logged = store.lines().share;
        logged == 0 || own == Some(logged)
    }

    fn share(&self) -> Option<&ClusterSetting> {
        self.values.iter().find(|it| it.percent.is_some())
    }
}

/// The result is never 0, which would mean no limit.
fn share_of(sizes: VoterSizes, percent: f64) -> u64 {
    ClusterSetting::share_bytes(sizes.largest.1, percent).max(1 << 20)
}
