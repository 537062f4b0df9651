//! The certificates that a node uses, and the ends of those and of their authorities.
//!
//! Some authorities issue certificates for a day or less, and renew them when a half or a third is left. So each
//! certificate of a chain is judged by its own lifetime. The log and the alerts take their times from here too.

use gateway::report::numbers;
use gateway::{record, values};

use super::problems::{Problem, Severity};
use super::text::{counted, duration_text};
use super::{NodeInfo, Status};

const DAY_SECONDS: u64 = 86_400;

// The time left at a warning and at an alarm: these days, or this fraction of a short life.
const WARNING_DAYS: u64 = 21;
const WARNING_DIVISOR: u64 = 4;
const ALARM_DAYS: u64 = 3;
const ALARM_DIVISOR: u64 = 10;

/// The time for which a certificate is valid. Its times are in seconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Validity {
    pub end_seconds: u64,
    pub lifetime_seconds: u64,
}

values! {
    Validity: |it| format!("{}@{}", it.end_seconds, it.lifetime_seconds), |text| {
        let (end_seconds, lifetime_seconds) = numbers(text, '@')?;
        Some(Validity { end_seconds, lifetime_seconds })
    };
}

impl Validity {
    /// Returns the time from which the certificate needs a warning.
    pub fn warning_seconds(self) -> u64 {
        self.before_end(WARNING_DAYS, WARNING_DIVISOR)
    }

    /// Returns the time from which the certificate needs an alarm.
    pub fn alarm_seconds(self) -> u64 {
        self.before_end(ALARM_DAYS, ALARM_DIVISOR)
    }

    fn before_end(self, days: u64, divisor: u64) -> u64 {
        let margin = (days * DAY_SECONDS).min(self.lifetime_seconds / divisor);
        self.end_seconds.saturating_sub(margin)
    }

    fn severity(self, now_seconds: u64) -> Option<Severity> {
        match now_seconds {
            now if now >= self.alarm_seconds() => Some(Severity::Alarm),
            now if now >= self.warning_seconds() => Some(Severity::Warning),
            _ => None,
        }
    }
}

record! {
    /// The certificates that a node uses.
    pub struct CertificateReport;
    pub fn of(chains: &[&[Validity]], settings: Vec<String>);
    /// The earliest end in all chains, in seconds since 1970. Release 0.6.0 reports only this field.
    "node_certificate_expiry" pub(super) expiry_seconds: Option<u64> =
        chains.iter().copied().flatten().map(|it| it.end_seconds).min();
    "node_certificates" own: Vec<Validity> = chains.iter().filter_map(|it| it.first().copied()).collect();
    /// The authorities in the chains of its certificates.
    "node_certificate_issuers" issuers: Vec<Validity> =
        chains.iter().flat_map(|it| it.iter().skip(1).copied()).collect();
    /// The settings whose files hold another authority, which has expired.
    "node_expired_authorities" expired_in: Vec<String> = settings;
    /// `None` up to release 0.7.0.
    "" pub in_use: Option<CertificatesInUse> = None;
}

record! {
    /// The certificates that new connections get. `quorate cert` confirms its steps by them.
    pub struct CertificatesInUse;
    pub fn of(of_peers: Option<PortCertificate>, of_clients: Option<PortCertificate>, lost: Vec<String>);
    "node_peer_certificate" pub peers: Option<PortCertificate> = of_peers;
    "node_client_certificate" pub clients: Option<PortCertificate> = of_clients;
    /// The names that a recent change of a certificate has lost, unless that was meant.
    "node_certificate_lost_names" pub lost_names: Vec<String> = lost;
}

record! {
    /// The certificate of a port and its authorities. Each is named by a digest of its subject and its key.
    pub struct PortCertificate;
    pub fn of(own: String, signer: Option<String>, authorities: Vec<String>);
    "id" pub id: String = own;
    /// `None` if the node trusts no authority that has signed the certificate.
    "issuer" pub issuer: Option<String> = signer;
    /// The authorities by which the port verifies the other side.
    "trusted" pub trusted: Vec<String> = authorities;
}

impl CertificatesInUse {
    /// Returns the certificate for peers, and then that for clients.
    pub fn ports(&self) -> impl Iterator<Item = &PortCertificate> {
        self.peers.iter().chain(&self.clients)
    }
}

impl NodeInfo {
    /// Returns `None` for a node without TLS, or of a release up to 0.7.0.
    pub fn certificates_in_use(&self) -> Option<&CertificatesInUse> {
        self.shell.certificates.as_ref()?.in_use.as_ref()
    }

    /// Returns the peer addresses of new shards that have told this node that they wait.
    pub fn waiting_shard_addresses(&self) -> Option<&str> {
        self.shell.waiting_shards.as_deref()
    }

    pub(super) fn certificate_expiry_seconds(&self) -> Option<u64> {
        self.shell.certificates.as_ref()?.expiry_seconds
    }
}

impl Status {
    pub(super) fn expiry_line(&self) -> Option<String> {
        let ends = self
            .nodes()
            .filter_map(NodeInfo::certificate_expiry_seconds);
        let left = left_text(ends.min()?.checked_sub(self.now_ms / 1_000)?);
        Some(format!("the first certificate expires in {left}"))
    }

