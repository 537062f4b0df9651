//! Asks every node of a cluster for its description of itself.

use std::{collections::BTreeSet, time::Duration};

use management::config::Address;
use management::status::{Absence, MemberInfo, NodeInfo, Row};
use resp::Value;

use crate::console::{ClientError, Console};

/// The time that a node has to answer before it counts as unreachable.
const NODE_TIMEOUT: Duration = Duration::from_secs(2);

const INFO: &[&str] = &["INFO", "server", "raft", "status"];

/// Asks one node for its INFO.
pub fn ask(
    address: &Address,
    console: &dyn Console,
    timeout: Duration,
) -> Result<NodeInfo, ClientError> {
    parse(address, &console.call(address, INFO, timeout)?)
}

fn parse(address: &Address, info: &Value) -> Result<NodeInfo, ClientError> {
    let refused = |reason: String| ClientError::Refused {
        address: address.clone(),
        what: "INFO",
        reason,
    };
    if let Some(error) = info.as_error() {
        if error.starts_with(b"NOAUTH") {
            return Err(ClientError::NeedsPassword {
                address: address.clone(),
            });
        }
        return Err(refused(String::from_utf8_lossy(error).into_owned()));
    }
    NodeInfo::parse(&text(info)).ok_or_else(|| refused("not a Quorate node".into()))
}

fn text(reply: &Value) -> String {
    String::from_utf8_lossy(reply.as_bytes().unwrap_or_default()).into_owned()
}

/// Reads a node's INFO, and returns it with the addresses of the other members.
fn with_neighbours(
    address: &Address,
    info: &Value,
) -> Result<(NodeInfo, Vec<Address>), ClientError> {
    let node = parse(address, info)?;
    let others = node.members.iter().filter(|(id, _)| **id != node.id);
    let addresses = Vec::from_iter(others.filter_map(|(_, member)| member.address.clone()));
    Ok((node, addresses))
}

/// Asks the nodes of these addresses, all at once, and then those that they name. If the addresses
/// lead to several shards, only the one with the lowest number counts.
pub fn survey(seeds: &[Address], console: &dyn Console) -> Vec<Row> {
    let mut asked: BTreeSet<Address> = BTreeSet::new();
    let mut to_ask: BTreeSet<Address> = seeds.iter().cloned().collect();
    let mut rows: Vec<Row> = Vec::new();
    let mut first: Option<NodeInfo> = None;
    while !to_ask.is_empty() {
        let round: Vec<Address> = std::mem::take(&mut to_ask).into_iter().collect();
        let replies = round
            .iter()
            .zip(console.call_all(&round, INFO, NODE_TIMEOUT));
        let answers =
            Vec::from_iter(replies.map(|(address, info)| with_neighbours(address, &info?)));
        let nodes = answers.iter().flatten().map(|(node, _)| node);
        first = first.or_else(|| nodes.min_by_key(|node| node.shard_rank()).cloned());
        for (address, answer) in round.into_iter().zip(answers) {
            asked.insert(address.clone());
            let (node, neighbours) = match answer {
                Ok((node, _)) if first.iter().any(|it| it.is_of_another_shard(&node)) => continue,
                Ok((node, neighbours)) => (Ok(node), neighbours),
                Err(error) => (Err(absence(error)), Vec::new()),
            };
            to_ask.extend(neighbours.into_iter().filter(|one| !asked.contains(one)));
            let id = node.as_ref().ok().map(|node| node.id);
            // One node may have been named by two of its addresses.
            let is_same = |row: &Row| match (&row.node, &node) {
                (Ok(known), Ok(node)) => known.id == node.id && known.run_id == node.run_id,
                _ => id.is_some() && row.id == id,
            };
            if !rows.iter().any(is_same) {
                rows.push(Row {
                    address: Some(address),
                    node,
                    id,
                });
            }
        }
        to_ask.retain(|address| !asked.contains(address));
    }
    name_by_address(&mut rows);
    add_silent_voters(&mut rows);
    rows.sort_by_key(|row| (row.id.is_none(), row.id, row.address.clone()));
    rows
}

