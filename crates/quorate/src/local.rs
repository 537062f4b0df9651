//! The node of this machine, so that tools on it need no arguments.

pub(crate) mod environment;
mod members;
mod store;

use std::{
    fs::File,
    path::{Path, PathBuf},
};

use server::config::{Address, Config, TlsClientAuth};

pub(crate) use self::store::{archive, open_bucket, use_settings};
use crate::{failure::Failure, login::Login};

/// The configuration file of the Debian package.
const PACKAGE_CONFIG: &str = "/etc/quorate/quorate.toml";

/// Returns the local node's address, and fills the gaps in `login` from its settings. An error
/// leaves `login` unchanged.
pub(crate) fn node(file: Option<&Path>, login: &mut Login) -> Result<Address, Failure> {
    let config = config(file)?;
    complete_login(&config, login)?;
    Ok(config.client_address())
}

/// Like [`node`], but returns another member if the local node is down or hangs.
pub(crate) fn any_member(file: Option<&Path>, login: &mut Login) -> Result<Address, Failure> {
    let config = config(file)?;
    complete_login(&config, login)?;
    Ok(members::answering(
        config.client_address(),
        &config.data_dir,
        login,
    ))
}

fn complete_login(config: &Config, login: &mut Login) -> Result<(), Failure> {
    // While a cluster moves to TLS, some nodes may have no certificate yet.
    if let (None, Some(cert), true) = (
        &login.tls,
        config.tls_cert.as_deref(),
        config.requires_client_tls(),
    ) {
        let identity = Some(cert).zip(config.tls_key.as_deref());
        let identity = identity.filter(|_| config.tls_client_auth == TlsClientAuth::Required);
        login.load_tls(authority(config), identity)?;
        login.has_certs_dir = config.certs_dir.is_some();
    }
    if login.password.is_none() && login.user.is_none() {
        let password = config.requirepass.as_ref();
        login.password = password.map(|password| password.expose().as_bytes().to_vec());
    }
    Ok(())
}

/// Returns the file by which a tool trusts the node's `tls-cert`.
pub(crate) fn authority(config: &Config) -> Option<&Path> {
    let cert = config.tls_cert.as_deref()?;
    // `tls-ca` verifies clients, and need not have signed the node's certificate.
    let mut authorities = config
        .tls_ca
        .iter()
        .chain(&config.peer_tls_ca)
        .map(PathBuf::as_path);
    authorities
        .find(|file| server::vouches_for(file, cert))
        .or(Some(cert))
}

/// Loads the local node's settings from a file and the environment. The variables of this process win over those
/// that systemd gives to the node.
pub(crate) fn config(file: Option<&Path>) -> Result<Config, Failure> {
    let file = settings_file(file);
    let of_unit = environment::beside(file.as_deref());
    let variable = |name: &str| variable(name).or_else(|| of_unit.get(name).cloned());
    // The node may have its password from a flag, which tools cannot see.
    let flags = [("protected-mode", "no".to_owned())];
    Config::load_any(file.as_deref(), variable, &flags).map_err(Failure::usage)
}

/// Returns the file of the local node's settings. The package's file is skipped if this user cannot read it.
fn settings_file(given: Option<&Path>) -> Option<PathBuf> {
    given
        .map(Path::to_owned)
        .or_else(|| variable("QUORATE_CONFIG").map(PathBuf::from))
        .or_else(|| {
            File::open(PACKAGE_CONFIG)
                .is_ok()
                .then(|| PACKAGE_CONFIG.into())
        })
}

/// Reads an environment variable. An empty one counts as not set.
pub(crate) fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}
