//! One node's view of the shards: the reply of QUORATE SHARD STATUS.

use management::config::Address;
use replica::ShardReport;
use resp::Value;
use shards::{ShardId, ShardView, Status};

use crate::admin::{field, text};

pub(super) const FIRST: u32 = ShardId::FIRST.0;

#[derive(Debug, Default)]
pub struct View {
    standing: String,
    /// The number of the node's own shard, or 0.
    pub own: u32,
    /// False for a new, recovered or restored shard that no cluster has taken yet.
    pub is_enrolled: bool,
    /// 0 if the shard has none yet.
    pub(super) origin: i64,
    is_resting: bool,
    /// The ranges of slots whose data no shard has.
    pub(super) lacking: String,
    pub(super) shards: Vec<Shard>,
    pub(super) removed: Vec<Shard>,
    /// The returned elements that the node's shard, once removed, has not passed on yet.
    pub(super) late_notice_count: u64,
}

#[derive(Debug, Default)]
pub(super) struct Shard {
    pub(super) number: u32,
    status: String,
    pub(super) life: u64,
    slot_count: u64,
    peer_addresses: Vec<String>,
    /// The client addresses of its nodes, with the leader first.
    pub(super) addresses: Vec<Address>,
    /// `None` if the leader of the node's shard has never heard it.
    report: Option<Report>,
}

#[derive(Debug, Default, Clone, Copy)]
struct Report {
    silent_ms: u64,
    bytes: u64,
    has_room: bool,
    level: u64,
    common_version: u64,
    clock_off_ms: i64,
}

impl View {
    /// Reads the reply; `None` if it is something else.
    pub(super) fn parse(value: &Value) -> Option<View> {
        let shards = field(value, "shards")?.as_slice()?;
        let removed = field(value, "removed")?.as_slice()?;
        Some(View {
            removed: removed.iter().filter_map(Shard::parse).collect(),
            late_notice_count: number(value, "late-notices").unwrap_or(0),
            standing: text(value, "standing")?,
            own: number(value, "shard")?,
            is_enrolled: number::<u8>(value, "enrolled")? == 1,
            origin: number(value, "origin").unwrap_or(0),
            is_resting: number::<u8>(value, "resting")? == 1,
            lacking: text(value, "lacking")?,
            shards: shards.iter().map(Shard::parse).collect::<Option<_>>()?,
        })
    }

    /// Takes the shard's number, which its own log may lack.
    pub(super) fn report(&self, number: u32) -> ShardReport {
        ShardReport {
            number: ShardId(number),
            is_open: self.is_open(),
            is_closed: self.is_closed(),
            is_enrolled: self.is_enrolled,
            lacks_slots: !self.lacking.is_empty(),
            removed: self.removed_numbers().map(ShardId).collect(),
        }
    }

    pub fn is_sharded(&self) -> bool {
        self.standing != "unsharded"
    }

    /// Returns true if the node has never heard of a shard. A follower or a standby can lag that far.
    pub(super) fn predates(&self, number: u32) -> bool {
        let mut known = self.shards.iter().chain(&self.removed);
        !known.any(|it| it.number == number)
    }

    pub(super) fn is_open(&self) -> bool {
        self.standing == "open"
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.standing == "closed"
    }

    pub(super) fn is_retired(&self) -> bool {
        self.standing == "retired"
    }

    /// Returns false if the node has not heard its own leader, so that the view may be old.
    pub(super) fn is_fresh(&self) -> bool {
        !self.is_enrolled || self.shard(self.own).is_some_and(|it| it.report.is_some())
    }

    /// Returns true if no slot has to move. The reports may be older than the list of shards.
    pub fn is_resting(&self) -> bool {
        let is_settled = |it: &Shard| it.status == Status::Active.name() && it.report.is_some();
        self.is_resting && self.shards.iter().all(is_settled)
    }

    /// Returns true if a shard has reported a lower feature level.
    pub(crate) fn has_level_below(&self, level: u32) -> bool {
        let mut reports = self.shards.iter().filter_map(|it| it.report);
        reports.any(|it| it.level < level.into())
    }

