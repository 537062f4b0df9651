//! Writes a node's view of the shards as fields of `INFO status`. An unsharded cluster has none.

use std::collections::{BTreeMap, VecDeque};
use std::fmt::Display;

use replica::Replica;
use shards::{Overview, Shard, ShardId, ShardView, SlotSet, Standing, State};

type Field = (String, String);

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
    /// Returns the few fields that also travel with pings.
    pub(in crate::status) fn own_fields(replica: &Replica) -> Vec<Field> {
        let state = replica.shards();
        let mut fields = Vec::new();
        if state.is_sharded() {
            fields.push(field("shard_standing", state.standing().name()));
            fields.push(field("shard_enrolled", u8::from(state.cluster() != 0)));
            fields.extend(state.number().map(|it| field("shard_number", it)));
        }
        let waiting = spaced(replica.shards_waiting());
        fields.extend((!waiting.is_empty()).then(|| field("shards_waiting", waiting)));
        fields
    }

    /// Returns the fields that describe all shards.
    pub(in crate::status) fn table_fields(
        &mut self,
        state: &State,
        overview: Option<&Overview>,
        now_us: u64,
    ) -> Vec<Field> {
        if overview.is_none() {
            *self = ShardWatch::default();
        }
        // The roster of such a shard is outdated.
        if state.cluster() == 0 || state.standing() == Standing::Retired {
            return Vec::new();
        }
        let mut slots: BTreeMap<ShardId, SlotSet> = BTreeMap::new();
        for (range, owner) in state.map().ranges() {
            slots.entry(owner).or_default().insert(range);
        }
        let mut fields = Vec::new();
        for (number, shard) in state.roster().shards() {
            let mut value = listing(shard, &slots.remove(&number).unwrap_or_default());
            if let Some(overview) = overview {
                value += &self.figures(number, overview, now_us);
            }
            fields.push((format!("shard_{number}"), value));
        }
        let Some(overview) = overview else {
            return fields;
        };
        for (place, it) in overview.moves.iter().enumerate() {
            let (from, to, range, departed) = (it.from, it.to, it.range, u8::from(it.has_departed));
            let value = format!("from={from},to={to},slots={range},departed={departed}");
            fields.push((format!("shard_move_{place}"), value));
        }
        fields.push(field("shards_resting", u8::from(overview.is_resting)));
        fields.push(field("shards_lacking", spaced(overview.lacking.ranges())));
        fields
    }

    fn figures(&mut self, number: ShardId, overview: &Overview, now_us: u64) -> String {
        let view_of = |number| overview.shards.iter().find(|it| it.number == number);
        let heard_us = self.heard_us.entry(number).or_insert(now_us);
        let Some(view) = view_of(number) else {
            return format!(",silent_ms={}", now_us.saturating_sub(*heard_us) / 1_000);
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
        format!(
            ",silent_ms={},keys={},bytes={},full={},level={},old_users={},clock_off_ms={}",
            view.silent_ms,
            view.key_count,
            view.bytes,
            u8::from(!view.has_room),
            view.level,
            u8::from(is_behind && is_lasting),
            self.clock_off_ms(view, now_us),
        )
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

/// Describes a shard by the facts in this node's log.
fn listing(shard: &Shard, slots: &SlotSet) -> String {
    let members = &shard.contact.members;
    // A member that was never heard has no address at all.
    let heard = members.iter().filter(|it| !it.client_address.is_empty());
    let without_direct = heard.filter(|it| it.direct_address.is_empty());
    format!(
        "status={},slots={},nodes={},down={},leader={},without_direct={}",
        shard.status.name(),
        spaced(slots.ranges()),
        members.len(),
        spaced(members.iter().filter(|it| it.is_down).map(|it| it.id)),
        shard.contact.leader().map_or("", |it| &it.client_address),
        spaced(without_direct.map(|it| it.id)),
    )
}

fn field(name: &str, value: impl Display) -> Field {
    (name.to_owned(), value.to_string())
}

/// Joins a list with spaces, because commas separate the parts of a field.
fn spaced(items: impl IntoIterator<Item = impl Display>) -> String {
    let texts: Vec<String> = items.into_iter().map(|it| it.to_string()).collect();
    texts.join(" ")
}
