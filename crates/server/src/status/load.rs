//! Commands, errors and latency of the last five minutes.

use std::collections::VecDeque;

use replica::{Traffic, record};

use super::text::grouped;

pub(super) const SAMPLE_SECONDS: u64 = 5;
const SAMPLES_MAX: usize = 60;

record! {
    /// Three series of samples, newest first.
    #[derive(Default)]
    pub(super) struct Load;
    fn of(samples: &VecDeque<[u64; 3]>);
    /// Commands per second, rounded up.
    "load_commands" pub(super) commands: Vec<u64> = samples.iter().map(|it| it[0]).collect();
    /// Error replies per second, rounded up.
    "load_errors" pub(super) errors: Vec<u64> = samples.iter().map(|it| it[1]).collect();
    /// Upper bound of the 99th percentile of reads and writes; 0 if there were none.
    "load_p99_us" pub(super) p99_us: Vec<u64> = samples.iter().map(|it| it[2]).collect();
}

impl Load {
    /// Adds the rates of several nodes, and takes the worst of their latencies.
    pub(super) fn sum<'a>(loads: impl Iterator<Item = &'a Load>) -> Load {
        let mut sum = Load::default();
        for load in loads {
            merge(&mut sum.commands, &load.commands, u64::saturating_add);
            merge(&mut sum.errors, &load.errors, u64::saturating_add);
            merge(&mut sum.p99_us, &load.p99_us, u64::max);
        }
        sum
    }

    /// Returns each series that has samples.
    pub(super) fn series(&self) -> impl Iterator<Item = Series<'_>> {
        let series = |name, samples, text| Series {
            name,
            samples,
            text,
        };
        [
            series(
                "commands/s",
                &self.commands[..],
                grouped as fn(u64) -> String,
            ),
            series("errors/s", &self.errors[..], grouped),
            series("p99 latency", &self.p99_us[..], latency_text),
        ]
        .into_iter()
        .filter(|series| !series.samples.is_empty())
    }
}

/// One measure of the load.
pub(super) struct Series<'a> {
    pub(super) name: &'static str,
    /// Newest first. Invariant: not empty.
    pub(super) samples: &'a [u64],
    /// Formats a sample with its unit.
    pub(super) text: fn(u64) -> String,
}

impl Series<'_> {
    pub(super) fn newest(&self) -> String {
        (self.text)(self.samples[0])
    }
}

fn latency_text(us: u64) -> String {
    match us {
        0 => "-".to_owned(),
        _ => format!("{:.1} ms", us.div_ceil(100) as f64 / 10.0),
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
    /// The commands, errors and latency of each sample, newest first.
    samples: VecDeque<[u64; 3]>,
    /// The time and the counters of the previous sample.
    previous: Option<(u64, Traffic)>,
}

impl Sampler {
    /// Takes a sample if one is due.
    pub(super) fn observe(&mut self, now_us: u64, traffic: &Traffic) {
        let (then_us, before) = self
            .previous
            .get_or_insert_with(|| (now_us, traffic.clone()));
        let elapsed_ms = (now_us - *then_us) / 1_000;
        if elapsed_ms < SAMPLE_SECONDS * 1_000 {
            return;
        }
        // CONFIG RESETSTAT makes counters fall.
        let rate = |count: fn(&Traffic) -> u64| {
            (count(traffic).saturating_sub(count(before)) * 1_000).div_ceil(elapsed_ms)
        };
        let commands = rate(|it| it.commands.iter().map(|(_, calls, _)| calls).sum());
        let errors = rate(|it| it.errors.iter().map(|(_, count)| count).sum());
        let sample = [commands, errors, p99_us(before, traffic)];
        self.samples.push_front(sample);
        self.samples.truncate(SAMPLES_MAX);
        self.previous = Some((now_us, traffic.clone()));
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