    /// Returns the shards with the latest and the earliest clock, and the milliseconds between them.
    pub(crate) fn clock_gap(&self) -> Option<(u32, u32, u64)> {
        let clocks =
            || (self.shards.iter()).filter_map(|it| Some((it.number, it.report?.clock_off_ms)));
        let (behind, earliest_ms) = clocks().min_by_key(|it| it.1)?;
        let (ahead, latest_ms) = clocks().max_by_key(|it| it.1)?;
        Some((ahead, behind, latest_ms.abs_diff(earliest_ms)))
    }

    /// See [`shards::uneven_pair`].
    pub(super) fn uneven_pair(&self) -> Option<[(ShardId, u64); 2]> {
        let shards = self.shards.iter();
        shards::uneven_pair(shards.filter_map(|it| Some((ShardId(it.number), it.report?.bytes))))
    }

    pub(super) fn shard(&self, number: u32) -> Option<&Shard> {
        self.shards.iter().find(|shard| shard.number == number)
    }

    pub fn numbers(&self) -> impl Iterator<Item = u32> {
        self.shards.iter().map(|it| it.number)
    }

    /// Returns the client address of this shard's leader.
    pub(crate) fn own_leader(&self) -> Option<&Address> {
        self.shard(self.own)?.addresses.first()
    }

    /// Returns the client addresses of a shard's nodes.
    pub(crate) fn addresses_of(&self, number: u32) -> &[Address] {
        self.shard(number).map_or(&[], |it| &it.addresses)
    }

    pub(crate) fn hears(&self, number: u32) -> bool {
        self.shard(number).is_some_and(|it| !it.is_silent())
    }

    /// Returns the shard that lists a node at this peer address.
    pub(crate) fn number_at(&self, peer_address: &str) -> Option<u32> {
        let lists = |it: &&Shard| it.peer_addresses.iter().any(|it| it == peer_address);
        self.shards.iter().find(lists).map(|it| it.number)
    }

    /// Returns the number of each shard, with the peer addresses and the client addresses of its nodes.
    pub fn addresses(&self) -> impl Iterator<Item = (u32, &[String], &[Address])> {
        (self.shards.iter()).map(|it| (it.number, &it.peer_addresses[..], &it.addresses[..]))
    }

    pub fn removed_numbers(&self) -> impl Iterator<Item = u32> {
        self.removed.iter().map(|it| it.number)
    }

    pub fn slot_count(&self, number: u32) -> u64 {
        self.shard(number).map_or(0, |shard| shard.slot_count)
    }

    /// Returns the shards that a restored cluster still waits for.
    pub(crate) fn awaited_numbers(&self) -> impl Iterator<Item = u32> {
        let shards = self.shards.iter().filter(|it| it.is_awaited());
        shards.map(|it| it.number)
    }

    /// Names those shards.
    pub(super) fn unenrolled(&self) -> Option<String> {
        self.name(Shard::is_awaited)
    }

    /// Returns the first reason why slots cannot move, with its remedy.
    pub(super) fn obstacle(&self) -> Option<String> {
        if !self.is_fresh() {
            return Some(format!("shard {} has no leader", self.own));
        }
        if let Some(silent) = self.name(Shard::is_silent) {
            return Some(format!(
                "no answer from {silent}: no slot moves until all shards run"
            ));
        }
        if !self.lacking.is_empty() {
            return Some(format!("no shard has the data of slots {}", self.lacking));
        }
        let (ahead, behind, apart_ms) = self.clock_gap()?;
        if apart_ms > ShardView::CLOCK_OFF_MS_MAX {
            return Some(format!(
                "the clock of shard {ahead} is {apart_ms} ms ahead of shard {behind}: correct it, so that slots can move"
            ));
        }
        let first = self.shard(FIRST)?.report?;
        let named = |test: &dyn Fn(Report) -> bool| self.name(|it| it.report.is_some_and(test));
        if let Some(full) = named(&|it| !it.has_room) {
            let remedy = match self.shards.iter().any(Shard::is_leaving) {
                true => "free the disk, or take the removal back with add-shard",
                false => "or free the disk",
            };
            return Some(format!(
                "no room for slots on {full}: raise maxmemory, {remedy}"
            ));
        }
        if let Some(other) = named(&|it| it.level != first.level) {
            return Some(format!(
                "another feature level on {other}: finish the upgrade"
            ));
        }
        named(&|it| it.common_version != first.common_version)
            .map(|late| format!("copying users, functions and settings to {late}"))
    }

