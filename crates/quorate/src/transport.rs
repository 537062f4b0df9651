//! A blocking stream, with or without TLS.

use std::{
    io::{self, Read, Write},
    net::TcpStream,
    path::Path,
    sync::Arc,
};

use rustls::{
    ClientConfig, ClientConnection, RootCertStore, StreamOwned,
    pki_types::{CertificateDer, ServerName},
};

use crate::failure::Failure;

/// A stream to a node.
pub(crate) enum Transport {
    Plain(TcpStream),
    Tls(Box<StreamOwned<ClientConnection, TcpStream>>),
}

impl Transport {
    /// Wraps a stream. With TLS, `host` is the name to verify, and the first write starts the
    /// handshake.
    pub(crate) fn new(
        stream: TcpStream,
        tls: Option<&Arc<ClientConfig>>,
        host: &str,
    ) -> io::Result<Self> {
        let Some(tls) = tls else {
            return Ok(Self::Plain(stream));
        };
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        let connection = ClientConnection::new(Arc::clone(tls), name).map_err(io::Error::other)?;
        Ok(Self::Tls(Box::new(StreamOwned::new(connection, stream))))
    }

    pub(crate) fn is_tls(&self) -> bool {
        matches!(self, Self::Tls(_))
    }

    /// Returns true until the TLS handshake is complete.
    pub(crate) fn is_handshaking(&self) -> bool {
        match self {
            Self::Plain(_) => false,
            Self::Tls(stream) => stream.conn.is_handshaking(),
        }
    }

    /// The stream below, for its time-outs.
    pub(crate) fn socket(&self) -> &TcpStream {
        match self {
            Self::Plain(stream) => stream,
            Self::Tls(stream) => &stream.sock,
        }
    }
}

impl Read for Transport {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Plain(stream) => stream.read(buffer),
            Self::Tls(stream) => stream.read(buffer),
        }
    }
}

impl Write for Transport {
    fn write(&mut self, buffer: &[u8]) -> io::Result<usize> {
        match self {
            Self::Plain(stream) => stream.write(buffer),
            Self::Tls(stream) => stream.write(buffer),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match self {
            Self::Plain(stream) => stream.flush(),
            Self::Tls(stream) => stream.flush(),
        }
    }
}

/// TLS for a client that trusts the authorities in `cacert`, and shows a certificate if it has one.
pub(crate) fn client_tls(
    cacert: &Path,
    identity: Option<(&Path, &Path)>,
) -> Result<Arc<ClientConfig>, Failure> {
    let refuse = |flag: &str, path: &Path, reason: &dyn std::fmt::Display| {
        Failure::usage(format!("--{flag}: {}: {reason}", path.display()))
    };
    let mut roots = RootCertStore::empty();
    let trusted = certificates(cacert).map_err(|error| refuse("cacert", cacert, &error))?;
    for certificate in &trusted {
        roots
            .add(certificate.clone())
            .map_err(|error| refuse("cacert", cacert, &error))?;
    }
    if roots.is_empty() {
        return Err(refuse(
            "cacert",
            cacert,
            &"holds no certificate in PEM form",
        ));
    }
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let verifier = server::server_verifier(trusted, roots, Arc::clone(&provider))
        .map_err(|error| refuse("cacert", cacert, &error))?;
    let builder = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(|error| refuse("cacert", cacert, &error))?
        .dangerous()
        .with_custom_certificate_verifier(verifier);
    let config = match identity {
        None => builder.with_no_client_auth(),
        Some((cert, key)) => {
            let chain = certificates(cert).map_err(|error| refuse("cert", cert, &error))?;
            let private = server::pem_item(key).map_err(|error| refuse("key", key, &error))?;
            builder
                .with_client_auth_cert(chain, private)
                .map_err(|error| match (server::tls_error_in_words(&error), error) {
                    (words, rustls::Error::InvalidCertificate(_)) => refuse("cert", cert, &words),
                    (words, _) => refuse("key", key, &words),
                })?
        }
    };
    Ok(Arc::new(config))
}

fn certificates(
    path: &Path,
) -> Result<Vec<CertificateDer<'static>>, rustls::pki_types::pem::Error> {
    server::pem_items(path)
}

/// Explains a failed handshake, with the flags that help.
pub(crate) fn handshake_failure(error: &rustls::Error) -> String {
    use rustls::AlertDescription::{CertificateRequired, DecryptError, UnknownCA};
    use rustls::CertificateError::{BadSignature, UnknownIssuer};
    match error {
        rustls::Error::InvalidCertificate(UnknownIssuer | BadSignature) => {
            "its certificate is from an unknown authority: trust that authority with --cacert FILE"
                .into()
        }
        rustls::Error::AlertReceived(CertificateRequired | UnknownCA | DecryptError) => {
            "it wants a client certificate from its tls-ca: add --cacert, --cert and --key, or add \
             the authority of your certificate to that file"
                .into()
        }
        other => server::tls_error_in_words(other),
    }
}
