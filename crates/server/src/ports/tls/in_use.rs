//! Describes the certificates in use, and notices the names that a new one lacks.
//!
//! A client that connects by such a name fails, while open connections and the peers go on. So
//! nothing else shows that mistake.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

use management::status::{CertificatesInUse, PortCertificate};
use tracing::warn;

use super::certificate::{Certificate, dropped_names};
use super::names::Names;
use crate::config::Config;

/// The time for which the status warns of a lost name. By then, its loss is either mended or meant.
const WARNING_TIME: Duration = Duration::from_secs(24 * 3_600);

/// The certificates of the peer port and of the client port, as their files were at one moment.
#[derive(Debug, Default)]
pub(super) struct Ports([Option<Port>; 2]);

#[derive(Debug)]
struct Port {
    report: PortCertificate,
    names: Names,
    /// The names that the certificate's file calls dropped on purpose.
    dropped: Vec<String>,
}

/// The certificates that the node has loaded.
#[derive(Debug, Default)]
pub(super) struct InUse {
    ports: Ports,
    /// The time of each loss, by the place of its port and the name.
    losses: BTreeMap<(usize, String), Instant>,
}

impl Ports {
    pub(super) fn read(config: &Config) -> Ports {
        let read = |path: Option<&Path>| {
            let all = path.and_then(|it| Certificate::read_all(it).ok());
            Vec::from_iter(all.into_iter().flatten().map(|it| it.0))
        };
        let trusted = [&config.peer_tls_ca, &config.tls_ca].map(|it| read(it.as_deref()));
        let port = |path: Option<&Path>, own_trusted: &[Certificate]| {
            let own = Certificate::read(path?).ok()?;
            let signer = trusted.iter().flatten().find(|it| it.signs(&own));
            let ids = own_trusted.iter().map(|it| it.id.clone()).collect();
            let text = super::pem_file::read(path?).ok()?;
            Some(Port {
                report: PortCertificate::of(own.id, signer.map(|it| it.id.clone()), ids),
                names: own.names,
                dropped: dropped_names(&text),
            })
        };
        Ports([
            port(config.peer_tls_cert.as_deref(), &trusted[0]),
            port(config.tls_cert.as_deref(), &trusted[1]),
        ])
    }
}

impl InUse {
    /// Takes the certificates that the node has just loaded, and logs the names that they lose.
    pub(super) fn replace(&mut self, new: Ports, now: Instant) {
        for (place, pair) in self.ports.0.iter().zip(&new.0).enumerate() {
            if let (Some(old), Some(new)) = pair {
                let lost = old.names.lost_in(&new.names);
                self.losses
                    .extend(lost.map(|name| ((place, name.clone()), now)));
            }
        }
        self.losses.retain(|(place, name), _| {
            new.0[*place].as_ref().is_some_and(|port| {
                let is_meant = port.dropped.iter().any(|it| it.eq_ignore_ascii_case(name));
                !is_meant && !port.names.covers(name)
            })
        });
        self.ports = new;
        let names = self.lost_names(|time| time == now).join(", ");
        if !names.is_empty() {
            warn!(
                "the new certificate lacks {names}, which the old one had: new connections by such a name fail"
            );
        }
    }

    pub(super) fn report(&self, now: Instant) -> CertificatesInUse {
        let [peers, clients] =
            (self.ports.0.each_ref()).map(|it| Some(it.as_ref()?.report.clone()));
        let lost = self.lost_names(|time| now.duration_since(time) < WARNING_TIME);
        CertificatesInUse::of(peers, clients, lost)
    }

    /// Returns each name once, in a form that cannot break a line of the log or of INFO.
    fn lost_names(&self, counts: impl Fn(Instant) -> bool) -> Vec<String> {
        let losses = self.losses.iter().filter(|(_, time)| counts(**time));
        let is_unsafe = |it: char| !it.is_ascii_graphic() || it == ',';
        let mut names = Vec::from_iter(losses.map(|((_, name), _)| name.replace(is_unsafe, "?")));
        names.sort();
        names.dedup();
        names
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ports(hosts: &str, dropped: &str) -> Ports {
        let words = |text: &str| Vec::from_iter(text.split_terminator(' ').map(String::from));
        let port = Port {
            report: PortCertificate::of(String::new(), None, Vec::new()),
            names: Names {
                hosts: words(hosts),
                ..Names::default()
            },
            dropped: words(dropped),
        };
        Ports([None, Some(port)])
    }

    #[test]
    fn a_name_counts_as_lost_until_it_returns_or_is_dropped_or_a_day_has_passed() {
        let (mut in_use, now) = (InUse::default(), Instant::now());
        for (hosts, dropped, lost) in [
            ("a b c d\r\n", "", ""),
            ("a", "", "b c d??"),
            ("a", "", "b c d??"),
            ("a b", "", "c d??"),
            ("a", "b C", "d??"),
        ] {
            in_use.replace(ports(hosts, dropped), now);
            assert_eq!(in_use.report(now).lost_names.join(" "), lost, "{hosts}");
        }
        assert!(in_use.report(now + WARNING_TIME).lost_names.is_empty());
    }
}
