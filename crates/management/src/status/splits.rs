//! Splits the time of recent requests into queue, network, sync and execution.
//!
//! The gateway measures execution, queues and the wait for a commit. Disks and links overlap in that wait,
//! and the disk that decides it may be another node's. So each node reports how long its writes wait, and its
//! round trips. The disk of the voter that completes the majority is the sync, and the rest is the network.

use std::collections::VecDeque;

use gateway::{RequestTimes, record, values};
use serde_json::{Value, json};

use super::PeerLink;
use super::lists::List;
use super::text::{grouped, latency_text};
use super::{NodeInfo, Row, Status};

const WINDOW_SECONDS: u64 = 10;

/// The table has only the slowest rows of a large cluster.
const ROWS_MAX: usize = 12;

const PARTS: [&str; 4] = ["queue", "network", "sync", "execution"];
const NETWORK: usize = 1;

/// The number of some requests, and the sums of their `PARTS`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Split {
    count: u64,
    parts_us: [u64; 4],
}

values! {
    Split: |it| [&[it.count][..], &it.parts_us].concat().text(), |text| {
        let numbers = Vec::<u64>::parse(text)?;
        let (&count, parts) = numbers.split_first()?;
        Some(Split { count, parts_us: *parts.first_chunk()? })
    };
}

impl Split {
    /// `disk_us` is the wait at the disk that decides a commit.
    fn of(times: RequestTimes, disk_us: u64) -> Option<Split> {
        let sync_us = times.commit_us.min(disk_us.saturating_mul(times.count));
        let quorum_us = times.confirm_us + times.commit_us;
        let queue_us = times
            .total_us
            .saturating_sub(quorum_us + times.execution_us);
        (times.count > 0).then_some(Split {
            count: times.count,
            parts_us: [queue_us, quorum_us - sync_us, sync_us, times.execution_us],
        })
    }

    fn sum(splits: impl IntoIterator<Item = Option<Split>>) -> Option<Split> {
        splits.into_iter().flatten().reduce(|sum, it| Split {
            count: sum.count.saturating_add(it.count),
            parts_us: std::array::from_fn(|part| {
                sum.parts_us[part].saturating_add(it.parts_us[part])
            }),
        })
    }

    /// Returns the mean of each part.
    pub fn means_us(self) -> [u64; 4] {
        self.parts_us.map(|sum_us| sum_us / self.count.max(1))
    }

    pub fn mean_us(self) -> u64 {
        self.means_us().into_iter().fold(0, u64::saturating_add)
    }

    /// Divides the time of relayed requests. They took as long as the `served` ones, and the rest on their way.
    fn like(self, served: Split) -> Split {
        let (mean_us, served_us) = (self.mean_us(), served.mean_us());
        let mut means_us = served
            .means_us()
            .map(|it| it.saturating_mul(mean_us) / served_us.max(mean_us).max(1));
        means_us[NETWORK] = means_us[NETWORK].saturating_add(mean_us.saturating_sub(served_us));
        Split {
            parts_us: means_us.map(|it| it.saturating_mul(self.count)),
            ..self
        }
    }

    fn to_json(self) -> Value {
        let mut json = json!({"requests": self.count, "mean_microseconds": self.mean_us()});
        for (part, mean_us) in PARTS.into_iter().zip(self.means_us()) {
            json[format!("{part}_microseconds")] = mean_us.into();
        }
        json
    }
}

record! {
    /// The recent requests of a node or a shard. A kind without requests is `None`.
    #[derive(Copy, Default)]
    pub struct Splits;
    fn of(kinds: [Option<Split>; 4]);
    "time_read" reads: Option<Split> = kinds[0];
    "time_write" writes: Option<Split> = kinds[1];
    "time_long" long: Option<Split> = kinds[2];
    /// Only the sum of its parts has a meaning.
    "time_relayed" pub relayed: Option<Split> = kinds[3];
}

impl Splits {
    pub(super) fn sum(all: impl Iterator<Item = Splits>) -> Splits {
        let kinds = Vec::from_iter(all.map(|it| [it.reads, it.writes, it.long, it.relayed]));
        Splits::of(std::array::from_fn(|kind| {
            Split::sum(kinds.iter().map(|it| it[kind]))
        }))
    }

