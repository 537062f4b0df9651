//! The certificates that may act as nodes, unless `peer-tls-allowed-names` lists their names.
//!
//! An authority often signs the certificates of applications too, and a peer needs no password. So a peer's certificate
//! must share a name with this node's, or be good for the host of a node that this one knows.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use super::names::Names;
use crate::config::Config;
use crate::net::transport::host_of;

/// The nodes that this process has heard of. None is forgotten, because a removed node must connect to learn its fate.
#[derive(Debug)]
pub(crate) struct KnownNodes {
    own: Names,
    /// Their peer addresses.
    addresses: Mutex<BTreeSet<String>>,
    has_refused: AtomicBool,
}

impl KnownNodes {
    /// Begins with the nodes that the settings name.
    pub(super) fn new(config: &Config, own: Names) -> KnownNodes {
        let founders = config.cluster.iter().map(|it| it.1);
        let others = founders.chain(&config.shard_of).map(ToString::to_string);
        KnownNodes {
            own,
            addresses: Mutex::new(others.chain([config.reached_at().to_string()]).collect()),
            has_refused: AtomicBool::new(false),
        }
    }

    pub(crate) fn add(&self, addresses: impl IntoIterator<Item = impl AsRef<str>>) {
        let mut known = self.lock();
        for address in addresses {
            if !address.as_ref().is_empty() && !known.contains(address.as_ref()) {
                known.insert(address.as_ref().to_owned());
            }
        }
    }

    pub(crate) fn addresses(&self) -> BTreeSet<String> {
        self.lock().clone()
    }

    /// Returns true if a certificate of the authority was refused since the last call.
    pub(crate) fn take_refusal(&self) -> bool {
        self.has_refused.swap(false, Ordering::Relaxed)
    }

    /// Judges the names of a certificate that the authority has signed.
    pub(super) fn admits(&self, names: &Names) -> bool {
        let is_own = |name: &String| self.own.all().any(|it| it.eq_ignore_ascii_case(name));
        let is_admitted = names.all().any(|it| !is_loopback(it) && is_own(it))
            || self.lock().iter().any(|it| names.covers(host_of(it)));
        self.has_refused.fetch_or(!is_admitted, Ordering::Relaxed);
        is_admitted
    }

    fn lock(&self) -> MutexGuard<'_, BTreeSet<String>> {
        (self.addresses.lock()).unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns true for a name that the certificates of unrelated services have too.
fn is_loopback(name: &str) -> bool {
    name.eq_ignore_ascii_case("localhost") || name.parse().is_ok_and(|it: IpAddr| it.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_needs_a_name_of_this_node_or_the_host_of_a_known_one() {
        let names = |hosts: &str| Names {
            hosts: hosts.split(' ').map(String::from).collect(),
            ..Names::default()
        };
        let known = KnownNodes {
            own: names("db1.test *.pods.test localhost 127.0.0.1"),
            addresses: Mutex::default(),
            has_refused: AtomicBool::new(false),
        };
        known.add(["db2.test:7379", "[fd00::2]:7379"]);
        for (hosts, is_admitted) in [
            ("DB1.test", true),
            ("*.pods.test", true),
            ("db2.test", true),
            ("fd00::2", true),
            ("web.test localhost 127.0.0.1", false),
            ("web.pods.test", false),
        ] {
            assert_eq!(known.admits(&names(hosts)), is_admitted, "{hosts}");
            assert_eq!(known.take_refusal(), !is_admitted, "{hosts}");
        }
    }
}
