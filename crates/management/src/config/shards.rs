//! The settings of a node in a sharded cluster.

use std::net::SocketAddr;

use shards::Protection;

use super::{Address, Config, TlsClientAuth};

impl Config {
    /// Returns the direct address that clients are told, or an empty text if there is none. `bound`
    /// holds the addresses of `direct-bind`, whose port the system may have chosen.
    pub fn direct_address(&self, bound: &[SocketAddr]) -> String {
        let (Some(direct), Some(bound)) = (&self.direct_bind, bound.first()) else {
            return String::new();
        };
        if let Some(address) = &self.advertise_direct {
            return address.to_string();
        }
        let (client, peer) = (self.client_address(), self.reached_at());
        let host = match direct.is_wildcard() {
            false => &direct.host,
            // `bind` keeps its clients local, but `direct-bind` does not.
            true if client.is_loopback() && self.advertise_client.is_none() => &peer.host,
            true => &client.host,
        };
        Address::new(host, bound.port()).to_string()
    }

    /// Returns the protection of the client ports.
    pub fn protection(&self) -> Protection {
        match (self.requires_client_tls(), self.tls_client_auth) {
            (false, _) => Protection::None,
            (true, TlsClientAuth::Required) => Protection::Certificates,
            (true, _) => Protection::Tls,
        }
    }
}