    /// Names the shards that pass a test, if there are any: `shard 2` or `shards 2, 3`.
    fn name(&self, test: impl Fn(&Shard) -> bool) -> Option<String> {
        let shards = self.shards.iter().filter(|shard| test(shard));
        let numbers: Vec<String> = shards.map(|it| it.number.to_string()).collect();
        match &numbers[..] {
            [] => None,
            [one] => Some(format!("shard {one}")),
            several => Some(format!("shards {}", several.join(", "))),
        }
    }
}

impl Shard {
    fn parse(value: &Value) -> Option<Shard> {
        let leader: u64 = number(value, "leader")?;
        let mut nodes = Vec::from_iter(field(value, "nodes")?.as_slice()?);
        nodes.sort_by_key(|node| number(node, "id") != Some(leader));
        let address = |node: &Value| text(node, "client-address")?.parse().ok();
        let peer_addresses = nodes.iter().filter_map(|it| text(it, "peer-address"));
        Some(Shard {
            number: number(value, "shard")?,
            life: number(value, "life").unwrap_or(0),
            peer_addresses: peer_addresses.collect(),
            status: text(value, "status")?,
            slot_count: number(value, "slot-count")?,
            addresses: nodes.into_iter().filter_map(address).collect(),
            report: Report::parse(value),
        })
    }

    pub(super) fn is_active(&self) -> bool {
        self.status == Status::Active.name()
    }

    pub(super) fn is_leaving(&self) -> bool {
        self.status == Status::Leaving.name()
    }

    fn is_silent(&self) -> bool {
        (self.report).is_none_or(|it| it.silent_ms > ShardView::SILENT_MS_MAX)
    }

    fn is_awaited(&self) -> bool {
        self.is_pending() && self.addresses.is_empty()
    }

    pub(super) fn is_pending(&self) -> bool {
        self.status == Status::Pending.name()
    }
}

impl Report {
    fn parse(value: &Value) -> Option<Report> {
        Some(Report {
            silent_ms: number(value, "silent-ms")?,
            bytes: number(value, "bytes")?,
            has_room: number::<u8>(value, "has-room")? == 1,
            level: number(value, "feature-level")?,
            common_version: number::<i64>(value, "common-version")?.cast_unsigned(),
            clock_off_ms: number(value, "clock-off-ms")?,
        })
    }
}

fn number<T: TryFrom<i64>>(value: &Value, name: &str) -> Option<T> {
    field(value, name)?.as_integer()?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unlisted_shard_is_not_a_removed_one() {
        let shard = |number| {
            vec![Shard {
                number,
                ..Shard::default()
            }]
        };
        let view = View {
            shards: shard(1),
            removed: shard(2),
            ..View::default()
        };
        assert_eq!([1, 2, 3].map(|it| view.predates(it)), [false, false, true]);
    }

    #[test]
    fn each_obstacle_names_its_shard() {
        let good = Report {
            has_room: true,
            ..Report::default()
        };
        let obstacle = |report| {
            let shard = |number, report| Shard {
                number,
                report,
                ..Shard::default()
            };
            let view = View {
                shards: vec![shard(1, Some(good)), shard(2, report)],
                ..View::default()
            };
            view.obstacle().unwrap_or_default()
        };
        assert_eq!(obstacle(Some(good)), "");
        assert!(obstacle(None).starts_with("no answer from shard 2"));
        for (report, start) in [
            (
                Report {
                    silent_ms: 3_001,
                    ..good
                },
                "no answer from shard 2",
            ),
            (
                Report {
                    clock_off_ms: -900,
                    ..good
                },
                "the clock of shard 1 is 900 ms ahead of shard 2",
            ),
            (Report::default(), "no room for slots on shard 2"),
            (
                Report { level: 6, ..good },
                "another feature level on shard 2",
            ),
            (
                Report {
                    common_version: 1,
                    ..good
                },
                "copying users",
            ),
        ] {
            let text = obstacle(Some(report));
            assert!(text.starts_with(start), "{text}");
        }
    }
}
