//! The certificate authority in a folder, and the certificate that it has signed for this machine.

use std::path::{Path, PathBuf};

use rcgen::{Issuer, KeyPair};
use rustls::sign::CertifiedKey;
use server::{Certificate, CertificateNames, Config};

use super::issue::{self, DAY, Pem};
use crate::failure::Failure;

/// An authority with its key.
pub(crate) struct Authority {
    pub(crate) dir: PathBuf,
    pub(crate) certificate: Certificate,
    /// The certificate in PEM form.
    pub(crate) pem: String,
    pub(crate) issuer: Issuer<'static, KeyPair>,
}

impl Authority {
    /// Reads `ca.crt` and `ca.key`. It never creates them.
    pub(crate) fn read(dir: &Path) -> Result<Authority, Failure> {
        Authority::load(dir).map_err(|reason| {
            Failure::usage(format!(
                "{reason}; name the folder with ca.crt and ca.key by --authority: it is `authority` in the setup of `quorate init`; nothing was written"
            ))
        })
    }

    /// Like [`Authority::read`], but the error names only the file and its fault.
    pub(super) fn load(dir: &Path) -> Result<Authority, String> {
        let (cert, key) = (dir.join("ca.crt"), dir.join("ca.key"));
        let mut all = Certificate::read_all(&cert).map_err(fault_of(&cert))?;
        let private = server::pem_key(&key).map_err(fault_of(&key))?;
        let signer = KeyPair::try_from(&private).map_err(fault_of(&key))?;
        let provider = server::crypto_provider();
        // The file may hold further authorities, and the key tells which one is meant.
        let place = all.iter().position(|(it, _)| {
            CertifiedKey::from_der(vec![it.der.clone()], private.clone_key(), &provider).is_ok()
        });
        let place =
            place.ok_or_else(|| fault_of(&key)("the key belongs to another certificate"))?;
        let (certificate, pem) = all.swap_remove(place);
        Ok(Authority {
            dir: dir.to_owned(),
            issuer: Issuer::from_ca_cert_der(&certificate.der, signer).map_err(fault_of(&cert))?,
            certificate,
            pem,
        })
    }

    /// Returns the certificate of this machine's node, and refuses an authority that has not
    /// signed it.
    ///
    /// Trust alone is not enough. While the authority changes, a node trusts the new one before
    /// the other nodes and the applications do.
    pub(crate) fn check_signs_node(&self, config: &Config) -> Result<Certificate, Failure> {
        let own = node_certificate(config)?;
        match self.certificate.signs(&own) {
            true => Ok(own),
            false => Err(Failure::usage(format!(
                "the cluster does not trust the authority in {} to sign for a node: name the one that has signed this node's certificate, or finish the change of the authority; nothing was written",
                self.dir.display()
            ))),
        }
    }

    /// Makes a key, and a node's certificate with these names.
    pub(crate) fn sign(&self, names: &CertificateNames, days: u32) -> Result<Pem, Failure> {
        issue::with_names(&self.issuer, names, days)
    }

    /// Warns if the authority ends more than a day before a new certificate with this lifetime.
    pub(crate) fn warn_of_early_end(&self, days: u32) {
        let now_seconds = issue::since_1970().as_secs();
        let left_days = self.certificate.end_seconds.saturating_sub(now_seconds) / DAY.as_secs();
        if left_days + 1 < u64::from(days) {
            eprintln!(
                "warning: the certificates are good for only {left_days} days, because {} ends first; `quorate cert --new-authority` replaces it",
                self.dir.join("ca.crt").display()
            );
        }
    }
}

/// Returns the file of the certificate that a node shows to its peers, or else to its clients.
pub(super) fn certificate_file(config: &Config) -> Option<&Path> {
    (config.peer_tls_cert.as_deref()).or(config.tls_cert.as_deref())
}

/// Reads the certificate of this machine's node.
pub(crate) fn node_certificate(config: &Config) -> Result<Certificate, Failure> {
    let path = certificate_file(config).ok_or_else(|| {
        Failure::usage(
            "this machine has no node with a certificate: run this as root on a member, or name its settings with --config; nothing was written",
        )
    })?;
    Certificate::read(path).map_err(|error| {
        let fault = fault_of(path)(error);
        Failure::usage(format!("{fault}; nothing was written"))
    })
}

pub(super) fn fault_of<E: std::fmt::Display>(path: &Path) -> impl FnOnce(E) -> String {
    move |error| format!("{}: {error}", path.display())
}
