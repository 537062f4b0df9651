//! `quorate serve --check`: finds the reasons not to start, without starting.

use std::path::Path;

use rustix::fs::{Access, access};

use super::{Bound, Options};
use crate::archive::open_bucket;
use crate::config::Config;
use crate::data_dir::identity::Identity;
use crate::data_dir::ownership;
use crate::error::ServeError;
use crate::ports::tls::{self, NodeTls};

/// Returns the faults of the certificates, the ports, the data directory and the archive's variables.
/// Skips the ports if this node [runs](is_running).
pub fn check(config: &Config) -> Vec<ServeError> {
    let mut errors = check_certificate_files(config);
    if errors.is_empty() {
        errors.extend(tls::verify_client_port_certificate(config).err());
        errors.extend(tls::verify_peer_certificate(config).err());
    }
    if !is_running(config) {
        errors.extend(Bound::with_tls(config, &mut Options::default(), NodeTls::default()).err());
    }
    errors.extend(check_data_dir(config).err());
    errors.extend(open_bucket(config).err());
    errors
}

/// Returns the reasons why certificates and keys cannot be loaded.
pub fn check_certificate_files(config: &Config) -> Vec<ServeError> {
    let errors = [tls::client_port(config).err(), tls::peer_port(config).err()];
    errors.into_iter().flatten().collect()
}

/// Returns true if a process holds the data directory's lock.
pub fn is_running(config: &Config) -> bool {
    platform::is_locked(&config.data_dir.join("LOCK"))
}

fn check_data_dir(config: &Config) -> Result<(), ServeError> {
    ownership::check_ownership(&config.data_dir)?;
    Identity::of(config, &vfs::StdVfs)?;
    let existing = config.data_dir.ancestors().find(|path| path.exists());
    let directory = existing.filter(|path| !path.as_os_str().is_empty());
    access(
        directory.unwrap_or(Path::new(".")),
        Access::WRITE_OK | Access::EXEC_OK,
    )
    .map_err(|errno| ServeError::System {
        what: "write into the data directory",
        source: errno.into(),
    })
}
