//! The TLS of dialled connections, and the comparison by which changed certificates are noticed.

use std::path::PathBuf;
use std::sync::Arc;

use rustls::ClientConfig;
use rustls::client::danger::ServerCertVerifier;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

/// A chain of certificates, and the key of its first.
pub type Identity = (Vec<CertificateDer<'static>>, PrivateKeyDer<'static>);

/// Builds a client. It fails only if the identity is unusable.
pub(crate) fn client(
    verifier: Arc<dyn ServerCertVerifier>,
    identity: Option<Identity>,
) -> Result<ClientConfig, rustls::Error> {
    let builder = ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .expect("ring supports the default versions")
        .dangerous()
        .with_custom_certificate_verifier(verifier);
    match identity {
        Some((chain, key)) => builder.with_client_auth_cert(chain, key),
        None => Ok(builder.with_no_client_auth()),
    }
}

/// Returns the cryptography of all TLS connections and certificates.
#[expect(
    deprecated,
    reason = "ring has no post-quantum key exchange, but the alternative is a much larger C library to build"
)]
pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

/// Returns the bytes of each readable file. A time of change would miss a link that now leads elsewhere.
pub(crate) fn contents<'a>(paths: impl Iterator<Item = &'a PathBuf>) -> Vec<Option<Vec<u8>>> {
    paths.map(|it| std::fs::read(it).ok()).collect()
}
