//! Connects to the Redis that `--from` names, and to the other masters of its cluster.

use std::{path::PathBuf, time::Duration};

use clap::Args;
use server::{ClientTlsNames, config::Address};

use crate::url::RedisUrl;
use crate::{
    client::{ClientError, Connection},
    failure::Failure,
    login::{Login, password_variable},
};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

const TLS_FLAGS: ClientTlsNames = ClientTlsNames {
    ca: "--from-cacert",
    cert: "--from-cert",
    key: "--from-key",
};

/// The flags for TLS to the source. Those without `from` concern the cluster.
#[derive(Debug, Default, PartialEq, Eq, Args)]
pub(super) struct TlsArguments {
    /// CA certificates (PEM) for verifying a `rediss://` source [default: the system's]. With --follow,
    /// the leader connects too: it trusts its tls-ca, or else its system's.
    #[arg(long, value_name = "FILE")]
    from_cacert: Option<PathBuf>,
    /// Name that the source's certificate must have, if it is not the host.
    #[arg(long, value_name = "NAME")]
    pub(super) from_sni: Option<String>,
    /// Client certificate (PEM) for the source. With --follow, the leader shows its tls-cert.
    #[arg(long, value_name = "FILE", requires = "from_key")]
    from_cert: Option<PathBuf>,
    /// Private key (PEM) of --from-cert.
    #[arg(long, value_name = "FILE", requires = "from_cert")]
    from_key: Option<PathBuf>,
}

/// The address of a source, and the login there.
#[derive(Clone)]
pub(crate) struct Origin {
    pub(super) address: Address,
    pub(super) login: Login,
    /// The only database that is read, if one is named.
    pub(super) database: Option<u32>,
}

impl Origin {
    /// Reads the certificates and the environment. Returns `None` without a URL.
    pub(super) fn new(url: Option<&RedisUrl>, tls: &TlsArguments) -> Result<Option<Self>, Failure> {
        if *tls != TlsArguments::default() && !url.is_some_and(|url| url.is_tls) {
            return Err(Failure::usage(
                "--from-cacert, --from-cert and --from-sni need --from rediss://HOST:PORT; nothing was imported",
            ));
        }
        let Some(url) = url else { return Ok(None) };
        url.warn("--from", true);
        let of_environment = password_variable("QUORATE_FROM_PASSWORD", url.user.is_some());
        let mut login = Login {
            user: url.user.clone(),
            password: url.password_or(of_environment),
            tls_name: tls.from_sni.clone(),
            tls_flags: Some(&TLS_FLAGS),
            ..Login::default()
        };
        if url.is_tls {
            let ca = tls.from_cacert.as_deref().or(url.tls_files.ca.as_deref());
            let identity = tls.from_cert.clone().zip(tls.from_key.clone());
            let identity = identity.or_else(|| url.tls_files.identity());
            login.load_tls(ca, identity.as_ref().map(|it| (&*it.0, &*it.1)))?;
        }
        Ok(Some(Self {
            address: url.address.clone(),
            login,
            database: url.database,
        }))
    }

    /// Returns another master of the same cluster.
    pub(super) fn at(&self, address: &Address) -> Self {
        let address = address.clone();
        Self {
            address,
            ..self.clone()
        }
    }

    /// Like [`Origin::at`], but expects the certificate of this host there. Some hosted clusters list
    /// IP addresses, and have one certificate for their common name.
    pub(super) fn with_shared_name(&self, address: &Address) -> Option<Self> {
        let mut other = self.at(address);
        other.login.tls_name = Some(self.address.host.clone());
        (self.verifies_host() && address.host != self.address.host).then_some(other)
    }

    pub(super) fn connect(&self, database: u32) -> Result<Connection, ClientError> {
        let login = Login {
            database,
            ..self.login.clone()
        };
        Connection::open(&self.address, &login, CONNECT_TIMEOUT)
    }

    pub(super) fn is_tls(&self) -> bool {
        self.login.tls.is_some()
    }

    /// Returns true if the certificate must name the host of the address.
    pub(super) fn verifies_host(&self) -> bool {
        self.is_tls() && self.login.tls_name.is_none()
    }

    /// Explains a failure of the first request. Redis does not say that the scheme is wrong: its TLS
    /// port closes a plain connection, and its plain port may ignore a handshake.
    pub(super) fn explain(&self, error: &ClientError) -> String {
        let address = &self.address;
        match (error, self.is_tls()) {
            (ClientError::NeedsTls { .. }, _) => format!("{address} speaks TLS: write rediss://"),
            (ClientError::NotTls { reason, .. }, _) => {
                format!(
                    "{address} does not seem to speak TLS ({reason}): write redis://, or name its TLS port"
                )
            }
            (ClientError::TimedOut { .. }, true) => {
                format!("{error}; if that port does not speak TLS, write redis://")
            }
            (ClientError::Lost { .. } | ClientError::TimedOut { .. }, false) => {
                format!("{error}; if that port speaks TLS, write rediss://")
            }
            _ => error.to_string(),
        }
    }
}
