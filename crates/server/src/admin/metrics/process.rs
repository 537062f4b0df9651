//! The standard `process_` metrics of Prometheus, read from the system at each scrape.

use std::{fmt, fs};

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric as _};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use rustix::process::{Resource, getrlimit};

use super::{gauge, seconds};
use crate::os::clock::wall_ms;
use crate::os::host;

#[derive(Debug)]
pub(super) struct ProcessCollector {
    started_seconds: u64,
}

impl ProcessCollector {
    pub(super) fn new() -> ProcessCollector {
        ProcessCollector {
            started_seconds: wall_ms() / 1_000,
        }
    }
}

impl Collector for ProcessCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let host = host::stats();
        let help = "Processor time in user mode and in the kernel";
        let cpu =
            encoder.encode_descriptor("process_cpu_seconds", help, None, MetricType::Counter)?;
        ConstCounter::new(seconds(host.cpu_user_us + host.cpu_sys_us)).encode(cpu)?;
        let open = fs::read_dir("/proc/self/fd")
            .ok()
            .map(|files| files.count() as u64);
        for (name, help, value) in [
            (
                "process_resident_memory_bytes",
                "Resident memory",
                Some(host.rss_bytes),
            ),
            (
                "process_start_time_seconds",
                "Start time in seconds since 1970",
                Some(self.started_seconds),
            ),
            ("process_open_fds", "Open file descriptors", open),
            (
                "process_max_fds",
                "Limit of open file descriptors",
                getrlimit(Resource::Nofile).current,
            ),
            (
                "quorate_memory_limit_bytes",
                "Memory that the machine, the cgroup or ulimit allows",
                Some(host::usable_memory_bytes()),
            ),
        ] {
            if let Some(value) = value {
                gauge(&mut encoder, name, help, value)?;
            }
        }
        Ok(())
    }
}
