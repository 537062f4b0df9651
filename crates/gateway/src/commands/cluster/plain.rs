//! Hides CLUSTER under `redis-mode plain`, and notices the libraries that need this mode.

use crate::client::{ClientId, ClientPort};
use crate::commands::facts::is_plain;
use crate::node::Node;

/// Redis's reply. Libraries compare the text.
const DISABLED: &str = "ERR This instance has cluster support disabled";

/// The libraries that become cluster clients by themselves if CLUSTER answers. Each has its name in CLIENT SETINFO, and
/// its usual name.
const DETECTING_LIBRARIES: [(&str, &str); 3] = [
    ("SE.Redis", "StackExchange.Redis"),
    ("rueidis", "rueidis"),
    ("valkey", "valkey-go"),
];

/// Returns the refusal of CLUSTER or ASKING, if its client must not see a cluster. READONLY passes, as in Valkey.
pub(crate) fn check_cluster_command(node: &mut Node, client: ClientId) -> Option<&'static str> {
    let connection = node.gateway.connections.find(client);
    let connection = connection.filter(|it| it.info.port == ClientPort::Data)?;
    if is_plain(node, false) {
        return Some(DISABLED);
    }
    // A framework adds its own name in brackets.
    let mut parts = connection
        .client_library_name
        .bytes()
        .split(|it| *it == b'(');
    let name = parts.next()?;
    let (_, library) = (DETECTING_LIBRARIES.iter()).find(|(it, _)| it.as_bytes() == name)?;
    if node.gateway.stats.misled_library.is_none() {
        tracing::warn!(
            client = connection.info.peer_addr,
            "{library} takes this node for a Redis Cluster, and may refuse commands on several keys; \
             unless you use cluster clients on this port, run: quorate cli config set redis-mode plain"
        );
        node.gateway.stats.misled_library = Some(library);
    }
    None
}
