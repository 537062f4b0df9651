//! The history of the whole cluster's figures. Each node records its own, in memory only.

use std::collections::{BTreeMap, VecDeque};

use gateway::record;

use super::load::SAMPLE_SECONDS;
use super::text::{duration_text, grouped, latency_text, size_text};

/// The ranges of the history, finest first: a name, the seconds of one sample, and the most samples.
pub(super) const RANGES: [(&str, u64, usize); 3] = [
    ("5 minutes", SAMPLE_SECONDS, 60),
    ("hour", 60, 60),
    ("day", 900, 96),
];

/// The figures of the cluster at one time.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Sample {
    pub(super) key_count: u64,
    pub(super) data_bytes: u64,
    /// The memory of the largest process.
    pub(super) memory_bytes: u64,
    pub(super) command_rate: u64,
    pub(super) error_rate: u64,
    /// The 99th percentile of the slowest node.
    pub(super) p99_us: u64,
}

record! {
    /// One range of the history. Its samples are newest first.
    pub(super) struct Range;
    fn of(seconds: u64, samples: &VecDeque<Sample>);
    "#" pub(super) sample_seconds: u64 = seconds;
    "keys" pub(super) keys: Vec<u64> = samples.iter().map(|it| it.key_count).collect();
    "data" pub(super) data_bytes: Vec<u64> = samples.iter().map(|it| it.data_bytes).collect();
    "memory" pub(super) memory_bytes: Vec<u64> = samples.iter().map(|it| it.memory_bytes).collect();
    "commands" pub(super) commands: Vec<u64> = samples.iter().map(|it| it.command_rate).collect();
    "errors" pub(super) errors: Vec<u64> = samples.iter().map(|it| it.error_rate).collect();
    "p99_us" pub(super) p99_us: Vec<u64> = samples.iter().map(|it| it.p99_us).collect();
}

/// One figure over time.
pub(super) struct Series<'a> {
    pub(super) name: &'static str,
    /// Newest first.
    pub(super) samples: &'a [u64],
    /// Formats a sample with its unit.
    pub(super) text: fn(u64) -> String,
}

impl Range {
    pub(super) fn series(&self) -> [Series<'_>; 6] {
        let series = |name, samples, text: fn(u64) -> String| Series {
            name,
            samples,
            text,
        };
        [
            series("keys", &self.keys[..], grouped),
            series("data", &self.data_bytes[..], size_text),
            series("largest process", &self.memory_bytes[..], size_text),
            series("commands/s", &self.commands[..], grouped),
            series("errors/s", &self.errors[..], grouped),
            series("p99 latency", &self.p99_us[..], latency_text),
        ]
    }

    pub(super) fn seconds(&self) -> u64 {
        self.sample_seconds.saturating_mul(self.keys.len() as u64)
    }

    /// Returns the extremes of each figure, for a terminal.
    pub(super) fn line(&self) -> String {
        let figures = self.series().into_iter().filter_map(|it| {
            // A latency of 0 means that no command ran.
            let known = || {
                it.samples
                    .iter()
                    .copied()
                    .filter(|sample| (it.text)(*sample) != "-")
            };
            let [least, most] = [known().min()?, known().max()?].map(it.text);
            Some(match least == most {
                true => format!("{} {most}", it.name),
                false => format!("{} {least} to {most}", it.name),
            })
        });
        let span = duration_text(self.seconds());
        format!("last {span}: {}", Vec::from_iter(figures).join(", "))
    }
}

/// Collects samples into all [`RANGES`].
#[derive(Debug, Default)]
pub(super) struct Recorder {
    /// For each range, its samples, and the finest samples that its next one will sum up. Both are newest first.
    ranges: [(VecDeque<Sample>, VecDeque<Sample>); RANGES.len()],
}

impl Recorder {
    /// Takes the sample of the last [`SAMPLE_SECONDS`].
    pub(super) fn add(&mut self, sample: Sample) {
        for ((samples, parts), (_, seconds, count_max)) in self.ranges.iter_mut().zip(RANGES) {
            parts.push_front(sample);
            if parts.len() as u64 * SAMPLE_SECONDS >= seconds {
                samples.push_front(summed_up(&std::mem::take(parts)));
                samples.truncate(count_max);
            }
        }
    }

    pub(super) fn newest(&self) -> Sample {
        self.ranges[0].0.front().copied().unwrap_or_default()
    }

    /// Returns the ranges that have samples, by the seconds of a sample.
    pub(super) fn ranges(&self) -> BTreeMap<u64, Range> {
        let ranges = self.ranges.iter().zip(RANGES);
        let ranges = ranges.filter(|((samples, _), _)| !samples.is_empty());
        ranges
            .map(|((samples, _), (_, seconds, _))| (seconds, Range::of(seconds, samples)))
            .collect()
    }
}

/// Takes the newest sizes, the mean rates, and the worst memory and latency. `parts` is not empty.
fn summed_up(parts: &VecDeque<Sample>) -> Sample {
    let most = |figure: fn(&Sample) -> u64| parts.iter().map(figure).fold(0, u64::max);
    let mean = |figure: fn(&Sample) -> u64| {
        let sum = parts.iter().map(figure).fold(0, u64::saturating_add);
        sum.div_ceil(parts.len() as u64)
    };
    Sample {
        memory_bytes: most(|it| it.memory_bytes),
        command_rate: mean(|it| it.command_rate),
        error_rate: mean(|it| it.error_rate),
        p99_us: most(|it| it.p99_us),
        ..parts[0]
    }
}
