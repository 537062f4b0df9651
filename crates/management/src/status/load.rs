//! Commands, errors and latency of the last five minutes.

use std::collections::VecDeque;

use gateway::{Traffic, record};

pub(super) const SAMPLE_SECONDS: u64 = 5;
pub(super) const SAMPLES_MAX: usize = 60;

record! {
    /// Three series of samples, newest first, and two counts that cover all samples.
    #[derive(Default)]
    pub(super) struct Load;
    fn of(samples: &VecDeque<[u64; 5]>);
    /// Commands per second, rounded up.
    "load_commands" pub(super) commands: Vec<u64> = samples.iter().map(|it| it[0]).collect();
    /// Error replies per second, rounded up.
    "load_errors" pub(super) errors: Vec<u64> = samples.iter().map(|it| it[1]).collect();
    /// Upper bound of the 99th percentile of reads and writes; 0 if there were none.
    "load_p99_us" pub(super) p99_us: Vec<u64> = samples.iter().map(|it| it[2]).collect();
    "load_reads" pub(super) read_count: u64 = samples.iter().map(|it| it[3]).sum();
    "load_writes" pub(super) write_count: u64 = samples.iter().map(|it| it[4]).sum();
}

impl Load {
    /// Adds the rates of several nodes, and takes the worst of their latencies.
    pub(super) fn sum<'a>(loads: impl Iterator<Item = &'a Load>) -> Load {
        let mut sum = Load::default();
        for load in loads {
            merge(&mut sum.commands, &load.commands, u64::saturating_add);
            merge(&mut sum.errors, &load.errors, u64::saturating_add);
            merge(&mut sum.p99_us, &load.p99_us, u64::max);
            sum.read_count = sum.read_count.saturating_add(load.read_count);
            sum.write_count = sum.write_count.saturating_add(load.write_count);
        }
        sum
    }
}

fn merge(sum: &mut Vec<u64>, samples: &[u64], combine: fn(u64, u64) -> u64) {
    sum.resize(sum.len().max(samples.len()).min(SAMPLES_MAX), 0);
    for (sum, sample) in sum.iter_mut().zip(samples) {
        *sum = combine(*sum, *sample);
    }
}

/// Turns this node's counters into a [`Load`].
#[derive(Debug, Default)]
pub(super) struct Sampler {
    /// The commands, errors, latency, reads and writes of each sample, newest first.
    samples: VecDeque<[u64; 5]>,
    /// The time and the counters of the previous sample.
    previous: Option<(u64, Traffic)>,
    /// Samples keep to a fixed schedule, so that their number tells the time.
    due_us: u64,
}

impl Sampler {
    /// Takes a sample if one is due. Returns the number of intervals that it covers.
    pub(super) fn observe(&mut self, now_us: u64, traffic: &Traffic) -> u64 {
        const SAMPLE_US: u64 = SAMPLE_SECONDS * 1_000_000;
        let (then_us, before) = self.previous.get_or_insert_with(|| {
            self.due_us = now_us + SAMPLE_US;
            (now_us, traffic.clone())
        });
        let Some(late_us) = now_us.checked_sub(self.due_us) else {
            return 0;
        };
        let interval_count = late_us / SAMPLE_US + 1;
        self.due_us += interval_count * SAMPLE_US;
        let elapsed_ms = ((now_us - *then_us) / 1_000).max(1);
        // CONFIG RESETSTAT makes counters fall.
        let rate = |count: fn(&Traffic) -> u64| {
            (count(traffic).saturating_sub(count(before)) * 1_000).div_ceil(elapsed_ms)
        };
        let commands = rate(|it| it.commands.iter().map(|(_, calls, _)| calls).sum());
        let errors = rate(|it| it.errors.iter().map(|(_, count)| count).sum());
        let added = |count: fn(&Traffic) -> u64| count(traffic).saturating_sub(count(before));
        let reads = added(|it| it.reads.counts.iter().sum());
        let writes = added(|it| it.writes.counts.iter().sum());
        let sample = [commands, errors, p99_us(before, traffic), reads, writes];
        self.samples.push_front(sample);
        self.samples.truncate(SAMPLES_MAX);
        self.previous = Some((now_us, traffic.clone()));
        interval_count
    }

    pub(super) fn load(&self) -> Load {
        Load::of(&self.samples)
    }
}

fn p99_us(before: &Traffic, after: &Traffic) -> u64 {
    let count = |it: &Traffic, bucket: usize| it.reads.counts[bucket] + it.writes.counts[bucket];
    let added = |bucket| count(after, bucket).saturating_sub(count(before, bucket));
    let buckets = 0..after.reads.counts.len();
    let slowest_percent = buckets.clone().map(added).sum::<u64>() / 100;
    let mut slower = 0;
    let bucket = buckets.rev().find(|bucket| {
        slower += added(*bucket);
        slower > slowest_percent
    });
    bucket.map_or(0, |bucket| 1 << bucket)
}
