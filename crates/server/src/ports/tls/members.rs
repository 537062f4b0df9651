//! The certificates that may act as nodes, unless `peer-tls-allowed-names` lists their names.
//!
//! An authority often signs the certificates of applications too, and a peer needs no password. So a peer's certificate
//! must share a name with this node's, or be good for the host of a node that this one knows.

use std::net::IpAddr;
use std::sync::Arc;

use super::names::Names;
use crate::config::Config;
use crate::net::known_nodes::KnownNodes;
use crate::net::transport::host_of;

/// The names that make a certificate a node's.
#[derive(Debug)]
pub(super) struct MemberNames {
    own: Names,
    pub(super) known: Arc<KnownNodes>,
}

impl MemberNames {
    /// Begins with the nodes that the settings name.
    pub(super) fn new(config: &Config, own: Names) -> MemberNames {
        let founders = config.cluster.iter().map(|it| it.1);
        let others = founders.chain(&config.shard_of).map(ToString::to_string);
        let known = Arc::new(KnownNodes::default());
        known.add(others.chain([config.reached_at().to_string()]));
        MemberNames { own, known }
    }

    /// Judges the names of a certificate that the authority has signed.
    pub(super) fn admits(&self, names: &Names) -> bool {
        let is_own = |name: &String| self.own.all().any(|it| it.eq_ignore_ascii_case(name));
        let is_admitted = names.all().any(|it| !is_loopback(it) && is_own(it))
            || (self.known.addresses().iter()).any(|it| names.covers(host_of(it)));
        if !is_admitted {
            self.known.note_refusal();
        }
        is_admitted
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
        let members = MemberNames {
            own: names("db1.test *.pods.test localhost 127.0.0.1"),
            known: Arc::default(),
        };
        members.known.add(["db2.test:7379", "[fd00::2]:7379"]);
        for (hosts, is_admitted) in [
            ("DB1.test", true),
            ("*.pods.test", true),
            ("db2.test", true),
            ("fd00::2", true),
            ("web.test localhost 127.0.0.1", false),
            ("web.pods.test", false),
        ] {
            assert_eq!(members.admits(&names(hosts)), is_admitted, "{hosts}");
            assert_eq!(members.known.take_refusal(), !is_admitted, "{hosts}");
        }
    }
}
