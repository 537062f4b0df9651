//! The metrics of the log's disk.

use std::sync::atomic::AtomicU64;
use std::time::Duration;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::{Registry, Unit};
use wal::Record;

/// The disk thread's figures. Clones share them.
#[derive(Debug, Clone)]
pub(crate) struct DiskMetrics {
    sync_seconds: Histogram,
    batch_records: Histogram,
    batch_bytes: Histogram,
    disk_bytes: Gauge<u64, AtomicU64>,
    scrubbed: Counter,
    damage: Counter,
    repairs: Counter,
}

impl DiskMetrics {
    pub(crate) fn new() -> DiskMetrics {
        DiskMetrics {
            // From 32 µs (a write cache) to 1 s (a failing disk).
            sync_seconds: Histogram::new(exponential_buckets(0.000_032, 2.0, 16)),
            batch_records: Histogram::new(exponential_buckets(1.0, 2.0, 12)),
            batch_bytes: Histogram::new(exponential_buckets(64.0, 4.0, 10)),
            disk_bytes: Gauge::default(),
            scrubbed: Counter::default(),
            damage: Counter::default(),
            repairs: Counter::default(),
        }
    }

    pub(crate) fn observe_size(&self, bytes: u64) {
        self.disk_bytes.set(bytes);
    }

    pub(crate) fn count_scrubbed(&self, bytes: u64) {
        self.scrubbed.inc_by(bytes);
    }

    pub(crate) fn damage_found(&self) -> u64 {
        self.damage.get()
    }

    pub(crate) fn count_damage(&self) {
        self.damage.inc();
    }

    pub(crate) fn count_repair(&self) {
        self.repairs.inc();
    }

    #[cfg(test)]
    pub(crate) fn scrubbed_bytes(&self) -> u64 {
        self.scrubbed.get()
    }

    pub(crate) fn observe_sync(&self, took: Duration) {
        self.sync_seconds.observe(took.as_secs_f64());
    }

    pub(crate) fn observe_batch(&self, records: &[Record]) {
        let bytes: usize = records.iter().map(|record| record.body.len()).sum();
        self.batch_records.observe(records.len() as f64);
        self.batch_bytes.observe(bytes as f64);
    }

    pub(crate) fn register(&self, registry: &mut Registry) {
        registry.register_with_unit(
            "wal_sync_duration",
            "Duration of a log sync",
            Unit::Seconds,
            self.sync_seconds.clone(),
        );
        registry.register(
            "wal_batch_records",
            "Records per append",
            self.batch_records.clone(),
        );
        registry.register_with_unit(
            "wal_batch",
            "Bytes per append",
            Unit::Bytes,
            self.batch_bytes.clone(),
        );
        registry.register_with_unit(
            "wal_disk",
            "Size of the log on disk",
            Unit::Bytes,
            self.disk_bytes.clone(),
        );
        registry.register_with_unit(
            "wal_scrubbed",
            "Bytes of the log that were read again and found intact",
            Unit::Bytes,
            self.scrubbed.clone(),
        );
        registry.register(
            "wal_damage_found",
            "Damaged places found in the log; check the disk",
            self.damage.clone(),
        );
        registry.register(
            "wal_repairs",
            "Completed repairs of the log from memory",
            self.repairs.clone(),
        );
    }
}
