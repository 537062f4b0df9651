//! Keeps data that spills small enough for the data disk, which must hold the next snapshot beside the last one.
//!
//! A log shrinks only through a snapshot. Without room for one, the disk would fill, and workers could not even pop.
//! So growth ends while two snapshots still fit, with some *headroom* for the log before the next one and during it.

use std::cmp::Reverse;

use super::window::Window;

/// Space counts as taken when it has been missing for one or two of these periods.
const PERIOD_US: u64 = 10_000_000;

/// The headroom has this part of a snapshot. So a full node writes about as many snapshots for one rewrite of its data.
const HEADROOM_PARTS: u64 = 4;

/// It also has these bytes for the ends of the log, or an eighth of a small disk.
const HEADROOM_BYTES: u64 = 64 << 20;

/// The space that a byte of data can take: in two snapshots, their headroom, and a spill file.
const SPACE_PER_BYTE: u64 = 4;

/// A smaller room counts as none, so that the rooms in the log do not halve for ever.
const ROOM_BYTES_MIN: u64 = 256 << 10;

/// The file system of the data directory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskSample {
    pub free_bytes: u64,
    /// The files of the log, and those of all snapshots.
    pub log_bytes: u64,
    pub snapshot_bytes: u64,
    /// The file of the newest finished snapshot, and its size before compression.
    pub last_file_bytes: u64,
    pub last_uncompressed_bytes: u64,
}

/// The node's state at the time of a sample.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Contents {
    pub(super) data_bytes: u64,
    /// The log since the last snapshot.
    pub(super) new_log_bytes: u64,
    pub(super) writes_snapshot: bool,
    /// True during a transfer, which keeps a removed snapshot on the disk.
    pub(super) sends_snapshot: bool,
}

/// The outcome of a sample.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Outlook {
    /// The bytes by which the data may grow.
    pub(super) room_bytes: u64,
    /// The bytes by which a cache may grow, or must shrink. It evicts before the room is used up.
    pub(super) growth_bytes: i64,
    /// True if a snapshot must free the log now, while it still fits.
    pub(super) wants_snapshot: bool,
    /// True if the log is about to take the space of the running snapshot, or if the room is missing for the moment.
    pub(super) stops_producers: bool,
}

#[derive(Debug, Default)]
pub(super) struct DataDisk {
    /// The space that logs and snapshots can use, plus the size of the data, whose spill files may have taken some.
    capacity: Window<u64>,
}

impl DataDisk {
    pub(super) fn judge(&mut self, sample: DiskSample, contents: Contents, now_us: u64) -> Outlook {
        let Contents {
            data_bytes,
            new_log_bytes,
            writes_snapshot,
            sends_snapshot,
        } = contents;
        let present = [sample.log_bytes, sample.snapshot_bytes]
            .into_iter()
            .fold(sample.free_bytes, u64::saturating_add);
        let capacity = (self.capacity).note(
            present.saturating_add(data_bytes),
            (now_us, PERIOD_US),
            writes_snapshot || sends_snapshot,
            |it| Reverse(*it),
        ) - data_bytes;

        let likely_bytes = sample.compressed(data_bytes);
        let headroom = likely_bytes / HEADROOM_PARTS + HEADROOM_BYTES.min(capacity / 8);
        let spare = i128::from(capacity) - 2 * i128::from(likely_bytes + headroom);
        let growth = |spare: i128| (spare / i128::from(SPACE_PER_BYTE)) as i64;

        // New data may compress worse than the old.
        let most_bytes =
            data_bytes.min(likely_bytes + new_log_bytes - sample.compressed(new_log_bytes));
        let written_bytes = sample.snapshot_bytes.saturating_sub(sample.last_file_bytes);
        let left_bytes = sample
            .free_bytes
            .saturating_add(written_bytes)
            .checked_sub(most_bytes);
        let leaves_less = |bytes| left_bytes.is_some_and(|it| it < bytes);
        Outlook {
            room_bytes: (u64::try_from(growth(spare)).ok())
                .filter(|it| *it >= ROOM_BYTES_MIN)
                .unwrap_or(0),
            growth_bytes: growth(spare - i128::from(headroom / 2)),
            wants_snapshot: left_bytes.is_none_or(|it| it < headroom)
                && (writes_snapshot || new_log_bytes >= headroom / 2),
            stops_producers: (writes_snapshot && leaves_less(headroom / 2))
                || (spare > 0 && spare < i128::from(capacity - present)),
        }
    }
}

