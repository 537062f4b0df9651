//! Tests that syncs make data durable.
//!
//! `kill -9` alone loses no written data, because the kernel keeps it. Here nodes hold unsynced
//! writes in their own memory, so killing them all simulates a power loss.

use std::{fs, path::PathBuf};

use harness::{
    Cluster, Node, Plan,
    load::{Load, Task},
    poll, text,
};

/// Acknowledged writes before the power loss.
const REPLIES: u64 = 1500;

/// The disk of a cluster whose power a test cuts.
pub(crate) struct Disk {
    /// The files that say who a node is. Without syncs they would be lost too, but the tests
    /// target the log. So they are put back.
    identities: Vec<(PathBuf, Vec<u8>)>,
}

impl Disk {
    /// Restarts all nodes on a disk of the given kind.
    pub(crate) fn mount(cluster: &mut Cluster, kind: &str) -> Disk {
        // All nodes stop first. Otherwise a saved file could know of a later start of a peer.
        cluster.nodes.iter_mut().for_each(Node::kill);
        let mut identities = Vec::new();
        for node in &mut cluster.nodes {
            if kind == "lossy-nosync" {
                for name in ["IDENTITY", "PEERS"] {
                    let path = node.data_dir().join(name);
                    let content = fs::read(&path).expect("a node has this file");
                    identities.push((path, content));
                }
            }
            node.set("test-vfs", kind);
            node.start();
        }
        cluster.await_ready(&cluster.ids());
        Disk { identities }
    }

    /// Kills all nodes at once, so that they lose what they have not synced.
    pub(crate) fn cut_power(&self, cluster: &mut Cluster) {
        cluster.nodes.iter_mut().for_each(Node::kill_begin);
        cluster.nodes.iter_mut().for_each(Node::kill);
        for (path, content) in &self.identities {
            fs::write(path, content).expect("a file can be written");
        }
    }
}

/// Cuts the power under load, restarts all nodes, and reports missing writes.
fn cut_power(disk: &str) -> Result<usize, String> {
    let mut cluster = Cluster::start(&Plan::of(3).set("test-vfs", "lossy"));
    cluster
        .node(1)
        .connect()
        .call(&["SET", "before", "the load"]);
    let disk = Disk::mount(&mut cluster, disk);

    let mut load = Load::new();
    for id in cluster.ids() {
        for client in 0..2 {
            let client = format!("{id}-{client}");
            load.spawn(cluster.node(id).port, Task::Create { client });
        }
    }
    load.await_progress(REPLIES);
    disk.cut_power(&mut cluster);
    let seen = load.stop();
    let acknowledged: Vec<String> = seen
        .into_iter()
        .flat_map(|seen| seen.records)
        .map(|record| record.token)
        .collect();

    for node in &mut cluster.nodes {
        node.set("test-vfs", "lossy");
        node.start();
    }
    poll("the nodes serve reads, or say why not", || {
        for node in &mut cluster.nodes {
            if let Some(exit) = node.exit() {
                let reason = exit.stderr.lines().last().unwrap_or_default();
                return Some(Err(format!("node {} does not start: {reason}", node.id)));
            }
        }
        cluster.nodes.iter().all(Node::is_ready).then_some(Ok(()))
    })?;
    for node in &cluster.nodes {
        let values = node.connect().values(&acknowledged);
        let pairs = acknowledged.iter().zip(&values);
        let missing = pairs.filter(|(name, value)| text(value) != **name).count();
        if missing > 0 {
            let of = acknowledged.len();
            return Err(format!(
                "{missing} of {of} acknowledged writes are not on node {}",
                node.id
            ));
        }
    }
    Ok(acknowledged.len())
}

#[test]
fn a_loss_of_power_in_all_nodes_loses_no_acknowledged_write() {
    let kept = cut_power("lossy").expect("nothing is lost");
    assert!(kept as u64 >= REPLIES, "{kept} writes were acknowledged");
    println!("{kept} acknowledged writes survived");
}

#[test]
fn without_the_sync_the_same_loss_of_power_is_noticed() {
    let lost = cut_power("lossy-nosync").expect_err("a server that does not sync loses writes");
    println!("{lost}");
}
