//! Connections to nodes whose certificates may have expired.
//!
//! A renewal must work when nothing else does. So these connections verify a node's authority and
//! name as of a time when its certificate was valid.

use std::{io, path::Path, sync::Arc, time::Duration};

use rustls::{
    ClientConfig,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _},
};
use server::{
    BlockingStream, Certificate, Config, TlsIdentity,
    config::{Address, TlsClientAuth},
};

use super::{
    authority::{Authority, fault_of},
    issue::since_1970,
};
use crate::{
    failure::Failure,
    local,
    login::{Login, password_variable},
};

/// The time that a node has to answer.
pub(super) const TIMEOUT: Duration = Duration::from_secs(3);

/// The means to ask the nodes of this machine's cluster.
pub(super) struct Link {
    pub(super) login: Login,
    /// `None` if the nodes speak no TLS to each other.
    to_peers: Option<Arc<ClientConfig>>,
}

impl Link {
    /// Fills the gaps in `login` from the environment and the node's settings. The link trusts the node's authorities
    /// and the given ones.
    pub(super) fn new(
        config: &Config,
        authorities: &[&Authority],
        mut login: Login,
    ) -> Result<Link, Failure> {
        if login.password.is_none() && login.user.is_none() {
            let password = config.requirepass.as_ref();
            let password = password.map(|it| it.expose().as_bytes().to_vec());
            login.password = password_variable("REDISCLI_AUTH", false).or(password);
        }
        let client = |cert: &Path, key: Option<&Path>| {
            tls_client(config, authorities, key.map(|key| (cert, key))).map_err(Failure::usage)
        };
        if let (Some(cert), true) = (&config.tls_cert, config.requires_client_tls()) {
            let is_required = config.tls_client_auth == TlsClientAuth::Required;
            let key = config.tls_key.as_deref().filter(|_| is_required);
            login.tls = Some(client(cert, key)?);
        }
        let to_peers =
            (config.peer_tls_cert.as_ref()).map(|it| client(it, config.peer_tls_key.as_deref()));
        Ok(Link {
            login,
            to_peers: to_peers.transpose()?,
        })
    }

    /// Returns the certificate that a node shows to its peers, or without peer TLS to its clients.
    ///
    /// The handshake gives all its names, also for a node that has not found its cluster.
    pub(super) fn certificate_at(
        &self,
        peer: &Address,
        client: Option<&Address>,
    ) -> Result<Certificate, String> {
        let of_clients = self.login.tls.as_ref().zip(client);
        let port = self.to_peers.as_ref().map(|it| (it, peer)).or(of_clients);
        let (tls, address) = port.ok_or("no port with TLS is known")?;
        handshake(tls, address).map_err(|error| error.to_string())
    }
}

fn handshake(tls: &Arc<ClientConfig>, address: &Address) -> io::Result<Certificate> {
    let stream = BlockingStream::dial(&address.resolve()?, Some(tls), &address.host, TIMEOUT)?;
    let shown = stream.into_certificate()?;
    let shown = shown.and_then(|it| Certificate::of(it.into()));
    shown.ok_or_else(|| io::Error::other("it shows no certificate"))
}

fn tls_client(
    config: &Config,
    authorities: &[&Authority],
    identity: Option<(&Path, &Path)>,
) -> Result<Arc<ClientConfig>, String> {
    let mut trusted = Vec::from_iter(authorities.iter().map(|it| it.certificate.der.clone()));
    for path in local::authority(config)
        .into_iter()
        .chain(config.peer_tls_ca.as_deref())
    {
        trusted.extend(server::pem_certificates(path).map_err(fault_of(path))?);
    }
    let identity = identity.map(|(cert, key)| valid_identity(cert, key, authorities));
    server::renewal_client(trusted, identity.transpose()?)
}

/// Reads the node's certificate and key. If that has expired, its authority makes a stand-in.
fn valid_identity(
    cert: &Path,
    key: &Path,
    authorities: &[&Authority],
) -> Result<TlsIdentity, String> {
    let own = Certificate::read(cert).map_err(fault_of(cert))?;
    let signer = authorities.iter().find(|it| it.certificate.signs(&own));
    let Some(signer) = signer.filter(|_| own.end_seconds <= since_1970().as_secs()) else {
        let chain = server::pem_certificates(cert).map_err(fault_of(cert))?;
        return Ok((chain, server::pem_key(key).map_err(fault_of(key))?));
    };
    let pem = signer.sign(&own.names, 1).map_err(Failure::into_line)?;
    let cert = CertificateDer::from_pem_slice(pem.cert.as_bytes());
    let key = PrivateKeyDer::from_pem_slice(pem.key.as_bytes());
    let made = "rcgen writes valid PEM";
    Ok((vec![cert.expect(made)], key.expect(made)))
}
