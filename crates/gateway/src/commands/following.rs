//! The status and the parameters of a cluster that follows other servers.

use kv::following::Link;

use super::prelude::*;

/// Adds the sources to INFO status, and the worst link if one has failed.
pub(super) fn status(node: &Node, fields: &mut Fields) {
    let sources = node.group.store().sources();
    match sources {
        [] => return,
        [only] => fields.add("follows", only.address()),
        masters => fields.add("follows", format_args!("{} masters", masters.len())),
    }
    let sources = sources.iter();
    let failed = sources.filter(|it| !it.progress.link.reason().is_empty());
    if let Some(source) = failed.max_by_key(|it| matches!(it.progress.link, Link::Stopped(_))) {
        let (address, link) = (source.address(), &source.progress.link);
        let text = format_args!("{address} is {}: {}", link.name(), link.reason());
        fields.add("failed_source", text);
    }
}

/// `CONFIG GET replicaof`
pub(super) fn replicaof(node: &Node) -> Vec<u8> {
    let first = node.group.store().sources().first();
    first.map_or_else(Vec::new, |it| format!("{} {}", it.host, it.port).into())
}

/// `CONFIG GET masteruser`
pub(super) fn masteruser(node: &Node) -> Vec<u8> {
    let user = node.group.store().source_login("masteruser");
    user.unwrap_or_default()
}

/// `CONFIG GET tls-replication`
pub(super) fn tls_replication(node: &Node) -> Vec<u8> {
    let value = node.group.store().source_login("tls-replication");
    value.unwrap_or_else(|| b"no".into())
}
