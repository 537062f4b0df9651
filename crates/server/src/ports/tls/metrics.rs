//! The metrics of the ports' certificates.

use std::time::SystemTime;

use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::{Registry, Unit};

/// Clones share their figures.
#[derive(Debug, Clone, Default)]
pub(crate) struct CertificateMetrics {
    expiry: Family<[(&'static str, &'static str); 1], Gauge>,
    renewal_failed: Gauge,
}

impl CertificateMetrics {
    pub(crate) fn set_renewal_failed(&self, has_failed: bool) {
        self.renewal_failed.set(has_failed.into());
    }

    /// `port` is "clients" or "peers".
    pub(crate) fn set_expiry(&self, port: &'static str, ends_at: SystemTime) {
        let since_1970 = ends_at.duration_since(SystemTime::UNIX_EPOCH);
        let seconds = since_1970.map_or(0, |duration| duration.as_secs() as i64);
        self.expiry.get_or_create(&[("port", port)]).set(seconds);
    }

    pub(crate) fn has_renewal_failed(&self) -> bool {
        self.renewal_failed.get() != 0
    }

    /// Returns the earliest expiry in seconds since 1970.
    pub(crate) fn first_expiry(&self) -> Option<u64> {
        let expiry = |port| u64::try_from(self.expiry.get(&[("port", port)])?.get()).ok();
        ["clients", "peers"].into_iter().filter_map(expiry).min()
    }

    pub(crate) fn register(&self, registry: &mut Registry) {
        registry.register_with_unit(
            "tls_certificate_expiry_timestamp",
            "Expiry time of a port's certificate, in seconds since 1970",
            Unit::Seconds,
            self.expiry.clone(),
        );
        registry.register(
            "tls_reload_failed",
            "1 while new certificate files cannot be used and the old ones stay in force",
            self.renewal_failed.clone(),
        );
    }
}