    /// Returns the requests that ran here, by kind.
    pub fn served(self) -> [(&'static str, Option<Split>); 3] {
        [
            ("read", self.reads),
            ("write", self.writes),
            ("long", self.long),
        ]
    }

    pub(super) fn to_json(self) -> Value {
        let kinds = self.served().into_iter();
        kinds
            .map(|(kind, split)| (kind, split.map(Split::to_json)))
            .collect()
    }
}

record! {
    /// A node's part of the answer to "why is it slow?".
    #[derive(Default)]
    pub struct TimeReport;
    pub(super) fn of(window: &Window, peers: &[PeerLink]);
    "" pub splits: Splits = window.splits();
    /// The mean time until a write was durable here.
    "time_disk_us" disk_us: Option<u64> = window.disk_us();
    "time_round_trips_us" round_trips_us: Vec<(u64, u64)> =
        peers.iter().filter(|it| it.is_connected).map(|it| (it.node, it.round_trip_us)).collect();
}

/// Keeps this node's recent measurements.
#[derive(Debug, Default)]
pub(super) struct Window {
    samples: VecDeque<Sample>,
    /// The disk's counters before the first sample.
    disk_before: (u64, u64),
    /// The wait at the disk that completes a majority, if the reports show it.
    majority_disk_us: Option<u64>,
}

#[derive(Debug)]
struct Sample {
    at_us: u64,
    times: [RequestTimes; 4],
    /// The number of durable writes since the start, and the sum of their waits.
    disk: (u64, u64),
}

impl Window {
    pub(super) fn add(&mut self, at_us: u64, times: [RequestTimes; 4], disk: (u64, u64)) {
        let old_count = self
            .samples
            .partition_point(|it| it.at_us + WINDOW_SECONDS * 1_000_000 <= at_us);
        if let Some(last) = self.samples.drain(..old_count).next_back() {
            self.disk_before = last.disk;
        }
        self.samples.push_back(Sample { at_us, times, disk });
    }

    pub(super) fn note_members(&mut self, own: &NodeInfo, rows: &[Row]) {
        self.majority_disk_us = majority_disk_us(own, rows);
    }

    fn disk_us(&self) -> Option<u64> {
        let (count, total_us) = self.samples.back()?.disk;
        (total_us - self.disk_before.1).checked_div(count - self.disk_before.0)
    }

    fn splits(&self) -> Splits {
        let disk_us = self.majority_disk_us.or(self.disk_us()).unwrap_or(0);
        Splits::of(std::array::from_fn(|kind| {
            let mut sum = RequestTimes::default();
            self.samples.iter().for_each(|it| sum += it.times[kind]);
            Split::of(sum, disk_us)
        }))
    }
}

/// Returns the wait at the disk of the voter whose answer completes the leader's majority.
fn majority_disk_us(own: &NodeInfo, rows: &[Row]) -> Option<u64> {
    if own.is_leader() && own.voters.len() == 1 {
        // No link has a share.
        return Some(u64::MAX);
    }
    let nodes = || rows.iter().filter_map(|row| row.node.as_ref().ok());
    let round_trips_us = &nodes()
        .find(|it| Some(it.id) == own.leader)?
        .shell
        .times
        .round_trips_us;
    let voters = nodes().filter(|it| own.voters.contains(&it.id));
    let mut answers = Vec::from_iter(voters.filter_map(|voter| {
        let disk_us = voter.shell.times.disk_us?;
        let round_trip = round_trips_us.iter().find(|(id, _)| *id == voter.id);
        Some((
            disk_us.saturating_add(round_trip.map_or(0, |it| it.1)),
            disk_us,
        ))
    }));
    answers.sort_unstable();
    Some(answers.get(own.voters.len() / 2)?.1)
}

impl Status {
    /// Returns the table, with rows for each of these nodes and for each other shard.
    pub(super) fn splits_list(&self) -> List {
        let mut rows = Vec::new();
        for (place, splits) in self.splits() {
            let kinds = splits.served().into_iter();
            rows.extend(kinds.filter_map(|(kind, split)| Some((place.clone(), kind, split?))));
        }
        rows.extend(
            self.relayed_split()
                .map(|it| ("all".to_owned(), "relayed", it)),
        );
        rows.sort_by_key(|(.., split)| std::cmp::Reverse(split.mean_us()));
        let rows = rows.into_iter().take(ROWS_MAX).map(|(place, kind, split)| {
            let head = [
                place,
                kind.to_owned(),
                grouped(split.count),
                latency_text(split.mean_us()),
            ];
            [head, split.means_us().map(latency_text)].concat()
        });
        List {
            title: format!("Time of a request in the last {WINDOW_SECONDS} seconds"),
            columns: &[
                "At",
                "Kind",
                "Count",
                "Mean",
                "Queue",
                "Network",
                "Sync",
                "Execution",
            ],
            rows: rows.collect(),
            note: None,
        }
    }

