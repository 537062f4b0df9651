//! Follows a certificate to its authority, through the files that the settings name.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use management::status::Validity;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use x509_parser::certificate::X509Certificate;
use x509_parser::prelude::FromDer as _;

/// A certificate and the file that holds it.
#[derive(PartialEq)]
struct Link<'a> {
    path: &'a Path,
    der: CertificateDer<'static>,
}

/// Returns true if a certificate in `authorities` is, or has signed, one in `cert`.
pub fn vouches_for(authorities: &Path, cert: &Path) -> bool {
    let chain = read(cert);
    let is_in_chain = |it: &Link<'_>| {
        chain
            .iter()
            .any(|link| it.der == link.der || it.signs(link))
    };
    read(authorities).iter().any(is_in_chain)
}

/// Returns the validity and the file of the first certificate in `cert`, and then of each of its authorities.
pub(super) fn chain(cert: &Path, authorities: &[&Path]) -> Vec<(Validity, PathBuf)> {
    let own = read(cert);
    let others: Vec<Link<'_>> = authorities.iter().flat_map(|path| read(path)).collect();
    let pool: Vec<&Link<'_>> = own.iter().chain(&others).collect();
    let links = own.first().and_then(|link| follow(link, &pool));
    Vec::from_iter(
        links
            .into_iter()
            .flatten()
            .map(|(it, path)| (it, path.to_owned())),
    )
}

/// Returns the validity of each authority in a file. Of two with one name and key, only the later counts.
pub(super) fn authorities(path: &Path) -> Vec<Validity> {
    let mut latest = BTreeMap::new();
    for link in read(path) {
        if let Some((parsed, validity)) = link.parse().zip(link.validity()) {
            let name = (
                parsed.subject().as_raw().to_vec(),
                parsed.public_key().raw.to_vec(),
            );
            let known = latest.entry(name).or_insert(validity);
            if known.end_seconds < validity.end_seconds {
                *known = validity;
            }
        }
    }
    latest.into_values().collect()
}

pub(super) fn end_of(validity: Validity) -> Option<SystemTime> {
    SystemTime::UNIX_EPOCH.checked_add(Duration::from_secs(validity.end_seconds))
}

/// Returns true if the first certificate has signed the second.
pub(super) fn signs(issuer: &[u8], other: &[u8]) -> bool {
    let [issuer, other] = [issuer, other].map(|it| X509Certificate::from_der(it).ok());
    issuer.zip(other).is_some_and(|((_, issuer), (_, other))| {
        other.issuer() == issuer.subject()
            && other.verify_signature(Some(issuer.public_key())).is_ok()
    })
}

fn follow<'a>(link: &Link<'a>, pool: &[&Link<'a>]) -> Option<Vec<(Validity, &'a Path)>> {
    let mut chain = vec![(link.validity()?, link.path)];
    if !link.signs(link) {
        let rest: Vec<&Link<'a>> = pool.iter().copied().filter(|it| *it != link).collect();
        let issuers = rest.iter().filter(|issuer| issuer.signs(link));
        // An authority may be renewed with its old key. Either version verifies, so the later one counts.
        let chains = issuers.filter_map(|it| follow(it, &rest));
        let best = chains.max_by_key(|it| it.iter().map(|(it, _)| it.end_seconds).min());
        chain.extend(best.into_iter().flatten());
    }
    Some(chain)
}

/// Returns the certificates of a file. An unreadable file has none.
fn read(path: &Path) -> Vec<Link<'_>> {
    let text = super::pem_file::read(path).unwrap_or_default();
    let certificates = CertificateDer::pem_slice_iter(text.as_bytes()).map_while(Result::ok);
    certificates.map(|der| Link { path, der }).collect()
}

impl Link<'_> {
    fn validity(&self) -> Option<Validity> {
        let parsed = self.parse()?;
        let times = [parsed.validity().not_before, parsed.validity().not_after];
        let [start, end] = times.map(|it| u64::try_from(it.timestamp()).unwrap_or(0));
        Some(Validity {
            end_seconds: end,
            lifetime_seconds: end.saturating_sub(start),
        })
    }

    fn signs(&self, other: &Link<'_>) -> bool {
        signs(&self.der, &other.der)
    }

    fn parse(&self) -> Option<X509Certificate<'_>> {
        Some(X509Certificate::from_der(&self.der).ok()?.1)
    }
}