    pub(super) fn certificate_problems(&self, node: &NodeInfo) -> Vec<Problem> {
        let (Some(report), id) = (&node.shell.certificates, node.id) else {
            return Vec::new();
        };
        // Without its lifetime, a certificate counts as a long one.
        let unknown = report.expiry_seconds.filter(|_| report.own.is_empty());
        let unknown = unknown.map(|end_seconds| Validity {
            end_seconds,
            lifetime_seconds: u64::MAX,
        });
        let own = self.most_urgent(report.own.iter().chain(&unknown));
        let own = own.map(|(severity, when)| {
            severity.problem(
                format!("a certificate of node {id} {when}"),
                "Replace its files; the node reads them without a restart. To make new ones",
                "quorate cert --renew --authority DIR",
            )
        });
        let issuer = self.most_urgent(report.issuers.iter());
        let issuer = issuer.map(|(severity, when)| {
            severity.problem(
                format!("the authority of a certificate of node {id} {when}"),
                "Give all nodes and clients a new authority, and then replace the certificates. To be guided",
                "quorate cert --authority DIR --new-authority NEW",
            )
        });
        let others = report.expired_in.iter().map(|setting| {
            Severity::Warning.problem(
                format!("node {id} still trusts an expired authority in {setting}"),
                "Replace the certificates that it has signed, and remove it from that file. To see the file's name, on \
                 the node's machine",
                "quorate serve --print-config",
            )
        });
        let lost = report.in_use.as_ref().map(|it| &it.lost_names);
        let lost = lost.filter(|it| !it.is_empty()).map(|names| {
            Severity::Warning.problem(
                format!("the new certificate of node {id} lacks {}", names.join(", ")),
                "New connections by such a name fail. If you meant that, renew with --drop-host NAME. To bring \
                 a name back",
                "quorate cert --renew --authority DIR --host NAME",
            )
        });
        let problems = own.into_iter().chain(issuer).chain(others);
        problems.chain(lost).collect()
    }

    /// Returns the severity of the most urgent certificate, and the end of a sentence about it.
    fn most_urgent<'a>(
        &self,
        all: impl Iterator<Item = &'a Validity>,
    ) -> Option<(Severity, String)> {
        let now_seconds = self.now_ms / 1_000;
        let due = all.filter_map(|it| Some((it.severity(now_seconds)?, it.end_seconds)));
        let (severity, end_seconds) = due.min()?;
        let when = match end_seconds.saturating_sub(now_seconds) {
            0 => "has expired".to_owned(),
            left if left >= DAY_SECONDS && severity == Severity::Alarm => {
                format!("expires within {ALARM_DAYS} days")
            }
            left => format!("expires in {}", left_text(left)),
        };
        Some((severity, when))
    }
}

fn left_text(seconds: u64) -> String {
    match seconds / DAY_SECONDS {
        0 => duration_text(seconds),
        days => counted(days, "day").replace(',', ""),
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{text_of, three};
    use super::*;

    const HOUR: u64 = 3_600;
    const YEAR: u64 = 365 * 24;

    /// Returns the headlines for a chain. Each certificate is given by its hours left and its hours in all.
    fn headlines(chain: &[(u64, u64)], expired_in: &[&str]) -> Vec<String> {
        let chain = Vec::from_iter(chain.iter().map(|(left, all)| Validity {
            end_seconds: 1 + left * HOUR,
            lifetime_seconds: all * HOUR,
        }));
        let settings = expired_in.iter().map(|it| (*it).to_owned()).collect();
        let report = CertificateReport::of(&[&chain], settings);
        let problems = three(&text_of(&report), "").problems();
        problems.iter().map(Problem::headline).collect()
    }

    #[test]
    fn each_certificate_of_a_chain_is_judged_by_its_own_lifetime() {
        let (own, issuer) = (
            "a certificate of node 1",
            "the authority of a certificate of node 1",
        );
        for (chain, expected) in [
            (&[(23, 24)][..], None),
            (&[(7, 24), (100, 168)], None),
            (&[(22 * 24, YEAR)], None),
            (&[(5, 24)], Some(format!("WARNING: {own} expires in 5h00m"))),
            (&[(2, 24)], Some(format!("ALARM: {own} expires in 2h00m"))),
            (&[(0, 24)], Some(format!("ALARM: {own} has expired"))),
            (
                &[(20 * 24, YEAR)],
                Some(format!("WARNING: {own} expires in 20 days")),
            ),
            (
                &[(48, YEAR)],
                Some(format!("ALARM: {own} expires within 3 days")),
            ),
            (
                &[(23, 24), (240, YEAR)],
                Some(format!("WARNING: {issuer} expires in 10 days")),
            ),
            (
                &[(23, 24), (0, YEAR)],
                Some(format!("ALARM: {issuer} has expired")),
            ),
        ] {
            assert_eq!(headlines(chain, &[]), Vec::from_iter(expected), "{chain:?}");
        }
    }

    #[test]
    fn an_expired_authority_outside_the_chain_is_a_warning() {
        assert_eq!(
            headlines(&[(YEAR, YEAR)], &["tls-ca"]),
            ["WARNING: node 1 still trusts an expired authority in tls-ca"]
        );
    }
}
