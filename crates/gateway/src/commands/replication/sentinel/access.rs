//! The login and the rights of a Sentinel client.
//!
//! A connection becomes one on the Sentinel port, or by giving `sentinel-password`. It never counts
//! as authenticated, so every check refuses it unless this module makes an exception.

use kv::CommandSpec;
use kv::users::Sha256;

use crate::client::{ClientId, ClientPort};
use crate::connection::Connection;
use crate::node::Node;

/// Bounds the memory of a client that may have given no password.
const SUBSCRIPTIONS_MAX: usize = 32;

/// Returns true if only `sentinel-password` counts on this connection, and no user's password.
pub(crate) fn excludes_users(connection: &Connection) -> bool {
    connection.is_sentinel_client() || connection.info.port == ClientPort::Sentinel
}

/// Logs a client in as a Sentinel client if the password is right. The user's name does not matter.
/// A connection that is logged in as a user keeps its rights.
pub(in crate::commands) fn log_in(node: &mut Node, client: ClientId, password: &[u8]) -> bool {
    let is_right = match &node.gateway.config.sentinel.password {
        Some(own) => Sha256::of(own.as_bytes()) == Sha256::of(password),
        // Some clients send the password of the data to their Sentinels too.
        None => node.connection(client).is_sentinel_client(),
    };
    let connection = node.connection(client);
    if is_right && !connection.is_authenticated() {
        connection.log_in_to_sentinel(true);
    }
    is_right
}

/// Returns true if a Sentinel client sets an option that concerns only data. Libraries set those on all their
/// connections, so the answer is OK. They must have no effect, because tracking would reveal the names of keys.
pub(crate) fn ignores(connection: &Connection, spec: &CommandSpec) -> bool {
    connection.is_sentinel_client()
        && !connection.is_authenticated()
        && spec.container == "client"
        && matches!(
            spec.name,
            "capa" | "maint_notifications" | "no-evict" | "no-touch" | "tracking"
        )
}

/// Returns the error reply if a Sentinel client may not make this request.
pub(crate) fn refusal(
    node: &Node,
    connection: &Connection,
    spec: &CommandSpec,
    args: &[&[u8]],
) -> Option<String> {
    let has_password = node.gateway.config.sentinel.password.is_some();
    match (spec.container, spec.name) {
        ("sentinel", "failover") if !has_password => Some(
            "NOPERM a failover needs a password: set sentinel-password, or log in at the client port"
                .to_owned(),
        ),
        ("", "subscribe" | "psubscribe")
            if connection.subscription_count() + args.len() - 1 > SUBSCRIPTIONS_MAX =>
        {
            Some(format!(
                "ERR a Sentinel client may have {SUBSCRIPTIONS_MAX} subscriptions, none was added"
            ))
        }
        ("sentinel", _)
        | ("client", "getname" | "id" | "setinfo" | "setname")
        | ("", "echo" | "info" | "ping" | "role")
        | ("", "subscribe" | "psubscribe" | "unsubscribe" | "punsubscribe") => None,
        _ => Some(format!(
            "NOPERM a Sentinel client cannot run '{}': connect to the address that \
             SENTINEL GET-MASTER-ADDR-BY-NAME returns, and log in as a user",
            spec.full_name()
        )),
    }
}