    /// Returns the means of the whole cluster.
    pub(super) fn splits_json(&self) -> Value {
        let mut json = self.all_splits().to_json();
        json["relayed"] = self.relayed_split().map(Split::to_json).into();
        json["seconds"] = WINDOW_SECONDS.into();
        json
    }

    fn relayed_split(&self) -> Option<Split> {
        let all = self.all_splits();
        Some(
            all.relayed?
                .like(Split::sum([all.reads, all.writes, all.long])?),
        )
    }

    fn all_splits(&self) -> Splits {
        Splits::sum(self.splits().map(|(_, splits)| splits))
    }

    fn splits(&self) -> impl Iterator<Item = (String, Splits)> {
        let nodes = self
            .nodes()
            .map(|it| (format!("node {}", it.id), it.shell.times.splits));
        let shards = self.other_shards();
        nodes.chain(
            shards.filter_map(|it| {
                Some((format!("shard {}", it.number), it.current_vitals()?.splits))
            }),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the split of a write at the leader that has waited 100 ms for its commit.
    fn split_ms(disks_ms: [u64; 3], [second_ms, third_ms]: [u64; 2]) -> [u64; 4] {
        let rows = Vec::from_iter((1..).zip(disks_ms).map(|(id, disk_ms)| {
            let info = format!(
                "raft_node_id:{id}\nraft_role:follower\nraft_term:1\nraft_commit_index:1\nraft_applied_index:1\n\
                 time_disk_us:{disk_ms}000\ntime_round_trips_us:2@{second_ms}000,3@{third_ms}000"
            );
            let mut node = NodeInfo::parse(&info).expect("a report");
            (node.leader, node.voters) = (Some(1), [1, 2, 3].into());
            Row { id: Some(id), address: None, node: Ok(node) }
        }));
        let (mut window, mut times) = (Window::default(), [RequestTimes::default(); 4]);
        let write = &mut times[1];
        (
            write.count,
            write.total_us,
            write.commit_us,
            write.execution_us,
        ) = (2, 210_000, 200_000, 4_000);
        window.add(0, times, (0, 0));
        window.note_members(rows[0].node.as_ref().expect("a node"), &rows);
        let split = window.splits().writes.expect("writes");
        window.add(WINDOW_SECONDS * 1_000_000, Default::default(), (0, 0));
        assert_eq!(window.splits(), Splits::default());
        split.means_us().map(|it| it / 1_000)
    }

    #[test]
    fn the_voter_that_completes_the_majority_decides_between_sync_and_network() {
        assert_eq!(split_ms([99, 99, 99], [1, 1]), [3, 1, 99, 2]);
        assert_eq!(split_ms([1, 1, 1], [99, 99]), [3, 99, 1, 2]);
        assert_eq!(split_ms([1, 99, 1], [1, 500]), [3, 1, 99, 2]);
        assert_eq!(split_ms([1, 500, 1], [1, 99]), [3, 99, 1, 2]);
        assert_eq!(split_ms([500, 1, 1], [99, 99]), [3, 99, 1, 2]);
        assert_eq!(split_ms([1, 500, 500], [1, 1]), [3, 0, 100, 2]);
    }

    #[test]
    fn a_relayed_request_spends_its_extra_time_in_the_network() {
        let served = Split {
            count: 1,
            parts_us: [10, 20, 30, 40],
        };
        let relayed = |total_us| {
            Split {
                count: 2,
                parts_us: [total_us, 0, 0, 0],
            }
            .like(served)
            .means_us()
        };
        assert_eq!(relayed(300), [10, 70, 30, 40]);
        assert_eq!(relayed(100), [5, 10, 15, 20]);
    }
}
