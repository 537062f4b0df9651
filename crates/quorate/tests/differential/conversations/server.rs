//! Redis or one node of a cluster, and the moments in which its requests wait.

use std::sync::Arc;

use harness::{Cluster, Node, Plan, Redis, Shards, poll, text, wait_until};
use rustls::pki_types::{CertificateDer, pem::PemObject as _};
use rustls::{ClientConfig, RootCertStore};

use super::client::{Client, Ending};
use crate::tls::Pki;

/// The way on which requests reach their keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Way {
    Plain,
    Tls,
    Threads,
    TlsThreads,
    Shards,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Moment {
    Calm,
    /// CLIENT PAUSE holds the writes.
    Pause,
    /// No shard has a majority until the node has given up its leader. Redis is calm meanwhile.
    Election,
}

pub(super) struct Server {
    pub(super) operator: Client,
    port: u16,
    tls: Option<Arc<ClientConfig>>,
    /// The clients talk to node 1 of the last group. Redis has no groups.
    groups: Vec<Cluster>,
}

impl Server {
    pub(super) fn redis(redis: &Redis) -> Server {
        Server::at(redis.port, None, Vec::new())
    }

    pub(super) fn quorate(way: Way, nodes: usize) -> Server {
        let threads = if matches!(way, Way::Threads | Way::TlsThreads) {
            "3"
        } else {
            "1"
        };
        let plan = Plan::of(nodes)
            .set("io-threads", threads)
            .set("request-timeout", "30s");
        let mut groups = match way {
            Way::Shards => Shards::of(2, &plan).groups,
            _ => vec![Cluster::start(&plan)],
        };
        let own = groups.last_mut().expect("a group");
        let tls = matches!(way, Way::Tls | Way::TlsThreads).then(|| restart_with_tls(own));
        Server::at(own.node(1).port, tls, groups)
    }

    fn at(port: u16, tls: Option<Arc<ClientConfig>>, groups: Vec<Cluster>) -> Server {
        let mut operator = poll("the server listens", || {
            Client::open(port, tls.as_ref()).ok()
        });
        operator.call("DEL nothing");
        Server {
            operator,
            port,
            tls,
            groups,
        }
    }

    pub(super) fn begin(&mut self, moment: Moment) {
        match moment {
            Moment::Calm => {}
            Moment::Pause => _ = self.operator.call("CLIENT PAUSE 100000 WRITE"),
            Moment::Election => self.majorities().for_each(Node::freeze),
        }
    }

    pub(super) fn end(&mut self, moment: Moment) {
        match moment {
            Moment::Pause => _ = self.operator.call("CLIENT UNPAUSE"),
            Moment::Election if !self.groups.is_empty() => {
                wait_until("an election", || self.info("raft", "raft_leader_id") == "0");
                self.majorities().for_each(Node::thaw);
            }
            Moment::Calm | Moment::Election => {}
        }
    }

    /// Waits until all clients with the name `leaver` are gone.
    pub(super) fn await_leavers(&mut self) {
        wait_until("the clients have left", || {
            !text(&self.operator.call("CLIENT LIST")).contains("name=leaver")
        });
    }

    /// Connects a client that will end in this way.
    pub(super) fn connect_for(&self, ending: Ending) -> Client {
        let mut client = self.connect();
        if ending.closes_input() {
            client.call("CLIENT SETNAME leaver");
        }
        client
    }

    pub(super) fn connect(&self) -> Client {
        Client::open(self.port, self.tls.as_ref()).expect("a connection")
    }

    pub(super) fn log(&self) -> String {
        self.groups.last().expect("a group").node(1).log()
    }

    pub(super) fn info(&mut self, section: &str, field: &str) -> String {
        let info = text(&self.operator.call(&format!("INFO {section}")));
        let value = info
            .lines()
            .find_map(|line| line.strip_prefix(field)?.strip_prefix(':'));
        value
            .unwrap_or_else(|| panic!("no {field} in {info}"))
            .to_owned()
    }

    fn majorities(&self) -> impl Iterator<Item = &Node> {
        self.groups.iter().flat_map(|group| &group.nodes[1..])
    }
}

/// Gives node 1 a certificate. The harness could not have started the cluster with it.
fn restart_with_tls(cluster: &mut Cluster) -> Arc<ClientConfig> {
    let pki = Pki::new(cluster.directory(), "node");
    let node = cluster.node_mut(1);
    node.kill();
    node.set("tls-cert", &pki.cert.to_string_lossy());
    node.set("tls-key", &pki.key.to_string_lossy());
    node.start();
    let mut roots = RootCertStore::empty();
    let authority = CertificateDer::from_pem_file(&pki.ca).expect("a certificate");
    roots.add(authority).expect("an authority");
    let provider = server::crypto_provider();
    let builder =
        ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    Arc::new(
        builder
            .expect("versions")
            .with_root_certificates(roots)
            .with_no_client_auth(),
    )
}
