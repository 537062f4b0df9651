//! Follows a certificate to its authority, through the files that the settings name.

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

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

/// Returns the earliest end along the chain of the first certificate in `cert`, and the file of the
/// certificate that ends then. Authorities that have signed no part of the chain do not count.
pub fn chain_end(cert: &Path, authorities: &[&Path]) -> Option<(SystemTime, PathBuf)> {
    let own = read(cert);
    let others: Vec<Link<'_>> = authorities.iter().flat_map(|path| read(path)).collect();
    let pool: Vec<&Link<'_>> = own.iter().chain(&others).collect();
    let (at, path) = earliest_end(own.first()?, &pool)?;
    Some((at, path.to_owned()))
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

/// Returns the end of the first certificate in a file, which is the node's own.
pub(super) fn own_end(cert: &Path) -> Option<SystemTime> {
    read(cert).first()?.end()
}

fn earliest_end<'a>(link: &Link<'a>, pool: &[&Link<'a>]) -> Option<(SystemTime, &'a Path)> {
    let own = (link.end()?, link.path);
    if link.signs(link) {
        return Some(own);
    }
    let rest: Vec<&Link<'a>> = pool.iter().copied().filter(|it| *it != link).collect();
    let issuers = rest.iter().filter(|issuer| issuer.signs(link));
    // An authority may be renewed with its old key. Either version verifies, so the later one counts.
    let best = issuers.filter_map(|it| earliest_end(it, &rest)).max();
    Some(best.filter(|best| best.0 < own.0).unwrap_or(own))
}

/// Returns the certificates of a file. An unreadable file has none.
fn read(path: &Path) -> Vec<Link<'_>> {
    let text = super::pem_file::read(path).unwrap_or_default();
    let certificates = CertificateDer::pem_slice_iter(&text).map_while(Result::ok);
    certificates.map(|der| Link { path, der }).collect()
}

impl Link<'_> {
    fn end(&self) -> Option<SystemTime> {
        let seconds = u64::try_from(self.parse()?.validity().not_after.timestamp()).unwrap_or(0);
        SystemTime::UNIX_EPOCH.checked_add(Duration::from_secs(seconds))
    }

    fn signs(&self, other: &Link<'_>) -> bool {
        self.parse()
            .zip(other.parse())
            .is_some_and(|(issuer, other)| {
                other.issuer() == issuer.subject()
                    && other.verify_signature(Some(issuer.public_key())).is_ok()
            })
    }

    fn parse(&self) -> Option<X509Certificate<'_>> {
        Some(X509Certificate::from_der(&self.der).ok()?.1)
    }
}
