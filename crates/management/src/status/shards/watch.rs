//! Builds the table of the shards from this node's log and its leader's overview.

use std::collections::{BTreeMap, VecDeque};

use shards::{Overview, ShardId, ShardView, SlotSet, Standing, State};

use super::info::{Figures, ShardInfo, ShardTable};

/// The time for which the measured offsets of a shard's clock count.
const CLOCK_WINDOW_US: u64 = 5_000_000;

/// Remembers since when each shard has been silent or behind. Both are ordinary for a moment.
#[derive(Debug, Default)]
pub(in crate::status) struct ShardWatch {
    /// The time of each shard's last report. A new leader has heard nobody yet.
    heard_us: BTreeMap<ShardId, u64>,
    /// The version of each shard that lacks common state, and the time at which it was first seen.
    behind: BTreeMap<ShardId, (u64, u64)>,
    /// The recent offsets of each shard's clock, each with its time, oldest first.
    clocks: BTreeMap<ShardId, VecDeque<(u64, i64)>>,
}

impl ShardWatch {
    /// Returns `None` if the node belongs to no sharded cluster.
    pub(in crate::status) fn table(
        &mut self,
        state: &State,
        overview: Option<&Overview>,
        now_us: u64,
    ) -> Option<ShardTable> {
        if overview.is_none() {
            *self = ShardWatch::default();
        }
        // The roster of such a shard is outdated.
        if state.cluster() == 0 || state.standing() == Standing::Retired {
            return None;
        }
        let mut slots: BTreeMap<ShardId, SlotSet> = BTreeMap::new();
        for (range, owner) in state.map().ranges() {
            slots.entry(owner).or_default().insert(range);
        }
        let mut lines = Vec::new();
        for (number, shard) in state.roster().shards() {
            let mut line = ShardInfo::of(number, shard, slots.remove(&number).unwrap_or_default());
            if let Some(overview) = overview {
                self.measure(&mut line, overview, now_us);
            }
            lines.push(line);
        }
        Some(ShardTable::of(lines, overview))
    }

    /// Adds the silence and the figures to a shard's line.
    fn measure(&mut self, line: &mut ShardInfo, overview: &Overview, now_us: u64) {
        let number = line.number;
        let view_of = |number| overview.shards.iter().find(|it| it.number == number);
        let heard_us = self.heard_us.entry(number).or_insert(now_us);
        let Some(view) = view_of(number) else {
            line.silent_ms = Some(now_us.saturating_sub(*heard_us) / 1_000);
            return;
        };
        *heard_us = now_us.saturating_sub(view.silent_ms.saturating_mul(1_000));
        let version = view.common_version;
        let is_behind = view_of(ShardId::FIRST).is_some_and(|it| it.common_version > version);
        let known = self.behind.remove(&number);
        let since_us = known.filter(|it| it.0 == version).map_or(now_us, |it| it.1);
        if is_behind {
            self.behind.insert(number, (version, since_us));
        }
        let is_lasting = now_us.saturating_sub(since_us) / 1_000 > ShardView::SILENT_MS_MAX;
        let off_ms = self.clock_off_ms(view, now_us);
        line.silent_ms = Some(view.silent_ms);
        line.figures = Some(Figures::of(view, is_behind && is_lasting, off_ms));
    }

    /// Returns the smallest recent offset, because a delayed report looks like a clock that is behind.
    fn clock_off_ms(&mut self, view: &ShardView, now_us: u64) -> i64 {
        let recent = self.clocks.entry(view.number).or_default();
        recent.retain(|(at_us, _)| now_us < at_us + CLOCK_WINDOW_US);
        recent.push_back((now_us, view.clock_off_ms));
        let offsets = recent.iter().map(|(_, off_ms)| *off_ms);
        offsets.min_by_key(|it| it.unsigned_abs()).unwrap_or(0)
    }
}
