//! Finds the machines of all shards and regions, beginning with the node of this machine.

use std::{
    collections::{BTreeMap, BTreeSet},
    thread,
};

use procedures::{sharding::ask_view, survey::ask};
use server::{
    Certificate, Config,
    config::Address,
    status::{CertificatesInUse, NodeInfo},
};

use super::{
    authority::node_certificate,
    link::{Link, TIMEOUT},
};
use crate::failure::Failure;

/// A member of any shard.
pub(super) struct Machine {
    /// Its peer address, which is unique in the whole cluster.
    pub(super) peer: Address,
    /// Its host, with the peer port if it shares the host with another member.
    pub(super) name: String,
    pub(super) client: Option<Address>,
    /// Its description of itself, or the reason why that is missing.
    pub(super) node: Result<NodeInfo, String>,
}

/// All machines, in the order of their peer addresses.
pub(super) struct Machines {
    pub(super) all: Vec<Machine>,
    /// The description of this machine's node.
    local: NodeInfo,
    /// The shards of which no node answers. Their members may have changed.
    silent_shards: Vec<u32>,
}

impl Machines {
    pub(super) fn find(config: &Config, link: &Link) -> Result<Machines, Failure> {
        let (start, login) = (config.client_address(), &link.login);
        let local = ask(&start, login, TIMEOUT).map_err(|error| {
            Failure::running(match error.is_of_the_login() {
                true => format!("{error}; nothing was written"),
                false => format!(
                    "{error}: start this machine's node, which an expired certificate does not prevent, or use another member; nothing was written"
                ),
            })
        })?;
        let view = local.is_sharded().then(|| ask_view(&start, login));
        let view = view.transpose()?;
        let shards = Vec::from_iter(view.iter().flat_map(|it| it.addresses()));
        let seeds = shards.iter().flat_map(|(_, _, clients)| *clients);
        let answers = ask_all(seeds.chain([&start]).cloned().collect(), link);
        let listed = shards.iter().flat_map(|(_, peers, _)| *peers);
        let all = list(listed, &answers)?;
        let answers_at = |peer: &String| {
            (all.iter()).any(|it| it.node.is_ok() && peer.parse().as_ref() == Ok(&it.peer))
        };
        let silent = shards.iter().filter(|it| !it.1.iter().any(answers_at));
        Ok(Machines {
            silent_shards: silent.map(|it| it.0).collect(),
            all,
            local,
        })
    }

    /// Returns the reason why the cluster may have further machines.
    pub(super) fn doubt(&self) -> Option<String> {
        if let Some(number) = self.silent_shards.first() {
            return Some(format!("no node of shard {number} answers"));
        }
        if self.local.awaits_enrolment() {
            return Some("this machine's shard waits for `quorate add-shard`".to_owned());
        }
        let mut nodes = self.all.iter().flat_map(|it| &it.node);
        let waiting = nodes.find_map(NodeInfo::waiting_shard_addresses)?;
        Some(format!(
            "a new shard at {waiting} waits for `quorate add-shard`"
        ))
    }

    /// Returns true if this machine's node hears a leader, and so knows the present members.
    pub(super) fn is_current(&self) -> bool {
        self.local.leader.is_some()
    }

    /// Returns the present certificate of each machine, or the reason why it is unknown.
    pub(super) fn certificates(
        &self,
        config: &Config,
        link: &Link,
    ) -> Vec<Result<Certificate, String>> {
        in_parallel(&self.all, |machine| match &machine.node {
            // A cluster of one may have no peer port.
            Ok(node) if node.run_id == self.local.run_id => {
                node_certificate(config).map_err(Failure::into_line)
            }
            _ => link.certificate_at(&machine.peer, machine.client.as_ref()),
        })
    }
}

impl Machine {
    /// Returns the hosts by which the other nodes and the clients reach it.
    pub(super) fn hosts(&self) -> impl Iterator<Item = &str> {
        let addresses = [&self.peer].into_iter().chain(&self.client);
        addresses.map(|it| it.host.as_str())
    }

