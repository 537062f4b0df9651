//! Builds rustls configurations from PEM files.
//!
//! Client certificates are optional. Peer TLS is always mutual, because the peer port can change
//! the data.

mod certificate;
mod chain;
mod client;
mod expiry;
mod in_use;
mod members;
mod metrics;
mod names;
mod pem_file;
mod pinned;
mod renewal;

use std::path::Path;
use std::sync::Arc;

use rustls::CertificateError::{BadSignature, UnknownIssuer};
use rustls::RootCertStore;
use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;

use crate::config::{AllowedNames, Config, PeerTlsMode, TlsClientAuth};
use crate::error::ServeError;
use crate::net::tls::{self, provider};
use crate::net::tls_failures::tls_error_in_words;
use crate::net::transport::{PeerTls, ServerTls, server_name};

use self::members::MemberNames;

pub use self::certificate::{Certificate, DROPPED_LABEL, dropped_names};
pub use self::chain::vouches_for;
pub use self::client::{ClientTlsNames, probe_client, renewal_client};
pub(crate) use self::metrics::CertificateMetrics;
pub use self::names::Names;
pub use self::pem_file::{pem_certificates, pem_key};
pub(crate) use self::renewal::{AdminTls, NodeTls, Renewal};

/// TLS of the client port, if it is configured.
pub(crate) fn client_port(config: &Config) -> Result<Option<ServerTls>, ServeError> {
    let allows_plain = !config.requires_client_tls();
    Ok(
        with_tls_cert(config, config.tls_client_auth)?.map(|config| ServerTls {
            config,
            allows_plain,
        }),
    )
}

/// TLS of the admin port, if it is configured. It asks for no certificate, because probes have none.
pub(crate) fn admin_port(config: &Config) -> Result<Option<Arc<rustls::ServerConfig>>, ServeError> {
    match config.admin_tls {
        true => with_tls_cert(config, TlsClientAuth::No),
        false => Ok(None),
    }
}

fn with_tls_cert(
    config: &Config,
    auth: TlsClientAuth,
) -> Result<Option<Arc<rustls::ServerConfig>>, ServeError> {
    let (Some(cert), Some(key)) = (&config.tls_cert, &config.tls_key) else {
        return Ok(None);
    };
    let chain = certificates("tls-cert", cert)?;
    let private = private_key("tls-key", key)?;
    let verifier = match (&config.tls_ca, auth) {
        (_, TlsClientAuth::No) | (None, _) => None,
        (Some(ca), auth) => Some(verifier(
            "tls-ca",
            ca,
            auth == TlsClientAuth::Optional,
            (None, None),
        )?),
    };
    let server = server_config(config, chain, private, verifier)
        .map_err(misfit(("tls-cert", cert), ("tls-key", key)))?;
    Ok(Some(Arc::new(server)))
}

/// TLS between nodes, if it is configured.
pub(crate) fn peer_port(config: &Config) -> Result<Option<PeerTls>, ServeError> {
    let (Some(cert), Some(key), Some(ca)) = (
        &config.peer_tls_cert,
        &config.peer_tls_key,
        &config.peer_tls_ca,
    ) else {
        return Ok(None);
    };
    let chain = certificates("peer-tls-cert", cert)?;
    let private = private_key("peer-tls-key", key)?;
    let members = MemberNames::new(config, Names::of(&chain[0]));
    let known = Arc::clone(&members.known);
    let names = config.peer_tls_allowed_names.clone();
    let by_default = names.is_none().then_some(members);
    let verifier = verifier("peer-tls-ca", ca, false, (names, by_default))?;
    let unfit = || misfit(("peer-tls-cert", cert), ("peer-tls-key", key));
    let server = server_config(config, chain.clone(), private.clone_key(), Some(verifier));
    let server = server.map_err(unfit())?;
    let of_servers = verifier_of_servers("peer-tls-ca", ca, config.peer_tls_allowed_names.clone())?;
    let client = tls::client(of_servers, Some((chain, private))).map_err(unfit())?;
    let mode = config.peer_tls_mode;
    Ok(Some(PeerTls {
        server: ServerTls {
            config: Arc::new(server),
            allows_plain: mode != PeerTlsMode::Require,
        },
        client: (mode != PeerTlsMode::Allow).then(|| Arc::new(client)),
        known,
    }))
}

/// Judges this node's peer certificate as other nodes with the same `peer-tls-ca` would: by
/// authority, peer host, purposes and the clock.
pub(crate) fn verify_peer_certificate(config: &Config) -> Result<(), ServeError> {
    let (Some(cert), Some(ca), true) = (
        &config.peer_tls_cert,
        &config.peer_tls_ca,
        config.serves_peers(),
    ) else {
        return Ok(());
    };
    let chain = certificates("peer-tls-cert", cert)?;
    let (own, rest, now) = (&chain[0], &chain[1..], UnixTime::now());
    let host = server_name(&config.reached_at().host)
        .map_err(|error| refuse("peer-tls-cert", cert, &error))?;
    let as_client = verifier(
        "peer-tls-ca",
        ca,
        false,
        (config.peer_tls_allowed_names.clone(), None),
    )?
    .verify_client_cert(own, rest, now);
    let as_server = verifier_of_servers("peer-tls-ca", ca, None)?.verify_server_cert(
        own,
        rest,
        &host,
        &[],
        now,
    );
    let reason = match as_server.and(as_client) {
        Ok(_) => return Ok(()),
        Err(rustls::Error::InvalidCertificate(UnknownIssuer | BadSignature)) => format!(
            "the certificate is from an authority that is not in {}: add it to peer-tls-ca on all nodes",
            ca.display()
        ),
        Err(error) => tls_error_in_words(&error),
    };
    Err(refuse("peer-tls-cert", cert, &reason))
}

