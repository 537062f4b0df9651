//! Builds the command that starts a new node of a running cluster.

use std::time::Duration;

use server::config::Address;

use crate::{login::Login, status};

const ASK_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns the command for the node at `peer`. It protects its ports as `seed` does, and logs in as
/// this tool did. Words in capitals stand for paths on the new machine.
pub(super) fn start_line(seed: &Address, peer: &str, login: &Login) -> String {
    let mut groups = vec![format!("quorate serve --join {seed} --peer-bind {peer}")];
    let peer = peer.parse::<Address>().ok();
    let is_local = peer.as_ref().is_none_or(Address::is_loopback);
    groups.push(match peer.filter(|_| !is_local) {
        Some(peer) => format!(
            "--bind {} --data-dir DIR",
            Address::new(&peer.host, seed.port)
        ),
        // The seed's port is taken on this machine.
        None => "--bind HOST:PORT --data-dir DIR".to_owned(),
    });
    if login.password.is_some() {
        groups.push("--requirepass-file PASSWORD_FILE".to_owned());
    }
    if let Some(user) = &login.user {
        let user = String::from_utf8_lossy(user);
        groups.push(format!("--user {user} --pass-file USER_PASSWORD_FILE"));
    }
    if login.has_certs_dir {
        groups.push("--certs-dir CERTS_DIR".to_owned());
        groups.extend(login.tls_name.iter().map(|name| format!("--sni {name}")));
        return groups.join(" \\\n    ");
    }
    if let Some(tls) = &login.tls {
        groups.push("--tls-cert CERT --tls-key KEY --cacert CA".to_owned());
        groups.extend(login.tls_name.iter().map(|name| format!("--sni {name}")));
        if tls.client_auth_cert_resolver.has_certs() {
            groups.push("--tls-client-auth required --tls-ca CA --cert CERT --key KEY".to_owned());
        }
    }
    // An older node does not tell. Protected mode demands TLS between machines.
    let told = status::ask(seed, login, ASK_TIMEOUT).ok();
    if told.and_then(|node| node.has_peer_tls).unwrap_or(!is_local) {
        groups.push("--peer-tls-cert CERT --peer-tls-key KEY --peer-tls-ca CA".to_owned());
    }
    groups.join(" \\\n    ")
}
