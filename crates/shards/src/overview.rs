//! The state of all shards as one leader sees it, for status reports and metrics.

use borsh::{BorshDeserialize, BorshSerialize};

use crate::roster::ShardId;
use crate::slots::{SlotRange, SlotSet};

/// The facts that the [`Roster`](crate::Roster) and the [`SlotMap`](crate::SlotMap) lack.
#[derive(Clone, Debug, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Overview {
    /// The shards that this leader has heard, in ascending order.
    pub shards: Vec<ShardView>,
    pub moves: Vec<Move>,
    /// The slots whose data no shard has. Pending shards stay closed until the operator accepts that loss.
    pub lacking: SlotSet,
    /// True if all shards are active and heard, and the balancer can do nothing more. Their sizes may
    /// still differ: see [`uneven_pair`].
    pub is_resting: bool,
}

/// The last report of a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct ShardView {
    pub number: ShardId,
    /// The age of the report. A leader sends one each second. A shard below [`levels::OLDEST_SERVED`] always
    /// counts as silent.
    pub silent_ms: u64,
    pub key_count: u64,
    pub bytes: u64,
    pub has_room: bool,
    pub level: u32,
    pub common_version: u64,
    /// The lead of its log's time over that of this shard.
    pub clock_off_ms: i64,
}

impl ShardView {
    /// A shard counts as down once its last report is older than this.
    pub const SILENT_MS_MAX: u64 = 3_000;

    /// No range moves between shards whose logs' times differ by more. The range would pause as long.
    pub const CLOCK_OFF_MS_MAX: u64 = 250;

    pub fn is_heard(&self) -> bool {
        self.silent_ms <= Self::SILENT_MS_MAX
    }
}

/// Returns the smallest and the largest of these shards, each with its bytes, unless they count as *balanced*.
///
/// The balancer levels weights to within 10 %. Those include the slots, so the bytes may differ by twice as
/// much, and by more in a small cluster.
pub fn uneven_pair(
    sizes: impl Iterator<Item = (ShardId, u64)> + Clone,
) -> Option<[(ShardId, u64); 2]> {
    const SLACK_BYTES: u64 = 1 << 20;
    let least = sizes.clone().min_by_key(|(_, bytes)| *bytes)?;
    let most = sizes.max_by_key(|(_, bytes)| *bytes)?;
    (most.1 - least.1 > least.1 / 5 + SLACK_BYTES).then_some([least, most])
}

/// A move in progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Move {
    pub from: ShardId,
    pub to: ShardId,
    pub range: SlotRange,
    /// True if the source has given the range away.
    pub has_departed: bool,
}
