//! TLS of the connections that a node or a tool dials.

use std::io;
use std::path::Path;
use std::sync::Arc;

use rustls::AlertDescription::{BadCertificate, CertificateRequired, DecryptError, UnknownCA};
use rustls::CertificateError::{BadSignature, UnknownIssuer};
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::CertificateDer;
use rustls::{ClientConfig, RootCertStore};

use super::{certificates, misfit, pinned, private_key, verifier_of_servers};
use crate::error::ServeError;
use crate::net::tls::{self, Identity, provider};
use crate::net::tls_failures::tls_error_in_words;

/// The names of the flags or settings that give a TLS client its PEM files. Errors quote them.
#[derive(Debug, Clone, Copy)]
pub struct ClientTlsNames {
    pub ca: &'static str,
    pub cert: &'static str,
    pub key: &'static str,
}

impl ClientTlsNames {
    /// Builds a client that trusts the authorities in `ca`, or else those of the system. `identity`
    /// is the certificate that it shows, and its key.
    ///
    /// # Errors
    /// If a file is unusable, or the system has no authorities.
    pub fn load(
        &self,
        ca: Option<&Path>,
        identity: Option<(&Path, &Path)>,
    ) -> Result<Arc<ClientConfig>, ServeError> {
        let verifier = match ca {
            Some(ca) => verifier_of_servers(self.ca, ca, None)?,
            None => self.system_verifier()?,
        };
        let Some((cert, key)) = identity else {
            return Ok(anonymous(verifier));
        };
        let identity = (certificates(self.cert, cert)?, private_key(self.key, key)?);
        let client = tls::client(verifier, Some(identity)).map(Arc::new);
        client.map_err(misfit((self.cert, cert), (self.key, key)))
    }

    /// Explains a failed handshake with a server, and names the flags or settings that help.
    pub fn explain(&self, error: &rustls::Error) -> String {
        let Self { ca, cert, key } = self;
        match error {
            rustls::Error::InvalidCertificate(UnknownIssuer | BadSignature) => format!(
                "its certificate is from an unknown authority: trust that authority with {ca} FILE"
            ),
            rustls::Error::AlertReceived(
                BadCertificate | CertificateRequired | DecryptError | UnknownCA,
            ) => format!(
                "it wants a client certificate from its tls-ca: add {ca}, {cert} and {key}, or add \
                 the authority of your certificate to that file"
            ),
            other => tls_error_in_words(other),
        }
    }

    /// `SSL_CERT_FILE` and `SSL_CERT_DIR` replace the system's places, as they do for OpenSSL.
    fn system_verifier(&self) -> Result<Arc<dyn ServerCertVerifier>, ServeError> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        match WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider()).build() {
            Ok(verifier) => Ok(verifier),
            Err(_) => Err(ServeError::System {
                what: "find CA certificates on this system",
                source: io::Error::other(format!("install them, or add {} FILE", self.ca)),
            }),
        }
    }
}

/// Returns the client of a health probe, for a node with this `tls-cert`. It must send no secret, because it takes any
/// certificate, as a probe of Kubernetes does. After a renewal, the node shows the old one for some seconds.
pub fn probe_client(cert: &Path) -> Result<Arc<ClientConfig>, ServeError> {
    let others = verifier_of_servers("tls-cert", cert, None)?;
    Ok(anonymous(Arc::new(pinned::AnyServer { others })))
}

/// Returns the client of a renewal, which also takes an expired certificate of the trusted authorities.
///
/// # Errors
/// If the authorities or the identity are unusable.
pub fn renewal_client(
    trusted: Vec<CertificateDer<'static>>,
    identity: Option<Identity>,
) -> Result<Arc<ClientConfig>, String> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(trusted.iter().cloned());
    let others = pinned::server_verifier(trusted, roots, None)
        .map_err(|error| format!("the node's authorities are unusable: {error}"))?;
    let mut client = tls::client(Arc::new(pinned::AlsoExpired { others }), identity)
        .map_err(|error| format!("the node's key is unusable: {}", tls_error_in_words(&error)))?;
    // A resumed session would show the certificate of an earlier handshake.
    client.resumption = rustls::client::Resumption::disabled();
    Ok(Arc::new(client))
}

fn anonymous(verifier: Arc<dyn ServerCertVerifier>) -> Arc<ClientConfig> {
    Arc::new(tls::client(verifier, None).expect("only an identity can be refused"))
}
