//! The metrics of the ports' certificates, and their report for the status.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use management::status::{CertificateReport, CertificatesInUse, Validity};
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::{Registry, Unit};

type ByPort = Family<[(&'static str, &'static str); 1], Gauge>;

/// Clones share their figures.
#[derive(Debug, Clone, Default)]
pub(crate) struct CertificateMetrics {
    expiry: ByPort,
    warning: ByPort,
    alarm: ByPort,
    renewal_failed: Gauge,
    reports: Arc<Mutex<Reports>>,
}

#[derive(Debug, Default)]
struct Reports {
    ends: Option<CertificateReport>,
    in_use: Option<CertificatesInUse>,
}

impl CertificateMetrics {
    pub(crate) fn set_renewal_failed(&self, has_failed: bool) {
        self.renewal_failed.set(has_failed.into());
    }

    /// Takes the chain of each port, which is "clients" or "peers", and the settings with other, expired authorities.
    pub(crate) fn set_chains(
        &self,
        chains: &[(&'static str, Vec<Validity>)],
        expired_in: Vec<String>,
    ) {
        for (port, chain) in chains {
            let set = |family: &ByPort, time: fn(Validity) -> u64| {
                let first = chain.iter().copied().map(time).min().unwrap_or(0);
                family.get_or_create(&[("port", *port)]).set(first as i64);
            };
            set(&self.expiry, |it| it.end_seconds);
            set(&self.warning, Validity::warning_seconds);
            set(&self.alarm, Validity::alarm_seconds);
        }
        let chains = Vec::from_iter(chains.iter().map(|(_, chain)| chain.as_slice()));
        self.lock().ends = Some(CertificateReport::of(&chains, expired_in));
    }

    pub(crate) fn set_in_use(&self, in_use: CertificatesInUse) {
        self.lock().in_use = Some(in_use);
    }

    pub(crate) fn has_renewal_failed(&self) -> bool {
        self.renewal_failed.get() != 0
    }

    /// Returns `None` without TLS.
    pub(crate) fn report(&self) -> Option<CertificateReport> {
        let reports = self.lock();
        let mut report = reports.ends.clone()?;
        report.in_use.clone_from(&reports.in_use);
        Some(report)
    }

    pub(crate) fn register(&self, registry: &mut Registry) {
        registry.register_with_unit(
            "tls_certificate_expiry_timestamp",
            "Expiry time of a port's certificate, in seconds since 1970",
            Unit::Seconds,
            self.expiry.clone(),
        );
        registry.register_with_unit(
            "tls_certificate_warning_timestamp",
            "Time from which a certificate in a port's chain has less than 21 days and a quarter of its life left",
            Unit::Seconds,
            self.warning.clone(),
        );
        registry.register_with_unit(
            "tls_certificate_alarm_timestamp",
            "Time from which a certificate in a port's chain has less than 3 days and a tenth of its life left",
            Unit::Seconds,
            self.alarm.clone(),
        );
        registry.register(
            "tls_reload_failed",
            "1 while new certificate files cannot be used and the old ones stay in force",
            self.renewal_failed.clone(),
        );
    }

    fn lock(&self) -> MutexGuard<'_, Reports> {
        self.reports.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
