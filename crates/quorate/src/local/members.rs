//! Finds another member for the tools on a machine whose node is down or hangs.

use std::{path::Path, time::Duration};

use procedures::console::Console as _;
use server::{KnownMembers, config::Address, status::NodeInfo};

use crate::{
    client::{ClientError, text},
    login::Login,
};

/// The time that a node has for each of the connection, the login and the reply.
const PATIENCE: Duration = Duration::from_secs(1);

/// Returns `local` if that node answers, or if no other member does. Otherwise returns another member, and says so.
pub(super) fn answering(local: Address, data_dir: &Path, login: &Login) -> Address {
    let Some(known) = KnownMembers::read(data_dir).filter(|it| !it.others.is_empty()) else {
        return local;
    };
    // Another node would not mend a wrong login.
    let silence = match login.call(&local, &["PING"], PATIENCE) {
        Err(error @ (ClientError::Unreachable { .. } | ClientError::Lost { .. })) => error,
        Err(error @ ClientError::TimedOut { .. }) => error,
        _ => return local,
    };
    let Some((id, address)) = best_other(&known, login) else {
        return local;
    };
    eprintln!(
        "quorate: warning: using node {id} at {address}, because the node of this machine does not answer: {silence}"
    );
    address
}

/// Prefers the local node's region, which a failover needs, and then a node that is ready.
fn best_other(known: &KnownMembers, login: &Login) -> Option<(u64, Address)> {
    let addresses = Vec::from_iter(known.others.values().cloned());
    let replies = login.call_all(&addresses, &["INFO", "raft", "status"], PATIENCE);
    let nodes = replies.into_iter().zip(addresses);
    let nodes = nodes.filter_map(|(reply, at)| Some((NodeInfo::parse(&text(&reply.ok()?))?, at)));
    // The file may be old, and another cluster may have got one of its addresses.
    let members = nodes.filter(|(node, _)| node.raft.history == known.history);
    let (node, address) = members.min_by_key(|(node, _)| {
        let is_far = node.region_of(node.id) != node.region_of(known.node);
        (is_far, node.state() != Some("ready"))
    })?;
    Some((node.id, address))
}