    /// Returns `None` if it does not answer, has no TLS, or runs a release up to 0.7.0.
    pub(super) fn report(&self) -> Option<&CertificatesInUse> {
        self.node.as_ref().ok()?.certificates_in_use()
    }

    /// Refuses a machine that shows its clients a second certificate of this authority, because a
    /// file replaces only one.
    pub(super) fn check_single_certificate(&self, authority: &Certificate) -> Result<(), Failure> {
        let ports = self
            .report()
            .and_then(|it| it.peers.as_ref().zip(it.clients.as_ref()));
        match ports {
            Some((peers, clients))
                if peers.id != clients.id && clients.issuer.as_ref() == Some(&authority.id) =>
            {
                Err(Failure::usage(format!(
                    "{} has two certificates of this authority, and a file replaces only one: give tls-cert and peer-tls-cert the same; nothing was written",
                    self.name
                )))
            }
            _ => Ok(()),
        }
    }
}

/// The answer at each client address.
type Answers = BTreeMap<Address, Result<NodeInfo, String>>;

/// Asks these nodes, and then the members that they name.
fn ask_all(mut unasked: BTreeSet<Address>, link: &Link) -> Answers {
    let mut answers = Answers::new();
    while !unasked.is_empty() {
        let round = Vec::from_iter(unasked);
        let nodes = in_parallel(&round, |it| {
            ask(it, &link.login, TIMEOUT).map_err(|error| error.to_string())
        });
        answers.extend(round.into_iter().zip(nodes));
        let nodes = answers.values().flatten();
        let members = nodes.flat_map(|it| it.members.values());
        let addresses = members.filter_map(|it| it.address.clone());
        unasked = addresses.filter(|it| !answers.contains_key(it)).collect();
    }
    answers
}

/// Returns the machines that the roster of shards lists, or that any node calls a member.
fn list<'a>(
    listed: impl Iterator<Item = &'a String>,
    answers: &'a Answers,
) -> Result<Vec<Machine>, Failure> {
    let nodes = || answers.values().flatten();
    let members = || nodes().flat_map(|it| it.members.values());
    let texts = BTreeSet::from_iter(listed.chain(members().map(|it| &it.peer_addr)));
    let mut machines = Vec::new();
    for text in texts {
        let peer: Address = text.parse().map_err(|error| {
            Failure::running(format!("the member {text:?}: {error}; nothing was written"))
        })?;
        let is_there =
            |it: &&NodeInfo| (it.members.get(&it.id)).is_some_and(|own| own.peer_addr == *text);
        let node = nodes().find(is_there);
        let known = node.into_iter().flat_map(|it| it.members.values());
        let mut known = known.chain(members()).filter(|it| it.peer_addr == *text);
        let client = known.find_map(|it| it.address.clone());
        let reason = || match client.as_ref().and_then(|it| answers.get(it)) {
            Some(Err(reason)) => reason.clone(),
            Some(Ok(_)) => "it has not learned yet that it is a member".to_owned(),
            None => "no other node has heard it".to_owned(),
        };
        machines.push(Machine {
            node: node.cloned().ok_or_else(reason),
            name: peer.host.clone(),
            peer,
            client,
        });
    }
    let hosts = Vec::from_iter(machines.iter().map(|it| it.peer.host.clone()));
    for machine in &mut machines {
        if hosts.iter().filter(|it| **it == machine.peer.host).count() > 1 {
            machine.name = machine.peer.to_string();
        }
    }
    Ok(machines)
}

/// Works on all items at once, so that silent machines cost only one timeout.
fn in_parallel<T: Sync, R: Send>(items: &[T], work: impl Fn(&T) -> R + Sync) -> Vec<R> {
    thread::scope(|scope| {
        let threads = Vec::from_iter(items.iter().map(|it| scope.spawn(|| work(it))));
        let results = threads.into_iter().map(thread::ScopedJoinHandle::join);
        Vec::from_iter(results.map(|it| it.expect("a panic ends the process")))
    })
}