impl DiskSample {
    /// Returns the space that some data would take in a file like the last snapshot's.
    fn compressed(self, bytes: u64) -> u64 {
        let scaled = u128::from(bytes) * u128::from(self.last_file_bytes);
        (scaled.checked_div(self.last_uncompressed_bytes.into()))
            .map_or(bytes, |it| it.min(bytes.into()) as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    /// A node that follows each outlook. In one step, it logs 1 MiB, and writes 4 MiB of a snapshot.
    #[derive(Debug, Default)]
    struct Node {
        judge: DataDisk,
        disk_bytes: u64,
        spills_there: bool,
        /// The percentage of new data that is left after compression.
        percent: u64,
        data_bytes: u64,
        compressed_bytes: u64,
        log_bytes: u64,
        last: (u64, u64),
        /// The written bytes, the final bytes, the data and the log of the running snapshot.
        running: Option<[u64; 4]>,
        now_us: u64,
    }

    impl Node {
        fn outlook(&mut self) -> Outlook {
            let snapshot_bytes = self.last.0 + self.running.map_or(0, |it| it[0]);
            let used_bytes = snapshot_bytes
                + self.log_bytes
                + self.compressed_bytes * u64::from(self.spills_there);
            assert!(used_bytes <= self.disk_bytes, "the disk is full: {self:?}");
            let sample = DiskSample {
                free_bytes: self.disk_bytes - used_bytes,
                log_bytes: self.log_bytes,
                snapshot_bytes,
                last_file_bytes: self.last.0,
                last_uncompressed_bytes: self.last.1,
            };
            let contents = Contents {
                data_bytes: self.data_bytes,
                new_log_bytes: self.log_bytes,
                writes_snapshot: self.running.is_some(),
                sends_snapshot: false,
            };
            self.judge.judge(sample, contents, self.now_us)
        }

        /// Pushes a job, or pops one with a command that is as large.
        fn step(&mut self, pushes: bool) {
            self.now_us += 10_000;
            let outlook = self.outlook();
            if pushes && outlook.room_bytes > 0 && !outlook.stops_producers {
                self.compressed_bytes += MIB * self.percent / 100;
                (self.data_bytes, self.log_bytes) = (self.data_bytes + MIB, self.log_bytes + MIB);
            } else if !pushes && self.data_bytes > 0 {
                self.compressed_bytes -= self.compressed_bytes / (self.data_bytes / MIB);
                (self.data_bytes, self.log_bytes) = (self.data_bytes - MIB, self.log_bytes + MIB);
            }
            let is_due = outlook.wants_snapshot || self.log_bytes > self.last.1.max(64 * MIB);
            self.running = match self.running {
                None => {
                    is_due.then_some([0, self.compressed_bytes, self.data_bytes, self.log_bytes])
                }
                Some([written, all, data, log]) if written < all => {
                    Some([all.min(written + 4 * MIB), all, data, log])
                }
                Some([_, all, data, log]) => {
                    (self.last, self.log_bytes) = ((all, data), self.log_bytes - log);
                    None
                }
            };
        }
    }

    #[test]
    fn producers_use_a_good_part_of_the_disk_and_workers_can_drain_it() {
        for disk_mib in [512, 20_000] {
            for spills_there in [false, true] {
                for percents in [[100, 100], [20, 20], [100, 20], [20, 100]] {
                    let mut node = Node {
                        disk_bytes: disk_mib * MIB,
                        spills_there,
                        ..Node::default()
                    };
                    for (percent, steps) in percents.into_iter().zip([disk_mib / 8, 8 * disk_mib]) {
                        node.percent = percent;
                        (0..steps).for_each(|_| node.step(true));
                    }
                    assert_eq!(node.outlook().room_bytes, 0, "{node:?}");
                    assert!(node.compressed_bytes > node.disk_bytes / 6, "{node:?}");
                    while node.data_bytes > 0 {
                        node.step(false);
                    }
                    assert!(node.outlook().room_bytes > node.disk_bytes / 8, "{node:?}");
                }
            }
        }
    }

    #[test]
    fn space_that_is_missing_for_a_moment_stops_producers_and_evicts_nothing() {
        let mut disk = DataDisk::default();
        let steps = [(0, 5_000), (1, 500), (11, 500), (22, 500)].map(|(seconds, free_mib)| {
            let sample = DiskSample {
                free_bytes: free_mib * MIB,
                ..DiskSample::default()
            };
            let contents = Contents {
                data_bytes: 1_000 * MIB,
                ..Contents::default()
            };
            let outlook = disk.judge(sample, contents, seconds * 1_000_000);
            (outlook.stops_producers, outlook.growth_bytes < 0)
        });
        assert_eq!(
            steps,
            [(false, false), (true, false), (true, false), (false, true)]
        );
    }
}
