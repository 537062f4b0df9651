//! The standard `process_` metrics of Prometheus, read from the system at each scrape.

use std::fmt;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use rustix::process::{Resource, getrlimit};

use super::Kind;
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
        let (host, encoder) = (host::stats(), &mut encoder);
        figures! { encoder,
            /// Processor time in user mode and in the kernel
            CounterUs process_cpu_seconds: host.cpu_user_us + host.cpu_sys_us,
            /// Resident memory
            Gauge process_resident_memory_bytes: host.rss_bytes,
            /// Start time in seconds since 1970
            Gauge process_start_time_seconds: self.started_seconds,
        }
        if let Some(count) = platform::descriptor_count() {
            figures! { encoder,
                /// Open file descriptors
                Gauge process_open_fds: count,
            }
        }
        if let Some(limit) = getrlimit(Resource::Nofile).current {
            figures! { encoder,
                /// Limit of open file descriptors
                Gauge process_max_fds: limit,
            }
        }
        figures! { encoder,
            /// Memory that the machine, the cgroup or ulimit allows
            Gauge quorate_memory_limit_bytes: platform::usable_bytes(),
        }
        Ok(())
    }
}
