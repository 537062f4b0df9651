//! Metrics of commands: latency, calls and errors.

use std::fmt;

use gateway::{Latencies, Traffic};
use prometheus_client::encoding::{DescriptorEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;

use super::Kind;
use crate::status::NodeInfo;

/// The exported buckets, as powers of two of a microsecond: 32 µs to 8.4 s.
const FIRST_BUCKET: usize = 5;
const LAST_BUCKET: usize = 23;

/// Error codes with a series of their own. Scripts can invent codes, and no label may come from a
/// client, so all others count as `other`.
const ERROR_CODES: [&str; 12] = [
    "BUSY",
    "DISKFULL",
    "ERR",
    "EXECABORT",
    "NOAUTH",
    "NOPERM",
    "NOQUORUM",
    "NOSCRIPT",
    "OOM",
    "UNCERTAIN",
    "WRONGPASS",
    "WRONGTYPE",
];

pub(super) fn encode(encoder: &mut DescriptorEncoder<'_>, traffic: &Traffic) -> fmt::Result {
    let help = "Time from the arrival of a command to its reply, quorum included";
    let mut family = encoder.encode_descriptor(
        "command_duration_seconds",
        help,
        None,
        MetricType::Histogram,
    )?;
    for (kind, latencies) in [
        ("read", &traffic.reads),
        ("write", &traffic.writes),
        ("other", &traffic.others),
    ] {
        let (sum, count) = (seconds(latencies.total_us), latencies.counts.iter().sum());
        family
            .encode_family(&[("kind", kind)])?
            .encode_histogram::<NoLabelSet>(sum, count, &buckets(latencies), None)?;
    }

    let mut counts = [0u64; ERROR_CODES.len() + 1];
    for (code, count) in &traffic.errors {
        let known = ERROR_CODES.iter().position(|known| known == code);
        counts[known.unwrap_or(ERROR_CODES.len())] += *count;
    }
    families! { encoder,
        /// Calls by command
        Counter command_calls[command]: traffic.commands.iter().map(|(name, calls, _)| (name, *calls)),
        /// Time from arrival to reply, summed by command
        CounterUs command_seconds[command]: traffic.commands.iter().map(|(name, _, us)| (name, *us)),
        /// Error replies by code
        Counter command_errors[code]: ERROR_CODES.into_iter().chain(["other"]).zip(counts),
    }
    Ok(())
}

pub(super) fn encode_splits(encoder: &mut DescriptorEncoder<'_>, own: &NodeInfo) -> fmt::Result {
    let splits = own.shell.times.splits;
    let part = |part: usize| {
        splits
            .served()
            .map(|(kind, it)| (kind, it.unwrap_or_default().means_us()[part]))
    };
    families! { encoder,
        /// Mean wait of a request for other work of this node, over 10 seconds
        GaugeUs request_queue_seconds[kind]: part(0),
        /// Mean wait of a request for links and other nodes, over 10 seconds
        GaugeUs request_network_seconds[kind]: part(1),
        /// Mean wait of a request for a majority's disks, over 10 seconds
        GaugeUs request_sync_seconds[kind]: part(2),
        /// Mean execution of a request, over 10 seconds
        GaugeUs request_execution_seconds[kind]: part(3),
    }
    if own.is_sharded() {
        figures! { encoder,
            /// Mean time until the relay has the reply to a request, over 10 seconds
            GaugeUs relay_request_seconds: splits.relayed.unwrap_or_default().mean_us(),
        }
    }
    Ok(())
}

/// Returns the upper bound and the count of each exported bucket.
fn buckets(latencies: &Latencies) -> Vec<(f64, u64)> {
    let bounds = (FIRST_BUCKET..=LAST_BUCKET).map(|power| seconds(1 << power));
    let mut buckets: Vec<_> = bounds
        .chain([f64::INFINITY])
        .map(|bound| (bound, 0))
        .collect();
    for (power, count) in latencies.counts.iter().enumerate() {
        buckets[power.clamp(FIRST_BUCKET, LAST_BUCKET + 1) - FIRST_BUCKET].1 += count;
    }
    buckets
}

fn seconds(microseconds: u64) -> f64 {
    microseconds as f64 / 1e6
}