/// Gives silent nodes the ids under which other nodes know their addresses.
fn name_by_address(rows: &mut [Row]) {
    let nodes = rows.iter().filter_map(|row| row.node.as_ref().ok());
    let members: Vec<(u64, MemberInfo)> = nodes.flat_map(|node| node.members.clone()).collect();
    for (id, member) in members {
        if rows.iter().all(|row| row.id != Some(id))
            && let Some(row) = rows
                .iter_mut()
                .find(|row| row.id.is_none() && row.address == member.address)
        {
            row.id = Some(id);
        }
    }
}

/// Adds rows for voters without a known address. A single leftover row gets the leftover id.
fn add_silent_voters(rows: &mut Vec<Row>) {
    let voters: BTreeSet<u64> = rows
        .iter()
        .filter_map(|row| row.node.as_ref().ok())
        // Its voters are those of a moment in the past.
        .filter(|node| node.region().is_none_or(|it| !it.role.is_stopped()))
        .flat_map(|node| node.voters.clone())
        .collect();
    let seen: BTreeSet<u64> = rows.iter().filter_map(|row| row.id).collect();
    let missing: Vec<u64> = voters.difference(&seen).copied().collect();
    let nameless: Vec<usize> = (0..rows.len())
        .filter(|at| rows[*at].id.is_none())
        .collect();
    if let ([id], [at]) = (missing.as_slice(), nameless.as_slice()) {
        rows[*at].id = Some(*id);
        return;
    }
    let without_address = missing.len().saturating_sub(nameless.len());
    if nameless.is_empty() {
        for id in missing.into_iter().take(without_address) {
            rows.push(Row {
                address: None,
                node: Err(Absence::Unreachable("address not known".into())),
                id: Some(id),
            });
        }
    }
}

fn absence(error: ClientError) -> Absence {
    let (wish, advice) = match error {
        ClientError::Refused { what: "AUTH", .. } => (
            "refuses the password",
            "give the right one with -a or REDISCLI_AUTH",
        ),
        ClientError::Refused { reason, .. } if reason.starts_with("NOPERM") => (
            "does not let this user run INFO",
            "allow it with ACL SETUSER NAME +info",
        ),
        // Earlier releases refuse INFO during a script.
        ClientError::Refused { reason, .. } if reason.starts_with("BUSY") => (
            "is busy with a script",
            "wait, or end it with `quorate cli script kill`",
        ),
        ClientError::Unreachable { reason, .. }
        | ClientError::Lost { reason, .. }
        | ClientError::Refused { reason, .. } => return Absence::Unreachable(reason),
        ClientError::TimedOut { within, .. } => {
            let seconds = within.as_secs_f64();
            return Absence::Unreachable(format!("no answer within {seconds} s"));
        }
        ClientError::Interrupted => return Absence::Unreachable("interrupted".into()),
        ClientError::NeedsPassword { .. } => {
            ("wants a password", "give it with -a or REDISCLI_AUTH")
        }
        ClientError::NeedsTls { .. } => {
            ("speaks TLS", "add --certs-dir DIR, or --tls --cacert FILE")
        }
        ClientError::NotTls { .. } => (
            "does not seem to speak TLS",
            "try without rediss://, QUORATE_CERTS_DIR and the flags for TLS",
        ),
    };
    Absence::Unwilling { wish, advice }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the ids of the rows of node 1 and of unreachable nodes at `ports`.
    fn ids(fields: &str, ports: &[u16]) -> Vec<Option<u64>> {
        let info = format!(
            "raft_node_id:1\nraft_role:leader\nraft_term:1\nraft_commit_index:1\n\
             raft_applied_index:1\n{fields}"
        );
        let node = Ok(NodeInfo::parse(&info).expect("fields of a node"));
        let mut rows = vec![Row {
            id: Some(1),
            address: None,
            node,
        }];
        rows.extend(ports.iter().map(|port| Row {
            id: None,
            address: Some(Address::new("h", *port)),
            node: Err(Absence::Unreachable("refused".into())),
        }));
        name_by_address(&mut rows);
        add_silent_voters(&mut rows);
        rows.iter().map(|row| row.id).collect()
    }

    #[test]
    fn silent_voters_are_listed_with_their_ids() {
        assert_eq!(ids("raft_voters:1,3", &[]), [1, 3].map(Some));
        assert_eq!(ids("raft_voters:1,3", &[7]), [1, 3].map(Some));
        let fields = "raft_voters:1,2,3\nmember_2:client=h:8\nmember_3:client=h:7";
        assert_eq!(ids(fields, &[7, 8]), [1, 3, 2].map(Some));
    }
}
