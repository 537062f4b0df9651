//! TLS of the connections that a node or a tool dials.

use std::io;
use std::path::Path;
use std::sync::Arc;

use rustls::AlertDescription::{BadCertificate, CertificateRequired, DecryptError, UnknownCA};
use rustls::CertificateError::{BadSignature, UnknownIssuer};
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::ServerCertVerifier;
use rustls::{ClientConfig, RootCertStore};

use super::{certificates, misfit, private_key, provider, verifier_of_servers};
use crate::error::ServeError;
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
            Some(ca) => verifier_of_servers(self.ca, ca)?,
            None => self.system_verifier()?,
        };
        let builder = ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .expect("ring supports the default versions")
            .dangerous()
            .with_custom_certificate_verifier(verifier);
        let Some((cert, key)) = identity else {
            return Ok(Arc::new(builder.with_no_client_auth()));
        };
        let (chain, private) = (certificates(self.cert, cert)?, private_key(self.key, key)?);
        let client = builder.with_client_auth_cert(chain, private).map(Arc::new);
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
