//! Keyspace events, client-side caching, MONITOR, PUBSUB, CLIENT LIST, and the settings of the cluster.

mod clients;
mod monitor;
mod notifications;
mod publishers;
mod settings;
mod subscribers;
mod tracking;

use crate::common::{Client, World};

/// Sends a pipeline, with `; ` between its requests. Returns all that the client has received by
/// the time the cluster is idle.
fn run(world: &mut World, client: Client, requests: &str) -> String {
    let inline = requests.replace("; ", "\r\n") + "\r\n";
    world.receive(client, inline.as_bytes());
    received(world, client)
}

fn received(world: &mut World, client: Client) -> String {
    world.settle();
    world.run_ms(50);
    world.replies(client).join(" ")
}

/// Starts three nodes, and connects a client to the leader and one to a follower.
fn cluster() -> (World, Client, Client) {
    let mut world = World::ready_with(3, |config| config.log_tail_bytes = 0);
    let (leader, follower) = (world.leader(), world.follower());
    let clients = (world.client(leader), world.client(follower));
    (world, clients.0, clients.1)
}