/// Judges the certificate for clients by the clock. Only they know their names and authorities.
pub(crate) fn verify_client_port_certificate(config: &Config) -> Result<(), ServeError> {
    let Some(cert) = &config.tls_cert else {
        return Ok(());
    };
    pinned::check_validity(&certificates("tls-cert", cert)?[0], UnixTime::now())
        .map_err(|error| refuse("tls-cert", cert, &tls_error_in_words(&error)))
}

fn verifier_of_servers(
    setting: &'static str,
    ca: &Path,
    names: Option<AllowedNames>,
) -> Result<Arc<dyn ServerCertVerifier>, ServeError> {
    pinned::server_verifier(certificates(setting, ca)?, roots(setting, ca)?, names)
        .map_err(|error| refuse(setting, ca, &error))
}

fn server_config(
    config: &Config,
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
    verifier: Option<Arc<dyn ClientCertVerifier>>,
) -> Result<rustls::ServerConfig, rustls::Error> {
    let versions = [
        config
            .tls_protocols
            .is_none_or(|it| it.has_1_3)
            .then_some(&rustls::version::TLS13),
        config
            .tls_protocols
            .is_none_or(|it| it.has_1_2)
            .then_some(&rustls::version::TLS12),
    ];
    let builder = rustls::ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&Vec::from_iter(versions.into_iter().flatten()))?;
    let builder = match verifier {
        Some(verifier) => builder.with_client_cert_verifier(verifier),
        None => builder.with_no_client_auth(),
    };
    builder.with_single_cert(chain, key)
}

/// Blames the certificate or its key. Each is given as a setting and a path.
fn misfit(
    cert: (&'static str, &Path),
    key: (&'static str, &Path),
) -> impl FnOnce(rustls::Error) -> ServeError {
    move |error| {
        let is_of_cert = matches!(error, rustls::Error::InvalidCertificate(_));
        let (setting, path) = if is_of_cert { cert } else { key };
        refuse(setting, path, &tls_error_in_words(&error))
    }
}

fn verifier(
    setting: &'static str,
    path: &Path,
    is_optional: bool,
    (names, members): (Option<AllowedNames>, Option<MemberNames>),
) -> Result<Arc<dyn ClientCertVerifier>, ServeError> {
    let roots = Arc::new(roots(setting, path)?);
    let mut builder = WebPkiClientVerifier::builder_with_provider(roots, provider());
    if is_optional {
        builder = builder.allow_unauthenticated();
    }
    let others = builder
        .build()
        .map_err(|error| refuse(setting, path, &error))?;
    let trusted = certificates(setting, path)?;
    Ok(pinned::client_verifier(trusted, others, names, members))
}

fn roots(setting: &'static str, path: &Path) -> Result<RootCertStore, ServeError> {
    let mut roots = RootCertStore::empty();
    for certificate in certificates(setting, path)? {
        roots
            .add(certificate)
            .map_err(|error| refuse(setting, path, &error))?;
    }
    Ok(roots)
}

fn certificates(
    setting: &'static str,
    path: &Path,
) -> Result<Vec<CertificateDer<'static>>, ServeError> {
    pem_certificates(path).map_err(|error| refuse(setting, path, &error))
}

fn private_key(setting: &'static str, path: &Path) -> Result<PrivateKeyDer<'static>, ServeError> {
    pem_key(path).map_err(|error| refuse(setting, path, &error))
}

fn refuse(setting: &'static str, path: &Path, reason: &dyn std::fmt::Display) -> ServeError {
    ServeError::Tls {
        setting,
        path: path.to_owned(),
        reason: reason.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dialled_peer_needs_an_allowed_name() {
        let dir = tempfile::tempdir().expect("a directory");
        let own =
            rcgen::generate_simple_self_signed(["web.test".to_owned()]).expect("a certificate");
        for (name, text) in [
            ("tls.crt", own.cert.pem()),
            ("ca.crt", own.cert.pem()),
            ("tls.key", own.signing_key.serialize_pem()),
        ] {
            std::fs::write(dir.path().join(name), text).expect("a file");
        }

        for (names, is_allowed) in [("web.test", true), ("db.test", false)] {
            let flags = [
                ("certs-dir", dir.path().display().to_string()),
                ("peer-tls-allowed-names", names.to_owned()),
            ];
            let config = Config::load(None, |_| None, &flags).expect("settings");
            let tls = peer_port(&config).ok().flatten().expect("TLS");
            let name = server_name("web.test").expect("a name");
            let mut dialler = rustls::ClientConnection::new(tls.client.expect("it dials"), name)
                .expect("a session");
            let mut acceptor = rustls::ServerConnection::new(tls.server.config).expect("a session");
            let (mut hello, mut answer) = (Vec::new(), Vec::new());
            dialler.write_tls(&mut hello).expect("a greeting");
            acceptor.read_tls(&mut &hello[..]).expect("read");
            acceptor.process_new_packets().expect("accepted");
            acceptor.write_tls(&mut answer).expect("an answer");
            dialler.read_tls(&mut &answer[..]).expect("read");
            assert_eq!(dialler.process_new_packets().is_ok(), is_allowed);
        }
    }
}
