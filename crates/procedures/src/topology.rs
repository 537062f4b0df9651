//! The nodes in a reply of CLUSTER NODES. Unlike CLUSTER SLOTS, it includes nodes that are down.

use gateway::report::Value as _;
use management::config::Address;
use shards::{SlotRange, SlotSet};

/// One line: `id host:port@peer-port[,name] flags master ping-sent pong-received epoch link slots...`.
pub struct Node {
    pub id: String,
    pub address: Option<Address>,
    pub host_name: Option<String>,
    pub is_myself: bool,
    pub is_master: bool,
    pub has_failed: bool,
    /// The id of the node's master, which may be its own.
    master: String,
    pub slots: SlotSet,
    /// True if slots are on their way to or from this node. Only the node itself shows that.
    pub moves_slots: bool,
}

/// Skips malformed lines.
pub fn parse(text: &str) -> Vec<Node> {
    let nodes = text.lines().filter_map(|line| {
        let words = Vec::from_iter(line.split(' '));
        let (&[id, address, flags, master, ..], slots) = words.split_first_chunk::<8>()?;
        let has = |flag| flags.split(',').any(|it| it == flag);
        let name = address.split(',').nth(1).filter(|it| !it.is_empty());
        Some(Node {
            id: id.to_owned(),
            address: address.split(['@', ',']).next()?.parse().ok(),
            host_name: name.map(String::from),
            is_myself: has("myself"),
            is_master: has("master"),
            has_failed: has("fail"),
            master: if master == "-" { id } else { master }.to_owned(),
            slots: slots.iter().copied().filter_map(SlotRange::parse).collect(),
            moves_slots: slots.iter().any(|it| it.starts_with('[')),
        })
    });
    nodes.collect()
}

/// Keeps only the shard of the node that has answered. Returns true if that drops any node.
pub fn keep_own_shard(nodes: &mut Vec<Node>) -> bool {
    let count = nodes.len();
    // Without a leader, the nodes of an unsharded cluster have no common master.
    if nodes.iter().filter(|it| it.is_master).count() > 1
        && let Some(own) = nodes.iter().find(|it| it.is_myself)
    {
        let master = own.master.clone();
        nodes.retain(|it| it.master == master);
    }
    nodes.len() < count
}

/// Returns each usable address once.
pub fn addresses(nodes: &[Node]) -> Vec<Address> {
    let mut addresses = Vec::new();
    for address in nodes.iter().filter_map(|it| it.address.clone()) {
        if address.port != 0 && !addresses.contains(&address) {
            addresses.push(address);
        }
    }
    addresses
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_nodes_of_the_own_shard_are_learned() {
        let text = "a1 127.0.0.1:7001@8001 master - 0 0 1 connected 0-99\n\
                    a2 127.0.0.1:7002@8002 myself,slave a1 0 0 1 connected\n\
                    b1 127.0.0.1:7003@8003 master - 0 0 2 connected 100-16383\n\
                    b2 127.0.0.1:7004@8004 slave b1 0 0 2 connected\n";
        let mut own = parse(text);
        let has_others = keep_own_shard(&mut own);
        let ports = Vec::from_iter(addresses(&own).into_iter().map(|it| it.port));
        assert_eq!((ports, has_others), (vec![7001, 7002], true));
        assert!(!keep_own_shard(&mut own));
    }

    #[test]
    fn addresses_are_taken_from_cluster_nodes_and_nothing_else() {
        let text = "a1 127.0.0.1:7001@8001 myself,master - 0 0 1 connected 0-16383\n\
                    a2 127.0.0.1:7002@8002,name slave,fail a1 0 0 1 disconnected\n\
                    a3 :0@0 slave,noaddr a1 0 0 1 disconnected\n\
                    a4 127.0.0.1:7001@8001 slave a1 0 0 1 connected\nnonsense\n";
        let expected = [
            Address::new("127.0.0.1", 7001),
            Address::new("127.0.0.1", 7002),
        ];
        assert_eq!(addresses(&parse(text)), expected);
        assert!(parse("").is_empty());
    }
}
