//! A node's view of the shards, parsed from fields of INFO.

use std::collections::BTreeMap;

use shards::{Move, SLOT_COUNT, ShardId, ShardView, SlotRange, SlotSet, Standing, Status};

use crate::status::node_info::part;

/// The place of a node's group in a sharded cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Membership {
    pub(crate) standing: Standing,
    /// `None` for a new shard. A recovered or restored one remembers its number.
    pub(crate) number: Option<ShardId>,
    pub(super) is_enrolled: bool,
}

/// All shards, as one node knows them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ShardTable {
    /// In ascending order.
    pub(crate) shards: Vec<ShardInfo>,
    pub(crate) moves: Vec<Move>,
    /// The slots whose data no shard has.
    pub(crate) lacking: SlotSet,
    /// False while the node hears no leader. It then knows only the shards and their slots.
    pub(crate) is_current: bool,
    is_resting: bool,
}

/// One line of the [`ShardTable`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ShardInfo {
    pub(crate) number: ShardId,
    pub(crate) status: Status,
    pub(crate) slots: SlotSet,
    pub(super) node_count: u64,
    /// The ids of the nodes that its leader does not reach.
    pub(super) nodes_down: Vec<u64>,
    /// The client address of its last known leader; empty if unknown.
    pub(super) leader: String,
    /// The ids of its nodes that lack a direct port.
    pub(crate) without_direct: Vec<u64>,
    pub(super) silent_ms: u64,
    /// `None` until the shard has reported to this shard's leader.
    pub(crate) figures: Option<Figures>,
}

/// The measurements in a shard's last report.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Figures {
    pub(crate) key_count: u64,
    pub(crate) bytes: u64,
    is_full: bool,
    has_old_users: bool,
    pub(super) level: u64,
    pub(super) clock_off_ms: i64,
}

impl Membership {
    /// Returns `None` for a node of an unsharded cluster.
    pub(in crate::status) fn parse(fields: &BTreeMap<&str, &str>) -> Option<Membership> {
        let standing = match *fields.get("shard_standing")? {
            "open" => Standing::Open,
            "retired" => Standing::Retired,
            _ => Standing::Closed,
        };
        Some(Membership {
            standing,
            number: fields.get("shard_number").and_then(|it| shard_id(it)),
            is_enrolled: fields.get("shard_enrolled") == Some(&"1"),
        })
    }

    pub(crate) fn is_open(&self) -> bool {
        self.standing == Standing::Open
    }

    pub(super) fn name(&self) -> String {
        let name = self.number.map(|number| format!("shard {number}"));
        name.unwrap_or_else(|| "this new shard".to_owned())
    }
}

impl ShardTable {
    /// Returns `None` if the fields list no shard.
    pub(in crate::status) fn parse(fields: &BTreeMap<&str, &str>) -> Option<ShardTable> {
        let named = |prefix: &'static str| {
            let fields = fields.iter();
            fields.filter_map(move |(name, value)| Some((name.strip_prefix(prefix)?, *value)))
        };
        let shards = named("shard_").filter_map(|(number, value)| ShardInfo::parse(number, value));
        let mut shards: Vec<ShardInfo> = shards.collect();
        shards.sort_by_key(|shard| shard.number);
        let moves = named("shard_move_").filter_map(|(_, value)| parse_move(value));
        let mut moves: Vec<Move> = moves.collect();
        moves.sort_by_key(|it| it.from);
        let resting = fields.get("shards_resting");
        (!shards.is_empty()).then(|| ShardTable {
            shards,
            moves,
            lacking: slot_set(fields.get("shards_lacking").unwrap_or(&"")),
            is_current: resting.is_some(),
            is_resting: resting == Some(&"1"),
        })
    }

    /// Returns true if all shards are active and heard, and no slot has to move.
    pub(crate) fn is_balanced(&self) -> bool {
        // The leader's overview may be older than the roster.
        let is_settled = |it: &ShardInfo| it.status == Status::Active && it.heard().is_some();
        self.is_resting && self.shards.iter().all(is_settled)
    }

    /// Counts the slots of the shards that are silent or wait for their grant.
    pub(crate) fn slots_down(&self) -> u16 {
        let down = self.shards.iter().filter(|shard| shard.is_down());
        down.fold(0, |sum, shard| sum.saturating_add(shard.slots.count()))
    }

    /// Returns the shards whose logs' times are furthest behind and ahead, and their difference.
    pub(crate) fn clock_spread(&self) -> Option<(ShardId, ShardId, u64)> {
        let clocks = self.shards.iter();
        let clocks = clocks.filter_map(|it| Some((it.heard()?.clock_off_ms, it.number)));
        let (behind, ahead) = (clocks.clone().min()?, clocks.max()?);
        Some((behind.1, ahead.1, ahead.0.abs_diff(behind.0)))
    }
}

impl ShardInfo {
    fn parse(number: &str, value: &str) -> Option<ShardInfo> {
        let count = |prefix| part(value, prefix).parse::<u64>().ok();
        let statuses = [Status::Pending, Status::Leaving, Status::Drained];
        let mut statuses = statuses.into_iter();
        let status = statuses.find(|it| it.name() == part(value, "status="));
        let ids = |prefix| {
            let ids = part(value, prefix).split(' ');
            ids.filter_map(|id| id.parse().ok()).collect()
        };
        Some(ShardInfo {
            number: shard_id(number)?,
            status: status.unwrap_or(Status::Active),
            slots: slot_set(part(value, "slots=")),
            node_count: count("nodes=")?,
            leader: part(value, "leader=").to_owned(),
            nodes_down: ids("down="),
            without_direct: ids("without_direct="),
            silent_ms: count("silent_ms=").unwrap_or(0),
            figures: count("keys=").map(|key_count| Figures {
                key_count,
                bytes: count("bytes=").unwrap_or(0),
                is_full: count("full=") == Some(1),
                has_old_users: count("old_users=") == Some(1),
                level: count("level=").unwrap_or(0),
                clock_off_ms: part(value, "clock_off_ms=").parse().unwrap_or(0),
            }),
        })
    }

    pub(crate) fn is_silent(&self) -> bool {
        self.silent_ms > ShardView::SILENT_MS_MAX
    }

    pub(crate) fn is_full(&self) -> bool {
        self.heard().is_some_and(|it| it.is_full)
    }

    /// Returns true if the shard lacks a change of the users, functions or settings. A silent
    /// shard counts too, because it may still serve its clients.
    pub(crate) fn has_old_users(&self) -> bool {
        self.figures.is_some_and(|it| it.has_old_users)
    }

    pub(super) fn is_down(&self) -> bool {
        self.is_silent() || self.status == Status::Pending
    }

    /// Returns the figures, unless they are outdated.
    pub(super) fn heard(&self) -> Option<&Figures> {
        self.figures.as_ref().filter(|_| !self.is_silent())
    }
}

fn parse_move(value: &str) -> Option<Move> {
    Some(Move {
        from: shard_id(part(value, "from="))?,
        to: shard_id(part(value, "to="))?,
        range: slot_range(part(value, "slots="))?,
        has_departed: part(value, "departed=") == "1",
    })
}

fn shard_id(text: &str) -> Option<ShardId> {
    text.parse().ok().map(ShardId)
}

/// Parses `0-99 200`.
fn slot_set(text: &str) -> SlotSet {
    text.split(' ').filter_map(slot_range).collect()
}

fn slot_range(text: &str) -> Option<SlotRange> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let (first, last) = (first.parse().ok()?, last.parse().ok()?);
    (first <= last && last < SLOT_COUNT).then(|| SlotRange::new(first, last))
}
